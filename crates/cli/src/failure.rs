//! `Failure`: the error that ends a command early, and its exit status.
//!
//! Some of the library's error messages name a Rust function or option. They are reworded here for
//! users of the command line.

use std::fmt;

use seawall::Error;
use seawall::error::StandbyProblem;

/// Why a command ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The log is corrupt: exit status 1.
    Damaged(String),
    /// The command could not be carried out: exit status 2.
    Undone(String),
}

impl Failure {
    pub(crate) fn status(&self) -> u8 {
        match self {
            Failure::Damaged(_) => 1,
            Failure::Undone(_) => 2,
        }
    }

    /// Puts the subject of the failure before its message.
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    pub(crate) fn in_context(self, subject: impl fmt::Display) -> Failure {
        match self {
            Failure::Damaged(why) => Failure::Damaged(format!("{subject}: {why}")),
            Failure::Undone(why) => Failure::Undone(format!("{subject}: {why}")),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Failure::Damaged(why) | Failure::Undone(why)) = self;
        f.write_str(why)
    }
}

/// The error's message, reworded so that it names no Rust function.
pub(crate) fn without_rust_names(e: &Error) -> String {
    match e {
        Error::UnknownCodec { file, lsn, id } => {
            let hint = match id.get() {
                1 => "install this tool with its feature `lz4`",
                _ => "only the application that wrote it, or a tool built with that codec, can read it",
            };
            let file = file.display();
            format!(
                "{file}: the payload of the record at LSN {lsn} was encoded by codec {id}, which this tool does not have. This \
                 is not corruption: {hint}"
            )
        }
        Error::MissingKey { file, key, given } if given.is_empty() => {
            let key = key.map_or_else(String::new, |key| format!(" with key {key}"));
            format!(
                "{} is encrypted{key}, and no key was given. This is not corruption: add --key-file",
                file.display()
            )
        }
        Error::Standby { dir, standby, problem: StandbyProblem::Missing } => format!(
            "the log in {} has a standby in {}, which is missing or empty and may have held acknowledged records. Check \
             that its volume is mounted; if it has moved, give its new path with --standby; if it is lost, or held no \
             segment, run `seawall repair` with --give-up-standby",
            dir.display(),
            standby.display()
        ),
        Error::RecordTooLarge { size, max } => {
            format!("{size} bytes exceed the log's limit of {max}. Nothing was written")
        }
        other => other.to_string(),
    }
}

impl From<Error> for Failure {
    fn from(e: Error) -> Self {
        match e {
            Error::Corruption(c) => Failure::Damaged(c.to_string()),
            foreign @ Error::Foreign { .. } => Failure::Undone(format!(
                "{foreign}. If all segments belong to that log, only the superblock is foreign: move it away instead, and run \
                 `seawall repair`"
            )),
            other => Failure::Undone(without_rust_names(&other)),
        }
    }
}

impl From<seawall::groups::Error> for Failure {
    fn from(e: seawall::groups::Error) -> Self {
        use seawall::groups::Error;
        match e {
            Error::Log(e) => e.into(),
            // The records do not form complete groups, so an open would fail.
            e @ (Error::Incomplete { .. } | Error::Content { .. } | Error::CorruptKey { .. }) => {
                Failure::Damaged(e.to_string())
            }
            other => Failure::Undone(other.to_string()),
        }
    }
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
impl From<seawall::raft::Error> for Failure {
    fn from(e: seawall::raft::Error) -> Self {
        use seawall::raft::Error;
        match e {
            Error::Log(e) => e.into(),
            e @ (Error::Incomplete { .. } | Error::Content { .. } | Error::CorruptKey { .. }) => {
                Failure::Damaged(e.to_string())
            }
            Error::UnusableConfState { group, index, why } => Failure::Undone(format!(
                "group {group}: its members as of index {index} cannot be used: {why}. Replace this member by one with a new id"
            )),
            other => Failure::Undone(other.to_string()),
        }
    }
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
impl From<seawall::raft::lost_quorum::RecoverError> for Failure {
    fn from(e: seawall::raft::lost_quorum::RecoverError) -> Self {
        use seawall::raft::lost_quorum::RecoverError;
        match e {
            RecoverError::Storage(e) => e.into(),
            RecoverError::NodeUnknown { group } => Failure::Undone(format!(
                "group {group}: the directory belongs to no node, so it is unknown which member this replica is: give its node \
                 id with --node-id"
            )),
            other => Failure::Undone(other.to_string()),
        }
    }
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
impl From<seawall::raft::restore::RestoreError> for Failure {
    fn from(e: seawall::raft::restore::RestoreError) -> Self {
        use seawall::raft::restore::RestoreError;
        match e {
            RestoreError::Storage(e) => e.into(),
            RestoreError::Losses(losses) => {
                let lines: String = losses.iter().map(|loss| format!("\n  {loss}")).collect();
                Failure::Undone(format!(
                    "the restore would lose data:{lines}\nNothing was written. Add any missing copy, or add \
                     --accept-loss on every machine"
                ))
            }
            other => Failure::Undone(other.to_string()),
        }
    }
}

#[cfg(feature = "encryption")]
impl From<seawall::encryption::KeyError> for Failure {
    fn from(e: seawall::encryption::KeyError) -> Self {
        Failure::Undone(e.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(e: std::io::Error) -> Self {
        Failure::Undone(e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU16;

    use seawall::Lsn;

    use super::*;

    /// Whether the text contains a Rust path such as `Options::codec`.
    fn names_a_function(text: &str) -> bool {
        text.split('`').skip(1).step_by(2).any(|quoted| quoted.contains("::"))
    }

    #[test]
    fn no_failure_names_a_function() {
        let file = std::path::PathBuf::from("file");
        let lsn = Lsn::new(8);
        let id = |n| NonZeroU16::new(n).unwrap();
        let all = [
            Error::UnknownCodec { file: file.clone(), lsn, id: id(1) },
            Error::UnknownCodec { file: file.clone(), lsn, id: id(300) },
            Error::MissingKey { file, key: None, given: Vec::new() },
            Error::RecordTooLarge { size: 9, max: 8 },
        ];
        for error in all {
            assert!(names_a_function(&error.to_string()), "worded anew for nothing: {error}");
            let failure = Failure::from(error);
            assert!(!names_a_function(&failure.to_string()), "{failure}");
        }
    }

    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    #[test]
    fn no_failure_of_a_raft_log_names_a_function() {
        use seawall::raft::Error;
        use seawall::raft::lost_quorum::RecoverError;
        let unusable = Error::UnusableConfState { group: 7, index: 3, why: "it lists a node twice" };
        for error in [RecoverError::Storage(unusable), RecoverError::NodeUnknown { group: 7 }] {
            assert!(names_a_function(&error.to_string()), "worded anew for nothing: {error}");
            let failure = Failure::from(error);
            assert!(!names_a_function(&failure.to_string()), "{failure}");
        }
    }
}
