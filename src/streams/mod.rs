//! Many named streams in one log: the partitions of a broker, or an outbox for each receiver.
//!
//! A [`Stream`] holds messages that are addressed by offset. One record can hold many messages,
//! like a producer's batch, and then takes that many offsets. One sync covers the appends to all
//! streams.
//!
//! ```
//! use std::time::{Duration, SystemTime};
//!
//! use seawall::streams::{Keep, Streams};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let streams = Streams::open(dir.path())?;
//! let orders = streams.stream("orders/0")?; // created if it is missing
//!
//! orders.append(b"order 17")?; // durable when it returns
//! let (offsets, _) = orders.write(b"five hundred orders", 500)?; // written now, synced soon
//! assert_eq!(offsets, 1..501);
//!
//! let since = orders.find_time(SystemTime::now() - Duration::from_mins(1))?;
//! for message in orders.read(since.unwrap_or(offsets.end), 1 << 20)? {
//!     println!("{:?}: {:?}", message.offsets, message.payload);
//! }
//!
//! let week = Duration::from_hours(7 * 24);
//! streams.trim(|_name| Keep::all().for_at_most(week).about(1 << 30))?;
//! # Ok(())
//! # }
//! ```
//!
//! # Invariants
//!
//! The rules are stored in the log and enforced where batches commit, so they hold for every handle
//! and for direct writes to a stream's [group](crate::groups).
//!
//! 1. A name has one stream, and only groups that were created or used as streams are trimmed.
//! 2. A stream's offsets are contiguous and increase.
//! 3. Under one [`Stream::id`], an offset that was durable always refers to the same message. No
//!    stored position skips a message, and a stream that is created again has none.
//! 4. [`Streams::trim`] drops only expired records, and drops them eventually, even after a wrong
//!    clock, corruption in any stream, or a full disk.
//! 5. A read never skips a record that was trimmed or cannot be read, and a read error that goes
//!    away loses nothing.
//!
//! # Storage
//!
//! A stream is a group whose field 11 holds a tag with its name and id. An entry's term is the
//! number of offsets up to that entry minus the number of entries, so an offset is resolved without
//! reading a record. Consumer positions are small groups of their own. [`Stream::id`] combines the
//! id in the tag with a number for the last rewind of the stream, and one for that of the log.

mod auxiliary_groups;
mod batch;
mod bulk_submit;
mod error;
mod retention;
mod stream;
mod stream_info;
mod streams_handle;
mod trim;
mod untagged;

pub use batch::StreamBatch;
pub use error::{Error, Result};
pub use retention::Keep;
pub use stream::{Message, Stream};
pub use stream_info::StreamInfo;
pub use streams_handle::Streams;
pub use trim::Trimmed;
