//! Type-checks the items that `seawall` gained.

#[rustfmt::skip]
fn root() {
    use seawall::encryption::{Encryption, KeyId, KeyUsage};
    names!(seawall { Condition, Error, Health, Options, Wal });

    variants!(Condition as Condition<'static> {
        JournalProbeDenied { 0: &'static Error },
    });
    variants!(Error {
        MissingKey { file: std::path::PathBuf, given: Vec<KeyId>, key: Option<seawall::error::KeyId> },
        NotAuthentic { file: std::path::PathBuf, offset: u64 },
    });
    fields!(Health {
        journal_probe_denied: Option<Error>,
    });
    values!(Options {
        encryption: fn(Options, Encryption) -> Options,
    });
    values!(Wal {
        key_usage: fn(&Wal) -> Result<KeyUsage, Error>,
    });
}

#[rustfmt::skip]
fn encryption() {
    use std::error::Error;
    use std::fmt::{Debug, Display};
    use std::path::PathBuf;
    use std::sync::Arc;
    names!(seawall::encryption { Encryption, Key, KeyError, KeyFile, KeyId, KeyProvider, KeyUsage });

    bounds!(Encryption: Send, Sync, Unpin, Clone, Debug);
    values!(Encryption {
        current_key: fn(&Encryption) -> KeyId,
        reload: fn(&Encryption) -> Result<KeyId, KeyError>,
    });
    bounds!(Key: Send, Sync, Unpin, Clone, Debug, KeyProvider);
    values!(Key {
        from_bytes: fn(&[u8; 32]) -> Key,
        id: fn(&Key) -> KeyId,
    });
    bounds!(KeyError: Send, Sync, Unpin, Clone, Error);
    variants!(KeyError {
        InvalidFile { line: usize, path: PathBuf, problem: &'static str },
        Io { op: &'static str, path: PathBuf, source: Arc<std::io::Error> },
        NoKey {},
        Provider { 0: Arc<dyn Send + Sync + Error> },
        SameId { 0: KeyId },
    });
    bounds!(KeyFile: Send, Sync, Unpin, Clone, Debug, KeyProvider);
    values!(KeyFile {
        add_key: fn(&KeyFile) -> Result<KeyId, KeyError>,
        create: fn(&KeyFile) -> Result<KeyId, KeyError>,
    });
    bounds!(KeyId: Send, Sync, Unpin, Copy, Ord, serde::Serialize, Debug, Display, std::hash::Hash);
    bounds!(KeyUsage: Send, Sync, Unpin, Clone, Default, Eq, serde::Serialize, Debug);
    fields!(KeyUsage {
        has_plain_text: bool,
        keys: std::collections::BTreeSet<KeyId>,
    });
    compiles! {
        fn from_key_file(a: impl Into<PathBuf>) -> Result<Encryption, KeyError> {
            Encryption::from_key_file(a)
        }
        fn from_provider(a: impl KeyProvider + 'static) -> Result<Encryption, KeyError> {
            Encryption::new(a)
        }
        fn key_file(a: impl Into<PathBuf>) -> KeyFile {
            KeyFile::new(a)
        }
        struct Vault;
        impl KeyProvider for Vault {
            fn keys(&self) -> Result<Vec<Key>, Box<dyn Send + Sync + Error>> {
                Ok(Vec::new())
            }
        }
    }
}

#[rustfmt::skip]
fn groups() {
    use seawall::encryption::KeyUsage;
    names!(seawall::groups { Error, GroupLog, GroupVerifyReport });

    variants!(Error {
        NotReencrypted { group: u64, index: u64, source: Box<seawall::Error> },
    });
    values!(GroupLog {
        key_usage: fn(&GroupLog) -> Result<KeyUsage, Error>,
        reencrypt: fn(&GroupLog) -> Result<KeyUsage, Error>,
    });
    fields!(GroupVerifyReport {
        unchecked: Vec<seawall::Error>,
    });
}

#[rustfmt::skip]
fn raft() {
    use seawall::encryption::KeyUsage;
    names!(seawall::raft { Error, RaftLog, RaftVerifyReport });

    variants!(Error {
        NotReencrypted { group: u64, index: u64, source: Box<seawall::Error> },
    });
    values!(RaftLog {
        key_usage: fn(&RaftLog) -> Result<KeyUsage, Error>,
        reencrypt: fn(&RaftLog) -> Result<KeyUsage, Error>,
    });
    fields!(RaftVerifyReport {
        unchecked: Vec<seawall::Error>,
    });
}
