//! `Streams`: creating, finding and removing streams by name.
//!
//! The handle has no state of its own. The name table belongs to the log, which checks a new name
//! when the creating batch commits. No lock is held during a sync.

use std::collections::HashSet;
use std::path::Path;

use super::bulk_submit::submit_in_batches;
use super::error::{Result, check_name, is_conflict};
use super::stream::Stream;
use super::untagged;
use crate::Flush;
use crate::groups::types::stream_owner::random_id;
use crate::groups::types::stream_tag::{self, Tag};
use crate::groups::{Error as GroupError, GroupLog, ReserveUse, State, WriteBatch};

/// The named streams of a log. All handles on one log see the same streams.
///
/// # Streams without a tag
///
/// A log from a release without stream tags (`docs/reference/versions.md`) may have untagged
/// streams.
///
/// * A group of your own with text in field 11 looks like one. Set that field again, even to the
///   same value, before you call `trim`.
/// * The rules for offsets apply to an untagged stream once you look it up by name, or append to it
///   through a `Stream`. It then gets a tag.
/// * `Stream::id` of such a stream is 0 until its offsets are reused.
/// * If two streams have one name, `all` returns both. The name leads to the newer one, and to the
///   older one once the newer one is removed.
/// * `verify` reports a stream whose offsets decrease. Copy its messages to a new one.
#[derive(Clone, Debug)]
pub struct Streams {
    log: GroupLog,
}

impl Streams {
    /// Opens the streams in this directory with the default options, creating it if it is missing.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups): as for [`GroupLog::open`].
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Self::of(GroupLog::open(dir)?)
    }

    /// The streams of an open log. Groups that are not streams are left alone.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups) if a newer release wrote the streams, and in a
    /// forked child of the process that opened the log.
    pub fn of(log: GroupLog) -> Result<Self> {
        log.wal().opener().check()?;
        log.all_groups().prepare_for_streams()?;
        log.wal().track_history();
        Ok(Streams { log })
    }

    /// The stream with this name, which is created if it is missing. The stream is durable when
    /// this returns. Concurrent creations share a sync.
    ///
    /// # Errors
    /// [`Error::Name`](super::Error::Name); [`Error::Groups`](super::Error::Groups).
    pub fn stream(&self, name: &str) -> Result<Stream> {
        loop {
            let stream = self.find_or_create(name, Flush::ByCaller)?;
            match stream.group().sync_creation() {
                Ok(()) => return Ok(stream),
                // Another thread has removed it already.
                Err(GroupError::NoSuchGroup { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// Like [`Streams::stream`] for each name, with shared syncs. It is not atomic: after an error
    /// or a crash, some of the streams may exist.
    ///
    /// # Errors
    /// As [`Streams::stream`].
    pub fn create_all<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> Result<Vec<Stream>> {
        let names: Vec<N> = names.into_iter().collect();
        self.create_missing(names.iter().map(N::as_ref))?;
        let streams = names.iter().map(|name| self.find_or_create(name.as_ref(), Flush::WithNext));
        let streams = streams.collect::<Result<Vec<_>>>()?;
        self.sync()?;
        Ok(streams)
    }

    /// Creates the streams that do not exist, in few batches and without a sync.
    fn create_missing<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<()> {
        self.log.wal().opener().check()?;
        // A batch that uses one name twice would conflict with itself.
        let mut seen = HashSet::new();
        let names: Vec<&str> = names.filter(|name| seen.insert(*name)).collect();
        names.iter().copied().try_for_each(check_name)?;
        let create = |batch: &mut WriteBatch, name: &&str| {
            if self.find(name).is_none() {
                batch.create_group(self.log.all_groups().unused_id(), None, new_state(name, random_id()))?;
            }
            Ok(0)
        };
        // A State also has a header, and one for its field.
        let largest = names.iter().map(|name| name.len()).max().unwrap_or(0) + 128;
        Ok(submit_in_batches(&self.log, &names, largest, ReserveUse::Never, &create, &mut 0)?)
    }

    /// Finds or creates the stream with this name. Its creation may not be durable yet.
    fn find_or_create(&self, name: &str, flush: Flush) -> Result<Stream> {
        check_name(name)?;
        self.log.wal().opener().check()?;
        loop {
            if let Some(found) = self.find(name) {
                untagged::store_tags(&self.log, std::slice::from_ref(&found));
                return Ok(found);
            }
            let group_id = self.log.all_groups().unused_id();
            let id = random_id();
            let mut batch = self.log.batch();
            let created = batch.create_group(group_id, None, new_state(name, id)).and_then(|()| {
                let group = self.log.created_by(&mut batch, group_id)?;
                let ticket = self.log.submit_with(batch, flush)?;
                if flush == Flush::ByCaller {
                    ticket.wait()?;
                }
                Ok(group)
            });
            match created {
                Ok(group) => return Ok(Stream::new(name, id, group)),
                Err(e) if is_conflict(&e) => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// The stream with this name, if there is one. That includes a stream whose creation by another
    /// thread is not yet durable.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<Stream> {
        let found = self.log.named(name.as_bytes()).into_iter().rev().find_map(Stream::of);
        found.inspect(|stream| stream.group().confirm_stream())
    }

    /// All streams, sorted by name.
    #[must_use]
    pub fn all(&self) -> Vec<Stream> {
        self.log.named_with_prefix(&[]).into_iter().filter_map(Stream::of).collect()
    }

    /// Durably removes a stream with its records and consumer positions. Returns `false` if there
    /// is no such stream. To remove many, use a [`StreamBatch`](super::StreamBatch).
    ///
    /// On a full disk each call takes a block of the reserve, and fails once only the part for
    /// `trim` is left.
    ///
    /// # Errors
    /// [`Error::Groups`](super::Error::Groups).
    pub fn remove(&self, name: &str) -> Result<bool> {
        loop {
            let Some(found) = self.find(name) else {
                // Another thread's removal may not be durable yet.
                return self.sync().map(|()| false);
            };
            let mut batch = self.batch();
            batch.remove(&found);
            match self.commit(&batch) {
                Err(e) if e.is_removed() => {}
                removed => return removed.map(|_| true),
            }
        }
    }

    /// The underlying log: for backups, statistics and closing it.
    #[must_use]
    pub fn log(&self) -> &GroupLog {
        &self.log
    }

    /// Waits until everything that was submitted or written to any stream is durable.
    ///
    /// # Errors
    /// As [`GroupLog::sync`].
    pub fn sync(&self) -> Result<()> {
        Ok(self.log.sync()?)
    }
}

/// The state of a new stream.
fn new_state(name: &str, id: u64) -> State {
    State::new().with(stream_tag::FIELD, Tag::position(id), name.as_bytes())
}
