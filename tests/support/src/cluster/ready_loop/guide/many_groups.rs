use seawall::raft::{Error, GroupFailure, GroupHandler};

/// The parts of your server that all groups share, such as the transport.
pub struct Server;

impl GroupHandler for Server {
    type Member = Member;
    type Error = Error;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<()> {
        member.handle(work)
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        Some(member.app.to_bytes())
    }
}

impl Server {
    pub fn run(&mut self, with_input: Vec<&mut Member>) -> Vec<GroupFailure<Error>> {
        ReadyLoop::run_all(self, with_input, KEEP)
    }
}
