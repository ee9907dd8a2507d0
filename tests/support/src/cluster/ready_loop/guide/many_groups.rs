use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use seawall::raft::{Error, GroupFailure, GroupHandler};

/// The members of this server, by group id.
pub type Groups = HashMap<u64, RefCell<Member>>;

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
    /// `with_input` has the groups that were started, ticked, woken or called since the last run.
    pub fn run(&mut self, groups: &Groups, with_input: HashSet<u64>) -> Vec<GroupFailure<Error>> {
        let members = with_input.iter().filter_map(|id| groups.get(id));
        ReadyLoop::run_all(self, members.map(RefCell::borrow_mut), KEEP)
    }
}
