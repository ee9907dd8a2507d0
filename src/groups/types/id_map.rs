//! A hash map keyed by group id.

use std::collections::HashMap;

/// A map keyed by group id. It is on the path of every staged operation and every summary record.
/// The application chooses the ids, so the hash need not resist collision attacks. That resistance
/// makes the standard hasher several times slower than this one.
pub(in crate::groups) type ById<V> = HashMap<u64, V, foldhash::fast::RandomState>;
