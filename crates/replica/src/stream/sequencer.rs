//! The leader's copy of a stream's state as of the end of its log, from which it stamps commands.

use super::command::{BatchStamp, StreamAction, StreamCommand};
use super::state::StreamState;
use crate::application::state_machine::StateMachine as _;
use crate::wire::dedup::{Classification, CommandHeader, Dedup};
use crate::wire::envelope::Payload;

pub(crate) struct Sequencer {
    state: StreamState,
    dedup: Dedup,
}

/// A command that has been stamped, and counts once its entry is appended.
#[derive(Clone, Copy)]
pub(crate) struct Stamped {
    header: CommandHeader,
    command: StreamCommand,
}

impl Sequencer {
    /// Both arguments must include every command in the leader's log.
    pub(crate) fn new(state: StreamState, dedup: Dedup) -> Sequencer {
        Sequencer { state, dedup }
    }

    /// Stamps the data of the next entry, and strips messages that would not be appended. `now` is
    /// in milliseconds since 1970. Returns `None` if the data are no new command of a stream.
    pub(crate) fn stamp(&self, entry: &mut Vec<u8>, now: u64) -> Option<Stamped> {
        let Ok(Payload::Command { header, command: bytes, .. }) = Payload::decode(entry) else { return None };
        let start = entry.len() - bytes.len();
        let mut command = StreamCommand::parse(bytes).ok()?;
        command.messages(bytes)?;
        let mut stamp = self.state.end();
        let is_new = self.dedup.is_new(&header);
        match command.action {
            StreamAction::Append { count: 0, .. } => return None,
            StreamAction::Append { .. } if is_new && self.state.refusal(command.action).is_none() => {
                stamp = BatchStamp { time: stamp.time.max(now), ..stamp };
            }
            StreamAction::Append { id, .. } => {
                command = StreamCommand::new(StreamAction::Append { id, count: 0 });
                entry.truncate(start + command.head().len());
            }
            StreamAction::Register { .. } | StreamAction::Trim(_) => {}
        }
        command.stamp = Some(stamp);
        let head = command.head();
        entry.get_mut(start..start + head.len())?.copy_from_slice(&head);
        Some(Stamped { header, command })
    }

    /// Does what applying the command at `index` will do.
    pub(crate) fn appended(&mut self, index: u64, Stamped { header, command }: Stamped) {
        if self.dedup.classify(index, &header) == Classification::New {
            self.state.apply_at(index, command);
            self.dedup.record(&header, None);
        }
    }
}
