impl Member {
    /// `config` is `ReadyLoop::config(id)`, and `app` is empty. The loop restores its snapshot, and
    /// applies the entries after it again.
    pub fn start(config: &Config, storage: GroupStorage, logger: &Logger, app: App) -> Result<Member> {
        let (raw, ready_loop) = ReadyLoop::start(config, storage, logger)?;
        Ok(Member { raw, ready_loop, app })
    }

    pub fn checkpoint(&mut self, index: u64) -> Result<()> {
        self.ready_loop.checkpoint(&self.raw, index, self.app.to_bytes(), KEEP)
    }
}
