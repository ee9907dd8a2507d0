//! The guide's `Member`, for both kinds of state machine. The files in `guide/` are the guide's own
//! source.

use raft::eraftpb::Message;
use raft::{Config, RawNode};
use seawall::raft::{Error, GroupFailure, GroupStorage, ReadyLoop, Refusal, Result, SafeStorage, Work, slog};

use super::app::App;

#[expect(dead_code, reason = "`Server::run` needs a map that owns the members")]
mod in_memory {
    use super::App;
    include!("guide/member.rs");
    include!("guide/input.rs");
    include!("guide/in_memory.rs");
    include!("guide/pipelined.rs");
    include!("guide/many_groups.rs");

    pub fn run_all(members: Vec<&mut Member>) -> Vec<GroupFailure<Error>> {
        ReadyLoop::run_all(&mut Server, members, KEEP)
    }
}

mod database {
    use super::App;
    include!("guide/member.rs");
    include!("guide/input.rs");
    include!("guide/database.rs");
    include!("guide/pipelined.rs");
}

/// The code that the guide must show.
pub const GUIDE: [&str; 7] = [
    include_str!("guide/member.rs"),
    include_str!("guide/input.rs"),
    include_str!("guide/in_memory.rs"),
    include_str!("guide/database.rs"),
    include_str!("guide/pipelined.rs"),
    include_str!("guide/many_groups.rs"),
    include_str!("guide/full_disk.rs"),
];

pub enum Member {
    InMemory(in_memory::Member),
    Database(database::Member),
}

/// The fields of a member.
pub struct Parts<'a> {
    pub raw: &'a mut RawNode<SafeStorage>,
    pub ready_loop: &'a mut ReadyLoop,
    pub app: &'a mut App,
}

macro_rules! either {
    ($self:ident, $member:ident => $expression:expr) => {
        match $self {
            Member::InMemory($member) => $expression,
            Member::Database($member) => $expression,
        }
    };
}

impl Member {
    pub fn start(config: &Config, storage: GroupStorage, app: App) -> Result<Member> {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        match app.is_database() {
            true => database::Member::start(config, storage, &logger, app).map(Member::Database),
            false => in_memory::Member::start(config, storage, &logger, app).map(Member::InMemory),
        }
    }

    pub fn raw(&self) -> &RawNode<SafeStorage> {
        either!(self, member => &member.raw)
    }

    pub fn ready_loop(&self) -> &ReadyLoop {
        either!(self, member => &member.ready_loop)
    }

    pub fn parts(&mut self) -> Parts<'_> {
        either!(self, member => {
            Parts { raw: &mut member.raw, ready_loop: &mut member.ready_loop, app: &mut member.app }
        })
    }

    pub fn step(&mut self, message: Message) -> Result<(), Refusal> {
        either!(self, member => member.step(message))
    }

    pub fn propose(&mut self, command: Vec<u8>) -> Result<(), Refusal> {
        either!(self, member => member.propose(command))
    }

    pub fn run(&mut self) -> Result<()> {
        either!(self, member => member.run())
    }

    pub fn run_without_waiting(&mut self) -> Result<()> {
        either!(self, member => member.run_without_waiting())
    }

    pub fn handle(&mut self, work: Work) -> Result<()> {
        either!(self, member => member.handle(work))
    }

    /// Runs the guide's loop for many groups, if the members keep their state in memory.
    pub fn run_all<'a>(members: impl Iterator<Item = &'a mut Member>) -> Option<Vec<GroupFailure<Error>>> {
        let in_memory = members.map(|member| match member {
            Member::InMemory(member) => Some(member),
            Member::Database(_) => None,
        });
        Some(in_memory::run_all(in_memory.collect::<Option<_>>()?))
    }
}
