//! Turns the key in which a `ReadyLoop` of release ff621e98 kept the unsettled claims that its
//! member had lost data into the group's mark.
//!
//! ```text
//! version u8 = 1 | for each claim: sender varint, index varint, term varint, has_other_leader u8
//! ```

use super::keys::LOSS_CLAIMS;
use super::log::RaftLog;
use super::state::{Forgotten, Hard};
use crate::groups::raft_interface::Cursor;
use crate::groups::{ContentProblem, Position};
use crate::raft::error::{Error, Result};

pub(super) fn mark_claimed_groups(log: &RaftLog) -> Result<()> {
    let mut has_marked = false;
    for id in log.groups() {
        let Some(claims) = log.get(id, LOSS_CLAIMS)? else { continue };
        let Some(group) = log.group(id) else { continue };
        let lsn = group.read()?.state_lsn();
        let claimed =
            highest(&claims).map_err(|problem| Error::Content { group: id, index: 0, lsn, problem })?;
        let own = Forgotten::declared(&group.recovered());
        let mark = Forgotten::at_least(own.index.max(claimed.index), own.term.max(claimed.term));
        // Only a leader of the claimed term can end the mark, so the member moves to that term.
        let hard = Hard::of(&group.hard_state()).raised_to(Position { index: 0, term: claimed.term });
        let mut batch = log.batch();
        batch.allow_reserve();
        batch.set_hard_state(id, &hard.to_raft())?;
        batch.set_forgotten(id, Some(mark))?;
        batch.delete(id, LOSS_CLAIMS)?;
        drop(log.submit_with(batch, crate::Flush::WithNext)?);
        has_marked = true;
    }
    if has_marked { log.sync() } else { Ok(()) }
}

fn highest(claims: &[u8]) -> Result<Position, ContentProblem> {
    let mut cursor = Cursor::new(claims);
    let version = cursor.u8()?;
    if version != 1 {
        return Err(ContentProblem::UnknownVersion(u32::from(version)));
    }
    let mut highest = Position::default();
    while !cursor.is_empty() {
        let _sender = cursor.varint()?;
        highest.index = highest.index.max(cursor.varint()?);
        highest.term = highest.term.max(cursor.varint()?);
        let _has_other_leader = cursor.u8()?;
    }
    Ok(highest)
}
