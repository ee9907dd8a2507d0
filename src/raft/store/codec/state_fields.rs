//! Encoding of a group's Raft state (HardState, applied index, ConfState, snapshot) as `groups`
//! fields. The parent module has the table.

use ::raft::eraftpb::ConfState;

use super::conf_state::{decode_conf, encode_conf};
use super::forced_recovery::decode_forced;
use crate::groups::raft_interface::Cursor;
use crate::groups::{ContentProblem, Field, Position, State};
use crate::raft::store::state::{Durable, Fixed, ForcedConf, Forgotten, Hard, SnapshotRef, Snapshots};

pub(crate) const HARD: Field = Field::ALL[0];
/// The position that a replica must reach after a data loss before it votes again. A batch that
/// writes this field conflicts with a concurrent one that writes [`HARD`], which holds the vote.
pub(crate) const FORGOTTEN: Field = Field::ALL[1];
pub(crate) const APPLIED: Field = Field::ALL[4];
pub(crate) const CONF: Field = Field::ALL[5];
pub(crate) const SNAPSHOT: Field = Field::ALL[8];
pub(crate) const FORCED: Field = Field::ALL[10];

/// The snapshot that a durable state machine is about to install, ahead of the log. Index 0 means
/// none.
pub(crate) const ANNOUNCED: Field = Field::ALL[3];
/// The durably applied position of a durable state machine. Not set under `SnapshotPolicy::Kept`.
pub(crate) const DURABLE: Field = Field::ALL[7];

/// The bytes of [`DURABLE`] say whether snapshots are on demand, because a field cannot be removed
/// once it is set.
pub(crate) const ON_DEMAND: [u8; 1] = [1];
pub(crate) const NOT_ON_DEMAND: [u8; 1] = [0];

/// The value of a field.
pub(crate) struct Value<const N: usize> {
    pub(crate) at: Position,
    pub(crate) bytes: [u8; N],
}

pub(crate) fn hard(hard: &Hard) -> Value<8> {
    Value { at: Position { index: hard.commit, term: hard.term }, bytes: hard.vote.to_le_bytes() }
}

pub(crate) fn snapshot(file: SnapshotRef) -> Value<8> {
    Value { at: file.at, bytes: file.serial.to_le_bytes() }
}

/// Encodes the [`FORGOTTEN`] field. Its one byte says whether the index to reach is final or only a
/// lower bound. No bytes means that no data was lost.
pub(crate) fn forgotten(forgotten: Option<Forgotten>) -> (Position, &'static [u8]) {
    match forgotten {
        None => (Position::default(), &[]),
        Some(Forgotten { index, term, is_final }) => {
            (Position { index, term }, if is_final { &[1] } else { &[0] })
        }
    }
}

/// Encodes the state of a group. Default values need no field.
pub(crate) fn encode(fixed: &Fixed, conf: &ConfState) -> State {
    let hard = hard(&fixed.hard);
    let mut state = State::new().with(HARD, hard.at, &hard.bytes).with(APPLIED, fixed.applied, &[]).with(
        CONF,
        Position { index: fixed.conf_index, term: 0 },
        &encode_conf(conf),
    );
    match fixed.snapshots {
        Snapshots::Kept(None) => {}
        Snapshots::Kept(Some(file)) => {
            let snapshot = snapshot(file);
            state.set(SNAPSHOT, snapshot.at, &snapshot.bytes);
        }
        Snapshots::OnDemand(durable) => {
            state.set(DURABLE, durable.applied, &ON_DEMAND);
            if let Some(at) = durable.announced {
                state.set(ANNOUNCED, at, &[]);
            }
        }
    }
    if fixed.forgotten.is_some() {
        let (at, bytes) = forgotten(fixed.forgotten);
        state.set(FORGOTTEN, at, bytes);
    }
    state
}

/// Decodes the fields, except the ConfStates. `Err` for anything this layer never wrote.
pub(crate) fn decode(state: &State) -> Result<Fixed, ContentProblem> {
    let mut fixed = Fixed::default();
    let mut file = None;
    let mut announced = None;
    let mut durable = None;
    for (field, at, bytes) in state.fields() {
        let is_set = at != Position::default();
        match field {
            HARD => fixed.hard = Hard { term: at.term, vote: number(bytes)?, commit: at.index },
            FORGOTTEN => fixed.forgotten = forgotten_of(at, bytes)?,
            APPLIED => fixed.applied = at,
            CONF => fixed.conf_index = at.index,
            SNAPSHOT => file = is_set.then_some(SnapshotRef { at, serial: number(bytes)? }),
            ANNOUNCED if bytes.is_empty() => announced = is_set.then_some(at),
            DURABLE if bytes == ON_DEMAND => durable = Some(at),
            DURABLE if bytes == NOT_ON_DEMAND && !is_set => durable = None,
            FORCED => {}
            _ => return Err(ContentProblem::Field("field")),
        }
    }
    // Releases up to 4c428eef did not raise the applied index when a group switched to snapshots on
    // demand. What is durably applied is applied.
    if let Some(durable) = durable.filter(|durable| durable.index > fixed.applied.index) {
        fixed.applied = durable;
    }
    fixed.snapshots = match (durable, announced, file) {
        (None, None, file) => Snapshots::Kept(file),
        (Some(applied), announced, None) => Snapshots::OnDemand(Durable { applied, announced }),
        _ => return Err(ContentProblem::Field("field")),
    };
    Ok(fixed)
}

/// Decodes fields that are known to be valid: they were checked at open, and only this layer has
/// written them since.
pub(crate) fn fixed_of(state: &State) -> Fixed {
    match decode(state) {
        Ok(fixed) => fixed,
        Err(problem) => unreachable!("a group's fields were checked, and now: {problem}"),
    }
}

/// Decodes only the HardState, from fields that are known to be valid.
pub(crate) fn hard_of(state: &State) -> Hard {
    let (at, bytes) = state.get(HARD).unwrap_or_default();
    Hard { term: at.term, vote: number(bytes).unwrap_or(0), commit: at.index }
}

/// Decodes only the commit index, which is all that an append needs.
pub(crate) fn commit_of(state: &State) -> u64 {
    state.get(HARD).map_or(0, |(at, _)| at.index)
}

/// Decodes the ConfState from fields that were validated at open. Panics if they are invalid.
pub(crate) fn checked_conf_of(state: &State) -> ConfState {
    match conf_of(state) {
        Ok(conf) => conf,
        Err(problem) => unreachable!("a group's fields were checked, and now: {problem}"),
    }
}

/// The ConfState in the fields.
pub(crate) fn conf_of(state: &State) -> Result<ConfState, ContentProblem> {
    state.get(CONF).map_or_else(|| Ok(ConfState::default()), |(_, bytes)| decode_conf(bytes))
}

/// The record of a forced recovery from a lost quorum, if there is one.
fn forced_of(state: &State) -> Result<Option<ForcedConf>, ContentProblem> {
    state.get(FORCED).map(|(at, bytes)| decode_forced(at, bytes)).transpose()
}

/// Decodes the record of a forced recovery, if any, from fields that were validated at open. Panics
/// if they are invalid.
pub(crate) fn checked_forced_of(state: &State) -> Option<ForcedConf> {
    match forced_of(state) {
        Ok(forced) => forced,
        Err(problem) => unreachable!("a group's fields were checked, and now: {problem}"),
    }
}

/// Checks that the fields are as this layer writes them.
pub(crate) fn check(state: &State) -> Result<Fixed, ContentProblem> {
    let fixed = decode(state)?;
    if state.get(APPLIED).is_some_and(|(_, bytes)| !bytes.is_empty()) {
        return Err(ContentProblem::Trailing);
    }
    if state.get(CONF).is_some_and(|(at, _)| at.term != 0) {
        return Err(ContentProblem::Field("term"));
    }
    conf_of(state)?;
    forced_of(state)?;
    Ok(fixed)
}

fn forgotten_of(at: Position, bytes: &[u8]) -> Result<Option<Forgotten>, ContentProblem> {
    let is_final = match bytes {
        [] if at == Position::default() => return Ok(None),
        [0] => false,
        [1] => true,
        _ => return Err(ContentProblem::Field("forgotten")),
    };
    Ok(Some(Forgotten { index: at.index, term: at.term, is_final }))
}

fn number(bytes: &[u8]) -> Result<u64, ContentProblem> {
    let mut cursor = Cursor::new(bytes);
    let number = cursor.u64()?;
    cursor.finish()?;
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> (Fixed, ConfState) {
        let mut conf = ConfState::default();
        conf.voters = vec![1, 2, 3];
        let fixed = Fixed {
            hard: Hard { term: 7, vote: 2, commit: 90 },
            applied: Position { index: 80, term: 6 },
            conf_index: 60,
            snapshots: Snapshots::Kept(Some(SnapshotRef { at: Position { index: 75, term: 5 }, serial: 11 })),
            forgotten: Some(Forgotten { index: 99, term: 7, is_final: true }),
        };
        (fixed, conf)
    }

    #[test]
    fn a_state_round_trips() {
        let (mut fixed, conf) = sample();
        let state = encode(&fixed, &conf);
        assert_eq!((check(&state), conf_of(&state)), (Ok(fixed), Ok(conf.clone())));
        let applied = Position { index: 70, term: 5 };
        let on_demand = |announced| Snapshots::OnDemand(Durable { applied, announced });
        for snapshots in
            [Snapshots::Kept(None), on_demand(None), on_demand(Some(Position { index: 99, term: 8 }))]
        {
            fixed.snapshots = snapshots;
            assert_eq!(check(&encode(&fixed, &conf)), Ok(fixed));
        }
        fixed.forgotten = Some(Forgotten { index: 0, term: 0, is_final: false });
        assert_eq!(check(&encode(&fixed, &conf)), Ok(fixed));
        fixed.forgotten = None;
        // The value that is written when the data-loss state is cleared.
        let (at, bytes) = forgotten(None);
        assert_eq!(check(&encode(&fixed, &conf).with(FORGOTTEN, at, bytes)), Ok(fixed));
        assert_eq!(check(&State::new()), Ok(Fixed::default()));
    }

    #[test]
    fn invalid_fields_are_rejected() {
        let (fixed, conf) = sample();
        let at = Position::default();
        let invalid = [
            (HARD, &[0; 7][..]),
            (FORGOTTEN, &[2]),
            (FORGOTTEN, &[1, 1]),
            (SNAPSHOT, &[0; 9]),
            (CONF, &[9]),
            (APPLIED, &[0]),
            (DURABLE, &[2]),
            (FORCED, &[2]),
            (Field::ALL[11], &[]),
        ];
        let somewhere = Position { index: 1, term: 0 };
        check(&encode(&fixed, &conf).with(FORGOTTEN, somewhere, &[])).unwrap_err();
        for (field, bytes) in invalid {
            check(&encode(&fixed, &conf).with(field, at, bytes)).unwrap_err();
        }
        // A snapshot file or an announcement under the wrong snapshot policy.
        let somewhere = Position { index: 1, term: 1 };
        check(&encode(&fixed, &conf).with(DURABLE, somewhere, &ON_DEMAND)).unwrap_err();
        check(&encode(&fixed, &conf).with(ANNOUNCED, somewhere, &[])).unwrap_err();
    }

    #[test]
    fn a_group_switches_its_snapshot_policy_and_back() {
        let (fixed, conf) = sample();
        let kept = encode(&fixed, &conf);
        let durable = Position { index: 70, term: 5 };
        let none = Position::default();
        let on_demand = kept.clone().with(SNAPSHOT, none, &[0; 8]).with(DURABLE, durable, &ON_DEMAND);
        let expected = Snapshots::OnDemand(Durable { applied: durable, announced: None });
        assert_eq!(check(&on_demand).unwrap().snapshots, expected);
        let back = on_demand.with(DURABLE, none, &NOT_ON_DEMAND).with(ANNOUNCED, none, &[]);
        assert_eq!(check(&back).unwrap().snapshots, Snapshots::Kept(None));
    }
}
