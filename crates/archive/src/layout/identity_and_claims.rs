//! The small objects that identify an archive and arbitrate between its writers.

use super::envelope::{self, LAYOUT};
use crate::error::Result;
use crate::store::Client;
use crate::time::Seconds;

/// The prefix of the identity, claims, promotions and manifests.
pub(crate) const CATALOG: &str = "catalog/";

/// The identity object. It sorts last in [`CATALOG`], so an empty or truncated listing lacks it.
pub(crate) const IDENTITY: &str = "catalog/version";

const CLAIMS: &str = "catalog/claims/";
const PROMOTIONS: &str = "catalog/promotions/";

/// Epochs, run numbers and LSNs in names stay below this, so that arithmetic on them cannot
/// overflow.
pub(crate) const MAX_NUMBER: u64 = 1 << 63;

/// An archiver uses a [`Claim`] for this long, and then starts a new session. The first run of a
/// session always writes a new restore point, so a longer step of the clock is never recorded as
/// time in which the log was idle.
pub(crate) const MAX_SESSION: Seconds = Seconds::HOUR;

/// Says which archive this is, and of which log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The archive's id: random, and never 0.
    pub(crate) archive: u128,
    /// The log's UUID.
    pub(crate) log: String,
}

impl Identity {
    pub(crate) fn new(log: String) -> Identity {
        Identity {
            archive: u128::from(seawall::random_u64()) << 64 | u128::from(seawall::random_u64() | 1),
            log,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        envelope::encode(&format!("archive {:032x}\nlog {}\n", self.archive, self.log))
    }

    pub(crate) fn read(client: Client<'_>) -> Result<Identity> {
        client.read(IDENTITY, |bytes| {
            envelope::decode(IDENTITY, &bytes, LAYOUT, |lines| {
                Some(Identity { archive: lines.hex("archive")?, log: lines.take("log")?.to_owned() })
            })
        })
    }
}

/// An archiver's right to write to a timeline. Claims are numbered consecutively by *epoch* and
/// created with a conditional put. So each epoch has one owner, and reading the next epoch's claim
/// shows whether another archiver has made a claim since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) timeline: u32,
    /// The highest timeline allocated so far.
    pub(crate) newest: u32,
    /// The log could not record this claim in its directory, and will not know it after a restart.
    pub(crate) is_unrecorded: bool,
}

/// The upper half of the nonce of an unrecorded claim.
const UNRECORDED: u64 = 0xffff_ffff << 32;

impl Claim {
    pub(crate) fn name(epoch: u64) -> String {
        format!("{CLAIMS}{epoch:010}")
    }

    pub(crate) fn epoch_of(name: &str) -> Option<u64> {
        name.strip_prefix(CLAIMS)?.parse().ok().filter(|epoch| *epoch < MAX_NUMBER)
    }

    /// The epochs of the stored claims, in any order.
    pub(crate) fn list(client: Client<'_>) -> Result<Vec<u64>> {
        Ok(client.list(CLAIMS)?.iter().filter_map(|name| Claim::epoch_of(name)).collect())
    }

    /// Stores this claim under `epoch`. Returns `false` if another archiver already has that epoch.
    pub(crate) fn create(self, client: Client<'_>, epoch: u64) -> Result<bool> {
        let nonce =
            if self.is_unrecorded { seawall::random_u64() | UNRECORDED } else { seawall::random_u64() >> 1 };
        let body = format!("timeline {}\nnewest {}\nnonce {nonce:016x}\n", self.timeline, self.newest);
        client.put_if_absent(&Claim::name(epoch), &envelope::encode(&body))
    }

    pub(crate) fn read(client: Client<'_>, epoch: u64) -> Result<Claim> {
        let name = Claim::name(epoch);
        client.read(&name, |bytes| {
            envelope::decode(&name, &bytes, LAYOUT, |lines| {
                Some(Claim {
                    timeline: lines.number("timeline")?,
                    newest: lines.number("newest")?,
                    is_unrecorded: lines.hex("nonce")? >= UNRECORDED.into(),
                })
            })
        })
    }
}

/// An operator's decision that a timeline is the one in production. All fields are stored in the
/// object's name; its body is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Promotion {
    /// Only the promotion with the highest serial number counts.
    pub(crate) serial: u32,
    /// The highest timeline that existed at the time of the promotion. The decision does not cover
    /// later ones.
    pub(crate) newest: u32,
    pub(crate) timeline: u32,
}

impl Promotion {
    pub(crate) fn name(self) -> String {
        format!("{PROMOTIONS}{:06}-{}-{}", self.serial, self.newest, self.timeline)
    }

    pub(crate) fn parse(name: &str) -> Option<Promotion> {
        let mut fields = name.strip_prefix(PROMOTIONS)?.split('-').map(|field| field.parse().ok());
        let promotion =
            Promotion { serial: fields.next()??, newest: fields.next()??, timeline: fields.next()?? };
        fields.next().is_none().then_some(promotion)
    }
}
