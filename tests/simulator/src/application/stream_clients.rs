//! The producers and consumers of a stream. They show the oracle what they get.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use seawall::streams::Keep;
use seawall_replica::{BatchId, Error, Stream, StreamMessage};

use super::request::origin_of;
use super::{Command, Handle};
use crate::oracle::{History, TrimRequest};
use crate::random::Random;
use crate::report::{self, Property, fail};

fn stream_of(handle: &Handle) -> Stream {
    Stream::of(&handle.replica)
}

/// Checks a result against the history, unless that has been cut since the call began.
fn check(handle: &Handle, forks: u64, check: impl FnOnce(&mut History)) {
    let history = handle.incarnation.live_history();
    if let Some(mut history) = history.filter(|it| it.forks() == forks && !it.is_stranded(handle.boot.id)) {
        check(&mut history);
    }
}

pub async fn register_producer(handle: &Handle) -> Result<u64, Error> {
    stream_of(handle).register_producer().await
}

/// Sends a batch that other members may have been sent too.
pub async fn append_once(handle: &Handle, id: BatchId, command: Command, forks: u64) -> Result<(), Error> {
    let offsets = stream_of(handle).append_once(id, &command.messages()).await;
    match &offsets {
        Ok(offsets) => check(handle, forks, |history| {
            history.acknowledge(command.id, None);
            history.check_offsets(command.id, offsets);
        }),
        Err(Error::NoAnswer { .. }) => {}
        Err(Error::UnknownProducer { .. }) => report::reached("a producer is evicted"),
        Err(e @ Error::Refused { .. }) => check(handle, forks, |_| fail(Property::StreamOffsets, e)),
        Err(_) => {}
    }
    offsets.map(drop)
}

/// Reads from an offset, and checks each message. Returns the offset at which to continue.
async fn read(handle: &Handle, offset: u64, max_bytes: u64) -> Result<Option<u64>, Error> {
    let forks = handle.incarnation.history().forks();
    let messages = match stream_of(handle).read(offset, max_bytes).await {
        Err(Error::Trimmed { first, .. }) if first > offset => {
            report::reached("a consumer is overtaken by a trim");
            check(handle, forks, |history| handle.incarnation.retention().check_start(history, first));
            return Ok(Some(first));
        }
        read => read?,
    };
    check(handle, forks, |history| {
        for (at, StreamMessage { offset, payload, .. }) in (offset..).zip(&messages) {
            if *offset != at || origin_of(payload) != history.message_at(at) {
                let what = format!(
                    "{} reads {:?} with offset {offset} at {at}",
                    handle.boot.site,
                    origin_of(payload)
                );
                fail(Property::StreamOffsets, format!("{}: {what}", handle.incarnation));
            }
        }
    });
    Ok(messages.last().map(|last| last.offset + 1))
}

/// The stream's offsets, which must include every batch that had been applied.
async fn offsets(handle: &Handle) -> Result<Range<u64>, Error> {
    let (forks, end) = {
        let history = handle.incarnation.history();
        (history.forks(), history.end_offset())
    };
    let offsets = stream_of(handle).offsets().await?;
    check(handle, forks, |history| {
        handle.incarnation.retention().check_start(history, offsets.start);
        if !(end..=history.end_offset()).contains(&offsets.end) {
            fail(
                Property::FreshReads,
                format!("{} has the offsets {offsets:?}, and had {end}", handle.incarnation),
            );
        }
    });
    Ok(offsets)
}

async fn check_id(handle: &Handle) -> Result<(), Error> {
    let forks = handle.incarnation.history().forks();
    let id = stream_of(handle).id().await?;
    check(handle, forks, |history| history.check_stream_id(id));
    Ok(())
}

/// Checks that a member can read all retained messages.
pub async fn read_all(handle: &Handle) -> Result<(), Error> {
    check_id(handle).await?;
    let Range { start: mut next, end } = offsets(handle).await?;
    while next < end {
        next = match read(handle, next, 1 << 20).await? {
            Some(next) => next,
            // A trim that was abandoned may still be applied.
            None if offsets(handle).await?.start > next => return Ok(()),
            None => {
                fail(Property::StreamOffsets, format!("{} lacks offset {next} of {end}", handle.boot.site))
            }
        };
    }
    Ok(())
}

/// Follows the stream from an offset or a time.
pub async fn consume(handle: &Handle, mut random: Random) -> Result<(), Error> {
    let stream = stream_of(handle);
    let mut next = random.between(0..=handle.incarnation.history().end_offset());
    if random.one_in(3) {
        let time = SystemTime::now() - random.millis(1..=60_000);
        next = stream.find_time(time).await?.unwrap_or(next);
    }
    check_id(handle).await?;
    for _ in 0..random.magnitude(1..=50) {
        stream.wait_for(next).await?;
        next = read(handle, next, random.magnitude(1..=1 << 20)).await?.unwrap_or(next);
    }
    Ok(())
}

pub async fn trim(handle: &Handle, request: TrimRequest) -> Result<u64, Error> {
    handle.incarnation.retention().allow(request);
    let stream = stream_of(handle).within(handle.timeout.max(Duration::from_secs(1)));
    match request {
        TrimRequest::Before(offset) => stream.trim_before(offset).await,
        TrimRequest::KeepBytes(bytes) => stream.trim(Keep::all().about(bytes)).await,
        TrimRequest::KeepFor(age) => stream.trim(Keep::all().for_at_most(age)).await,
    }
}
