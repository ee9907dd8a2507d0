//! Writes one member's log from the chosen replicas.

use std::sync::Arc;

use super::choice::Choice;
use super::log_copy::LogCopy;
use super::{Member, RestoreError, Result};
use crate::groups::raft_interface::{MEMBER_ID, StoredGroup};
use crate::groups::{self, KeyScope, State};
use crate::io::{Disk, names};
use crate::raft::lost_quorum::{DirectoryFingerprint, NewMembers, fingerprint_of, recovery_batch};
use crate::raft::store::codec::state_fields::{self, FORGOTTEN, SNAPSHOT};
use crate::raft::store::keys::LOSS_CLAIMS;
use crate::raft::store::snapshot::{FileWriter, Meta};
use crate::raft::store::{in_progress_file, member_id};
use crate::raft::{RaftLog, RaftOptions};
use crate::wal::options::LogKind;
use crate::{LostData, Options};

/// A batch is submitted before it would exceed this many bytes.
const BATCH_BYTES: u64 = 1 << 20;

pub(super) struct NewLog {
    log: RaftLog,
    directory: Option<DirectoryFingerprint>,
    member: Member,
    batch: groups::WriteBatch,
    /// Whether a group shows that the application, and not a host, has driven it.
    has_member_id: bool,
}

impl NewLog {
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        options: Options,
        member: Member,
        largest_entry: u64,
    ) -> Result<NewLog> {
        // A lock file is left by anything that has looked for a log there.
        if names(&*disk)?.iter().any(|name| name != "lock") {
            return Err(RestoreError::NotEmpty { dir: disk.path().to_owned() });
        }
        in_progress_file::set(&*disk)?;
        let options = RaftOptions::new().wal(with_space_for(options, largest_entry)?);
        let log = options.node_id(member.id()).first_start(true).open_even_if_migrating(disk)?;
        let batch = log.shared().log().batch();
        let directory = fingerprint_of(&**log.wal().disk())?;
        Ok(NewLog { log, directory, member, batch, has_member_id: false })
    }

    /// Copies these groups, which were all chosen from `copy`, in one pass over it.
    pub(super) fn copy_groups(&mut self, choices: &[&Choice], copy: &LogCopy) -> Result<()> {
        let groups = choices.iter().map(|choice| copy.stored(choice.group())).collect::<Result<Vec<_>>>()?;
        for group in &groups {
            let state = self.copy_state(group.id, group.contents.state(), copy)?;
            self.batch_for(0)?.create_group(group.id, group.contents.before(), state)?;
        }
        for (group, index) in StoredGroup::entries_of(&groups) {
            let entry = group.entry(index)?;
            let payload = entry.record.payload();
            self.batch_for(payload.len())?.append(group.id, index)?.push(
                entry.term,
                entry.kind,
                &[payload],
            )?;
        }
        choices.iter().try_for_each(|choice| self.finish_group(choice, copy))
    }

    /// Copies a group's keys after its entries, and recovers it if this member leads it first.
    fn finish_group(&mut self, choice: &Choice, copy: &LogCopy) -> Result<()> {
        let group = choice.group();
        let id = member_id::encode(self.member.id());
        for (key, value) in copy.keys(group.into()).filter(|(key, _)| *key != LOSS_CLAIMS) {
            self.put(group.into(), key, if key == MEMBER_ID { &id } else { value })?;
        }
        self.has_member_id |= choice.replica().has_member_id;
        if choice.is_recovered_for(self.member) && choice.first_leader() == Some(self.member.id()) {
            self.recover(choice)?;
        }
        Ok(())
    }

    /// Copies the group's snapshot, and returns the state that refers to the new file. The state
    /// has no mark, because no member has more than this replica.
    fn copy_state(&self, group: u64, original: &State, copy: &LogCopy) -> Result<State> {
        let mut state = original.clone();
        let (at, unmarked) = state_fields::forgotten(None);
        state.set(FORGOTTEN, at, unmarked);
        if let Some(mut source) = copy.snapshot(group)? {
            let meta = Meta { group, at: source.reference().at, conf: source.conf_state() };
            let mut writer = FileWriter::create(self.log.shared().snapshots(), &meta)?;
            source.for_each_chunk(|chunk| writer.take_all(chunk))?;
            let file = state_fields::snapshot(writer.finish()?);
            state.set(SNAPSHOT, file.at, &file.bytes);
        }
        Ok(state)
    }

    fn recover(&mut self, choice: &Choice) -> Result<()> {
        self.submit()?;
        let replica = choice.replica().copied_to(&self.log, self.directory);
        let voters = NewMembers::voters(replica.members.voters.iter().copied());
        let batch = recovery_batch(&self.log, &replica.recovery(&voters.restored())?, self.directory)?;
        drop(self.log.submit(batch)?);
        Ok(())
    }

    pub(super) fn copy_log_keys(&mut self, own: &LogCopy) -> Result<()> {
        for (key, value) in own.log_keys() {
            self.put(KeyScope::Log, key, value)?;
        }
        Ok(())
    }

    fn put(&mut self, scope: KeyScope, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.batch_for(key.len() + value.len())?.put(scope, key, value)?)
    }

    /// The batch to which a record with this payload is added.
    fn batch_for(&mut self, payload: usize) -> Result<&mut groups::WriteBatch> {
        let limit = BATCH_BYTES.min(self.log.wal().max_batch_size() / 2);
        if self.batch.size_in_log() + payload as u64 > limit {
            self.submit()?;
        }
        Ok(&mut self.batch)
    }

    /// `finish` waits for all batches, and reports a failed one.
    fn submit(&mut self) -> Result<()> {
        let log = self.log.shared().log();
        let batch = std::mem::replace(&mut self.batch, log.batch());
        if !batch.is_empty() {
            drop(log.submit(batch)?);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.submit()?;
        self.log.sync()?;
        let disk = &**self.log.wal().disk();
        // A host ignores this in a directory that is new to it. Any other program has been taken
        // for a host by mistake, and must not elect a leader beside the recovered one.
        if matches!(self.member, Member::Host(_)) && !self.has_member_id {
            LostData::set(disk)?;
        }
        in_progress_file::clear(disk)?;
        Ok(self.log.close()?)
    }
}

/// Raises the limits of `options` if the application had, so that its largest entry fits.
fn with_space_for(options: Options, largest_entry: u64) -> Result<Options> {
    if largest_entry <= options.check_for(LogKind::Layered)?.max_record.into() {
        return Ok(options);
    }
    let segment_size = (largest_entry + BATCH_BYTES).next_multiple_of(BATCH_BYTES);
    Ok(options.segment_size(segment_size).max_record_size(u32::try_from(largest_entry).unwrap_or(u32::MAX)))
}
