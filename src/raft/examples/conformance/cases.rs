//! The kinds of cases. A log is the list of its entries' terms.

use std::collections::BTreeMap;
use std::fmt::Debug;

use anyhow::{Context, Result, bail, ensure};
use chronon_core::consensus::raft::{RaftMessage, quorum_index, tally};
use chronon_core::types::Op;
use serde::Deserialize;

use crate::peer::{Peer, chain, view};

/// A count over the voters `cfg`, and jointly over `cfgj`.
#[derive(Deserialize)]
#[serde(tag = "fn", rename_all = "snake_case")]
enum Quorum {
    Committed { cfg: Vec<u64>, cfgj: Option<Vec<u64>>, acked: BTreeMap<String, u64>, want: Option<u64> },
    Vote { cfg: Vec<u64>, cfgj: Option<Vec<u64>>, votes: BTreeMap<String, bool>, want: String },
}

#[derive(Deserialize)]
#[serde(tag = "rule", rename_all = "snake_case")]
enum Rule {
    VoteLog {
        voter_log: Vec<u64>,
        candidate_last_term: u64,
        candidate_last_index: u64,
        grant: bool,
    },
    VoteOnce {
        voted_for: Option<u64>,
        candidate: u64,
        grant: bool,
    },
    Append {
        #[serde(flatten)]
        append: Append,
        term: u64,
        leader_commit: u64,
        commit_before: u64,
        accept: bool,
        last_index: u64,
        commit: u64,
    },
    AppendLog {
        #[serde(flatten)]
        append: Append,
        log_after: Vec<u64>,
    },
    Commit {
        r#match: Vec<u64>,
        log: Vec<u64>,
        term: u64,
        commit: u64,
    },
    CommitCurrentTermOnly {
        voters: usize,
        log: Vec<u64>,
        term: u64,
        peer_acked: u64,
        commit: u64,
    },
    Election {
        voters: u64,
        granted_by_peers: usize,
        denied_by_peers: usize,
        role: String,
    },
    Figure7 {
        leader_log: Vec<u64>,
        follower_log: Vec<u64>,
        leader_term_before: u64,
        follower_term_before: u64,
    },
}

#[derive(Deserialize)]
struct Append {
    log: Vec<u64>,
    prev_term: u64,
    prev_index: usize,
    entries: Vec<u64>,
}

/// A term after all those in the tables.
const LATE_TERM: u64 = 100;

pub fn run(line: &str) -> Result<()> {
    let case: serde_json::Value = serde_json::from_str(line)?;
    if case.get("fn").is_some() {
        quorum(serde_json::from_value(case)?)
    } else {
        rule(serde_json::from_value(case)?)
    }
}

fn quorum(case: Quorum) -> Result<()> {
    match case {
        Quorum::Committed { cfg, cfgj, acked, want } => {
            let matched = |id: u64| Op::new(acked.get(&id.to_string()).copied().unwrap_or(0));
            same(quorum_index(&[&cfg, &cfgj.unwrap_or_default()], matched).map(Op::get), want)
        }
        Quorum::Vote { cfg, cfgj, votes, want } => {
            let result =
                tally(&[&cfg, &cfgj.unwrap_or_default()], |id: u64| votes.get(&id.to_string()).copied());
            same(format!("{result:?}").to_lowercase(), want)
        }
    }
}

fn rule(case: Rule) -> Result<()> {
    match case {
        Rule::VoteLog { voter_log, candidate_last_term, candidate_last_index, grant } => {
            same(vote(&voter_log, None, 1, (candidate_last_term, candidate_last_index))?, grant)
        }
        Rule::VoteOnce { voted_for, candidate, grant } => {
            same(vote(&[], voted_for, candidate, (0, 0))?, grant)
        }
        Rule::Append { append, term, leader_commit, commit_before, accept, last_index, commit } => {
            ensure!(commit_before == 0, "commit_before must be 0");
            let (peer, accepted) = follow(&append, term, leader_commit)?;
            same((accepted, peer.replica.head().get(), peer.commit()), (accept, last_index, commit))
        }
        Rule::AppendLog { append, log_after } => {
            let (peer, _) = follow(&append, LATE_TERM, 0)?;
            same(peer.replica.hash_at(peer.replica.head()), Some(peer.end_of(&log_after).hash()))
        }
        Rule::Commit { r#match, log, term, commit } => same(count(&r#match, &log, term)?, commit),
        Rule::CommitCurrentTermOnly { voters, log, term, peer_acked, commit } => {
            let mut matches = vec![log.len() as u64];
            matches.resize(voters, peer_acked);
            same(count(&matches, &log, term)?, commit)
        }
        Rule::Election { voters, granted_by_peers, denied_by_peers, role } => {
            let answers = [vec![true; granted_by_peers], vec![false; denied_by_peers]].concat();
            let replica = Peer::elect(voters, &[], 2, &answers)?.replica;
            let other = if replica.is_candidate() { "candidate" } else { "follower" };
            same(if replica.leads() { "leader" } else { other }, &role)
        }
        Rule::Figure7 { leader_log, follower_log, leader_term_before, follower_term_before } => {
            let leader = Peer::elect(3, &leader_log, leader_term_before + 1, &[false, true])?;
            converge(leader, Peer::new(2, 3, &follower_log, follower_term_before, None)?, &leader_log)
        }
    }
}

fn vote(
    log: &[u64],
    voted_for: Option<u64>,
    candidate: u64,
    (last_term, last_index): (u64, u64),
) -> Result<bool> {
    let mut voter = Peer::new(3, 3, log, LATE_TERM, voted_for)?;
    let term = view(LATE_TERM);
    let last_op = Op::new(last_index);
    let last_term = view(last_term);
    voter.hear(candidate, RaftMessage::RequestVote { term, last_op, last_term, transfer: false });
    match voter.sent_to(candidate)[..] {
        [RaftMessage::VoteReply { granted, .. }] => Ok(granted),
        ref other => bail!("the voter answered {other:?}"),
    }
}

/// Returns a follower after the append, and true if it accepted.
fn follow(append: &Append, term: u64, commit: u64) -> Result<(Peer, bool)> {
    let mut peer = Peer::new(2, 3, &append.log, term, None)?;
    // The leader's log agrees with the follower's as far as the case allows.
    let mut before = append.log.clone();
    before.truncate(append.prev_index.saturating_sub(1));
    before.resize(append.prev_index, append.prev_term);
    let prev = peer.end_of(&before);
    let prev_op = prev.op();
    let prev_term = prev.view();
    let prev_hash = prev.hash();
    let entries = chain(prev, &append.entries);
    peer.hear(
        1,
        RaftMessage::AppendEntries {
            term: view(term),
            prev_op,
            prev_term,
            prev_hash,
            commit: Op::new(commit),
            entries,
        },
    );
    match peer.sent_to(1)[..] {
        [RaftMessage::AppendAccepted { .. }] => Ok((peer, true)),
        [RaftMessage::AppendRejected { .. }] => Ok((peer, false)),
        ref other => bail!("the follower answered {other:?}"),
    }
}

/// Returns the commit index of a leader with these match indexes, its own first. No leader holds an
/// entry of a later term, so such an entry becomes one of its own.
fn count(matches: &[u64], log: &[u64], term: u64) -> Result<u64> {
    let (own, peers) = matches.split_first().context("there is no voter")?;
    let inherited = &log[..log.partition_point(|of| *of < term)];
    let mut leader = Peer::elect(matches.len() as u64, inherited, term, &vec![true; peers.len()])?;
    ensure!(leader.replica.leads(), "the election failed");
    (inherited.len() + 1..log.len()).for_each(|_| leader.propose());
    leader.sync_to(leader.journal.durable().plus(own.saturating_sub(inherited.len() as u64)));
    for (from, op) in (2..).zip(peers.iter().copied().map(Op::new)) {
        let hash = leader.replica.hash_at(op).context("a match is beyond the log")?;
        ensure!(
            leader.hear(from, RaftMessage::AppendAccepted { term: view(term), op, hash }),
            "a match was dropped"
        );
    }
    Ok(leader.commit())
}

/// Checks that both logs end up as the leader's, its no-op and one proposal.
fn converge(mut leader: Peer, mut follower: Peer, log: &[u64]) -> Result<()> {
    leader.propose();
    for _ in 0..log.len() {
        for message in leader.sent_to(2) {
            follower.hear(1, message);
        }
        for message in follower.sent_to(1) {
            leader.hear(2, message);
        }
    }
    let old = leader.end_of(log);
    let end = Op::new(log.len() as u64 + 2);
    same(follower.replica.hash_at(old.op()), Some(old.hash()))?;
    same(leader.replica.committed_entry(old.op().next()).map(|entry| entry.header().is_noop()), Some(true))?;
    same((leader.replica.head(), follower.replica.head()), (end, end))?;
    same(follower.replica.hash_at(end), leader.replica.hash_at(end))
}

fn same<T: Debug + PartialEq>(found: T, wanted: T) -> Result<()> {
    ensure!(found == wanted, "found {found:?}, expected {wanted:?}");
    Ok(())
}
