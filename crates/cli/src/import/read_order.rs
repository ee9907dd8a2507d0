//! The order in which a raft-engine log stores its entries.
//!
//! raft-engine reads, verifies and decompresses a whole batch for any entry in it, and caches only
//! the last batch. Reading group by group would read each batch once for every group in it.
//!
//! `Engine` does not tell where an entry is, so the log is replayed once more to learn it. Only the
//! order comes from that replay: the entries and their bounds come from the `Engine`.

use std::collections::HashMap;
use std::sync::Arc;

use raft_engine::Config;
use raft_engine::internals::{FileId, FilePipeLogBuilder, MemTableRecoverContextFactory};

use super::read_only_files::ReadOnlyFiles;
use crate::new_log::storage_order::{Extent, in_storage_order};
use crate::new_log::write_and_verify_groups::Run;

/// Where a batch is stored. Older batches compare lower.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    file: FileId,
    offset: u64,
}

/// Each group's extents, by ascending index.
#[derive(Default)]
pub(super) struct ReadOrder(HashMap<u64, Vec<Extent<Position>>>);

impl ReadOrder {
    /// Replays the log, which no `Engine` may have locked.
    pub(super) fn of(mut config: Config) -> raft_engine::Result<ReadOrder> {
        config.sanitize()?;
        let factory = MemTableRecoverContextFactory::new(&config);
        let mut builder = FilePipeLogBuilder::new(config, Arc::new(ReadOnlyFiles::default()), Vec::new());
        builder.scan()?;
        let (append, rewrite) = builder.recover(&factory)?;
        rewrite.merge_append_context(append);
        let (tables, _) = rewrite.finish();
        Ok(tables.fold(ReadOrder::default(), |mut order, table| {
            let (Some(first), Some(last)) = (table.first_index(), table.last_index()) else { return order };
            let extents = order.0.entry(table.region_id()).or_default();
            for index in first..=last {
                let Some(batch) = table.get_entry(index).and_then(|entry| entry.entries) else { continue };
                let position = Position { file: batch.id, offset: batch.offset };
                match extents.last_mut() {
                    Some(extent) if extent.place == position => extent.last = index,
                    _ => extents.push(Extent { place: position, last: index }),
                }
            }
            order
        }))
    }

    /// Splits the runs at the ends of batches, and yields the parts batch by batch.
    pub(super) fn arrange(&self, runs: Vec<Run>) -> impl Iterator<Item = Run> {
        in_storage_order(runs, |group, index| {
            let extents = self.0.get(&group)?;
            extents.get(extents.partition_point(|extent| extent.last < index)).copied()
        })
    }
}
