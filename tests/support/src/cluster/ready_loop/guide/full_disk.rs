impl Member {
    /// Starts a member that a full disk has stopped, and frees the space of its applied entries.
    pub fn start_on_full_disk(config: &Config, storage: GroupStorage, logger: &Logger, app: App) -> Result<Member> {
        let log = storage.log();
        let mut member = Member::start(config, storage, logger, app)?;
        // No tick and no message: either could cause a write, which would stop the loop again.
        while let Some(work) = member.ready_loop.next(&mut member.raw)? {
            if !matches!(work, Work::Checkpoint(_)) {
                member.handle(work)?;
            }
        }
        // Keep no entries, because they would keep their segments.
        let applied = member.ready_loop.applied();
        let saved = member.ready_loop.checkpoint(&member.raw, applied, member.app.to_bytes(), 0);
        log.purge()?;
        saved.map(|()| member)
    }
}
