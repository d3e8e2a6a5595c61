//! One replica in a given state, with a disk that completes writes on demand.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use chronon_core::codec;
use chronon_core::consensus::raft::{HardState, RaftMessage};
use chronon_core::consensus::{Context, GroupMessage, Replica};
use chronon_core::engine::{LogWriter, RecoveredEntry, RecoveredLog};
use chronon_core::types::{
    ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Membership, NoMarks, NodeId, Now, Ordinal,
    Prng, Protocol, Timestamp, View,
};

pub struct Peer {
    pub replica: Replica,
    pub journal: LogWriter,
    now: Now,
    out: Vec<(NodeId, GroupMessage)>,
}

/// Converts a table's term. Term 1 has a named leader here, so elected terms start at 2.
pub fn view(term: u64) -> View {
    View::new(term + 1)
}

/// Returns entries with these terms that follow `parent`.
pub fn chain(mut parent: EntryHeader, terms: &[u64]) -> Vec<Entry> {
    let next = |term: &u64| {
        let entry = Entry::next(&parent, EntryKind::Commands, view(*term), parent.timestamp().next(), DATA);
        parent = *entry.header();
        entry
    };
    terms.iter().map(next).collect()
}

const DATA: Bytes = Bytes::from_static(b"data");

impl Peer {
    /// Restarts node `id` of `voters` with a log of these terms.
    pub fn new(id: u64, voters: u64, log: &[u64], term: u64, vote: Option<u64>) -> Result<Self> {
        let init = GroupInit {
            cluster: ClusterId::new(1),
            group: GroupId::new(0),
            kind: "cases".to_owned(),
            voters: (1..=voters).map(NodeId::new).collect(),
            sessions_max: 1,
            archive: None,
        };
        init.validate()?;
        let genesis = init.genesis_under(Protocol::Raft);
        let membership = Membership::founding(&init);
        let zero = Ordinal::default();
        let state =
            HardState { term: view(term), vote: vote.map(NodeId::new), commit: genesis.op(), membership };
        let entries =
            chain(genesis, log).into_iter().map(|entry| (entry.op(), (zero, RecoveredEntry::Whole(entry))));
        let hard_state = Some((zero, codec::encode(&state).into()));
        let log = RecoveredLog { hard_state, entries: entries.collect(), ..RecoveredLog::default() };
        let replica = Replica::recover_under(
            Protocol::Raft,
            init,
            NodeId::new(id),
            (genesis, state.membership),
            &log,
            &mut NoMarks,
        )?;
        let mut peer =
            Self { replica, journal: LogWriter::after(zero), now: Now::default(), out: Vec::new() };
        peer.call(Replica::start);
        Ok(peer)
    }

    /// Makes node 1 a candidate in `term`, with these answers from nodes 2 and up.
    pub fn elect(voters: u64, log: &[u64], term: u64, answers: &[bool]) -> Result<Self> {
        let mut peer = Self::new(1, voters, log, term.checked_sub(1).context("terms start at 1")?, Some(1))?;
        for from in 2..=voters {
            peer.hear(from, RaftMessage::PreVoteReply { term: view(term), granted: true });
        }
        peer.sync();
        for (from, granted) in (2..).zip(answers) {
            peer.hear(from, RaftMessage::VoteReply { term: view(term), granted: *granted });
        }
        Ok(peer)
    }

    /// Delivers a message. The cases judge its effects, so a dropped one is no error.
    pub fn hear(&mut self, from: u64, message: RaftMessage) -> bool {
        self.call(|replica, ctx| replica.receive(ctx, NodeId::new(from), GroupMessage::Raft(message))).is_ok()
    }

    pub fn propose(&mut self) {
        let time = Timestamp::from_nanos(self.replica.head().next().get());
        self.call(|replica, ctx| replica.propose_entry(ctx, time, EntryKind::Commands, DATA));
    }

    pub fn sync(&mut self) {
        self.sync_to(self.journal.last());
    }

    pub fn sync_to(&mut self, ordinal: Ordinal) {
        self.journal.mark_durable(ordinal);
        self.call(Replica::advance_durable);
    }

    /// Completes all writes, and takes the messages for node `to`.
    pub fn sent_to(&mut self, to: u64) -> Vec<RaftMessage> {
        self.sync();
        let sent = self.out.drain(..).filter(|(node, _)| node.get() == to);
        sent.filter_map(|(_, message)| match message {
            GroupMessage::Raft(message) => Some(message),
            GroupMessage::Vsr(_) => None,
        })
        .collect()
    }

    /// Returns the last header of a log with these terms.
    pub fn end_of(&self, terms: &[u64]) -> EntryHeader {
        let genesis = self.replica.init().genesis_under(Protocol::Raft);
        chain(genesis, terms).last().map_or(genesis, |entry| *entry.header())
    }

    pub fn commit(&self) -> u64 {
        self.replica.commit().op_or_genesis().get()
    }

    fn call<R>(&mut self, call: impl FnOnce(&mut Replica, &mut Context<'_>) -> R) -> R {
        let mut ctx = Context {
            now: self.now,
            journal: &mut self.journal,
            prng: &mut Prng::from_key([0; 32]),
            heard: &BTreeMap::new(),
            clock: &Default::default(),
            limits: &Default::default(),
            timeouts: &Default::default(),
            out: &mut self.out,
            marks: &mut NoMarks,
        };
        call(&mut self.replica, &mut ctx)
    }
}
