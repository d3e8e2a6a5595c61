//! Properties of Raft that the simulator cannot see in the clients' history.

use std::collections::BTreeMap;

use chronon_testbed::process::Invariant;
use raft::StateRole;

use crate::node::Node;

pub fn all() -> Vec<Invariant<Node>> {
    vec![election_safety(), state_machine_safety(), next_above_match()]
}

fn election_safety() -> Invariant<Node> {
    let mut leaders = BTreeMap::new();
    Invariant::new("ElectionSafety", "a term has at most one leader", move |node: &Node, _| {
        let raft = &node.raw.raft;
        if raft.state != StateRole::Leader {
            return Ok(());
        }
        match *leaders.entry(raft.term).or_insert(raft.id) {
            first if first == raft.id => Ok(()),
            first => Err(format!("it leads term {}, which node {first} has led", raft.term)),
        }
    })
}

fn state_machine_safety() -> Invariant<Node> {
    let mut log: Vec<[u64; 2]> = Vec::new();
    Invariant::new("StateMachineSafety", "all nodes apply the same entries", move |node: &Node, _| {
        let shared = log.len().min(node.applied.len());
        if log[..shared] != node.applied[..shared] {
            let at = log.iter().zip(&node.applied).take_while(|(one, other)| one == other).count();
            let (own, first) = (node.applied[at][0], log[at][0]);
            return Err(format!(
                "it applied an entry of term {own} at index {}, not that of term {first}",
                at + 1
            ));
        }
        log.extend(&node.applied[shared..]);
        Ok(())
    })
}

fn next_above_match() -> Invariant<Node> {
    let promise = "a leader's next index for a follower is above that follower's match index";
    Invariant::new("NextAboveMatch", promise, |node: &Node, _| {
        let raft = &node.raw.raft;
        let followers =
            raft.prs().iter().filter(|(id, _)| raft.state == StateRole::Leader && **id != raft.id);
        match followers
            .filter(|(_, follower)| follower.next_idx <= follower.matched)
            .min_by_key(|(id, _)| **id)
        {
            None => Ok(()),
            Some((id, follower)) => Err(format!(
                "its next index for node {id} is {}, although that node matches up to {}",
                follower.next_idx, follower.matched
            )),
        }
    })
}
