//! The application's keys that wait for a `ReadyLoop`'s next write.
//!
//! **Invariant.** Once the application has taken the loop's work, its keys are in the log, or else
//! [`RaftLog::sync`], [`RaftLog::close`] or the loop's drop writes them. A loop that must not block
//! cannot write under backpressure.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::batch::WriteBatch;
use super::log::RaftLog;
use super::storage::GroupStorage;
use crate::Flush;
use crate::groups::{Group, KeyScope};
use crate::raft::error::{Error, Result};

#[derive(Debug)]
struct KeyWrite {
    scope: KeyScope,
    key: Vec<u8>,
    /// `None` deletes the key.
    value: Option<Vec<u8>>,
}

impl KeyWrite {
    fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        match &self.value {
            Some(value) => batch.put(self.scope, &self.key, value),
            None => batch.delete(self.scope, &self.key),
        }
    }
}

#[derive(Debug)]
struct Writes {
    /// The loop's group. Unlike its id, this handle does not refer to a later group.
    group: Group,
    list: Mutex<Vec<KeyWrite>>,
}

/// The keys of one loop. They fit into one batch.
#[derive(Default)]
pub(in crate::raft) struct WaitingKeys {
    writes: Option<Arc<Writes>>,
    size_in_log: u64,
}

/// The keys that the loops of a log could not write for lack of buffer space.
#[derive(Debug, Default)]
pub(super) struct PostponedKeys {
    of_loops: Mutex<Vec<Weak<Writes>>>,
    /// Why a dropped loop could not write its keys, which the next sync must report.
    failure: Mutex<Option<Error>>,
}

impl WaitingKeys {
    /// Adds a write, unless the log would refuse it.
    pub(in crate::raft) fn add(
        &mut self,
        storage: &GroupStorage,
        scope: KeyScope,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let write = KeyWrite { scope, key: key.to_vec(), value: value.map(<[u8]>::to_vec) };
        let mut trial = storage.log().batch();
        write.stage(&mut trial)?;
        let size = self.size_in_log + trial.size_in_log();
        let max = storage.shared().wal().max_batch_size();
        if size > max {
            return Err(crate::Error::BatchTooLarge { size, max }.into());
        }
        let new = || Arc::new(Writes { group: storage.as_group().clone(), list: Mutex::default() });
        self.writes.get_or_insert_with(new).list.lock().push(write);
        self.size_in_log = size;
        Ok(())
    }

    #[inline]
    pub(in crate::raft) fn is_empty(&self) -> bool {
        self.writes.is_none()
    }

    pub(in crate::raft) fn size_in_log(&self) -> u64 {
        self.size_in_log
    }

    pub(in crate::raft) fn stage(&self, batch: &mut WriteBatch) -> Result<()> {
        let Some(writes) = &self.writes else { return Ok(()) };
        writes.list.lock().iter().try_for_each(|write| write.stage(batch))
    }

    /// Forgets the keys, because they are submitted.
    #[inline(always)]
    pub(in crate::raft) fn clear(&mut self) {
        if let Some(writes) = self.writes.take() {
            // A sync that has found them must not write them after the loop's later keys.
            writes.list.lock().clear();
            self.size_in_log = 0;
        }
    }

    /// Lets [`RaftLog::sync`] write the keys, if it comes before the loop's next attempt.
    pub(in crate::raft) fn postpone(&self, storage: &GroupStorage) {
        if let Some(writes) = &self.writes
            && Arc::weak_count(writes) == 0
        {
            let mut postponed = storage.shared().postponed_keys().of_loops.lock();
            postponed.retain(|earlier| earlier.strong_count() > 0);
            postponed.push(Arc::downgrade(writes));
        }
    }

    /// Writes the postponed keys of a loop that is dropped, before any later write of the group.
    pub(in crate::raft) fn write_postponed(&self, storage: &GroupStorage) {
        let Some(writes) = self.writes.as_ref().filter(|writes| Arc::weak_count(writes) > 0) else { return };
        if storage.shared().is_here()
            && let Err(e) = submit(writes, &storage.log())
        {
            *storage.shared().postponed_keys().failure.lock() = Some(e);
        }
    }
}

impl PostponedKeys {
    pub(super) fn submit(&self, log: &RaftLog) -> Result<()> {
        let postponed: Vec<_> = self.of_loops.lock().iter().filter_map(Weak::upgrade).collect();
        if !postponed.is_empty() {
            // This makes buffer space. Waiting for it with the keys' lock would block their loop.
            log.wal().sync()?;
        }
        postponed.iter().try_for_each(|writes| submit(writes, log))?;
        self.failure.lock().take().map_or(Ok(()), Err)
    }
}

/// The keys of a removed group go with it.
fn submit(writes: &Writes, log: &RaftLog) -> Result<()> {
    let mut list = writes.list.lock();
    if writes.group.read().is_err() {
        list.retain(|write| write.scope != writes.group.id().into());
    }
    loop {
        let mut batch = log.batch();
        let staged = list.iter().try_for_each(|write| write.stage(&mut batch));
        match staged.and_then(|()| log.submit_with(batch, Flush::WithNext)) {
            Ok(_) => break,
            Err(Error::NoSuchGroup { group }) => list.retain(|write| write.scope != group.into()),
            Err(e) => return Err(e),
        }
    }
    list.clear();
    Ok(())
}
