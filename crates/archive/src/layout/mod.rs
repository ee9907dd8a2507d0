//! The names and encodings of an archive's objects. `docs/internals/format-archive.md` specifies
//! them.

pub(crate) mod archived_file_names;
pub(crate) mod batch_boundaries;
pub(crate) mod compression;
pub(crate) mod envelope;
pub(crate) mod identity_and_claims;
pub(crate) mod legacy;
pub(crate) mod manifest;
pub(crate) mod parts;
pub(crate) mod restore_point;
pub(crate) mod retention;
pub(crate) mod sighting;
pub(crate) mod snapshot_list;

/// The objects that sort last in the two prefixes of manifests.
pub(crate) const SENTINELS: [&str; 2] = [identity_and_claims::IDENTITY, legacy::GUARD];
