//! The [reserved key](LOSS_CLAIMS) that keeps a member a suspect across a restart.
//!
//! ```text
//! version u8 = 1 | for each claim: sender varint, index varint, term varint, has_other_leader u8
//! ```

use crate::Flush;
use crate::groups::ContentProblem;
use crate::groups::raft_interface::{Cursor, Put};
use crate::raft::store::keys::LOSS_CLAIMS;
use crate::raft::{Error, GroupStorage, Result};

const VERSION: u8 = 1;

/// The part of a claim that does not depend on the passing of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredClaim {
    pub(super) from: u64,
    /// An index that the member has acknowledged, according to the sender.
    pub(super) index: u64,
    /// A term in which the member took part, according to the sender.
    pub(super) term: u64,
    /// Whether the member has been up to date with another leader of that term.
    pub(super) has_other_leader: bool,
}

pub(super) fn load(storage: &GroupStorage) -> Result<Vec<StoredClaim>> {
    let Some(bytes) = storage.shared().log().get(storage.id(), LOSS_CLAIMS)? else { return Ok(Vec::new()) };
    let lsn = storage.read()?.state_lsn();
    decode(&bytes).map_err(|problem| Error::Content { group: storage.id(), index: 0, lsn, problem })
}

/// Replaces the stored claims. With [`Flush::ByCaller`], it waits until they are durable.
pub(super) fn store(storage: &GroupStorage, claims: &[StoredClaim], flush: Flush) -> Result<()> {
    let ticket = storage.submit_until_admitted(flush, |batch| {
        if claims.is_empty() {
            batch.delete(storage.id(), LOSS_CLAIMS)
        } else {
            // A refusal would stop the loop at each claim, so that it could never confirm the loss.
            batch.allow_exceeding_key_limit();
            batch.put(storage.id(), LOSS_CLAIMS, &encode(claims))
        }
    })?;
    if flush == Flush::ByCaller {
        ticket.wait()?;
    }
    Ok(())
}

fn encode(claims: &[StoredClaim]) -> Vec<u8> {
    let mut out = vec![VERSION];
    for claim in claims {
        out.put_varint(claim.from);
        out.put_varint(claim.index);
        out.put_varint(claim.term);
        out.put(&[u8::from(claim.has_other_leader)]);
    }
    out
}

fn decode(bytes: &[u8]) -> Result<Vec<StoredClaim>, ContentProblem> {
    let mut cursor = Cursor::new(bytes);
    let version = cursor.u8()?;
    if version != VERSION {
        return Err(ContentProblem::UnknownVersion(u32::from(version)));
    }
    let mut claims = Vec::new();
    while !cursor.is_empty() {
        claims.push(StoredClaim {
            from: cursor.varint()?,
            index: cursor.varint()?,
            term: cursor.varint()?,
            has_other_leader: cursor.u8()? != 0,
        });
    }
    Ok(claims)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ::raft::Config;
    use ::raft::eraftpb::{ConfState, Message, MessageType};

    use super::*;
    use crate::io::sim::{CrashStyle, SimDisk};
    use crate::raft::{RaftLog, RaftOptions, ReadyLoop, Refusal};

    /// Unit tests have a limit that they can reach quickly.
    #[test]
    fn a_claim_is_stored_even_at_the_limit_of_the_keys() {
        let start = |log: &RaftLog| {
            let logger = slog::Logger::root(slog::Discard, slog::o!());
            ReadyLoop::start(&Config::new(2), log.group(7).unwrap(), &logger).unwrap()
        };
        let disk = SimDisk::new();
        let log = RaftOptions::new().first_start(true).open_on(Arc::new(disk.clone())).unwrap();
        log.create_group(7, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
        let put = |key: u64| {
            let mut batch = log.batch();
            batch.put(7, &key.to_be_bytes(), b"").unwrap();
            log.commit(batch)
        };
        let refused = (0..).find(|key| put(*key).is_err()).unwrap();

        let (mut raw, mut ready_loop) = start(&log);
        let mut heartbeat = Message { from: 1, to: 2, term: 7, commit: 50, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        let refusal = ready_loop.step(&mut raw, heartbeat).unwrap_err();
        assert!(matches!(refusal, Refusal::MayHaveLostData { from: 1, .. }), "{refusal}");
        // The next batch does not inherit the exemption.
        assert!(matches!(put(refused), Err(Error::KeyLimit { .. })));

        let log = RaftOptions::new().open_on(Arc::new(disk.crash(CrashStyle::LoseAll))).unwrap();
        let (mut raw, mut ready_loop) = start(&log);
        assert!(matches!(ready_loop.campaign(&mut raw), Err(Refusal::MayHaveLostData { from: 1, .. })));
    }

    #[test]
    fn a_newer_version_is_refused() {
        assert!(matches!(decode(&[VERSION + 1]), Err(ContentProblem::UnknownVersion(2))));
    }

    #[test]
    fn the_bytes_of_claims_never_change() {
        const GOLDEN: [u8; 10] = [1, 3, 0xac, 2, 7, 0, 9, 0, 2, 1];
        let claims = [
            StoredClaim { from: 3, index: 300, term: 7, has_other_leader: false },
            StoredClaim { from: 9, index: 0, term: 2, has_other_leader: true },
        ];
        assert_eq!(encode(&claims), GOLDEN);
        assert_eq!(decode(&GOLDEN).unwrap(), claims);
    }
}
