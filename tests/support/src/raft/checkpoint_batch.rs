//! Takes checkpoints as `ReadyLoop::run_all` does, but lets the test choose when they are saved.

use seawall::raft::{OwnedCheckpoint, ReadyLoop, Result};

/// Checkpoints of one log that share their syncs. If the batch is dropped, the loops ask again.
#[derive(Default)]
#[must_use = "no checkpoint is saved before `commit`"]
pub struct CheckpointBatch(Vec<OwnedCheckpoint>);

impl CheckpointBatch {
    pub fn new() -> CheckpointBatch {
        CheckpointBatch::default()
    }

    pub fn add(&mut self, ready_loop: &mut ReadyLoop, index: u64, data: Vec<u8>, keep: u64) -> Result<()> {
        self.0.extend(ready_loop.begin_checkpoint(index, data, keep)?);
        Ok(())
    }

    /// Each loop compacts its log at its next call.
    pub fn commit(self) -> Result<()> {
        OwnedCheckpoint::save_together(&self.0)
    }
}
