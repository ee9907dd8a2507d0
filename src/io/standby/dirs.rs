//! The directories of a log: a single one, or a primary that can have a standby.
//!
//! The public API passes a log's location as an `Arc<dyn Disk>`. [`Dirs::of`] is the only place
//! that checks whether this disk is a [`Pair`]. It runs when a log is opened, and the code below
//! takes the resulting [`Dirs`].

use std::sync::Arc;

use super::pair::{Pair, Side};
use crate::io::Disk;

/// The directories of one log. Clones share the failover state.
#[derive(Clone, Debug)]
pub(crate) struct Dirs {
    disk: Arc<dyn Disk>,
    /// The same object as `disk`, if that is a [`Pair`].
    pair: Option<Arc<Pair>>,
}

impl Dirs {
    /// Classifies the disk that the application passed in.
    pub(crate) fn of(disk: &Arc<dyn Disk>) -> Self {
        let pair = disk.as_any().and_then(|any| any.downcast_ref::<Pair>());
        Dirs { disk: Arc::clone(disk), pair: pair.map(|pair| Arc::new(pair.share())) }
    }

    /// One directory on its own, even if it is the primary or the standby of a log.
    pub(crate) fn single(disk: &Arc<dyn Disk>) -> Self {
        Dirs { disk: Arc::clone(disk), pair: None }
    }

    /// Both directories as one disk, which finds a file by name in either of them.
    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The primary and the standby, if a standby is attached at the moment.
    pub(crate) fn pair(&self) -> Option<&Pair> {
        self.attachable().filter(|pair| pair.has_standby())
    }

    /// The primary/standby pair, whether or not a standby is attached. `None` if the log can never
    /// have one.
    pub(crate) fn attachable(&self) -> Option<&Pair> {
        self.pair.as_deref()
    }

    /// The directory on `side` (primary or standby). Without a standby, both sides are the log's
    /// only directory.
    pub(crate) fn at(&self, side: Side) -> Arc<dyn Disk> {
        self.pair().map_or_else(|| Arc::clone(&self.disk), |pair| pair.at(side))
    }

    /// The standby directory, if one is attached.
    pub(crate) fn standby(&self) -> Option<Arc<dyn Disk>> {
        self.pair().map(|pair| pair.at(Side::Standby))
    }

    /// The side on which new segments are created.
    pub(crate) fn active(&self) -> Side {
        self.pair().map_or(Side::Primary, Pair::active)
    }

    /// The directory in which new segments are created.
    pub(crate) fn active_disk(&self) -> Arc<dyn Disk> {
        self.at(self.active())
    }
}

impl From<Pair> for Dirs {
    fn from(pair: Pair) -> Self {
        let pair = Arc::new(pair);
        Dirs { disk: Arc::clone(&pair) as _, pair: Some(pair) }
    }
}
