//! The operations of the kill test: their text form, and their effect on a log and on the model.

use seawall::raft::{Result, WriteBatch};

use crate::raft::model::Model;
use crate::raft::{entry, hard, snapshot};

/// The members of every group.
pub const MEMBERS: &[u64] = &[1, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Create,
    Remove,
    /// Entries, if any, replacing existing ones, with a HardState and an applied index.
    Append {
        from: u64,
        to: u64,
        term: u64,
        vote: u64,
        commit: u64,
        applied: u64,
    },
    /// A snapshot from another node, and entries after it.
    Install {
        index: u64,
        term: u64,
        more: u64,
    },
    /// The application's own snapshot.
    Save {
        index: u64,
    },
    Compact {
        index: u64,
    },
}

impl Op {
    pub fn to_words(self) -> String {
        match self {
            Op::Create => "create".to_owned(),
            Op::Remove => "remove".to_owned(),
            Op::Append { from, to, term, vote, commit, applied } => {
                format!("append {from} {to} {term} {vote} {commit} {applied}")
            }
            Op::Install { index, term, more } => format!("install {index} {term} {more}"),
            Op::Save { index } => format!("save {index}"),
            Op::Compact { index } => format!("compact {index}"),
        }
    }

    pub fn from_words(words: &[&str]) -> Option<Op> {
        let n: Vec<u64> = words.get(1..)?.iter().map_while(|w| w.parse().ok()).collect();
        Some(match (*words.first()?, &n[..]) {
            ("create", []) => Op::Create,
            ("remove", []) => Op::Remove,
            ("append", &[from, to, term, vote, commit, applied]) => {
                Op::Append { from, to, term, vote, commit, applied }
            }
            ("install", &[index, term, more]) => Op::Install { index, term, more },
            ("save", &[index]) => Op::Save { index },
            ("compact", &[index]) => Op::Compact { index },
            _ => return None,
        })
    }

    /// Adds the operation to `batch`, if it can be batched. `after` is the group's resulting state.
    pub fn stage(self, batch: &mut WriteBatch, group: u64, after: &Model) -> Result<()> {
        match self {
            Op::Append { from, to, term, vote, commit, applied } => {
                let list: Vec<_> = (from..=to).map(|index| entry(index, term)).collect();
                batch.append(group, &list)?;
                batch.set_hard_state(group, &hard(term, vote, commit))?;
                batch.set_applied(group, applied, after.applied.1)
            }
            Op::Install { index, term, more } => {
                batch.install_snapshot(group, &snapshot(index, term, MEMBERS))?;
                let list: Vec<_> = (index + 1..=index + more).map(|index| entry(index, term)).collect();
                batch.append(group, &list)?;
                batch.set_hard_state(group, &hard(term, 2, index))
            }
            Op::Compact { index } => batch.compact(group, index),
            Op::Create | Op::Remove | Op::Save { .. } => Ok(()),
        }
    }

    /// The resulting state of the group.
    pub fn apply(self, before: Option<&Model>) -> Option<Model> {
        let mut model = before.cloned().unwrap_or_default();
        match self {
            Op::Create => model = Model::new(MEMBERS),
            Op::Remove => return None,
            Op::Append { from, to, term, vote, commit, applied } => {
                model.entries.retain(|e| e.index < from);
                model.entries.extend((from..=to).map(|index| entry(index, term)));
                model.hard = (term, vote, commit);
                model.applied = (applied, model.term(applied).unwrap());
            }
            Op::Install { index, term, more } => {
                model = Model::behind((index, term), MEMBERS);
                model.entries.extend((index + 1..=index + more).map(|index| entry(index, term)));
                model.hard = (term, 2, index);
                model.snapshot = Some(snapshot(index, term, MEMBERS));
            }
            Op::Save { index } => model.snapshot = Some(snapshot(index, model.term(index).unwrap(), MEMBERS)),
            Op::Compact { index } => {
                model.compacted = (index, model.term(index).unwrap());
                model.entries.retain(|e| e.index > index);
            }
        }
        Some(model)
    }
}
