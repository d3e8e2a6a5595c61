//! Checks the execution of side effects (invariants 50-57).
//!
//! Only a committed side effect is executed, only by the primary or its workers, and always under
//! the same idempotency key. It takes effect once. A failed one is retained as a dead letter until
//! an operator redrives or discards it.
//!
//! The oracle covers every application that emits side effects. For the `post` demo it also checks
//! that each letter has a unique body that a client submitted.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::demos::post::{Letter, PostAnswer, PostCommand};
use chronon_core::kernel::{
    Attempt, AttemptResult, DeadPage, DeadRow, FencingToken, Outcome, Place, Report, SideEffectId,
};
use chronon_core::node::{Answer, Limits, NodeEffect, NodeStatus, Role, WorkAnswer};
use chronon_core::types::{Blob, GroupId, GroupInit, Hash, NodeId, Op};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};

use super::attempts::truncated;
use super::effect_history::{EffectHistories, Transition};
use crate::env::sink::Verdict;
use crate::oracle::summary;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks the execution, fencing and dead-lettering of side effects.
#[derive(Clone, Debug, Default)]
pub struct SideEffects {
    groups: SortedMap<GroupId, GroupModel>,
    limits: Limits,
    boots: SortedMap<NodeId, u64>,
    /// Pending queries for the status of a letter.
    asked: SortedMap<u64, SideEffectId>,
    compared: Compared,
}

#[derive(Clone, Debug, Default)]
struct Compared {
    from_commit: u64,
    fence: u64,
    start_after_ack: u64,
    key: u64,
    dead_kept: u64,
    granted: u64,
    recorded: u64,
    eventually: u64,
    once: u64,
}

/// The oracle's model of one group.
#[derive(Clone, Debug)]
struct GroupModel {
    init: GroupInit,
    is_post: bool,
    /// The bodies that clients have submitted to a `post` group.
    bodies: SortedSet<Bytes>,
    /// Letters that were acknowledged to their clients.
    acknowledged: SortedSet<SideEffectId>,
    /// The process that uses each fencing token.
    holders: SortedMap<FencingToken, (NodeId, u64)>,
    letters: SortedMap<SideEffectId, Seen>,
    by_body: SortedMap<Bytes, SideEffectId>,
    histories: EffectHistories,
    /// The attempts granted to workers.
    granted: SortedSet<(Place, u32, FencingToken)>,
    /// The highest token that a sink has accepted.
    accepted: FencingToken,
    /// Number of times that each side effect took effect, under any key.
    took_effect: SortedMap<Place, u64>,
}

/// Observations of one side effect.
#[derive(Clone, Debug)]
struct Seen {
    attempts_max: u32,
    /// The highest attempt number.
    attempts: u32,
    effects: u64,
    refusals: u64,
}

impl Oracle for SideEffects {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, limits, .. } => {
                self.limits = **limits;
                self.groups.extend(groups.iter().map(|init| (init.group, GroupModel::new(init))));
            }
            Observed::Start { node, boot } => {
                self.boots.insert(*node, *boot);
            }
            Observed::Step { node, effects, status, .. } => {
                for effect in *effects {
                    self.step(*node, effect, status, found);
                }
            }
            Observed::Invoke { group, command, .. } => {
                if let Some(model) = self.groups.get_mut(group).filter(|model| model.is_post)
                    && let Ok(PostCommand::Send { body, .. }) = codec::decode(command.body.as_slice())
                {
                    model.bodies.insert(body.0);
                }
            }
            Observed::Return {
                group,
                answer: Answer::Committed { outcome: Outcome::Done(body), .. },
                ..
            } => {
                if let Some(model) = self.groups.get_mut(group).filter(|model| model.is_post)
                    && let Ok(PostAnswer::Sent { letter }) = codec::decode(body.as_slice())
                {
                    model.acknowledged.insert(letter);
                }
            }
            Observed::Applied { group, entry } => {
                if let Some(GroupModel { histories, init, .. }) = self.groups.get_mut(group) {
                    histories.learn(entry, |place| SideEffectId(key_of(init, place)));
                }
            }
            Observed::ToldOfTheDead { node, group, op, page } => {
                let Some(model) = self.groups.get(group) else { return };
                let judged = model.check_dead_letters(*op, page, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.at(*node).of(*group)));
            }
            Observed::Recorded { node, group, op, attempt, result } => {
                let Some(model) = self.groups.get(group) else { return };
                let judged =
                    model.recorded(*op, attempt, &truncated(result, &self.limits), &mut self.compared);
                found.extend(judged.err().map(|broken| broken.at(*node).of(*group)));
            }
            Observed::Executed { node, group, attempt, verdict } => {
                let Some(model) = self.groups.get_mut(group) else { return };
                let judged = model.executed(attempt, *verdict, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.at(*node).of(*group)));
            }
            Observed::Asked { read, body, .. } => {
                if let Ok(BuiltinQuery::Letter { letter }) = codec::decode(body.as_slice()) {
                    self.asked.insert(*read, letter);
                }
            }
            Observed::Told { node, read, group, body, op } => {
                let Some(letter) = self.asked.remove(read) else { return };
                let Ok(BuiltinView::Letter(Some(shown))) = codec::decode(body.as_slice()) else { return };
                let Some(model) = self.groups.get(group) else { return };
                let judged = model.told(letter, *op, &shown, &mut self.compared);
                found.extend(judged.err().map(|broken| broken.at(*node).of(*group)));
            }
            Observed::End => {
                for (group, model) in &self.groups {
                    let judged = model.all_ended(&mut self.compared);
                    found.extend(judged.err().map(|broken| broken.of(*group)));
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Input | Kind::Disk | Kind::Lost)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[
            "EffectFromCommit",
            "FenceMonotone",
            "NoStartAfterAck",
            "KeyStable",
            "DeadKept",
            "GrantedOnce",
            "EndRecorded",
            "EffectEventually",
            "EffectOnce",
        ]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("EffectFromCommit", self.compared.from_commit);
        counts.add("FenceMonotone", self.compared.fence);
        counts.add("NoStartAfterAck", self.compared.start_after_ack);
        counts.add("KeyStable", self.compared.key);
        counts.add("DeadKept", self.compared.dead_kept);
        counts.add("GrantedOnce", self.compared.granted);
        counts.add("EndRecorded", self.compared.recorded);
        counts.add("EffectEventually", self.compared.eventually);
        counts.add("EffectOnce", self.compared.once);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl SideEffects {
    fn step(&mut self, node: NodeId, effect: &NodeEffect, status: &NodeStatus, found: &mut Vec<Violation>) {
        let (group, attempts) = match effect {
            NodeEffect::Execute { group, attempt } => (*group, std::slice::from_ref(attempt)),
            NodeEffect::Worked { group, answer: WorkAnswer::Granted(attempts), .. } => {
                (*group, attempts.as_slice())
            }
            _ => return,
        };
        let boot = self.boots.get(&node).copied().unwrap_or_default();
        let Some(model) = self.groups.get_mut(&group) else { return };
        let is_grant = matches!(effect, NodeEffect::Worked { .. });
        for attempt in attempts {
            let judged = model
                .begins((node, boot), attempt, status, &mut self.compared)
                .and_then(|()| if is_grant { model.granted(attempt, &mut self.compared) } else { Ok(()) });
            found.extend(judged.err().map(|broken| broken.at(node).of(group)));
        }
    }
}

impl GroupModel {
    fn new(init: &GroupInit) -> Self {
        Self {
            init: init.clone(),
            is_post: init.kind == "post",
            bodies: SortedSet::new(),
            acknowledged: SortedSet::new(),
            holders: SortedMap::new(),
            letters: SortedMap::new(),
            by_body: SortedMap::new(),
            histories: EffectHistories::default(),
            granted: SortedSet::new(),
            accepted: FencingToken(0),
            took_effect: SortedMap::new(),
        }
    }

    /// Checks the start of an attempt by a process.
    fn begins(
        &mut self,
        process: (NodeId, u64),
        attempt: &Attempt,
        status: &NodeStatus,
        compared: &mut Compared,
    ) -> Result<(), Violation> {
        let Attempt { id, place, number, token, side_effect } = attempt;
        let Some(own) = status.groups.iter().find(|status| status.group == self.init.group) else {
            let what = format!(
                "expected a replica of the group to execute side effect {place}, but this node has no \
                 such replica"
            );
            return Err(Violation::new("EffectFromCommit", what));
        };
        compared.from_commit += 1;
        let body = side_effect.body();
        if place.op > own.commit.op_or_genesis() || (self.is_post && !self.bodies.contains(&body.0)) {
            let what = format!(
                "expected side effect {place} to come from a committed command, but it was executed \
                 without one"
            );
            return Err(Violation::new("EffectFromCommit", what));
        }
        compared.fence += 1;
        if own.role != Role::Primary || token.0 != own.view.get() {
            let what = format!(
                "expected side effect {place} to be executed by the primary of view {} (the view is \
                 its fencing token), but this node is not that primary",
                token.0
            );
            return Err(Violation::new("FenceMonotone", what));
        }
        let holder = *self.holders.entry(*token).or_insert(process);
        if holder != process {
            let what = format!(
                "expected one process to use fencing token {}, but a process on node {} and another on \
                 node {} both did",
                token.0, holder.0, process.0
            );
            return Err(Violation::new("FenceMonotone", what));
        }
        compared.key += 1;
        let key = key_of(&self.init, *place);
        let first = if self.is_post { *self.by_body.entry(body.0.clone()).or_insert(*id) } else { *id };
        if id.0 != key || first != *id {
            let what = format!(
                "expected side effect {place} to have the idempotency key {key:?}, but this attempt has \
                 {id:?} and the first had {first:?}"
            );
            return Err(Violation::new("KeyStable", what));
        }
        let attempts_max = side_effect.retry().attempts_max;
        let new = Seen { attempts_max, attempts: 0, effects: 0, refusals: 0 };
        let seen = self.letters.entry(*id).or_insert(new);
        seen.attempts = seen.attempts.max(*number);
        self.histories.begin(*id, *place, side_effect);
        if !self.histories.is_known(own.applied) {
            return Ok(());
        }
        compared.start_after_ack += 1;
        let what = match self.histories.last_transition(*id, own.applied) {
            None => return Ok(()),
            Some((op, Transition::Ended(_))) => {
                format!("to stay finished after it ended at op {op}, but attempt {number} started")
            }
            Some((op, Transition::Forgotten)) => {
                format!("to stay finished after it was dropped at op {op}, but attempt {number} started")
            }
            Some((op, Transition::Redriven)) => {
                let before = self.histories.last_end(*id, own.applied).map_or(0, |report| report.attempt);
                if *number > before {
                    return Ok(());
                }
                format!(
                    "to continue after attempt {before} when it was redriven at op {op}, but attempt \
                     {number} started again"
                )
            }
        };
        Err(Violation::new("NoStartAfterAck", format!("expected side effect {place} {what}")))
    }

    /// Checks the grant of an attempt to a worker.
    fn granted(&mut self, attempt: &Attempt, compared: &mut Compared) -> Result<(), Violation> {
        let Attempt { place, number, token, .. } = *attempt;
        compared.granted += 1;
        if self.granted.insert((place, number, token)) {
            return Ok(());
        }
        let what = format!(
            "expected attempt {number} of side effect {place} to be assigned to a worker once under \
             fencing token {token}, but it was granted twice"
        );
        Err(Violation::new("GrantedOnce", what))
    }

    /// Checks a confirmation to a worker that its attempt's result is recorded.
    fn recorded(
        &self,
        op: Op,
        attempt: &Attempt,
        result: &AttemptResult,
        compared: &mut Compared,
    ) -> Result<(), Violation> {
        if !self.histories.is_known(op) {
            return Ok(());
        }
        compared.recorded += 1;
        let Attempt { id, place, number, .. } = *attempt;
        let noted = self.histories.end_of(id, number);
        if noted == Some(result) {
            return Ok(());
        }
        let noted = noted.map_or_else(|| "no result".to_owned(), summary::attempt_result);
        let result = summary::attempt_result(result);
        let what = format!(
            "expected the log to hold {result} for attempt {number} of side effect {place} once the \
             worker was told that it is recorded, but it holds {noted}"
        );
        Err(Violation::new("EndRecorded", what))
    }

    /// Checks an attempt that reached its sink.
    fn executed(
        &mut self,
        attempt: &Attempt,
        verdict: Verdict,
        compared: &mut Compared,
    ) -> Result<(), Violation> {
        let place = attempt.place;
        let Some(seen) = self.letters.get_mut(&attempt.id) else {
            let what = format!(
                "expected a node to start side effect {place} before it reached its receiver, but none \
                 did"
            );
            return Err(Violation::new("EffectFromCommit", what));
        };
        seen.refusals += u64::from(verdict == Verdict::Refused);
        seen.effects += u64::from(verdict == Verdict::TookEffect);
        if matches!(verdict, Verdict::TookEffect | Verdict::Repeated | Verdict::Refused) {
            compared.fence += 1;
            if attempt.token < self.accepted {
                let token = attempt.token;
                let later = self.accepted;
                let what = format!(
                    "expected the receiver to reject fencing tokens below {later}, but it accepted \
                     side effect {place} under token {token}"
                );
                return Err(Violation::new("FenceMonotone", what));
            }
            self.accepted = attempt.token;
        }
        compared.once += 1;
        let times = self.took_effect.entry(place).or_default();
        *times += u64::from(verdict == Verdict::TookEffect);
        if *times > 1 {
            let what = format!("expected side effect {place} to take effect once, but it did {times} times");
            return Err(Violation::new("EffectOnce", what));
        }
        Ok(())
    }

    /// Checks the status that a replica reports for a letter as of `op`.
    fn told(
        &self,
        letter: SideEffectId,
        op: Op,
        shown: &Letter,
        compared: &mut Compared,
    ) -> Result<(), Violation> {
        if !self.histories.is_known(op) {
            return Ok(());
        }
        compared.eventually += 1;
        // A redriven letter is reported as given up until it ends again.
        let expected = self.histories.last_end(letter, op).map_or(Letter::UnderWay, letter_of);
        if *shown == expected {
            return Ok(());
        }
        let seen = progress(self.letters.get(&letter));
        let what = format!(
            "expected the side effect of test letter {letter:?} to be {expected:?} as of op {op}, but \
             it is reported as {shown:?} ({seen})"
        );
        Err(Violation::new("EffectEventually", what))
    }

    /// Checks the dead letters that a replica lists as of `op`.
    fn check_dead_letters(&self, op: Op, page: &DeadPage, compared: &mut Compared) -> Result<(), Violation> {
        if !self.histories.is_known(op) {
            return Ok(());
        }
        let mut shown: SortedMap<SideEffectId, &DeadRow> =
            page.rows.iter().map(|row| (row.id, row)).collect();
        let mut count = 0;
        for (id, since, report) in self.histories.dead(op) {
            count += 1;
            let Some(row) = shown.remove(&id) else {
                if page.next.is_some() {
                    continue;
                }
                let what = format!(
                    "expected side effect {id:?}, dead-lettered at op {since}, to be listed as of op \
                     {op}, but it is missing"
                );
                return Err(Violation::new("DeadKept", what));
            };
            compared.dead_kept += 1;
            let told = (row.place, row.since, row.attempts, Some(&row.why));
            let logged = (report.place, since, report.attempt, why_of(report));
            if told != logged {
                let what = format!(
                    "expected dead letter {id:?} to be listed as of op {op} with (position, op, \
                     attempts, reason) {logged:?}, but it has {told:?}"
                );
                return Err(Violation::new("DeadKept", what));
            }
        }
        if let Some((id, row)) = shown.first_key_value() {
            let what = format!(
                "expected side effect {id:?} not to be a dead letter as of op {op}, but it is listed as \
                 one since op {}",
                row.since
            );
            return Err(Violation::new("DeadKept", what));
        }
        if count != page.count {
            let what = format!(
                "expected a dead letter count of {count} as of op {op}, but the replica reports {}",
                page.count
            );
            return Err(Violation::new("DeadKept", what));
        }
        Ok(())
    }

    /// Checks at the end of the run that every acknowledged, attempted or redriven side effect has
    /// ended.
    fn all_ended(&self, compared: &mut Compared) -> Result<(), Violation> {
        for letter in self.acknowledged.iter().chain(self.letters.keys()) {
            compared.eventually += 1;
            let seen = self.letters.get(letter);
            if !seen.is_some_and(Seen::has_ended) {
                let what = format!(
                    "expected side effect {letter:?} to succeed or be dead-lettered by the end of the \
                     run, but it is still pending ({})",
                    progress(seen)
                );
                return Err(Violation::new("EffectEventually", what));
            }
        }
        if let Some(id) = self.histories.is_tried_again() {
            let what = format!(
                "expected redriven side effect {id:?} to succeed or be dead-lettered by the end of the \
                 run, but it is still pending ({})",
                progress(self.letters.get(&id))
            );
            return Err(Violation::new("EffectEventually", what));
        }
        Ok(())
    }
}

impl Seen {
    fn has_ended(&self) -> bool {
        self.effects > 0 || self.refusals > 0 || self.attempts >= self.attempts_max
    }
}

/// Describes the attempts that were observed for a side effect.
fn progress(seen: Option<&Seen>) -> String {
    let attempted = |seen: &Seen| format!("last attempt: {} of {}", seen.attempts, seen.attempts_max);
    seen.map_or_else(|| "never attempted".to_owned(), attempted)
}

/// Returns the expected status of a letter whose last report is `report`.
fn letter_of(report: &Report) -> Letter {
    let attempts = report.attempt;
    match report.result.clone() {
        AttemptResult::Done(answer) => Letter::Delivered { answer },
        AttemptResult::Refused(why) | AttemptResult::Failed { why, .. } => Letter::GivenUp { attempts, why },
    }
}

/// Returns the failure reason in a report.
fn why_of(report: &Report) -> Option<&Blob> {
    match &report.result {
        AttemptResult::Done(_) => None,
        AttemptResult::Refused(why) | AttemptResult::Failed { why, .. } => Some(why),
    }
}

/// Computes the idempotency key of the side effect at `place`, independently of the kernel.
fn key_of(init: &GroupInit, place: Place) -> Hash {
    let mut bytes = b"chronon side effect".to_vec();
    bytes.extend_from_slice(&init.cluster.get().to_le_bytes());
    bytes.extend_from_slice(&init.group.get().to_le_bytes());
    bytes.extend_from_slice(&place.op.get().to_le_bytes());
    bytes.extend_from_slice(&place.index.to_le_bytes());
    Hash::of(&bytes)
}
