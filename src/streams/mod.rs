//! Many named streams in one log: the partitions of a broker, or an outbox for each receiver.
//!
//! A [`Stream`] has messages by offset. One record can hold many messages and takes as many
//! offsets, as a producer's batch does. Whatever was appended to any stream becomes durable with
//! one sync.
//!
//! ```
//! use std::time::{Duration, SystemTime};
//!
//! use seawall::streams::{Keep, Streams};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let streams = Streams::open(dir.path())?;
//! let orders = streams.stream("orders/0")?; // made if it is missing
//!
//! orders.append(b"order 17")?; // durable when it returns
//! let (offsets, _) = orders.write(b"five hundred orders", 500)?; // survives the process, and is synced soon
//! assert_eq!(offsets, 1..501);
//!
//! let since = orders.find_time(SystemTime::now() - Duration::from_secs(60))?;
//! for message in orders.read(since.unwrap_or(0), 1 << 20)? {
//!     println!("{:?}: {:?}", message.offsets, message.payload);
//! }
//!
//! let week = Duration::from_secs(7 * 24 * 3600);
//! streams.trim(|_name| Keep::all().for_at_most(week).about(1 << 30))?;
//! # Ok(())
//! # }
//! ```
//!
//! # How it is stored
//!
//! A stream is a [group](crate::groups) with its name in the last field of its state. The term of
//! an entry says how many offsets more than entries there are up to it. So an offset leads to its
//! record without reading one, and nothing has to be kept beside the log.

mod error;
mod stream;
#[allow(clippy::module_inception)] // what the module is about
mod streams;
mod trim;

pub use error::{Error, Result};
pub use stream::{Message, Stream};
pub use streams::Streams;
pub use trim::{Keep, Trimmed};
