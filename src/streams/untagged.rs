//! Streams written by a release without stream tags (see `groups::stream_tag`).
//!
//! Their bytes equal those of an application's group with text in field 11, so the log cannot prove
//! that they are streams. The application can: it *confirms* one by looking it up by name, or by
//! appending to it through a [`Stream`]. Until then the group is listed, read and trimmed, as
//! that release did, but the rules for offsets do not apply to it. A confirmed stream gets a tag,
//! so that the confirmation survives a restart.

use super::bulk_submit::submit_in_batches;
use super::stream::Stream;
use crate::groups::types::stream_tag::{MAX_NAME, Role};
use crate::groups::{GroupLog, ReserveUse, State, WriteBatch};

/// Submits a stream tag (the field that marks a group as a stream) for each of these streams that
/// has none and that the application has looked up by name or appended to.
pub(super) fn store_tags(log: &GroupLog, streams: &[Stream]) {
    let lacks_tag = |stream: &&Stream| {
        let is_untagged = |state: &State| state.tag().is_some_and(|tag| tag.role == Role::UntaggedStream);
        let group = stream.group();
        stream.owner().id == 0
            && group.is_stream()
            && group.read().is_ok_and(|contents| is_untagged(contents.state()))
    };
    let streams: Vec<&Stream> = streams.iter().filter(lacks_tag).collect();
    let tag = |batch: &mut WriteBatch, stream: &&Stream| {
        let nth = stream.group().add_to(batch)?;
        batch.tag_stream(nth).map(|()| 0)
    };
    // Ignore errors: the caller may only want to read, which must work on a full disk. The next
    // trim tries again to store the tags.
    drop(submit_in_batches(log, &streams, MAX_NAME, ReserveUse::Never, &tag, &mut 0));
}
