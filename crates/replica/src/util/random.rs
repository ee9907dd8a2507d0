//! Random identifiers. They must be unique, not secret.

/// Returns a random number other than 0, which the protocol uses for "unknown".
pub(crate) fn random_id() -> u64 {
    seawall::random_u64().max(1)
}
