//! Runs raft-rs 0.7, unmodified, in Chronon's simulator. See `docs/simulator/your-protocol.md`.

mod invariants;
mod node;
mod wal;

use std::process::ExitCode;
use std::time::Duration;

use chronon_testbed::process::{self, Boot, Effects, Input, Invariant, Now, Process, Role};
use raft::StateRole;
use raft::eraftpb::Message;

use node::Node;

impl Process for Node {
    type Message = Message;
    const OPTIONS: &[&str] = &["pre-vote", "check-quorum", "reads-in-log"];

    fn start(boot: &Boot) -> Self {
        Self::recover(boot)
    }

    fn step(&mut self, now: Now, input: Input<Message>, out: &mut Effects<Message>) {
        self.handle(now, input, out);
    }

    fn deadline(&self) -> Option<Duration> {
        self.next_tick
    }

    fn describe(message: &Message) -> String {
        let mut text = format!("{:?}", message.get_msg_type());
        let read = message.entries.first().map(|entry| &entry.data).filter(|data| data.len() == 8);
        let read = read.or(Some(&message.context).filter(|context| context.len() == 8));
        let fields = [
            ("term", message.term),
            ("index", message.index),
            ("log_term", message.log_term),
            ("entries", message.entries.len() as u64),
            ("commit", message.commit),
            ("reject", u64::from(message.reject)),
            ("hint", message.reject_hint),
            ("read", read.map_or(0, |id| node::number(id))),
        ];
        for (name, value) in fields.into_iter().filter(|(_, value)| *value > 0) {
            text += &format!(" {name}={value}");
        }
        text
    }

    fn invariants() -> Vec<Invariant<Self>> {
        invariants::all()
    }

    fn settled(nodes: &[&Self]) -> Result<(), String> {
        let applied: Vec<usize> = nodes.iter().map(|node| node.applied.len()).collect();
        if applied.iter().all(|count| *count == applied[0]) {
            return Ok(());
        }
        Err(format!("the nodes have applied different numbers of entries: {applied:?}"))
    }

    fn role(&self) -> Option<Role> {
        let raft = &self.raw.raft;
        Some(match raft.state {
            StateRole::Leader => Role::Leader(raft.term),
            StateRole::Follower => Role::Follower(raft.term),
            StateRole::Candidate => Role::Candidate(raft.term),
            StateRole::PreCandidate => Role::Candidate(raft.term + 1),
        })
    }

    fn state(&self) -> String {
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let (last, commit, value) = (log.last_index(), log.committed, &self.value);
        format!("{:?} in term {}, last index {last}, commit {commit}, value {value}", raft.state, raft.term)
    }
}

fn main() -> ExitCode {
    process::main::<Node>("raft-rs-guest")
}

#[cfg(test)]
mod tests;
