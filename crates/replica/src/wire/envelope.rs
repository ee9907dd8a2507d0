//! The envelopes around the application's bytes: in log entries, in snapshots, and in the position
//! that a durable state machine stores. `docs/internals/format-replica.md` specifies them.
//!
//! Each envelope starts with its version. The lowest version that can express the content is
//! written.

use std::io::{self, Read};

use seawall::groups::Position;

use crate::wire::cluster_id::ClusterId;
use crate::wire::cursor::{Cursor, put_u32, put_u64};
use crate::wire::dedup::{CommandHeader, Dedup};
use crate::wire::metadata::{Control, Metadata, StoredAddress};

/// The maximum number of bytes that the envelope adds to a command.
pub(crate) const COMMAND_OVERHEAD: usize = 46;

/// Why an envelope cannot be decoded. The message has no subject; the caller prepends one, such as
/// "the snapshot".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EnvelopeError {
    #[error("has format version {0}, which is newer than this seawall-replica; upgrade this member")]
    Newer(u8),
    #[error("is malformed, or was not written by seawall-replica")]
    Malformed,
}

/// The data of a log entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Payload<'a> {
    Command { header: CommandHeader, required_version: u32, command: &'a [u8] },
    Control(Control),
}

/// Splits off the version byte.
fn open(bytes: &[u8]) -> Result<(u8, Cursor<'_>), EnvelopeError> {
    let mut from = Cursor::new(bytes);
    match from.u8() {
        Some(version @ 1..=3) => Ok((version, from)),
        None | Some(0) => Err(EnvelopeError::Malformed),
        Some(newer) => Err(EnvelopeError::Newer(newer)),
    }
}

impl CommandHeader {
    /// The header in a log entry's data, if the entry is a command.
    pub(crate) fn of(data: &[u8]) -> Option<CommandHeader> {
        match Payload::decode(data) {
            Ok(Payload::Command { header, .. }) => Some(header),
            _ => None,
        }
    }
}

impl<'a> Payload<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (header, required_version, command) = match self {
            Payload::Command { header, required_version, command } => (header, *required_version, command),
            Payload::Control(control) => return encode_control(control),
        };
        let mut to = Vec::with_capacity(COMMAND_OVERHEAD + command.len());
        if required_version == 0 {
            to.push(1);
        } else {
            to.extend([2, 0]);
            put_u32(&mut to, required_version);
        }
        to.extend_from_slice(&header.session.to_le_bytes());
        [header.opened, header.number, header.below].into_iter().for_each(|number| put_u64(&mut to, number));
        to.extend_from_slice(command);
        to
    }

    pub(crate) fn decode(data: &'a [u8]) -> Result<Self, EnvelopeError> {
        let (version, mut from) = open(data)?;
        Self::decode_body(version, &mut from).filter(|_| from.is_empty()).ok_or(EnvelopeError::Malformed)
    }

    fn decode_body(version: u8, from: &mut Cursor<'a>) -> Option<Self> {
        let kind = if version == 1 { 0 } else { from.u8()? };
        if version == 3 {
            let member = Some(from.u64()?).filter(|member| *member != 0);
            return (kind == 6).then_some(Payload::Control(Control::SetPreferredLeader(member)));
        }
        Some(Payload::Control(match kind {
            0 => {
                let required_version = if version == 1 { 0 } else { from.u32()? };
                let session = from.u128()?;
                let opened = from.u64()?;
                let number = from.u64()?;
                let below = from.u64()?;
                let header = CommandHeader { session, opened, number, below };
                return Some(Payload::Command { header, required_version, command: from.rest() });
            }
            1 => Control::SetClusterId(ClusterId::new(from.u64()?)?),
            2 => Control::SetAddress(from.u64()?, StoredAddress::decode(from)?),
            3 => Control::RemoveAddress(from.u64()?),
            4 => Control::SetLowestVersion(from.u32()?),
            5 => Control::CompareDigests,
            _ => return None,
        }))
    }
}

fn encode_control(control: &Control) -> Vec<u8> {
    let mut to = vec![2];
    match control {
        Control::SetClusterId(id) => {
            to.push(1);
            ClusterId::encode(Some(*id), &mut to);
        }
        Control::SetAddress(member, address) => {
            to.push(2);
            put_u64(&mut to, *member);
            address.encode(&mut to);
        }
        Control::RemoveAddress(member) => {
            to.push(3);
            put_u64(&mut to, *member);
        }
        Control::SetLowestVersion(version) => {
            to.push(4);
            put_u32(&mut to, *version);
        }
        Control::CompareDigests => to.push(5),
        Control::SetPreferredLeader(member) => {
            to = vec![3, 6];
            put_u64(&mut to, member.unwrap_or(0));
        }
    }
    to
}

/// The replicated state that the library keeps next to the application's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SystemState {
    pub(crate) metadata: Metadata,
    pub(crate) dedup: Dedup,
}

impl SystemState {
    fn version(&self) -> u8 {
        if self.metadata.registry.is_some() {
            3
        } else if self.metadata.is_empty() {
            1
        } else {
            2
        }
    }

    fn encode(&self, version: u8, to: &mut Vec<u8>) {
        if version >= 2 {
            self.metadata.encode(to);
        }
        to.extend_from_slice(&self.dedup.encode());
    }

    fn decode(version: u8, from: &mut Cursor<'_>) -> Option<SystemState> {
        let metadata = if version >= 2 { Metadata::decode(version, from)? } else { Metadata::default() };
        Some(SystemState { metadata, dedup: Dedup::decode(from.rest())? })
    }

    /// The bytes that precede the application's in a snapshot that requires this application
    /// version.
    pub(crate) fn snapshot_header(&self, required_version: u32) -> Vec<u8> {
        let required_version = required_version.max(self.metadata.required_version);
        let version = self.version().max(if required_version == 0 { 1 } else { 2 });
        let mut to = vec![version];
        let mut body = Vec::new();
        if version >= 2 {
            put_u32(&mut to, required_version);
        }
        self.encode(version, &mut body);
        put_u64(&mut to, body.len() as u64);
        to.append(&mut body);
        to
    }

    /// Reads a snapshot's header. Also returns the application version that the snapshot requires.
    pub(crate) fn read_snapshot_header(from: &mut dyn Read) -> io::Result<(SystemState, u32)> {
        let invalid = |e: EnvelopeError| io::Error::new(io::ErrorKind::InvalidData, format!("it {e}"));
        let mut version = [0];
        let mut required_version = [0; 4];
        let mut length = [0; 8];
        from.read_exact(&mut version)?;
        let (version, _) = open(&version).map_err(invalid)?;
        if version >= 2 {
            from.read_exact(&mut required_version)?;
        }
        from.read_exact(&mut length)?;
        let mut body = Vec::new();
        from.take(u64::from_le_bytes(length)).read_to_end(&mut body)?;
        let state = SystemState::decode(version, &mut Cursor::new(&body));
        Ok((state.ok_or_else(|| invalid(EnvelopeError::Malformed))?, u32::from_le_bytes(required_version)))
    }

    /// Encodes the position that a durable state machine stores with its data: the index and term
    /// of the last applied entry, and the library's own replicated state.
    pub(crate) fn position(&self, Position { index, term }: Position) -> Vec<u8> {
        let version = self.version();
        let mut to = vec![version];
        put_u64(&mut to, index);
        put_u64(&mut to, term);
        self.encode(version, &mut to);
        to
    }

    pub(crate) fn from_position(bytes: &[u8]) -> Result<(Position, SystemState), EnvelopeError> {
        let (version, mut from) = open(bytes)?;
        let mut decode = || {
            Some((
                Position { index: from.u64()?, term: from.u64()? },
                SystemState::decode(version, &mut from)?,
            ))
        };
        decode().ok_or(EnvelopeError::Malformed)
    }
}

/// The reason why a member cannot load a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnloadableSnapshot {
    #[error("the snapshot {0}")]
    Envelope(#[from] EnvelopeError),
    #[error("the snapshot requires application version {required}, and the member has {own}; upgrade it")]
    Application { required: u32, own: u32 },
}

/// Checks, from a snapshot's first bytes, that a member with this application version can load it.
pub(crate) fn check_snapshot(start: &[u8], own: u32) -> Result<(), UnloadableSnapshot> {
    let (version, mut from) = open(start)?;
    match from.u32().filter(|_| version >= 2) {
        Some(required) if required > own => Err(UnloadableSnapshot::Application { required, own }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;
    use crate::wire::registry::{HistoryId, Registry, RegistryChange};
    use crate::wire::stamp::ReplicaId;

    const HEADER: CommandHeader = CommandHeader { session: 1 << 100, opened: 2, number: 3, below: 1 };

    const AT: Position = Position { index: 5, term: 2 };

    fn address() -> StoredAddress {
        StoredAddress { address: "10.0.0.4:7001".to_owned(), is_update: true }
    }

    fn begin() -> RegistryChange {
        RegistryChange::Begin { history: HistoryId(6), replicas: [(4, ReplicaId::from_hash(44))].into() }
    }

    #[test]
    fn registry_changes_match_the_golden_files() {
        let toggle = RegistryChange::Toggle([(4, ReplicaId::from_hash(45))].into());
        for (name, change) in [("registry-3-begin", begin()), ("registry-3-toggle", toggle)] {
            let bytes = golden::check(name, &change.encode());
            assert!((0..bytes.len()).all(|length| RegistryChange::decode(&bytes[..length]).is_none()));
            assert_eq!(RegistryChange::decode(&bytes), Some(change));
        }
    }

    fn system_state(version: u8) -> SystemState {
        let mut state = SystemState::default();
        state.dedup.classify(5, &HEADER);
        state.dedup.record(&HEADER, Some(b"answer".to_vec()));
        if version >= 2 {
            let addresses = std::sync::Arc::new([(4, address())].into());
            state.metadata = Metadata {
                cluster_id: ClusterId::new(9),
                lowest_version: 3,
                required_version: 2,
                addresses,
                ..Metadata::default()
            };
        }
        if version >= 3 {
            Registry::apply(&mut state.metadata.registry, 4, begin());
            state.metadata.preferred_leader = Some(2);
        }
        state
    }

    #[test]
    fn entries_match_the_golden_files() {
        let command =
            |required_version| Payload::Command { header: HEADER, required_version, command: b"add" };
        for (name, payload) in [
            ("entry-1-command", command(0)),
            ("entry-2-command", command(7)),
            ("entry-2-cluster-id", Payload::Control(Control::SetClusterId(ClusterId::new(9).unwrap()))),
            ("entry-2-set-address", Payload::Control(Control::SetAddress(4, address()))),
            ("entry-2-remove-address", Payload::Control(Control::RemoveAddress(4))),
            ("entry-2-lowest-version", Payload::Control(Control::SetLowestVersion(3))),
            ("entry-2-compare-digests", Payload::Control(Control::CompareDigests)),
            ("entry-3-preferred-leader", Payload::Control(Control::SetPreferredLeader(Some(4)))),
        ] {
            let bytes = golden::check(name, &payload.encode());
            let envelope = bytes.len() - if matches!(payload, Payload::Command { .. }) { 3 } else { 0 };
            assert_eq!(Payload::decode(&bytes), Ok(payload));
            assert!(envelope <= COMMAND_OVERHEAD);
            for length in 0..envelope {
                assert_eq!(Payload::decode(&bytes[..length]), Err(EnvelopeError::Malformed), "{name}");
            }
        }
    }

    #[test]
    fn snapshot_headers_and_positions_match_the_golden_files() {
        for version in [1, 2, 3] {
            let state = system_state(version);
            let header = golden::check(&format!("snapshot-{version}"), &state.snapshot_header(0));
            let (decoded, required) = SystemState::read_snapshot_header(&mut &header[..]).unwrap();
            assert_eq!((&decoded, required), (&state, state.metadata.required_version));
            let position = golden::check(&format!("position-{version}"), &state.position(AT));
            assert_eq!(SystemState::from_position(&position), Ok((AT, state)));
        }
    }

    #[test]
    fn a_newer_version_is_reported_as_newer() {
        assert_eq!(Payload::decode(&[4; 50]), Err(EnvelopeError::Newer(4)));
        assert_eq!(SystemState::from_position(&[4; 50]), Err(EnvelopeError::Newer(4)));
        let e = SystemState::read_snapshot_header(&mut &[4; 50][..]).unwrap_err();
        assert!(e.to_string().contains("newer"), "{e}");
        assert!(check_snapshot(&[4; 50], 0).unwrap_err().to_string().contains("newer"));
    }

    #[test]
    fn a_snapshot_is_checked_against_the_version_of_its_receiver() {
        assert_eq!(check_snapshot(&system_state(1).snapshot_header(0), 0), Ok(()));
        let header = system_state(1).snapshot_header(4);
        assert!(check_snapshot(&header, 3).unwrap_err().to_string().contains("application version 4"));
        assert_eq!(check_snapshot(&header, 4), Ok(()));
    }
}
