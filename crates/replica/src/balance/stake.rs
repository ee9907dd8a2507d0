//! One member's part in its host's count of leaders.

use std::sync::Arc;

use super::balancer::Balancer;
use crate::wire::host_report::PARTS_PER_GROUP;

/// Dropping the stake takes it out of the count.
pub(crate) struct Stake {
    balancer: Arc<Balancer>,
    leaders: i64,
    share: i64,
}

impl Stake {
    pub(crate) fn new(balancer: Arc<Balancer>) -> Stake {
        Stake { balancer, leaders: 0, share: 0 }
    }

    pub(crate) fn set_leading(&mut self, is_leading: bool) {
        let leaders = i64::from(is_leading);
        self.balancer.add_leaders(leaders - std::mem::replace(&mut self.leaders, leaders));
    }

    pub(crate) fn set_voters(&mut self, own: u64, voters: &[u64]) {
        let count = i64::try_from(voters.len()).unwrap_or(i64::MAX);
        let share = if voters.contains(&own) { PARTS_PER_GROUP / count } else { 0 };
        self.balancer.add_share(share - std::mem::replace(&mut self.share, share));
    }
}

impl Drop for Stake {
    fn drop(&mut self) {
        self.balancer.add_leaders(-self.leaders);
        self.balancer.add_share(-self.share);
    }
}
