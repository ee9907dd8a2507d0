//! Type-checks the items of `seawall::streams`.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

#[rustfmt::skip]
pub fn check() {
    names!(seawall::streams { Error, Keep, Message, Result, Stream, Streams, Trimmed });

    variants!(Error {
        Count { count: u64 },
        Groups { 0: seawall::groups::Error },
        Name { len: usize, max: usize },
    });
    bounds!(Error: Send, Sync, Unpin);
    implements! { Error:
        Clone, From<seawall::Error>, From<seawall::groups::Error>, std::error::Error, Debug, Display
    }

    values!(Keep {
        about: fn(Keep, u64) -> Keep,
        all: fn() -> Keep,
        for_at_most: fn(Keep, Duration) -> Keep,
    });
    bounds!(Keep: Send, Sync, Unpin);
    implements!(Keep: Clone, Copy, Default, Eq, PartialEq, Debug);

    fields!(Message { offsets: Range<u64>, payload: bytes::Bytes });
    bounds!(Message: Send, Sync, Unpin);
    implements!(Message: Clone, Eq, PartialEq, Debug);

    compiles! {
        fn all_arguments<T, E>(a: Result<T, E>) -> std::result::Result<T, E> { a }
        fn default_error<T>(a: Result<T>) -> std::result::Result<T, Error> { a }
    }

    values!(Stream {
        find_time: fn(&Stream, SystemTime) -> Result<Option<u64>, Error>,
        group: fn(&Stream) -> &seawall::groups::Group,
        name: fn(&Stream) -> &str,
        offsets: fn(&Stream) -> Result<Range<u64>, Error>,
        read: fn(&Stream, u64, u64) -> Result<Vec<Message>, Error>,
        wait_for: fn(&Stream, u64) -> Result<bool, Error>,
    });
    calls!(Stream {
        fn append(a: &Stream, b: impl AsRef<[u8]>) -> Result<u64, Error> {
            Stream::append(a, b)
        }
        fn submit(a: &Stream, b: impl AsRef<[u8]>, c: u64, d: seawall::Flush) -> Result<(Range<u64>, seawall::Ticket), Error> {
            Stream::submit(a, b, c, d)
        }
        async fn wait_for_async(a: &Stream, b: u64) -> Result<bool, Error> {
            Stream::wait_for_async(a, b).await
        }
        fn write(a: &Stream, b: impl AsRef<[u8]>, c: u64) -> Result<(Range<u64>, seawall::Ticket), Error> {
            Stream::write(a, b, c)
        }
    });
    compiles! {
        fn wait_for_async(a: &Stream, b: u64) -> impl Send { Stream::wait_for_async(a, b) }
    }
    bounds!(Stream: Send, Sync, Unpin);
    implements!(Stream: Clone, Debug);

    values!(Streams {
        all: fn(&Streams) -> Vec<Stream>,
        find: fn(&Streams, &str) -> Option<Stream>,
        log: fn(&Streams) -> &seawall::groups::GroupLog,
        of: fn(seawall::groups::GroupLog) -> Result<Streams, Error>,
        remove: fn(&Streams, &str) -> Result<bool, Error>,
        stream: fn(&Streams, &str) -> Result<Stream, Error>,
    });
    calls!(Streams {
        fn open(a: impl AsRef<Path>) -> Result<Streams, Error> {
            Streams::open(a)
        }
        fn trim(a: &Streams, b: impl Fn(&str) -> Keep) -> Result<Trimmed, Error> {
            Streams::trim(a, b)
        }
    });
    bounds!(Streams: Send, Sync, Unpin);
    implements!(Streams: Clone, Debug);

    fields!(Trimmed { purge: seawall::groups::PurgeReport, records: u64 });
    bounds!(Trimmed: Send, Sync, Unpin);
    implements!(Trimmed: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);
}
