//! Makes a restarted leader hold an election, by demoting its vote to one that is not committed.
//!
//! openraft 0.9 would otherwise resume the old term, and serve linearizable reads at the saved
//! committed log id, which a crash can leave behind the acknowledged writes. Every vote that
//! openraft can save next is at least as high as the demoted one.
//!
//! A follower's vote must stay committed. Without it, the follower does not wait for its leader's
//! lease, and can campaign before that leader has reconnected.
//!
//! openraft does not tell its store the member's id, and the log's node id need not be that id. So
//! either of two signs demotes a vote:
//!
//! | sign | the vote is demoted |
//! |---|---|
//! | its leader has the log's node id, or the two cannot be compared | when it is read after a restart |
//! | entries are appended while a log reader exists, as a leader has one for each peer | on disk, before those entries |
//!
//! A leader without peers has no reader. It may resume its term, because openraft then commits its
//! whole log before it serves a read.

use crate::codec::Codec;
use crate::error::Result;
use crate::store::GroupStore;
use crate::version::{RaftTypeConfig, VoteOf};

impl<C: RaftTypeConfig, K: Codec> GroupStore<C, K> {
    /// The stored vote, demoted if this member may have led with it before its restart.
    pub(crate) fn vote_to_start_with(&self) -> Result<Option<VoteOf<C>>> {
        let Some(mut vote) = self.reader().vote()? else { return Ok(None) };
        if !self.has_saved_vote() && !self.names_another_node(&vote) {
            vote.committed = false;
        }
        Ok(Some(vote))
    }

    /// Demotes the stored vote if this member seems to lead under another id than the log's.
    pub(crate) async fn demote_vote_if_leading(&self) -> Result<()> {
        if !self.has_readers() {
            return Ok(());
        }
        let demote = |mut vote: VoteOf<C>| {
            if !vote.committed || !self.names_another_node(&vote) {
                return None;
            }
            vote.committed = false;
            Some(vote)
        };
        self.replace_vote(demote).await
    }

    /// Whether the id of the vote's leader is a number that differs from the log's node id.
    fn names_another_node(&self, vote: &VoteOf<C>) -> bool {
        let leader = vote.leader_id.voted_for().and_then(|id| id.to_string().parse::<u64>().ok());
        matches!((leader, self.node_id()), (Some(leader), Some(node)) if leader != node)
    }
}
