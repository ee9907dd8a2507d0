use std::assert_matches;
use std::collections::{BTreeSet, HashSet};

use super::aead::RUNS_PER_SUBKEY;
use super::{Encryption, Key, KeyError, KeyFile, KeyProvider};
use crate::format::encrypted::{Envelope, OVERHEAD, record_context};
use crate::wal::codec::cipher::{Encryptor, NotDecrypted};
use crate::{Label, Options};

fn encryption(byte: u8) -> Encryption {
    Encryption::new(Key::from_bytes(&[byte; 32])).unwrap()
}

fn encryptor(encryption: &Encryption) -> Box<dyn Encryptor> {
    encryption.keys().cipher().unwrap().encryptor()
}

fn encrypt(encryptor: &mut dyn Encryptor, context: &[u8]) -> Vec<u8> {
    let mut stored = Vec::new();
    encryptor.encrypt(&[b"two ", b"parts"], None, context, &mut stored).unwrap();
    stored
}

fn header(stored: &[u8]) -> Envelope {
    Envelope::decode(stored).unwrap().0
}

/// Written by Python's `cryptography` package from docs/internals/format.md, under the key 00 01 ..
/// 1f.
const INDEPENDENT: &str =
    "010000a26d6b9673616c74217477656c76652062797465730b71c91c47fb818c2a69fca25f9012fdf91800b00a713ff3";

#[test]
fn an_envelope_of_another_implementation_decrypts() {
    let byte = |at: usize| u8::from_str_radix(&INDEPENDENT[at..at + 2], 16).unwrap();
    let stored: Vec<u8> = (0..INDEPENDENT.len()).step_by(2).map(byte).collect();
    let key = Key::from_bytes(&std::array::from_fn(|at| u8::try_from(at).unwrap()));
    let keys = Encryption::new(key).unwrap().keys();
    for kind in [0x81, 0xa1] {
        let context = record_context(Some(Label { kind, stream: 7, sequence: 300, extra: 5 }), None);
        assert_eq!(keys.decrypt_without_codec(&stored, &context).unwrap(), b"an entry");
    }
}

#[test]
fn every_bit_and_every_part_of_the_label_is_authenticated() {
    let encryption = encryption(1);
    let keys = encryption.keys();
    let label = Label { kind: 0x80, stream: 7, sequence: 3, extra: 2 };
    let context = record_context(Some(label), None);
    let stored = encrypt(&mut *encryptor(&encryption), &context);
    assert_eq!(stored.len(), 9 + OVERHEAD);
    assert_eq!(keys.decrypt_without_codec(&stored, &context).unwrap(), b"two parts");
    for bit in 0..stored.len() * 8 {
        let mut changed = stored.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        keys.decrypt_without_codec(&changed, &context).unwrap_err();
    }
    for len in 0..stored.len() {
        assert_eq!(keys.decrypt_without_codec(&stored[..len], &context), Err(NotDecrypted::NotAuthentic));
    }
    let others = [
        None,
        Some(Label { kind: 0x81, ..label }),
        Some(Label { stream: 8, ..label }),
        Some(Label { sequence: 4, ..label }),
        Some(Label { extra: 3, ..label }),
    ];
    let with_codec = record_context(Some(label), std::num::NonZeroU16::new(1));
    for context in others.map(|label| record_context(label, None)).into_iter().chain([with_codec]) {
        assert_eq!(keys.decrypt_without_codec(&stored, &context), Err(NotDecrypted::NotAuthentic));
    }
    let newer = [&[2], &stored[1..]].concat();
    assert_eq!(keys.decrypt_without_codec(&newer, &context), Err(NotDecrypted::Newer(2)));
}

#[test]
fn runs_and_subkeys_end() {
    let encryption = encryption(1);
    let mut long = encryptor(&encryption);
    let number = |stored: Vec<u8>| u64::from_le_bytes(header(&stored).nonce[..8].try_into().unwrap());
    let nonces: Vec<u64> = (0..2 * 4096 + 1).map(|_| number(encrypt(&mut *long, b""))).collect();
    let starts: Vec<usize> =
        (1..nonces.len()).filter(|at| nonces[*at] != nonces[at - 1].wrapping_add(1)).collect();
    assert_eq!(starts, [4096, 8192]);

    let short = (0..RUNS_PER_SUBKEY).map(|_| header(&encrypt(&mut *encryptor(&encryption), b"")));
    let short: Vec<Envelope> = short.collect();
    assert_eq!(short.iter().map(|envelope| envelope.salt).collect::<HashSet<_>>().len(), 2);
    assert_eq!(short.iter().map(|envelope| envelope.nonce).collect::<HashSet<_>>().len(), short.len());
}

#[test]
fn cloned_and_cleared_batches_get_nonces_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().encryption(encryption(1)).open(dir.path()).unwrap();
    let mut batch = wal.batch();
    batch.push(b"first");
    let mut clone = batch.clone();
    let mut lsns = Vec::new();
    for batch in [&mut batch, &mut clone] {
        let second = batch.push(b"same");
        lsns.push(second.from_first(wal.commit(&*batch).unwrap().first));
        batch.clear();
        batch.push(b"same");
        lsns.push(wal.commit(&*batch).unwrap().first);
    }
    let segment = wal.segment_reader(wal.segments()[0].id).unwrap();
    let nonces: HashSet<_> =
        lsns.iter().map(|lsn| header(segment.read_stored(*lsn).unwrap().bytes()).nonce).collect();
    assert_eq!(nonces.len(), 4);
}

#[test]
fn a_key_file_grows_and_a_reload_keeps_removed_keys() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let file = KeyFile::new(&path);
    let first = file.create().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    assert_matches!(file.create(), Err(KeyError::Io { .. }));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), text);

    let encryption = Encryption::from_key_file(&path).unwrap();
    let writing = encryptor(&encryption);
    std::fs::write(&path, format!("{}\r\n\n# no line break", text.trim_end())).unwrap();
    let second = file.add_key().unwrap();
    assert_eq!(encryption.current_key(), first);
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, format!("seawall keys 1\n{}", text.lines().last().unwrap())).unwrap();
    assert_eq!(encryption.reload().unwrap(), second);
    let keys = encryption.keys();
    assert_eq!(keys.cipher().unwrap().keys(), [first, second]);
    assert_eq!(keys.cipher().unwrap().keys_in_use(), BTreeSet::from([first, second]));
    drop(writing);
    assert_eq!(keys.cipher().unwrap().keys_in_use(), BTreeSet::from([second]));

    std::fs::remove_file(&path).unwrap();
    assert_matches!(encryption.reload(), Err(KeyError::Io { .. }));
    assert_eq!(encryption.current_key(), second);
}

#[test]
fn keys_appear_in_no_message() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let key = Key::from_bytes(&[0xab; 32]);
    let line = format!("{} {}", key.id(), "ab".repeat(32));
    let invalid = [
        (line.clone(), "line 1 is not \"seawall keys 1\""),
        (format!("seawall keys 2\n{line}"), "line 1 names a newer version"),
        ("seawall keys 1\n".to_owned(), "line 1 is not followed by a key"),
        (format!("seawall keys 1\n{line}\n{}", &line[..70]), "line 3 is not a key id"),
        (format!("seawall keys 1\n{}c", &line[..72]), "line 2 has a key that does not match its id"),
        (format!("seawall keys 1\n{}", line.repeat(20_000)), "longer than 1 MiB"),
    ];
    let mut shown = Vec::new();
    for (text, expected) in invalid {
        std::fs::write(&path, text).unwrap();
        let message = Encryption::from_key_file(&path).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
        assert!(!message.contains("key new"), "{message}");
        shown.push(message);
    }
    let encryption = Encryption::new(key.clone()).unwrap();
    let options = Options::new().encryption(encryption.clone());
    let mut batch = options.clone().open(dir.path().join("log")).unwrap().batch();
    batch.push(b"x");
    shown.push(format!("{key:?} {encryption:?} {options:?} {batch:?}"));
    assert!(
        shown.iter().all(|text| !text.contains("ababab") && !text.contains("171, 171, 171")),
        "{shown:?}"
    );
}

#[test]
fn a_provider_without_keys_is_refused() {
    struct Service(Result<(), &'static str>);
    impl KeyProvider for Service {
        fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
            Ok(self.0.map(|()| Vec::new())?)
        }
    }
    assert_matches!(Encryption::new(Service(Ok(()))), Err(KeyError::NoKey));
    let failed = Encryption::new(Service(Err("timeout"))).unwrap_err();
    assert_eq!(failed.to_string(), "the key provider failed: timeout");
}
