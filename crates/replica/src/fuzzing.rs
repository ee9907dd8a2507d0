//! The bodies of the fuzz targets, which the unit tests also run on altered golden files.
//! Each decodes arbitrary bytes, and checks that whatever it accepts survives a round trip.

use crate::application::data::Data as _;
use crate::application::state_machine::StateMachine as _;
use crate::identity::{FileFormat as _, IdentityFile, IncarnationsFile};
use crate::rebuild::InventoryFile;
use crate::stream::command::{StreamAnswer, StreamCommand};
use crate::stream::state::{StreamState, read_reached};
use crate::wire::envelope::{Payload, SystemState, check_snapshot};
use crate::wire::frame::Frame;
use crate::wire::installed_members::StoredPosition;
use crate::wire::introduction::{HandshakeVerdict, Hello, Introduction};
use crate::wire::protobuf::decode_conf_change;
use crate::wire::registry::RegistryChange;

/// Fuzzes the decoders of the handshake's messages.
pub fn handshake(input: &[u8]) {
    if let Some(hello) = Hello::decode(input) {
        assert_eq!(hello.encode(), input);
    }
    if let Some(verdict) = HandshakeVerdict::decode(input) {
        assert_eq!(HandshakeVerdict::decode(&verdict.encode()), Some(verdict));
    }
    if let Some(introduction) = Introduction::decode(input) {
        assert_eq!(Introduction::decode(&introduction.encode()), Some(introduction));
    }
}

/// Fuzzes the decoders of the admin endpoint and of its client.
#[cfg(feature = "admin")]
pub fn admin(input: &[u8]) {
    use crate::admin::{CallRequest, Greeting, HostOverview};

    if let Some(greeting) = Greeting::decode(input) {
        assert_eq!(Greeting::decode(&greeting.encode()), Some(greeting));
    }
    if let Ok(request) = CallRequest::decode(input) {
        assert_eq!(request.encode().and_then(|bytes| CallRequest::decode(&bytes)).ok(), Some(request));
    }
    drop(crate::admin::describe_entry(input));
    drop(crate::admin::describe_conf_change(input));
    drop(serde_json::from_slice::<Result<HostOverview, String>>(input));
}

/// Decodes the input as a sequence of frames. A length prefix may reach past the input's end.
pub fn frame(mut input: &[u8]) {
    while let Some((length, rest)) = input.split_first_chunk() {
        let body;
        (body, input) = rest.split_at(rest.len().min(u32::from_le_bytes(*length) as usize));
        frame_body(body);
    }
}

fn frame_body(input: &[u8]) {
    let mut bytes = Vec::new();
    if let Ok(frame) = Frame::decode(input)
        && frame.encode(&mut bytes).is_ok()
    {
        assert_eq!(Frame::decode(bytes.split_at(4).1).ok(), Some(frame));
    }
}

/// Fuzzes the decoders for the envelopes of entries, snapshots and positions, and the files
/// beside the log.
pub fn envelope(input: &[u8]) {
    if let Ok(payload) = Payload::decode(input) {
        assert_eq!(Payload::decode(&payload.encode()), Ok(payload));
    }
    if let Ok((at, state)) = SystemState::from_position(input) {
        assert_eq!(SystemState::from_position(&state.position(at)), Ok((at, state)));
    }
    if let Ok((state, version)) = SystemState::read_snapshot_header(&mut &*input) {
        assert_eq!(check_snapshot(input, version), Ok(()));
        let again = SystemState::read_snapshot_header(&mut &*state.snapshot_header(version));
        assert_eq!(again.ok().map(|(state, _)| state), Some(state));
    }
    if let Ok(stored) = StoredPosition::decode(input) {
        assert_eq!(StoredPosition::decode(&stored.encode()), Ok(stored));
    }
    stream(input);
    if let Some(change) = decode_conf_change(input).and_then(|change| RegistryChange::decode(change.context))
    {
        assert_eq!(RegistryChange::decode(&change.encode()), Some(change));
    }
    // Append a valid checksum, so that the input passes that check and reaches the parser.
    let checksummed = [input, &crc32fast::hash(input).to_le_bytes()].concat();
    if let Ok(file) = IdentityFile::decode(&checksummed) {
        assert_eq!(IdentityFile::decode(&file.encode()), Ok(file));
    }
    if let Ok(file) = InventoryFile::decode(&checksummed) {
        assert_eq!(InventoryFile::decode(&file.encode()), Ok(file));
    }
    if let Ok(file) = IncarnationsFile::decode(&checksummed) {
        assert_eq!(IncarnationsFile::decode(&file.encode()), Ok(file));
    }
}

fn stream(input: &[u8]) {
    if let Ok(command) = StreamCommand::parse(input) {
        assert_eq!(StreamCommand::parse(&command.head()), Ok(StreamCommand { length: 0, ..command }));
        assert!(command.messages(input).is_none_or(|messages| messages.len() as u64 == command.count()));
    }
    drop(StreamAnswer::decode(input));
    let mut from = input;
    drop(read_reached(&mut from).and_then(|_| StreamState::new().load(&mut from)));
}

#[cfg(test)]
mod tests {
    #[test]
    fn mutated_golden_files_do_not_break_the_parsers() {
        let mut inputs = 0;
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden")).unwrap();
        for path in files.map(|file| file.unwrap().path()).filter(|path| path.is_file()) {
            let golden = std::fs::read(path).unwrap();
            for (at, byte) in (0..golden.len()).flat_map(|at| [0, 1, 2, 0x7f, 0xff].map(|byte| (at, byte))) {
                let mut mutated = golden.clone();
                mutated[at] = byte;
                for input in [
                    &mutated[..],
                    &mutated[..at],
                    &mutated[at..],
                    &mutated[..mutated.len().saturating_sub(4)],
                ] {
                    super::handshake(input);
                    super::admin(input);
                    super::frame(input);
                    super::envelope(input);
                    inputs += 1;
                }
            }
        }
        assert!(inputs > 5000, "{inputs}");
    }
}
