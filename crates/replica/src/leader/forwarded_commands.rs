//! The commands that a leader has appended for its followers, and that they may send again.
//!
//! A follower resends a command until it has applied it. One that cannot apply, for example on a
//! full disk, does so long after the leader has, and would fill every log with copies.

use std::collections::BTreeSet;

use crate::wire::dedup::{CommandHeader, WINDOW};

#[derive(Clone, Copy)]
pub(crate) struct ForwardedCommand {
    pub(crate) follower: u64,
    pub(crate) header: CommandHeader,
}

#[derive(Default)]
pub(super) struct ForwardedCommands {
    /// One for each follower. A B-tree would allocate eleven.
    sessions: Vec<LatestSession>,
}

struct LatestSession {
    follower: u64,
    id: u128,
    numbers: BTreeSet<u64>,
}

impl ForwardedCommands {
    pub(super) fn contains(&self, ForwardedCommand { follower, header }: ForwardedCommand) -> bool {
        let session = self.sessions.iter().find(|session| session.follower == follower);
        session
            .is_some_and(|session| session.id == header.session && session.numbers.contains(&header.number))
    }

    /// Also forgets the commands that the follower has stopped sending.
    pub(super) fn insert(&mut self, ForwardedCommand { follower, header }: ForwardedCommand) {
        self.sessions.retain(|session| session.follower != follower || session.id == header.session);
        let session = match self.sessions.iter_mut().find(|session| session.follower == follower) {
            Some(session) => session,
            None => {
                self.sessions.reserve_exact(1);
                self.sessions.push_mut(LatestSession {
                    follower,
                    id: header.session,
                    numbers: BTreeSet::new(),
                })
            }
        };
        let numbers = &mut session.numbers;
        numbers.insert(header.number);
        while numbers.first().is_some_and(|first| *first < header.below) || numbers.len() as u64 > WINDOW {
            numbers.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_known_until_its_follower_has_moved_on() {
        let command = |follower, session, number, below| ForwardedCommand {
            follower,
            header: CommandHeader { session, opened: 0, number, below },
        };
        let commands = [command(2, 20, 1, 1), command(2, 20, 2, 1), command(3, 30, 1, 1)];
        let mut forwarded = ForwardedCommands::default();
        commands.into_iter().for_each(|it| forwarded.insert(it));
        assert_eq!(commands.map(|it| forwarded.contains(it)), [true, true, true]);
        forwarded.insert(command(2, 20, 3, 2));
        assert_eq!(commands.map(|it| forwarded.contains(it)), [false, true, true]);

        assert!(!forwarded.contains(command(2, 21, 2, 1)), "a restarted follower counts from 1 again");
        forwarded.insert(command(2, 21, 1, 1));
        assert!(!forwarded.contains(command(2, 21, 2, 1)));
    }
}
