//! What an operator can order: a member added, promoted or removed, and leadership handed over.
//!
//! An order names the state that is wanted, so that it can be repeated until it is reached.

use crate::Fallible;

#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// This node is to receive everything, without a vote.
    Learner(u64),
    /// This learner is to vote.
    Voter(u64),
    /// This node is to be no member.
    Remove(u64),
    /// This voter is to lead.
    Lead(u64),
}

impl Order {
    pub fn parse(words: &str) -> Fallible<Order> {
        let (what, id) = words.split_once(' ').ok_or("an order without a node")?;
        let id = id.parse()?;
        Ok(match what {
            "learner" => Order::Learner(id),
            "voter" => Order::Voter(id),
            "remove" => Order::Remove(id),
            "lead" => Order::Lead(id),
            _ => return Err(format!("unknown order {what:?}").into()),
        })
    }
}
