//! Admin commands: add, promote or remove a member, or transfer leadership.
//!
//! Each command names the desired state, so it is idempotent and can be retried.

use crate::Fallible;

#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// Add this node as a learner.
    Learner(u64),
    /// Promote this learner to voter.
    Voter(u64),
    /// Remove this node from the group.
    Remove(u64),
    /// Transfer leadership to this voter.
    Lead(u64),
}

impl Order {
    pub fn parse(words: &str) -> Fallible<Order> {
        let (what, id) = words.split_once(' ').ok_or("the admin command needs a node id")?;
        let id = id.parse()?;
        Ok(match what {
            "learner" => Order::Learner(id),
            "voter" => Order::Voter(id),
            "remove" => Order::Remove(id),
            "lead" => Order::Lead(id),
            _ => return Err(format!("unknown admin command {what:?}").into()),
        })
    }
}
