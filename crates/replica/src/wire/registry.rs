//! The replicated table of the replica that counts for each member: see
//! [`identity`](crate::identity).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cursor::{Cursor, put_u64};
use super::stamp::ReplicaId;

/// The first byte of a [`RegistryChange`], which is the version of its envelope. The description of
/// a forced recovery, the only other context of a configuration change, begins with a letter.
const VERSION: u8 = 3;

/// A random id of one line of a group's history. A new one begins when restored replicas take the
/// group back in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HistoryId(pub(crate) u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Registry {
    /// The index of the last change.
    index: u64,
    history: HistoryId,
    /// The history of the backups that this one began from; the same one if there were none.
    parent: HistoryId,
    /// The index of the entry that began the history.
    began_at: u64,
    /// A member's four copies of its registry share this map.
    replicas: Arc<BTreeMap<u64, ReplicaId>>,
}

/// The context of a configuration change that leaves the members as they are.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RegistryChange {
    /// Begins a history with these replicas.
    Begin { history: HistoryId, replicas: BTreeMap<u64, ReplicaId> },
    /// Unregisters the replica of each of these members that has one, and registers the given
    /// replica for each that has none. So no entry replaces one replica by another.
    Toggle(BTreeMap<u64, ReplicaId>),
}

fn encode_replicas(replicas: &BTreeMap<u64, ReplicaId>, to: &mut Vec<u8>) {
    put_u64(to, replicas.len() as u64);
    for (member, replica) in replicas {
        put_u64(to, *member);
        put_u64(to, replica.number());
    }
}

fn decode_replicas(from: &mut Cursor<'_>) -> Option<BTreeMap<u64, ReplicaId>> {
    from.list(|from| Some((from.u64()?, ReplicaId::new(from.u64()?)?)))
}

impl Registry {
    pub(crate) fn index(&self) -> u64 {
        self.index
    }

    pub(crate) fn history(&self) -> HistoryId {
        self.history
    }

    pub(crate) fn parent(&self) -> HistoryId {
        self.parent
    }

    /// The last index that the history shares with its parent. Its first leader appended an empty
    /// entry after that, and then began it.
    pub(crate) fn fork_index(&self) -> u64 {
        self.began_at.saturating_sub(2)
    }

    pub(crate) fn replica_of(&self, member: u64) -> Option<ReplicaId> {
        self.replicas.get(&member).copied()
    }

    /// Applies the change at this log index to a group's registry, if it has one.
    pub(crate) fn apply(registry: &mut Option<Registry>, index: u64, change: RegistryChange) {
        match (change, registry.as_mut()) {
            (RegistryChange::Begin { history, replicas }, before) => {
                let parent = before.map_or(history, |before| before.history);
                let replicas = Arc::new(replicas);
                *registry = Some(Registry { index, history, parent, began_at: index, replicas });
            }
            (RegistryChange::Toggle(replicas), Some(registry)) => {
                registry.index = index;
                let registered = Arc::make_mut(&mut registry.replicas);
                for (member, replica) in replicas {
                    if registered.remove(&member).is_none() {
                        registered.insert(member, replica);
                    }
                }
            }
            (RegistryChange::Toggle(_), None) => {}
        }
    }

    /// Unregisters the replica of a member that leaves the group.
    pub(crate) fn remove(&mut self, member: u64) {
        Arc::make_mut(&mut self.replicas).remove(&member);
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        [self.index, self.history.0, self.parent.0, self.began_at]
            .into_iter()
            .for_each(|number| put_u64(to, number));
        encode_replicas(&self.replicas, to);
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Registry> {
        Some(Registry {
            index: from.u64()?,
            history: HistoryId(from.u64()?),
            parent: HistoryId(from.u64()?),
            began_at: from.u64()?,
            replicas: Arc::new(decode_replicas(from)?),
        })
    }
}

impl RegistryChange {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = vec![VERSION];
        match self {
            RegistryChange::Begin { history, replicas } => {
                to.push(1);
                put_u64(&mut to, history.0);
                encode_replicas(replicas, &mut to);
            }
            RegistryChange::Toggle(replicas) => {
                to.push(2);
                encode_replicas(replicas, &mut to);
            }
        }
        to
    }

    /// Returns `None` for any other context.
    pub(crate) fn decode(context: &[u8]) -> Option<RegistryChange> {
        let from = &mut Cursor::new(context);
        let change = match from.array()? {
            [VERSION, 1] => {
                RegistryChange::Begin { history: HistoryId(from.u64()?), replicas: decode_replicas(from)? }
            }
            [VERSION, 2] => RegistryChange::Toggle(decode_replicas(from)?),
            _ => return None,
        };
        from.is_empty().then_some(change)
    }
}
