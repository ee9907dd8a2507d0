use raft::{Config, RawNode};
use seawall::raft::slog::Logger;
use seawall::raft::{GroupStorage, ReadyLoop, Result, SafeStorage, Work};

/// At least so many entries stay in the log at a checkpoint, for members that lag a little.
const KEEP: u64 = 10;

pub struct Member {
    pub raw: RawNode<SafeStorage>,
    pub ready_loop: ReadyLoop,
    pub app: App, // your state machine and your network
}

impl Member {
    /// Call this after the start, after each `raw.tick()`, and after any number of other calls.
    pub fn run(&mut self) -> Result<()> {
        while let Some(work) = self.ready_loop.next(&mut self.raw)? {
            self.handle(work)?;
        }
        Ok(())
    }

    pub fn handle(&mut self, work: Work) -> Result<()> {
        match work {
            Work::Send(messages) => self.app.send(messages),
            // If the state machine returns an error, `ready_loop.apply` stops the loop.
            Work::Apply(entries) => self.ready_loop.apply(|| self.app.apply(&entries))?,
            Work::Restore(snapshot) => self.ready_loop.apply(|| self.app.restore(&snapshot))?,
            Work::Checkpoint(index) => self.checkpoint(index)?,
            Work::Reads(_) | Work::Leader(_) => {} // for `read_index`, and to follow elections
        }
        Ok(())
    }
}
