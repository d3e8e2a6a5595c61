//! Tests that the side effect oracle names each violated invariant and accepts correct histories.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::demos::post::{PostAnswer, PostCommand};
use chronon_core::kernel::{
    Attempt, AttemptResult, Command, DeadPage, DeadRow, FencingToken, Outcome, Place, Report, Retry,
    SideEffect, SideEffectId,
};
use chronon_core::node::{Answer, GroupStatus, Limits, NodeEffect, NodeStatus, Role, Timeouts};
use chronon_core::types::{
    Blob, ClientId, ClusterId, CommitIndex, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Hash, Nanos,
    NodeId, Op, RequestNumber, SessionId, View,
};

use crate::env::sink::Verdict;
use crate::oracle::{Observed, Oracle, SideEffects};
use crate::time::WorldTime;

const GROUP: GroupId = GroupId::new(1);

fn init() -> GroupInit {
    let voters = (1..=3).map(NodeId::new).collect();
    let cluster = ClusterId::new(7);
    let kind = "post".to_owned();
    GroupInit { cluster, group: GROUP, kind, voters, sessions_max: 2, archive: None }
}

/// Returns the status of the primary of view 4 of `group`, whose log is committed up to its last
/// op, `op`.
pub(in crate::oracle) fn primary(group: GroupId, op: Op) -> GroupStatus {
    GroupStatus {
        group,
        role: Role::Primary,
        view: View::new(4),
        log_view: View::new(4),
        commit: CommitIndex::At(op),
        head: op,
        applied: op,
        saved: Op::GENESIS,
        archived: Op::GENESIS,
        overlong: None,
        keeps_too_much: false,
        differs_at: None,
        lacks_clock: false,
        is_outvoted: false,
        ahead: Nanos::default(),
        missing: None,
        archive_rot: None,
        lost_snapshot: None,
        halted: None,
        schema: chronon_core::kernel::Schema::FIRST,
        side_effects: 0,
        oldest_side_effect: None,
        dead: 0,
        applied_digest: Hash::ZERO,
    }
}

/// A scripted history of one `post` group, in which a client's request to send `body` was
/// acknowledged.
struct Script {
    oracle: SideEffects,
    /// The last committed entry that the oracle has observed.
    last: EntryHeader,
}

impl Script {
    fn new() -> Self {
        let mut script = Self { oracle: SideEffects::default(), last: init().genesis() };
        let nodes: Vec<NodeId> = (1..=3).map(NodeId::new).collect();
        let begin = Observed::Begin {
            nodes: &nodes,
            groups: &[init()],
            limits: &Limits::default(),
            timeouts: &Timeouts::default(),
        };
        assert_eq!(script.see(&begin), Vec::<&str>::new());
        let target = "sink".to_owned();
        let body = Blob::from(b"body".to_vec());
        let send = PostCommand::Send { target, body, retry: Retry::default() };
        let client = ClientId::new(1);
        let session = SessionId::new(1);
        let number = RequestNumber::new(1);
        let command = Command { client, session, number, body: Blob::from(codec::encode(&send)) };
        script.see(&Observed::Invoke { operation: 1, process: 1, group: GROUP, command: &command });
        let letter = attempt().id;
        let outcome = Outcome::Done(Blob::from(codec::encode(&PostAnswer::Sent { letter })));
        let answer = Answer::Committed { op: Op::new(5), outcome };
        let heard =
            Observed::Return { operation: 1, process: 1, group: GROUP, command: &command, answer: &answer };
        script.see(&heard);
        script
    }

    fn see(&mut self, seen: &Observed<'_>) -> Vec<&'static str> {
        let mut found = Vec::new();
        self.oracle.observe(WorldTime::ZERO, seen, &mut found);
        found.iter().map(|violation| violation.invariant).collect()
    }

    /// Starts the attempt on a node that leads view 4 and has committed up to `commit`.
    fn begins(&mut self, node: u64, commit: u64, attempt: Attempt) -> Vec<&'static str> {
        let status = GroupStatus { side_effects: 1, ..primary(GROUP, Op::new(commit)) };
        let status = NodeStatus { groups: vec![status], ..NodeStatus::default() };
        let effects = [NodeEffect::Execute { group: GROUP, attempt }];
        let node = NodeId::new(node);
        self.see(&Observed::Step { node, effects: &effects, status: &status, changed: &[] })
    }

    /// Commits the next entry.
    fn commits(&mut self, kind: EntryKind, payload: Vec<u8>) {
        let time = self.last.timestamp().next();
        let entry = Entry::next(&self.last, kind, View::new(4), time, Bytes::from(payload));
        self.last = *entry.header();
        assert_eq!(self.see(&Observed::Applied { group: GROUP, entry: &entry }), NOTHING);
    }

    /// Returns a history in which op 5 emits a side effect and op 6 records that its first attempt
    /// was refused.
    fn refused() -> Self {
        let mut script = Self::new();
        (1..=5).for_each(|_| script.commits(EntryKind::Wakeup, Vec::new()));
        assert_eq!(script.begins(1, 5, attempt()), NOTHING);
        assert_eq!(script.reaches(&attempt(), Verdict::Refused), NOTHING);
        let report = Report { place: attempt().place, attempt: 1, result: AttemptResult::Refused(why()) };
        script.commits(EntryKind::SideEffects, codec::encode(&vec![report]));
        script
    }

    fn redriven() -> Self {
        let mut script = Self::refused();
        script.commits(EntryKind::Redrive, codec::encode(&attempt().id));
        script
    }

    /// Has a replica list these dead letters as of `op`.
    fn shows_dead(&mut self, op: u64, rows: Vec<DeadRow>) -> Vec<&'static str> {
        let count = rows.len() as u64;
        let page = DeadPage { rows, next: None, count, bytes: 0, dropped: 0 };
        let node = NodeId::new(1);
        let op = Op::new(op);
        self.see(&Observed::ToldOfTheDead { node, group: GROUP, op, page: &page })
    }

    fn reaches(&mut self, attempt: &Attempt, verdict: Verdict) -> Vec<&'static str> {
        self.see(&Observed::Executed { node: NodeId::new(1), group: GROUP, attempt, verdict })
    }
}

/// Returns the first attempt at the side effect that op 5 emitted.
fn attempt() -> Attempt {
    let place = Place { op: Op::new(5), index: 0 };
    let body = Blob::from(b"body".to_vec());
    Attempt {
        id: SideEffectId::of(&init(), place),
        place,
        number: 1,
        token: FencingToken(4),
        side_effect: SideEffect::new("sink".to_owned(), body, Retry::default())
            .expect("the side effect is within the size limit"),
    }
}

/// Returns the dead letter row of that side effect after its refusal.
fn row() -> DeadRow {
    let Attempt { id, place, .. } = attempt();
    DeadRow { id, place, since: Op::new(6), attempts: 1, target: "sink".to_owned(), why: why() }
}

fn why() -> Blob {
    Blob::from(b"no".to_vec())
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_committed_side_effect_that_runs_once_is_accepted() {
    let mut script = Script::new();
    assert_eq!(script.begins(1, 5, attempt()), NOTHING);
    assert_eq!(script.reaches(&attempt(), Verdict::TookEffect), NOTHING);
    let again = Attempt { number: 2, ..attempt() };
    assert_eq!(script.begins(1, 5, again.clone()), NOTHING);
    assert_eq!(script.reaches(&again, Verdict::Repeated), NOTHING);
    assert_eq!(script.see(&Observed::End), NOTHING);
}

#[test]
fn an_uncommitted_or_unrequested_side_effect_is_reported() {
    assert_eq!(Script::new().begins(1, 4, attempt()), ["EffectFromCommit"]);
    let body = Blob::from(b"another".to_vec());
    let side_effect = SideEffect::new("sink".to_owned(), body, Retry::default())
        .expect("the side effect is within the size limit");
    assert_eq!(Script::new().begins(1, 5, Attempt { side_effect, ..attempt() }), ["EffectFromCommit"]);
    assert_eq!(Script::new().reaches(&attempt(), Verdict::TookEffect), ["EffectFromCommit"]);
}

#[test]
fn a_changed_idempotency_key_is_reported() {
    let id = SideEffectId(Hash::of(b"another"));
    assert_eq!(Script::new().begins(1, 5, Attempt { id, ..attempt() }), ["KeyStable"]);
}

#[test]
fn a_wrong_shared_or_outdated_fencing_token_is_reported() {
    assert_eq!(
        Script::new().begins(1, 5, Attempt { token: FencingToken(3), ..attempt() }),
        ["FenceMonotone"]
    );
    let mut script = Script::new();
    assert_eq!(script.begins(1, 5, attempt()), NOTHING);
    assert_eq!(script.begins(2, 5, attempt()), ["FenceMonotone"]);
    assert_eq!(script.reaches(&attempt(), Verdict::TookEffect), NOTHING);
    let earlier = Attempt { token: FencingToken(3), ..attempt() };
    assert_eq!(script.reaches(&earlier, Verdict::Fenced), NOTHING);
    assert_eq!(script.reaches(&earlier, Verdict::Repeated), ["FenceMonotone"]);
}

#[test]
fn a_duplicated_or_lost_side_effect_is_reported() {
    let mut script = Script::new();
    assert_eq!(script.see(&Observed::End), ["EffectEventually"], "the side effect was committed");
    script.begins(1, 5, attempt());
    assert_eq!(script.see(&Observed::End), ["EffectEventually"], "the attempt had no effect");
    assert_eq!(script.reaches(&attempt(), Verdict::TookEffect), NOTHING);
    assert_eq!(script.reaches(&attempt(), Verdict::TookEffect), ["EffectOnce"]);
}

#[test]
fn a_finished_side_effect_restarts_only_by_redrive_with_a_new_number() {
    assert_eq!(Script::refused().begins(1, 6, Attempt { number: 2, ..attempt() }), ["NoStartAfterAck"]);
    assert_eq!(
        Script::refused().begins(1, 5, Attempt { number: 2, ..attempt() }),
        NOTHING,
        "the primary cannot know the outcome yet"
    );
    assert_eq!(Script::redriven().begins(1, 7, Attempt { number: 2, ..attempt() }), NOTHING);
    assert_eq!(Script::redriven().begins(1, 7, attempt()), ["NoStartAfterAck"]);
    let mut script = Script::refused();
    script.commits(EntryKind::Discard, codec::encode(&attempt().id));
    script.commits(EntryKind::Redrive, codec::encode(&attempt().id));
    assert_eq!(
        script.begins(1, 8, Attempt { number: 2, ..attempt() }),
        ["NoStartAfterAck"],
        "it was forgotten"
    );
}

#[test]
fn a_redriven_side_effect_must_finish_again() {
    assert_eq!(Script::refused().see(&Observed::End), NOTHING);
    let mut script = Script::redriven();
    assert_eq!(script.see(&Observed::End), ["EffectEventually"]);
    let result = AttemptResult::Done(Blob::default());
    let report = Report { place: attempt().place, attempt: 2, result };
    script.commits(EntryKind::SideEffects, codec::encode(&vec![report]));
    assert_eq!(script.see(&Observed::End), NOTHING);
}

#[test]
fn a_dead_letter_shows_its_final_outcome_until_redriven() {
    assert_eq!(Script::refused().shows_dead(6, vec![row()]), NOTHING);
    assert_eq!(Script::refused().shows_dead(5, vec![]), NOTHING);
    assert_eq!(Script::refused().shows_dead(6, vec![]), ["DeadKept"]);
    assert_eq!(Script::refused().shows_dead(5, vec![row()]), ["DeadKept"]);
    assert_eq!(Script::refused().shows_dead(6, vec![DeadRow { attempts: 2, ..row() }]), ["DeadKept"]);
    assert_eq!(Script::redriven().shows_dead(7, vec![]), NOTHING);
    assert_eq!(Script::redriven().shows_dead(6, vec![row()]), NOTHING, "it was a dead letter at that op");
    assert_eq!(Script::redriven().shows_dead(7, vec![row()]), ["DeadKept"]);
}
