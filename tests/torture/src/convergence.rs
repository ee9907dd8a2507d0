//! Checks that all members converge after the last fault, even in groups that receive no writes.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::kind::Kind;
use crate::network::Network;
use crate::wire::{Answer, Request};

const WITHIN: Duration = Duration::from_secs(30);
const EVERY: Duration = Duration::from_millis(50);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A node's contents by key; `None` if it did not answer.
type Contents = Option<BTreeMap<String, Vec<u8>>>;

/// Waits until all members have the same applied indexes and the same contents. On timeout, returns
/// the differences.
pub(crate) fn laggards(kind: Kind, network: &Network, members: &[u64]) -> Vec<String> {
    let mut client = Client::new(network.nodes());
    let begun = Instant::now();
    loop {
        let said: Vec<_> = members.iter().map(|node| (*node, state_of(&mut client, *node))).collect();
        let different = if !have_the_same(&said, kind.groups()) {
            said.into_iter().map(|(node, state)| format!("node {node} says:\n{state}")).collect()
        } else if kind.supports_dump() {
            // Compare the contents too: a member could report an index whose entries it skipped,
            // for example through a bad snapshot.
            let held: Vec<_> =
                members.iter().map(|node| (*node, client.contents(*node, ANSWER_WITHIN))).collect();
            differences(&held)
        } else {
            Vec::new()
        };
        if different.is_empty() {
            return different;
        }
        if begun.elapsed() > WITHIN {
            let what = format!("the members do not have the same {WITHIN:?} after the last fault");
            return [what].into_iter().chain(different).collect();
        }
        thread::sleep(EVERY);
    }
}

/// How the others differ from the first one.
fn differences(held: &[(u64, Contents)]) -> Vec<String> {
    let Some(((first, expected), others)) = held.split_first() else { return Vec::new() };
    let Some(expected) = expected else { return vec![format!("node {first} did not return its contents")] };
    let of_node = |(node, found): &(u64, Contents)| {
        let Some(found) = found else { return Some(format!("node {node} did not return its contents")) };
        let keys: BTreeSet<&String> = expected.keys().chain(found.keys()).collect();
        let mut other = keys.into_iter().filter(|key| expected.get(*key) != found.get(*key));
        let key = other.next()?;
        let more = other.count();
        Some(format!(
            "node {node} has another value for {key:?} than node {first}, and for {more} other keys"
        ))
    };
    others.iter().filter_map(of_node).collect()
}

/// A node's status; empty if it does not answer.
fn state_of(client: &mut Client, node: u64) -> String {
    match client.ask(node, &Request::Status, ANSWER_WITHIN) {
        Ok(Answer::Text { text }) => text,
        _ => String::new(),
    }
}

fn have_the_same(said: &[(u64, String)], groups: &[u64]) -> bool {
    let mut applied = said.iter().map(|(_, state)| applied(state));
    let Some(first) = applied.next() else { return true };
    groups.iter().all(|group| first.contains_key(group)) && applied.all(|other| other == first)
}

/// The applied index of each group, from the lines `group=1 ... applied=7 ...` of a status.
fn applied(state: &str) -> BTreeMap<u64, u64> {
    let of_line = |line: &str| {
        let fields: BTreeMap<&str, &str> =
            line.split(' ').filter_map(|field| field.split_once('=')).collect();
        Some((fields.get("group")?.parse().ok()?, fields.get("applied")?.parse().ok()?))
    };
    state.lines().filter_map(of_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_lacks_a_key_or_has_an_old_value_is_found() {
        let holding = |pairs: &[(&str, u8)]| {
            Some(pairs.iter().map(|(key, value)| ((*key).to_owned(), vec![*value])).collect())
        };
        let all = holding(&[("a", 1), ("b", 2)]);
        let with = |other: Contents| differences(&[(1, all.clone()), (2, all.clone()), (3, other)]);
        assert!(with(all.clone()).is_empty());
        for other in [
            holding(&[("a", 1)]),
            holding(&[("a", 1), ("b", 1)]),
            holding(&[("a", 1), ("b", 2), ("c", 3)]),
            None,
        ] {
            let different = with(other);
            assert!(different.len() == 1 && different[0].starts_with("node 3 "), "{different:?}");
        }
    }

    #[test]
    fn a_member_that_lacks_entries_or_a_group_or_is_silent_lags() {
        let all = "id=1\ngroup=1 role=leader applied=7\ngroup=2 applied=3 role=follower\n".to_owned();
        let with = |other: &str| have_the_same(&[(1, all.clone()), (2, other.to_owned())], &[1, 2]);
        assert!(with("group=2 applied=3\ngroup=1 applied=7"));
        assert!(!with("group=2 applied=3\ngroup=1 applied=6"));
        assert!(!with("group=2 applied=3"));
        assert!(!with(""));
        assert!(!have_the_same(&[(1, String::new()), (2, String::new())], &[1, 2]));
    }
}
