//! The frames of the admin protocol.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::wire::cursor::{Cursor, put_u64};

/// The maximum length of a greeting or a request.
pub(super) const MAX_REQUEST: u32 = 4096;

/// The longest timeout that a request may name.
const MAX_CALL_TIMEOUT: Duration = Duration::from_hours(24);

pub(super) const ADMIN_VERSION: u8 = 1;
const ADMIN_MAGIC: [u8; 8] = *b"seawallA";

/// The host's first frame. It precedes TLS, so that the client knows which certificate to expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Greeting {
    pub(super) version: u8,
    pub(super) member: u64,
    pub(super) has_tls: bool,
}

impl Greeting {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut to = ADMIN_MAGIC.to_vec();
        to.push(self.version);
        put_u64(&mut to, self.member);
        to.push(u8::from(self.has_tls));
        to
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Greeting> {
        let mut from = Cursor::new(bytes);
        from.array().filter(|magic| *magic == ADMIN_MAGIC)?;
        Some(Greeting { version: from.u8()?, member: from.u64()?, has_tls: from.bool()? })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CallRequest {
    /// The limit for each step of the call.
    timeout_ms: u64,
    call: AdminCall,
}

/// A call on one host. Its result is `()` unless it names another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs)]
pub enum AdminCall {
    /// Returns a [`HostOverview`](super::HostOverview) with the replicas from this group on.
    Overview {
        first_group: u64,
    },
    /// Returns a [`GroupDetail`].
    Group {
        group: u64,
    },
    /// Gives the host a member's address. It replaces a known one only if the member answers there,
    /// and is ignored while the host is connected to the member.
    Introduce {
        member: u64,
        address: String,
    },
    Drain,
    Resume,
    TransferLeader {
        group: u64,
        to: u64,
    },
    Replace {
        group: u64,
        old: u64,
        new: u64,
    },
    /// Adds a learner, and promotes it if it `votes`.
    Add {
        group: u64,
        member: u64,
        votes: bool,
    },
    /// Waits until this host's replica has applied all that is committed.
    CatchUp {
        group: u64,
    },
    /// As `Host::init`, with its result.
    Init {
        group: u64,
        voters: Vec<u64>,
    },
    /// Says that a host has left all its groups, so that `Init` does not wait for it once it is
    /// down.
    Retired {
        member: u64,
    },
    /// Removes a member, unless it votes.
    RemoveLearner {
        group: u64,
        member: u64,
    },
    /// As `Partitions::delete`.
    Delete {
        group: u64,
    },
    /// Returns whether the application has deleted this partition on the host, as a `bool`.
    IsDeleted {
        group: u64,
    },
    /// Copies the log below the host's directory for backups, and returns a
    /// [`HostBackup`](super::HostBackup).
    Backup {
        name: String,
    },
    /// Loads the log's keys again, rewrites the log under the current one, and returns a
    /// [`KeyRotation`](super::KeyRotation).
    RotateKey,
}

/// The [`Status`](crate::Status) of one replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupDetail {
    /// As `Display` formats it.
    pub text: String,
    /// As the feature `serde` serializes it.
    pub status: serde_json::Value,
}

impl CallRequest {
    pub(super) fn new(call: AdminCall, timeout: Duration) -> CallRequest {
        CallRequest { timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX), call }
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms).min(MAX_CALL_TIMEOUT)
    }

    pub(super) fn call(&self) -> &AdminCall {
        &self.call
    }

    pub(crate) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> serde_json::Result<CallRequest> {
        serde_json::from_slice(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;

    #[test]
    fn the_messages_match_the_golden_files() {
        let greeting = Greeting { version: ADMIN_VERSION, member: 3, has_tls: true };
        assert_eq!(Greeting::decode(&golden::check("admin-1-greeting", &greeting.encode())), Some(greeting));
        for (name, call) in [
            ("admin-1-replace", AdminCall::Replace { group: 7, old: 3, new: 4 }),
            ("admin-1-introduce", AdminCall::Introduce { member: 4, address: "10.0.0.4:7001".to_owned() }),
        ] {
            let request = CallRequest::new(call, Duration::from_mins(1));
            let bytes = golden::check(name, &request.encode().unwrap());
            assert_eq!(CallRequest::decode(&bytes).unwrap(), request);
        }
    }
}
