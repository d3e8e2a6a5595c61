//! Tests that feed inputs to a single replica and check its outputs. The simulator tests complete
//! clusters.

mod closed_connection;
mod members;
mod raft;
mod reads;
mod repair;

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::vsr::choose::{Choice, choose};
use super::{Beat, Replica};
use crate::consensus::{
    ClockSample, ClusterClock, Context, Discard, DoViewChange, Limits, SuffixEntry, Timeouts, VsrMessage,
};
use crate::engine::{LogWriter, Record, RecoveredLog};
use crate::types::{
    ClusterId, CommitIndex, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Membership, Monotonic, Nanos,
    NoMarks, NodeId, Now, Op, Ordinal, Prng, Quorums, Timestamp, View, Wall,
};

pub(super) fn init(voters: u64) -> GroupInit {
    GroupInit {
        cluster: ClusterId::new(7),
        group: GroupId::new(0),
        kind: "register".to_string(),
        voters: (1..=voters).map(NodeId::new).collect(),
        sessions_max: 8,
        archive: None,
    }
}

/// A replica with the resources that a node would lend it.
pub(super) struct Harness {
    pub(super) replica: Replica,
    pub(super) journal: LogWriter,
    prng: Prng,
    pub(super) heard: BTreeMap<NodeId, Monotonic>,
    clock: ClusterClock,
    pub(super) now: u64,
}

pub(super) fn founding() -> Membership {
    Membership::founding(&init(3))
}

impl Harness {
    /// Creates one of three replicas with an empty journal. Node 1 leads the first view.
    pub(super) fn fresh(node: u64) -> Self {
        Self::recovered(node, &RecoveredLog::default(), Ordinal::new(0))
    }

    /// Recovers one of three replicas from `log`, in a journal whose last ordinal is `last`.
    pub(super) fn recovered(node: u64, log: &RecoveredLog, last: Ordinal) -> Self {
        let init = init(3);
        let genesis = (init.genesis(), Membership::founding(&init));
        Self::restored(node, genesis, log, last)
    }

    /// Like `recovered`, on top of a snapshot with this last entry and membership.
    pub(super) fn restored(
        node: u64,
        snapshot: (EntryHeader, Membership),
        log: &RecoveredLog,
        last: Ordinal,
    ) -> Self {
        let replica = Replica::recover(init(3), NodeId::new(node), snapshot, log, &mut NoMarks);
        let replica = replica.expect("it is readable");
        let journal = LogWriter::after(last);
        let prng = Prng::from_key([3; 32]);
        Self { replica, journal, prng, heard: BTreeMap::new(), clock: ClusterClock::default(), now: 1_000 }
    }

    /// Creates and starts a replica, and makes its first hard state durable.
    pub(super) fn begun(node: u64) -> Self {
        let mut harness = Self::fresh(node);
        harness.step(|replica, ctx| replica.start(ctx));
        harness.sync();
        harness
    }

    pub(super) fn step<R>(
        &mut self,
        act: impl FnOnce(&mut Replica, &mut Context<'_>) -> R,
    ) -> (R, Vec<(u64, VsrMessage)>) {
        let mut out = Vec::new();
        let limits = Limits::default();
        let timeouts = Timeouts::default();
        let now = Now { monotonic: Monotonic::from_nanos(self.now), wall: Wall::from_nanos(self.now) };
        let mut ctx = Context {
            now,
            journal: &mut self.journal,
            prng: &mut self.prng,
            heard: &self.heard,
            clock: &self.clock,
            limits: &limits,
            timeouts: &timeouts,
            out: &mut out,
            marks: &mut NoMarks,
        };
        let result = act(&mut self.replica, &mut ctx);
        (result, out.into_iter().map(|(to, message)| (to.get(), message.into())).collect())
    }

    /// Makes all staged records durable.
    pub(super) fn sync(&mut self) -> Vec<(u64, VsrMessage)> {
        let last = self.journal.last();
        self.journal.mark_durable(last);
        self.step(|replica, ctx| replica.advance_durable(ctx)).1
    }

    pub(super) fn hear(
        &mut self,
        from: u64,
        message: VsrMessage,
    ) -> (Result<(), Discard>, Vec<(u64, VsrMessage)>) {
        self.step(|replica, ctx| replica.receive(ctx, NodeId::new(from), message.into()))
    }

    /// Proposes an entry, with all voters' clocks in agreement.
    pub(super) fn propose(&mut self, payload: &'static str) -> (Op, Vec<(u64, VsrMessage)>) {
        self.agree();
        self.step(|replica, ctx| {
            let timestamp = replica.next_timestamp(ctx.now, ctx.clock, ctx.timeouts);
            let timestamp = timestamp.expect("a majority of clocks agrees");
            replica.propose_entry(ctx, timestamp, EntryKind::Commands, Bytes::from_static(payload.as_bytes()))
        })
    }

    /// Sets the peers' clock samples to this replica's time.
    pub(super) fn agree(&mut self) {
        let taken = Monotonic::from_nanos(self.now);
        let wall = Wall::from_nanos(self.now);
        for peer in 1..=3 {
            let sample = ClockSample { taken, wall, round_trip: Nanos::default() };
            self.clock.hear(NodeId::new(peer), sample, Timeouts::default().trust());
        }
    }

    /// Advances time past the replica's deadline and fires its timers.
    pub(super) fn wait(&mut self) -> Vec<(u64, VsrMessage)> {
        let deadline = self.replica.deadline().expect("a timer is pending");
        self.now = deadline.as_nanos() + 1;
        self.step(|replica, ctx| replica.fire_timers(ctx)).1
    }
}

pub(super) fn follow(parent: &EntryHeader, view: u64) -> Entry {
    let payload = Bytes::copy_from_slice(&view.to_le_bytes());
    Entry::next(parent, EntryKind::Commands, View::new(view), parent.timestamp().next(), payload)
}

pub(super) fn prepare(view: u64, entry: &Entry) -> VsrMessage {
    VsrMessage::Prepare { view: View::new(view), commit: CommitIndex::At(Op::new(0)), entry: entry.clone() }
}

pub(super) fn kinds(messages: &[(u64, VsrMessage)]) -> Vec<(u64, &'static str)> {
    let kind = |message: &VsrMessage| match message {
        VsrMessage::Prepare { .. } => "prepare",
        VsrMessage::PrepareOk { .. } => "prepare-ok",
        VsrMessage::StartViewChange { .. } => "start-view-change",
        VsrMessage::DoViewChange(_) => "do-view-change",
        VsrMessage::StartView { .. } => "start-view",
        VsrMessage::RequestEntries { .. } => "request-entries",
        VsrMessage::Covered { .. } => "covered",
        VsrMessage::Entries { .. } => "entries",
        VsrMessage::RequestReadIndex { .. } => "request-read-index",
        VsrMessage::ConfirmView { .. } => "confirm-view",
        VsrMessage::ViewConfirmed { .. } => "view-confirmed",
        VsrMessage::ReadIndex { .. } => "read-index",
        VsrMessage::HandOver { .. } => "hand-over",
    };
    messages.iter().map(|(to, message)| (*to, kind(message))).collect()
}

#[test]
fn a_primary_does_not_propose_before_its_first_hard_state_is_durable() {
    let mut primary = Harness::fresh(1);
    primary.step(|replica, ctx| replica.start(ctx));
    assert!(!primary.replica.can_propose(&Limits::default()));
    primary.sync();
    assert!(primary.replica.can_propose(&Limits::default()));
}

#[test]
fn a_backup_acknowledges_only_durable_entries() {
    let mut backup = Harness::begun(2);
    let entry = follow(&init(3).genesis(), 1);
    let (taken, messages) = backup.hear(1, prepare(1, &entry));
    assert_eq!((taken, kinds(&messages)), (Ok(()), vec![]));
    assert_eq!(kinds(&backup.sync()), [(1, "prepare-ok")]);
}

#[test]
fn a_quorum_of_durable_copies_commits() {
    let mut primary = Harness::begun(1);
    let (op, messages) = primary.propose("x");
    assert_eq!(kinds(&messages), [(2, "prepare"), (3, "prepare")]);
    primary.sync();
    assert_eq!(primary.replica.commit(), CommitIndex::At(Op::new(0)), "one copy of three is no quorum");
    let Some((_, VsrMessage::Prepare { entry, .. })) = messages.into_iter().next() else {
        panic!("no prepare")
    };
    let ok = VsrMessage::PrepareOk { view: View::new(1), from: op, to: op, hash: entry.hash() };
    primary.hear(3, ok).0.expect("the message is accepted");
    assert_eq!(primary.replica.commit(), CommitIndex::At(op));
}

#[test]
fn an_acknowledgement_of_a_different_entry_is_ignored() {
    let mut primary = Harness::begun(1);
    let (op, _) = primary.propose("x");
    primary.sync();
    let other = follow(&init(3).genesis(), 9).hash();
    let ok = VsrMessage::PrepareOk { view: View::new(1), from: op, to: op, hash: other };
    assert_eq!(primary.hear(3, ok).0, Err(Discard::Inconsistent));
    assert_eq!(primary.replica.commit(), CommitIndex::At(Op::new(0)));
}

#[test]
fn reordered_prepares_are_appended_in_order() {
    let mut backup = Harness::begun(2);
    let first = follow(&init(3).genesis(), 1);
    let second = follow(first.header(), 1);
    backup.hear(1, prepare(1, &second)).0.expect("the prepare is buffered");
    assert_eq!(backup.replica.head(), Op::new(0));
    backup.hear(1, prepare(1, &first)).0.expect("the prepare is accepted");
    assert_eq!(backup.replica.head(), Op::new(2));
    let messages = backup.sync();
    assert!(
        matches!(messages[..], [(1, VsrMessage::PrepareOk { from, to, .. })] if from.get() == 1 && to.get() == 2)
    );
}

#[test]
fn one_start_view_change_does_not_change_the_view() {
    let mut backup = Harness::begun(2);
    assert_eq!(kinds(&backup.wait()), [(1, "start-view-change"), (3, "start-view-change")]);
    assert_eq!(backup.replica.views().0, View::new(1));
}

#[test]
fn a_quorum_enters_the_view_and_do_view_change_waits_until_it_is_durable() {
    let mut backup = Harness::begun(3);
    backup.wait();
    let (_, messages) = backup.hear(2, VsrMessage::StartViewChange { view: View::new(2) });
    assert_eq!(backup.replica.views(), (View::new(2), View::new(1)));
    assert_eq!(kinds(&messages), []);
    assert_eq!(kinds(&backup.sync()), [(2, "do-view-change")]);
}

#[test]
fn the_start_view_change_that_completes_a_quorum_is_sent_and_repeated() {
    let request = || VsrMessage::StartViewChange { view: View::new(2) };
    let mut primary = Harness::begun(2);
    primary.now = primary.replica.deadline().expect("it waits for the primary").as_nanos();
    assert_eq!(primary.hear(3, request()).0, Ok(()));
    let messages = primary.wait();
    assert_eq!(primary.replica.views().0, View::new(2));
    assert_eq!(kinds(&messages), [(1, "start-view-change"), (3, "start-view-change")]);
    assert_eq!(
        primary.hear(3, request()),
        (Err(Discard::OldView), Vec::new()),
        "the new view is not durable yet"
    );
    primary.sync();
    let (dropped, messages) = primary.hear(3, request());
    assert_eq!((dropped, kinds(&messages)), (Err(Discard::OldView), alloc::vec![(3, "start-view-change")]));

    let mut other = Harness::begun(3);
    other.wait();
    other.hear(2, messages[0].1.clone()).0.expect("StartViewChange is accepted");
    assert_eq!(other.replica.views().0, View::new(2));
}

#[test]
fn a_new_primary_starts_its_view_once_its_log_view_is_durable() {
    let mut primary = Harness::begun(2);
    primary.wait();
    primary.hear(3, VsrMessage::StartViewChange { view: View::new(2) }).0.expect("the message is accepted");
    primary.sync();
    let message = vote(2, 1, &[init(3).genesis()], 0);
    let (_, messages) = primary.hear(3, VsrMessage::DoViewChange(message));
    assert_eq!(kinds(&messages), []);
    assert_eq!(kinds(&primary.sync()), [(1, "start-view"), (3, "start-view")]);
    assert!(primary.replica.leads());
}

#[test]
fn a_primary_that_restarts_never_leads_its_view_again() {
    let mut primary = Harness::begun(1);
    let hard_state = super::hard_state::HardState {
        view: View::new(1),
        log_view: View::new(1),
        commit: Op::new(0),
        suffix: vec![init(3).genesis()],
        membership: founding(),
    };
    let recovered =
        RecoveredLog { hard_state: Some((Ordinal::new(1), hard_state.to_bytes())), ..Default::default() };
    let genesis = init(3).genesis();
    primary.replica =
        Replica::recover(init(3), NodeId::new(1), (genesis, founding()), &recovered, &mut NoMarks)
            .expect("it is readable");
    let (_, messages) = primary.step(|replica, ctx| replica.start(ctx));
    assert!(!primary.replica.leads());
    assert_eq!(kinds(&messages), [(2, "start-view-change"), (3, "start-view-change")]);
    let mine = VsrMessage::DoViewChange(vote(1, 1, &[init(3).genesis()], 0));
    primary.hear(2, mine.clone()).0.expect_err("the view is over");
    primary.hear(3, mine).0.expect_err("the view is over");
    assert!(!primary.replica.leads());
}

#[test]
fn a_message_of_an_older_view_is_dropped() {
    let mut backup = Harness::begun(2);
    let entry = follow(&init(3).genesis(), 1);
    backup.step(|replica, ctx| {
        let beat = Beat {
            view: View::new(4),
            leads: true,
            commit: CommitIndex::None,
            head: Op::new(0),
            released: Op::new(0),
            complete_to: Op::GENESIS,
        };
        replica.receive_beat(ctx, NodeId::new(1), beat);
    });
    assert_eq!(backup.replica.views().0, View::new(4));
    assert_eq!(backup.hear(1, prepare(1, &entry)).0, Err(Discard::OldView));
}

#[test]
fn messages_from_non_members_are_dropped() {
    let mut backup = Harness::begun(2);
    assert_eq!(backup.hear(9, VsrMessage::StartViewChange { view: View::new(2) }).0, Err(Discard::Stranger));
}

#[test]
fn consensus_time_rises_although_the_wall_clock_falls() {
    let mut primary = Harness::begun(1);
    primary.propose("x");
    primary.now = 500;
    let (_, messages) = primary.propose("y");
    let Some((_, VsrMessage::Prepare { entry, .. })) = messages.into_iter().next() else {
        panic!("no prepare")
    };
    assert_eq!(entry.header().timestamp(), Timestamp::from_nanos(1_001));
}

#[test]
fn a_primary_without_a_clock_quorum_has_no_time_and_steps_down() {
    let mut primary = Harness::begun(1);
    let no_time =
        |r: &mut Replica, ctx: &mut Context<'_>| r.next_timestamp(ctx.now, ctx.clock, ctx.timeouts).is_none();
    assert!(primary.step(no_time).0, "the primary has no sample of another clock");
    let abdicate = Timeouts::default().abdicate.as_nanos();
    let mut judged = |after: u64, knows_time| {
        primary.now += after;
        primary.step(|r, ctx| r.check_health(ctx, knows_time, None));
        primary.replica.leads()
    };
    assert!(judged(0, false) && judged(abdicate - 1, false));
    assert!(judged(1, true), "the clock quorum is back");
    assert!(judged(1, false) && judged(abdicate - 1, false));
    assert!(!judged(1, false));
}

#[test]
fn a_primary_with_a_stalled_disk_waits_and_then_steps_down() {
    let mut primary = Harness::begun(1);
    let since = Monotonic::from_nanos(primary.now);
    let timeout = Timeouts::default().disk_patience.as_nanos();
    primary.now += timeout - 1;
    primary.step(|r, ctx| r.check_health(ctx, true, Some(since)));
    assert!(primary.replica.leads());
    primary.now += 1;
    let (_, messages) = primary.step(|r, ctx| r.check_health(ctx, true, Some(since)));
    assert!(!primary.replica.leads());
    let request = VsrMessage::StartViewChange { view: View::new(2) };
    assert_eq!(
        messages,
        [(2, request.clone()), (3, request)],
        "the message needs only state that is already durable"
    );
}

/// Builds a `DoViewChange` for `headers`, the first of which is committed. Bit i of `present` is
/// set if the sender holds the i-th entry.
fn vote(view: u64, log_view: u64, headers: &[EntryHeader], present: u32) -> DoViewChange {
    let suffix = (0_u32..).zip(headers).map(|(index, header)| {
        let present = index == 0 || present & (1 << index) != 0;
        SuffixEntry { header: *header, present, nack: !present }
    });
    let commit = headers[0].op();
    DoViewChange { view: View::new(view), log_view: View::new(log_view), commit, suffix: suffix.collect() }
}

fn chosen_head(messages: &[Option<DoViewChange>]) -> Option<u64> {
    match choose(messages, Quorums::of(messages.len()), &mut NoMarks) {
        Choice::Wait => None,
        Choice::Log(chosen) => chosen.headers.last().map(|header| header.op().get()),
    }
}

#[test]
fn the_log_of_the_highest_log_view_wins_over_a_longer_one() {
    let genesis = init(3).genesis();
    let old_one = follow(&genesis, 1);
    let new_one = follow(&genesis, 2);
    let old_two = follow(old_one.header(), 1);
    let longer = vote(3, 1, &[genesis, *old_one.header(), *old_two.header()], 0b110);
    let newer = vote(3, 2, &[genesis, *new_one.header()], 0b10);
    assert_eq!(chosen_head(&[Some(longer), Some(newer), None]), Some(1));
}

#[test]
fn an_op_with_one_copy_is_kept() {
    let genesis = init(3).genesis();
    let one = follow(&genesis, 1);
    let with = vote(2, 1, &[genesis, *one.header()], 0b10);
    let without = vote(2, 1, &[genesis], 0);
    assert_eq!(chosen_head(&[Some(with), Some(without), None]), Some(1));
}

#[test]
fn an_op_without_a_copy_is_dropped_by_a_quorum_of_nacks_alone() {
    let genesis = init(3).genesis();
    let one = follow(&genesis, 1);
    let header_alone = vote(2, 1, &[genesis, *one.header()], 0);
    let without = vote(2, 1, &[genesis], 0);
    assert_eq!(chosen_head(&[Some(header_alone.clone()), Some(without.clone()), None]), Some(0));
    let mut uncertain = header_alone;
    uncertain.suffix[1].nack = false;
    assert_eq!(
        chosen_head(&[Some(uncertain.clone()), Some(without.clone()), None]),
        None,
        "one nack is not enough"
    );
    assert_eq!(chosen_head(&[Some(uncertain), Some(without.clone()), Some(without)]), Some(0));
}

#[test]
fn fewer_messages_than_a_quorum_choose_nothing() {
    let genesis = init(3).genesis();
    assert_eq!(chosen_head(&[Some(vote(2, 1, &[genesis], 0)), None, None]), None);
}

#[test]
fn a_view_change_message_that_does_not_chain_is_dropped() {
    let mut primary = Harness::begun(2);
    let genesis = init(3).genesis();
    let one = follow(&genesis, 1);
    let two = follow(one.header(), 1);
    let gap = vote(2, 1, &[genesis, *two.header()], 0);
    assert_eq!(primary.hear(3, VsrMessage::DoViewChange(gap)).0, Err(Discard::Inconsistent));
}

#[test]
fn the_progress_timer_has_bounded_jitter() {
    let timeouts = Timeouts::default();
    for node in [2, 3] {
        let backup = Harness::begun(node);
        let wait =
            backup.replica.deadline().expect("it waits for the primary").since(Monotonic::from_nanos(1_000));
        let least = timeouts.primary_silence;
        let most = timeouts.primary_silence.as_nanos() * 3 / 2;
        assert!(wait >= least && wait <= Nanos::from_nanos(most), "{wait}");
    }
}

/// Returns the first `count` entries of a log in view 1.
pub(super) fn first_entries(count: usize) -> Vec<Entry> {
    let first = follow(&init(3).genesis(), 1);
    core::iter::successors(Some(first), |last| Some(follow(last.header(), 1))).take(count).collect()
}

/// Returns the log that recovery builds from these records.
pub(super) fn log_of(records: Vec<(Ordinal, Record)>) -> RecoveredLog {
    crate::engine::recovery::recovered_log::recovered(records).remove(&GroupId::new(0)).unwrap_or_default()
}

/// Recovers a replica as if it had crashed with only the records up to `through` durable.
fn after_crash(records: &[(Ordinal, Record)], through: Ordinal, node: u64) -> Replica {
    let kept: Vec<_> = records.iter().filter(|(o, _)| *o <= through).cloned().collect();
    let log = log_of(kept);
    Replica::recover(init(3), NodeId::new(node), (init(3).genesis(), founding()), &log, &mut NoMarks)
        .expect("readable")
}

#[test]
fn a_new_primary_catches_up_to_the_commit_before_it_adopts_the_log() {
    let entries = first_entries(5);
    let headers: Vec<EntryHeader> = entries.iter().map(|entry| *entry.header()).collect();
    let mut primary = Harness::begun(2);
    primary.hear(1, prepare(1, &entries[0])).0.expect("it is taken");
    primary.hear(1, prepare(1, &entries[1])).0.expect("it is taken");
    primary.sync();
    // The new primary lags at op 2 and has a slow disk. Both peers hold op 5, and node 1 knows that
    // op 4 is committed.
    primary.wait();
    primary.hear(3, VsrMessage::StartViewChange { view: View::new(2) }).0.expect("the message is accepted");
    primary
        .hear(1, VsrMessage::DoViewChange(vote(2, 1, &headers[3..], 0b11)))
        .0
        .expect("the message is accepted");
    primary
        .hear(3, VsrMessage::DoViewChange(vote(2, 1, &headers, 0b11111)))
        .0
        .expect("the message is accepted");
    // If the log view were written now, a restart would find a log of view 2 that ends at op 2. Ops
    // 3 and 4 would be lost.
    assert_eq!(kinds(&primary.sync()), [(1, "request-entries")]);
    assert_eq!((primary.replica.views().1, primary.replica.head()), (View::new(1), Op::new(2)));
    let committed = VsrMessage::Entries {
        log_view: View::new(1),
        commit: CommitIndex::At(Op::new(4)),
        entries: entries[2..4].to_vec(),
    };
    primary.hear(1, committed).0.expect("the entries are accepted");
    assert_eq!((primary.replica.views().1, primary.replica.head()), (View::new(2), Op::new(5)));
}

#[test]
fn a_superseded_write_does_not_make_its_successor_durable() {
    let genesis = init(3).genesis();
    let x = follow(&genesis, 1);
    let mut r = Harness::begun(3); // ordinal 1
    r.hear(1, prepare(1, &x)).0.unwrap(); // 2
    let start = |view: u64, headers: Vec<EntryHeader>| VsrMessage::StartView {
        view: View::new(view),
        commit: Op::new(0),
        headers,
    };
    r.hear(2, start(2, vec![genesis])).0.unwrap(); // 3 enter, 4 truncation + 5 hard state
    r.hear(1, start(4, vec![genesis, *x.header()])).0.unwrap(); // 6, 7
    r.hear(
        1,
        VsrMessage::Entries { log_view: View::new(4), commit: CommitIndex::None, entries: vec![x.clone()] },
    )
    .0
    .unwrap(); // 8
    assert_eq!(r.journal.last(), Ordinal::new(8));
    let records: Vec<_> = r.journal.take(8).collect();
    r.journal.mark_durable(Ordinal::new(7));
    let out = r.step(|replica, ctx| replica.advance_durable(ctx)).1;
    let again = after_crash(&records, Ordinal::new(7), 3);
    assert!(again.log.is_missing(Op::new(1)), "a crash now would lose it");
    assert_eq!(kinds(&out), vec![], "op 1's record (ordinal 8) is not durable");
}

#[test]
fn conflicting_entries_of_an_unknown_view_are_ignored() {
    let genesis = init(3).genesis();
    let mut r = Harness::begun(3);
    r.hear(1, prepare(1, &follow(&genesis, 1))).0.unwrap();
    r.sync();
    let committed = follow(&genesis, 2);
    let answer = VsrMessage::Entries {
        log_view: View::new(2),
        commit: CommitIndex::At(Op::new(1)),
        entries: vec![committed],
    };
    assert_eq!(r.hear(2, answer).0, Ok(()));
    assert_eq!(r.replica.head(), Op::new(1));
    assert_eq!(r.replica.commit(), CommitIndex::At(Op::new(0)));
}

#[test]
fn start_view_change_is_withdrawn_when_the_primary_is_heard_again() {
    let mut r = Harness::begun(2);
    let beat = Beat {
        view: View::new(1),
        leads: true,
        commit: CommitIndex::At(Op::new(0)),
        head: Op::new(0),
        released: Op::new(0),
        complete_to: Op::GENESIS,
    };
    r.step(|x, t| x.receive_beat(t, NodeId::new(1), beat));
    // The primary is silent for a while.
    while r.replica.view_change_requests[1].view == View::default() {
        r.wait();
    }
    // Heartbeats resume, with no update for this group.
    let mut said = 0;
    let from = r.now;
    while r.now < from + 60_000_000_000 {
        r.now = r.replica.deadline().unwrap().as_nanos() + 1;
        r.heard.insert(NodeId::new(1), Monotonic::from_nanos(r.now));
        said += kinds(&r.step(|x, t| x.fire_timers(t)).1).len();
    }
    assert_eq!(said, 0, "the backup sent {said} messages in a minute with a healthy primary");
}

#[test]
fn an_expired_start_view_change_does_not_help_depose_a_healthy_primary() {
    let mut p = Harness::begun(1);
    let request = VsrMessage::StartViewChange { view: View::new(2) };
    p.hear(2, request.clone()).0.unwrap();
    p.now += 3_600_000_000_000; // node 2 has not repeated its request for an hour
    p.hear(3, request).0.unwrap();
    assert_eq!(p.replica.views().0, View::new(1));
}
