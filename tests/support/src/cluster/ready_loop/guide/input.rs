use raft::eraftpb::Message;
use seawall::raft::Refusal;

impl Member {
    /// A refused message is like a lost one: log the refusal, and continue.
    pub fn step(&mut self, message: Message) -> Result<(), Refusal> {
        self.ready_loop.step(&mut self.raw, message)
    }

    pub fn propose(&mut self, command: Vec<u8>) -> Result<(), Refusal> {
        self.ready_loop.propose(&mut self.raw, vec![], command)
    }
}
