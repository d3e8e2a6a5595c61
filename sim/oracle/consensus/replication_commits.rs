//! Reconstructs a group's committed log and checks it: `CommittedOnQuorum` (invariant 3),
//! `CommittedImmutable` (invariant 2), `LeaderComplete` (invariant 6), `ChainMatch` (invariant 7),
//! `Intersect` (invariant 10) and `NoCommittedTruncate` (invariant 28).
//!
//! An op counts as committed when a primary first reports it so. The committed entry is the one
//! that this primary sent in its view. A sole voter sends nothing, so its entry is taken from its
//! disk. A Raft leader's log is the hash chain below the entries of its term.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Entry, EntryHeader, EntryKind, GroupInit, Hash, NodeId, Protocol, View};

use super::acks::VIEWS_KEPT;
use crate::oracle::decode::journal::Payload;
use crate::oracle::storage::shadow::Broken;

/// The oracle's model of one group's log.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct Group {
    nodes: Vec<NodeId>,
    voters: Voters,
    genesis: Hash,
    /// Indexed by op, starting at op 1.
    committed: Vec<Committed>,
    /// Uncommitted entries that some node has sent or written.
    seen: SortedMap<(u64, Hash), Seen>,
    /// The logs that the primaries of the latest views sent, by view.
    logs: SortedMap<u64, SortedMap<u64, Hash>>,
    /// The nodes whose DoViewChange reached the primary, by view.
    left: SortedMap<u64, Voters>,
    /// The highest view that has started.
    started: u64,
    /// The first view of the current epoch.
    entered: u64,
    /// The voter that continues alone after a forced reconfiguration. See [`Group::is_lone`].
    survivor: Option<NodeId>,
    /// Under Raft, the leader of each term. Under VSR the view determines it.
    leaders: Option<SortedMap<u64, NodeId>>,
    pub compared: Compared,
}

/// Number of checks made for each invariant.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::oracle) struct Compared {
    pub committed_on_quorum: u64,
    pub committed_immutable: u64,
    pub no_committed_truncate: u64,
    pub leader_complete: u64,
    pub chain_match: u64,
    pub intersect: u64,
}

#[derive(Clone, Copy, Debug)]
struct Committed {
    hash: Hash,
    /// The view whose primary reported the commit.
    view: u64,
    /// The nodes whose copies the commit depends on: those that acknowledged the entry in that
    /// view. Another node may still hold a copy from an earlier view, with its truncation in
    /// flight.
    holders: Voters,
}

#[derive(Clone, Debug, Default)]
struct Seen {
    parent: Hash,
    payload: Option<Payload>,
    /// The nodes that hold the entry durably.
    holders: Voters,
}

/// A set of nodes, as a bit mask of their indexes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Voters(u128);

impl Voters {
    fn add(&mut self, place: usize) {
        self.0 |= 1 << place;
    }

    fn remove(&mut self, place: usize) {
        self.0 &= !(1 << place);
    }

    fn count(self) -> u32 {
        self.0.count_ones()
    }

    fn has(self, place: usize) -> bool {
        self.0 & 1 << place != 0
    }

    fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Counts the nodes that are also in `other`.
    fn count_in(self, other: Self) -> u32 {
        Self(self.0 & other.0).count()
    }

    /// Returns true if `other` contains more than half of these nodes.
    fn has_majority_in(self, other: Self) -> bool {
        self.count_in(other) > self.count() / 2
    }
}

/// An entry that was just committed.
#[derive(Debug)]
pub(in crate::oracle) struct NewCommit {
    pub op: u64,
    pub payload: Option<Payload>,
}

impl Group {
    pub(in crate::oracle) fn new(init: &GroupInit, nodes: &[NodeId], protocol: Protocol) -> Self {
        Self {
            nodes: nodes.to_vec(),
            voters: places(nodes, &init.voters),
            genesis: init.genesis_under(protocol).hash(),
            committed: Vec::new(),
            seen: SortedMap::new(),
            logs: SortedMap::new(),
            left: SortedMap::new(),
            // The first view, 1 + g mod N, starts without a view change.
            started: 1 + u64::from(init.group.get()) % init.voters.len() as u64,
            entered: 0,
            survivor: None,
            leaders: (protocol == Protocol::Raft).then(SortedMap::new),
            compared: Compared::default(),
        }
    }

    /// Returns the highest committed op.
    pub(in crate::oracle) fn commit(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Returns true if the group has one voter.
    pub(in crate::oracle) fn is_alone(&self) -> bool {
        self.voters.count() == 1
    }

    fn at(&self, op: u64) -> Option<&Committed> {
        self.committed.get(usize::try_from(op.checked_sub(1)?).ok()?)
    }

    /// Returns the hash of the entry that was committed at `op`.
    pub(in crate::oracle) fn committed(&self, op: u64) -> Option<Hash> {
        if op == 0 { Some(self.genesis) } else { self.at(op).map(|committed| committed.hash) }
    }

    fn place(&self, node: NodeId) -> Option<usize> {
        self.nodes.iter().position(|other| *other == node)
    }

    /// Returns true if `node` may vote in `view`. Always true for past epochs, whose voters are not
    /// retained.
    pub(in crate::oracle) fn may_vote(&self, node: NodeId, view: u64) -> bool {
        view < self.entered || self.votes(node)
    }

    /// Returns true if `node` is a voter in the current epoch.
    pub(in crate::oracle) fn votes(&self, node: NodeId) -> bool {
        self.place(node).is_some_and(|place| self.voters.has(place))
    }

    /// Records an operator's request that `node` continue without `lost`, if these are the only two
    /// voters.
    pub(in crate::oracle) fn outlive(&mut self, node: NodeId, lost: NodeId) {
        if node != lost && self.voters == places(&self.nodes, &[node, lost]) {
            self.survivor = Some(node);
        }
    }

    /// Records a restart of `node`, which cancels its forced reconfiguration.
    pub(in crate::oracle) fn restart(&mut self, node: NodeId) {
        self.survivor = self.survivor.filter(|survivor| *survivor != node);
    }

    /// Returns true if the primary of `view` is a quorum by itself, because it is the survivor of a
    /// forced reconfiguration of two voters.
    pub(in crate::oracle) fn is_lone(&self, view: u64) -> bool {
        if let Some(leaders) = &self.leaders {
            return leaders.get(&view).is_some_and(|leader| self.is_survivor(*leader));
        }
        let place = View::new(view).in_epoch().saturating_sub(1) % u64::from(self.voters.count());
        let mut voters = self.nodes.iter().filter(|node| self.votes(**node));
        self.survivor.is_some() && voters.nth(place as usize).copied() == self.survivor
    }

    /// Returns true if an operator has told `node` to continue without the other of two voters.
    pub(in crate::oracle) fn is_survivor(&self, node: NodeId) -> bool {
        self.survivor == Some(node)
    }

    /// Returns true if some node has led the Raft term.
    pub(in crate::oracle) fn was_led(&self, term: u64) -> bool {
        self.leaders.as_ref().is_some_and(|leaders| leaders.contains_key(&term))
    }

    /// Records and checks that `node` starts to lead a Raft term.
    pub(in crate::oracle) fn elect(&mut self, node: NodeId, term: u64) -> Result<(), Broken> {
        self.leaders.get_or_insert_default().insert(term, node);
        self.intersect(node, term)
    }

    /// Records that the Raft leader of `term` created an entry. Checks that the chain below it holds
    /// everything that was committed in earlier terms.
    pub(in crate::oracle) fn create(&mut self, term: u64, mut op: u64, mut hash: Hash) -> Result<(), Broken> {
        while op > self.commit() {
            let is_known = self.logs.entry(term).or_default().insert(op, hash) == Some(hash);
            let Some(seen) = self.seen.get(&(op, hash)).filter(|_| !is_known) else { return Ok(()) };
            (op, hash) = (op - 1, seen.parent);
        }
        self.compared.leader_complete += 1;
        let Some(lost) = self.at(op).filter(|committed| committed.view <= term && committed.hash != hash)
        else {
            return Ok(());
        };
        let what = format!(
            "expected the leader of term {term} to hold the committed entry {:?} at op {op}, but its log \
             has {hash:?} there",
            lost.hash
        );
        Err(Broken::new("LeaderComplete", what))
    }

    /// Switches to the voters of a new epoch, whose first view starts without a view change.
    pub(in crate::oracle) fn enter(&mut self, voters: &[NodeId], first_view: u64) {
        let before = std::mem::replace(&mut self.voters, places(&self.nodes, voters));
        self.survivor = self.survivor.filter(|_| self.voters == before);
        self.started = self.started.max(first_view);
        self.entered = first_view;
    }

    /// Records an entry that is being written to a disk or sent to a backup.
    pub(in crate::oracle) fn see_entry(
        &mut self,
        op: u64,
        hash: Hash,
        parent: Hash,
        payload: impl FnOnce() -> Payload,
    ) {
        if op > self.commit() {
            self.seen.entry((op, hash)).or_insert_with(|| Seen {
                parent,
                payload: Some(payload()),
                holders: Voters::default(),
            });
        }
    }

    /// Records an entry that a primary sends.
    pub(in crate::oracle) fn see_sent(&mut self, entry: &Entry) {
        let header = entry.header();
        self.see_entry(header.op().get(), header.hash(), header.parent(), || Payload {
            is_commands: header.kind() == EntryKind::Commands,
            bytes: entry.payload().clone(),
        });
    }

    /// Records that `node` holds the entry durably.
    pub(in crate::oracle) fn hold(&mut self, node: NodeId, op: u64, hash: Hash) {
        let Some(place) = self.place(node) else { return };
        if let Some(seen) = self.seen.get_mut(&(op, hash)) {
            seen.holders.add(place);
        }
    }

    /// Records that `node` has deleted its log, which `DropOnlyWhenReplaced` checks.
    pub(in crate::oracle) fn forget_copies_on(&mut self, node: NodeId) {
        let Some(place) = self.place(node) else { return };
        self.seen.values_mut().for_each(|seen| seen.holders.remove(place));
        self.committed.iter_mut().for_each(|committed| committed.holders.remove(place));
    }

    /// Records that `node` durably truncated its log after op `above`. Checks that no commit
    /// depends on a removed copy.
    pub(in crate::oracle) fn cut(&mut self, node: NodeId, above: u64) -> Result<(), Broken> {
        let Some(place) = self.place(node) else { return Ok(()) };
        let cut = self.seen.iter_mut_from(&(above.saturating_add(1), Hash::ZERO));
        cut.for_each(|(_, seen)| seen.holders.remove(place));
        self.compared.no_committed_truncate += 1;
        let first = usize::try_from(above).unwrap_or(usize::MAX);
        let lost = self.committed.iter().zip(1..).skip(first).find(|(entry, _)| entry.holders.has(place));
        lost.map_or(Ok(()), |(Committed { hash, view, .. }, op)| {
            let op: u64 = op;
            let what = format!(
                "expected committed entries never to be truncated, but the log was truncated after op \
                 {above}, and the commit of op {op} ({hash:?}) in view {view} depends on this copy"
            );
            Err(Broken::new("NoCommittedTruncate", what))
        })
    }

    /// Records and checks that the primary of `view` sent `hash` as op `op` of its log.
    pub(in crate::oracle) fn lead(&mut self, view: u64, op: u64, hash: Hash) -> Result<(), Broken> {
        self.logs.entry(view).or_default().insert(op, hash);
        self.compared.committed_immutable += 1;
        match self.at(op) {
            Some(committed) if committed.hash != hash && committed.view <= view => {
                let what = format!(
                    "expected op {op} to remain {:?}, as committed in view {}, but the primary of view \
                     {view} sent {hash:?}",
                    committed.hash, committed.view
                );
                Err(Broken::new("CommittedImmutable", what))
            }
            _ => Ok(()),
        }
    }

    /// Records that a replica with log view `view` holds `hash` as op `op`.
    pub(in crate::oracle) fn tell(&mut self, view: u64, op: u64, hash: Hash) {
        self.logs.entry(view).or_default().entry(op).or_insert(hash);
    }

    /// Checks a replica's claim that op `op` is committed with `hash`.
    pub(in crate::oracle) fn told(&mut self, op: u64, hash: Hash) -> Result<(), Broken> {
        self.compared.committed_immutable += 1;
        match self.at(op) {
            Some(committed) if committed.hash != hash => {
                let what = format!(
                    "expected committed op {op} to remain {:?}, but the replica sent {hash:?} for it",
                    committed.hash
                );
                Err(Broken::new("CommittedImmutable", what))
            }
            _ => self.known(op),
        }
    }

    /// Checks a replica's claim that op `op` is committed: some primary must have committed it.
    pub(in crate::oracle) fn known(&self, op: u64) -> Result<(), Broken> {
        if op <= self.commit() {
            return Ok(());
        }
        let what = format!(
            "expected a primary to commit op {op} before it is reported as committed, but no primary has \
             committed beyond op {}",
            self.commit()
        );
        Err(Broken::new("CommittedOnQuorum", what))
    }

    /// Records that a DoViewChange or a vote of `from` for `view` reached its receiver.
    pub(in crate::oracle) fn leave(&mut self, from: NodeId, view: u64) {
        if let Some(place) = self.place(from) {
            self.left.entry(view).or_default().add(place);
        }
    }

    /// Checks the start of `view` by `node`, with a log that ends in `headers`.
    pub(in crate::oracle) fn start(
        &mut self,
        node: NodeId,
        view: u64,
        headers: &[EntryHeader],
    ) -> Result<(), Broken> {
        let head = headers.last().map_or(0, |header| header.op().get());
        let earlier = self.committed.iter().rposition(|committed| committed.view <= view);
        let must_hold = earlier.map_or(0, |index| index as u64 + 1);
        self.compared.leader_complete += 1;
        if head < must_hold {
            let what = format!(
                "expected view {view} to start with committed op {must_hold} in its log, but the log \
                 ends at op {head}"
            );
            return Err(Broken::new("LeaderComplete", what));
        }
        for header in headers {
            let op = header.op().get();
            let hash = header.hash();
            match self.at(op) {
                Some(committed) if committed.view <= view && committed.hash != hash => {
                    let what = format!(
                        "expected view {view} to start with the committed entry {:?} at op {op}, but its \
                         log has {hash:?} there",
                        committed.hash
                    );
                    return Err(Broken::new("LeaderComplete", what));
                }
                _ => self.logs.entry(view).or_default().insert(op, hash),
            };
        }
        self.intersect(node, view)
    }

    /// Checks that a majority left the earlier views, and that one of its nodes held the latest
    /// commit.
    fn intersect(&mut self, node: NodeId, view: u64) -> Result<(), Broken> {
        if view <= self.started {
            // A retransmitted StartView.
            return Ok(());
        }
        self.started = view;
        let Some(place) = self.place(node) else { return Ok(()) };
        let mut left = self.left.remove(&view).unwrap_or_default();
        left.add(place);
        self.left = self.left.split_off(&view);
        self.compared.intersect += 1;
        if !self.voters.has_majority_in(left) && !self.is_lone(view) {
            let count = self.voters.count_in(left);
            let what = format!(
                "expected a majority to join the view change before view {view} started, but the number \
                 of voters that did is {count}"
            );
            return Err(Broken::new("Intersect", what));
        }
        let before = self.committed.iter().rfind(|committed| committed.view < view);
        match before {
            Some(committed) if !left.meets(committed.holders) => {
                let what = format!(
                    "expected one of the voters that started view {view} to hold the last committed \
                     entry, {:?}, but none did",
                    committed.hash
                );
                Err(Broken::new("Intersect", what))
            }
            _ => Ok(()),
        }
    }

    /// Records and checks that the primary of `view` has committed up to `op`. Passes each new
    /// commit to `became`.
    ///
    /// `own` returns the hash of an op on the primary's disk. `acked` returns true for a node that
    /// acknowledged all these ops in the view. If the last entry changes the membership, `next`
    /// holds the new voters.
    pub(in crate::oracle) fn raise(
        &mut self,
        (view, op): (u64, u64),
        next: Option<&[NodeId]>,
        own: impl Fn(u64) -> Option<Hash>,
        acked: impl Fn(NodeId) -> bool,
        mut became: impl FnMut(NewCommit),
    ) -> Result<(), Broken> {
        if op <= self.commit()
            && let Some(hash) = self.logs.get(&view).and_then(|log| log.get(&op)).copied()
        {
            self.check_old_commit(view, op, hash)?;
        }
        let before = self.commit();
        let mut backing = Voters::default();
        let makes = next.map(|voters| places(&self.nodes, voters));
        let backs = self.nodes.iter().enumerate().filter(|(_, node)| acked(**node));
        backs.for_each(|(place, _)| backing.add(place));
        while self.commit() < op {
            let next = self.commit() + 1;
            let sent = self.logs.get(&view).and_then(|log| log.get(&next)).copied();
            let Some(hash) = sent.or_else(|| own(next)) else {
                let what = format!(
                    "expected the primary of view {view} to send or write op {next} before committing \
                     it, but it did neither"
                );
                return Err(Broken::new("CommittedOnQuorum", what));
            };
            let seen = self.seen.remove(&(next, hash)).unwrap_or_default();
            let makes = makes.filter(|_| next == op);
            self.check_commit((view, next), hash, &seen, makes)?;
            self.committed.push(Committed { hash, view, holders: Voters(seen.holders.0 & backing.0) });
            became(NewCommit { op: next, payload: seen.payload });
        }
        if self.commit() > before {
            self.forget();
        }
        Ok(())
    }

    /// Checks that a primary that reports an old commit holds the entry that was committed.
    fn check_old_commit(&mut self, view: u64, op: u64, hash: Hash) -> Result<(), Broken> {
        match self.at(op) {
            Some(committed) if committed.hash != hash => {
                let what = format!(
                    "expected committed op {op} to remain {:?}, but view {view} commits {hash:?} there",
                    committed.hash
                );
                Err(Broken::new("CommittedImmutable", what))
            }
            _ => Ok(()),
        }
    }

    fn check_commit(
        &mut self,
        (view, op): (u64, u64),
        hash: Hash,
        seen: &Seen,
        makes: Option<Voters>,
    ) -> Result<(), Broken> {
        self.compared.committed_on_quorum += 1;
        for voters in [Some(self.voters), makes].into_iter().flatten() {
            let survives = voters == self.voters
                && self.is_lone(view)
                && self
                    .survivor
                    .and_then(|node| self.place(node))
                    .is_some_and(|place| seen.holders.has(place));
            if !voters.has_majority_in(seen.holders) && !survives {
                let holders = voters.count_in(seen.holders);
                let voters = voters.count();
                let what = format!(
                    "expected a majority to hold op {op} ({hash:?}) durably before view {view} committed \
                     it, but only {holders} of {voters} voters did"
                );
                return Err(Broken::new("CommittedOnQuorum", what));
            }
        }
        self.compared.chain_match += 1;
        let below =
            op.checked_sub(1).and_then(|below| self.at(below)).map_or(self.genesis, |entry| entry.hash);
        if seen.parent != below {
            let what = format!(
                "expected each log entry to hold the hash of its predecessor, but op {op} ({hash:?}) \
                 has parent {:?} and op {} is {below:?}",
                seen.parent,
                op - 1
            );
            return Err(Broken::new("ChainMatch", what));
        }
        Ok(())
    }

    /// Drops the state that no later check needs.
    fn forget(&mut self) {
        let commit = self.commit();
        while self.seen.first_key_value().is_some_and(|((op, _), _)| *op <= commit) {
            self.seen.pop_first();
        }
        while self.logs.len() > VIEWS_KEPT {
            self.logs.pop_first();
        }
        if commit.is_multiple_of(FORGET_EVERY) {
            for log in self.logs.values_mut() {
                *log = log.split_off(&commit.saturating_sub(FORGET_EVERY));
            }
        }
    }
}

fn places(nodes: &[NodeId], voters: &[NodeId]) -> Voters {
    let mut places = Voters::default();
    let is_one = |(_, node): &(usize, &NodeId)| voters.contains(node);
    nodes.iter().enumerate().filter(is_one).for_each(|(place, _)| places.add(place));
    places
}

/// Number of ops below the commit that are retained of a primary's log, and the interval at which
/// older ones are dropped.
const FORGET_EVERY: u64 = 1024;
