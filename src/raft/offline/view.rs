//! `RaftView`: read-only inspection of a log's Raft groups, without a lock and even while a writer
//! is running. Built on [`GroupView`].

use std::sync::Arc;

use crate::error::LogUuid;
use crate::groups::inspect::GroupView;
use crate::groups::raft_interface::{GroupContents, Kind};
use crate::io::Disk;
use crate::raft::error::{Error, Result};
use crate::raft::store::codec::conf_state::decode_conf;
use crate::raft::store::codec::{entry, state_fields};
use crate::raft::store::snapshot::SnapshotFiles;
use crate::raft::store::state::SnapshotRef;
use crate::raft::store::storage::Recovered;
use crate::raft::store::validate_batch;
use crate::wal::codec::cipher::KeyUsage;
use crate::wal::segment::RecordHead;
use crate::{Label, LogView};

/// A point-in-time view of the groups in a log.
#[derive(Debug)]
pub struct RaftView {
    /// Only groups whose fields were validated.
    groups: GroupView,
}

/// Whether a view contains the groups whose records are incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Incomplete {
    Omit,
    Keep,
}

impl RaftView {
    /// The groups of this log. Reads the headers of all its records.
    ///
    /// # Errors
    /// As [`RaftOptions::open`](crate::raft::RaftOptions::open), except for the lock and the
    /// snapshot files, which are not examined.
    pub fn of(log: &LogView) -> Result<RaftView> {
        let (view, incomplete) = RaftView::with_incomplete(log)?;
        incomplete.into_iter().next().map_or(Ok(view), Err)
    }

    /// Like [`RaftView::of`], for a log that may have gaps, such as one truncated by a repair.
    /// Returns the complete groups, and an error for each incomplete one. Opening for writing
    /// rejects a log with an incomplete group.
    ///
    /// # Errors
    /// As [`RaftView::of`], except for [`Error::Incomplete`].
    pub fn with_incomplete(log: &LogView) -> Result<(RaftView, Vec<Error>)> {
        let (groups, incomplete) = GroupView::with_incomplete(log)?;
        let mut incomplete: Vec<Error> = incomplete.into_iter().map(Error::from).collect();
        let (view, wrong) = RaftView::checked(groups, Incomplete::Omit);
        incomplete.extend(wrong);
        match incomplete.iter().position(|e| !matches!(e, Error::Incomplete { .. })) {
            Some(at) => Err(incomplete.swap_remove(at)),
            None => Ok((view, incomplete)),
        }
    }

    /// Like [`RaftView::of`], for a corrupt log ([`LogView::open_damaged`]). Skips unreadable
    /// records, and returns the groups as far as they can be reconstructed, with all problems,
    /// corruption first. An intact footer describes its whole segment; after corruption in a
    /// segment without one, a group's state may be stale.
    ///
    /// # Errors
    /// As [`RaftView::of`], except for problems of the log and its groups.
    pub fn salvage(log: &LogView) -> Result<(RaftView, Vec<Error>)> {
        let (groups, wrong) = GroupView::salvage(log)?;
        Ok(RaftView::of_salvaged(groups, wrong))
    }

    /// Applies Raft's rules to the result of [`GroupView::salvage`].
    #[doc(hidden)]
    #[must_use]
    pub fn of_salvaged(groups: GroupView, wrong: Vec<crate::groups::Error>) -> (RaftView, Vec<Error>) {
        let mut wrong: Vec<Error> = wrong.into_iter().map(Error::from).collect();
        let (view, more) = RaftView::checked(groups, Incomplete::Keep);
        for e in more {
            // An incomplete group was already reported.
            let named =
                |known: &Error| incomplete_group(known).is_some_and(|id| incomplete_group(&e) == Some(id));
            if !wrong.iter().any(named) {
                wrong.push(e);
            }
        }
        (view, wrong)
    }

    /// The encryption keys that the segments of `log` and the snapshots in `disk` need.
    ///
    /// # Errors
    /// As [`LogView::key_usage`]; `Corruption` for a snapshot's header.
    #[doc(hidden)]
    pub fn key_usage(disk: &Arc<dyn Disk>, log: &LogView) -> Result<KeyUsage> {
        let mut usage = log.key_usage()?;
        SnapshotFiles::of(disk, log.uuid())?.add_key_usage(&mut usage)?;
        Ok(usage)
    }

    /// Removes the groups whose fields cannot be interpreted and, if `whole` is set, those that
    /// raft could not be started with; returns the problems too.
    fn checked(mut groups: GroupView, incomplete: Incomplete) -> (RaftView, Vec<Error>) {
        let wrong = |(id, contents)| validate_batch::verify_complete(id, contents).err().map(|e| (id, e));
        let wrong: Vec<(u64, Error)> = groups.contents().filter_map(wrong).collect();
        for (id, e) in &wrong {
            if incomplete == Incomplete::Omit || matches!(e, Error::Content { .. }) {
                groups.remove(*id);
            }
        }
        (RaftView { groups }, wrong.into_iter().map(|(_, e)| e).collect())
    }

    /// The ids of all groups, ascending.
    #[must_use]
    pub fn groups(&self) -> Vec<u64> {
        self.groups.groups()
    }

    /// The state that a node would start this group with.
    #[must_use]
    pub fn recovered(&self, group: u64) -> Option<Recovered> {
        self.groups.get(group).map(Recovered::of)
    }

    pub(super) fn below(&self) -> &GroupView {
        &self.groups
    }

    pub(in crate::raft) fn contents(&self) -> impl Iterator<Item = (u64, &GroupContents)> {
        self.groups.contents()
    }

    /// The snapshots that groups refer to, by ascending group.
    pub(in crate::raft) fn snapshots(&self) -> Vec<(u64, SnapshotRef)> {
        let of = |(id, contents): (u64, &GroupContents)| {
            Some((id, state_fields::fixed_of(contents.state()).snapshot()?))
        };
        self.groups.contents().filter_map(of).collect()
    }

    /// The groups whose snapshot file is missing from this directory or has an invalid header, each
    /// with its error.
    ///
    /// # Errors
    /// `Io` when the directory of snapshots cannot be opened.
    pub fn lost_snapshots(&self, disk: &Arc<dyn Disk>, log: LogUuid) -> Result<Vec<(u64, Error)>> {
        let files = SnapshotFiles::of(disk, log)?;
        let lost = |(group, file)| Some((group, files.check(group, file).err()?.into()));
        Ok(self.snapshots().into_iter().filter_map(lost).collect())
    }

    /// Whether some group needs this record.
    #[must_use]
    pub fn is_live(&self, record: &RecordHead) -> bool {
        self.groups.is_live(record)
    }

    /// Describes a record for humans, for example "entry 2756, term 5" or "HardState: term 5, vote
    /// 2, commit 2755". Also returns the entry's data, if the record is an entry. `None` if the
    /// record does not belong to a group.
    #[must_use]
    pub fn describe(label: Label, payload: &[u8]) -> Option<(String, &[u8])> {
        let Label { sequence: index, extra: term, .. } = label;
        let at = || format!("at {index}, term {term}");
        let about = GroupView::describe(label)?;
        let said = match Kind::of(label)? {
            Kind::Entry(kind) | Kind::Relocated(kind) => {
                let data = entry::data_of_payload(kind, payload).unwrap_or(payload);
                let what = if entry::is_change(kind) { ", a change of members" } else { "" };
                return Some((format!("{about}{what}"), data));
            }
            Kind::Field(state_fields::HARD) => {
                let vote = payload.try_into().map_or(0, u64::from_le_bytes);
                format!("HardState: term {term}, vote {vote}, commit {index}")
            }
            Kind::Field(state_fields::APPLIED) => format!("applied {}", at()),
            Kind::Field(state_fields::CONF) => match decode_conf(payload) {
                Ok(conf) => format!("members from {index} on: {conf:?}"),
                Err(_) => about,
            },
            Kind::Field(state_fields::SNAPSHOT) => format!("snapshot {}", at()),
            Kind::Field(state_fields::ANNOUNCED) => format!("a snapshot is coming {}", at()),
            Kind::Field(state_fields::DURABLE) => format!("durably applied {}", at()),
            Kind::Field(state_fields::FORGOTTEN) => format!("forgotten {}", at()),
            Kind::Field(state_fields::FORCED) => format!("members set by a recovery {}", at()),
            _ => about,
        };
        Some((said, &[]))
    }
}

fn incomplete_group(e: &Error) -> Option<u64> {
    match e {
        Error::Incomplete { group, .. } => Some(*group),
        _ => None,
    }
}
