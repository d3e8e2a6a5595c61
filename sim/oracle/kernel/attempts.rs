//! Checks the timing and the results of side effect attempts, in both directions (`BackoffHolds`,
//! `LeaseHolds`, `ResultIsTrue`), and their number (`Bounded`).
//!
//! ```text
//! start --- result, or deadline ---> report in the log --- backoff ---> next start
//! ```
//!
//! The oracle computes every deadline from the inputs of the primary and its monotonic clock. A
//! deadline takes effect no earlier than it is due, and no later than the next timeout after that.

use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{Attempt, AttemptDone, AttemptResult, Held, Place, Report, Retry};
use chronon_core::node::{
    GroupStatus, Limits, NodeEffect, NodeInput, Phase, Role, Work, WorkAnswer, WorkerRequest,
};
use chronon_core::types::{Blob, Entry, EntryKind, GroupId, Nanos, NodeId, Op};

use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation, summary};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// Oracle that checks backoffs, attempt timeouts, leases and the results in the log.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct Attempts {
    context: Context,
    groups: SmallMap<GroupId, GroupModel>,
    /// True if the current step handles a timeout.
    is_timeout: bool,
    /// The worker's request that the current step handles.
    work: Option<Work>,
}

#[derive(Clone, Debug, Default)]
struct Context {
    limits: Limits,
    attempt_ns: u64,
    /// The last reading of each node's monotonic clock.
    clocks: SmallMap<NodeId, u64>,
    backoffs: u64,
    leases: u64,
    results: u64,
}

#[derive(Clone, Debug, Default)]
struct GroupModel {
    /// The last op of the log that has been processed.
    known: Op,
    /// The attempts that have no report in the log yet, by fencing token.
    running: SortedMap<(u64, Place), Running>,
    policies: SortedMap<Place, Policy>,
    /// The primary whose reports the log holds last, and its token.
    reporter: Option<(NodeId, u64)>,
    /// Its failed attempts that it has not applied yet, each with its op and its backoff.
    unapplied: Vec<(Place, Op, u64)>,
    /// The times on its clock by which it must retry.
    retries: SortedSet<(u64, Place)>,
}

#[derive(Clone, Debug)]
struct Running {
    node: NodeId,
    number: u32,
    is_leased: bool,
    /// The end of the timeout or lease.
    until: u64,
    /// True once the node has handled a timeout at or after `until`.
    is_expired: bool,
    /// The executor's result, and true if it came before `until`.
    result: Option<(AttemptResult, bool)>,
}

#[derive(Clone, Debug)]
struct Policy {
    retry: Retry,
    queue: Option<String>,
    /// The target, without the path if it is a URL.
    receiver: String,
    /// Number of attempts before the last redrive.
    forgiven: u32,
    /// The backoff after the last failure, and the nodes' clocks when it was committed.
    backoff: Option<(u64, SmallMap<NodeId, u64>)>,
    /// Its key in [`GroupModel::retries`].
    due: u64,
}

impl Oracle for Attempts {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        let context = &mut self.context;
        match seen {
            Observed::Begin { limits, timeouts, .. } => {
                (context.limits, context.attempt_ns) = (**limits, timeouts.attempt.as_nanos());
            }
            Observed::Input { node, now, input, .. } => {
                context.clocks.insert(*node, now.monotonic.as_nanos());
                self.is_timeout = matches!(input, NodeInput::Timeout);
                self.work = if let NodeInput::Work { work, .. } = input { Some(work.clone()) } else { None };
                if let NodeInput::SideEffectDone { group, done } = input {
                    self.groups.or_default(*group).executor_ended(*node, done, context);
                }
            }
            Observed::Step { node, effects, status, .. } if status.phase == Phase::Running => {
                for effect in *effects {
                    if let NodeEffect::Execute { group, .. } | NodeEffect::Worked { group, .. } = effect {
                        self.groups.or_default(*group);
                    }
                }
                for (group, model) in self.groups.iter_mut() {
                    let Some(own) = status.groups.iter().find(|own| own.group == group) else { continue };
                    let work = self.work.as_ref().filter(|work| work.group == group);
                    let mut step = Step { node: *node, now: context.now(*node), own, context };
                    let judged = model.step(&mut step, effects, work, self.is_timeout);
                    found.extend(judged.err().map(|broken| broken.at(*node).of(group)));
                }
            }
            Observed::Applied { group, entry } => {
                let Some(model) = self.groups.get_mut(*group) else { return };
                found.extend(model.applied(entry, context).err().map(|broken| broken.of(*group)));
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Disk | Kind::Lost)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["BackoffHolds", "LeaseHolds", "ResultIsTrue"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("BackoffHolds", self.context.backoffs);
        counts.add("LeaseHolds", self.context.leases);
        counts.add("ResultIsTrue", self.context.results);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl Context {
    fn now(&self, node: NodeId) -> u64 {
        self.clocks.get(node).copied().unwrap_or_default()
    }
}

/// A node's step, as it concerns one group.
struct Step<'a> {
    node: NodeId,
    now: u64,
    own: &'a GroupStatus,
    context: &'a mut Context,
}

impl Step<'_> {
    /// Returns true if the node leads the group under `token`.
    fn leads(&self, token: u64) -> bool {
        self.own.role == Role::Primary && self.own.view.get() == token
    }
}

impl GroupModel {
    fn step(
        &mut self,
        step: &mut Step<'_>,
        effects: &[NodeEffect],
        work: Option<&Work>,
        is_timeout: bool,
    ) -> Result<(), Violation> {
        if let Some(work) = work {
            let answer = effects.iter().find_map(|effect| match effect {
                NodeEffect::Worked { number, answer, .. } if *number == work.number => Some(answer),
                _ => None,
            });
            self.worker_asked(step, &work.wish, answer)?;
        }
        for effect in effects {
            if let NodeEffect::Execute { group, attempt } = effect
                && *group == step.own.group
            {
                self.start(step, attempt, None)?;
            }
        }
        // A halted replica runs no timers.
        if step.own.role != Role::Primary || step.own.halted.is_some() {
            return Ok(());
        }
        if self.is_reporter(step) {
            for (place, _, backoff) in self.unapplied.extract_if(.., |(_, op, _)| *op <= step.own.applied) {
                let Some(policy) = self.policies.get_mut(&place) else { continue };
                policy.due = step.now.saturating_add(backoff);
                self.retries.insert((policy.due, place));
            }
        }
        if !is_timeout {
            return Ok(());
        }
        for running in self.running.values_mut().filter(|running| running.node == step.node) {
            running.is_expired |= running.until <= step.now;
        }
        let has_room = || self.pushed(step.own.view.get()) < step.context.limits.side_effects_max as usize;
        match self.overdue(step, None).filter(|_| has_room()) {
            Some(what) => Err(Violation::new("BackoffHolds", what)),
            None => Ok(()),
        }
    }

    fn is_reporter(&self, step: &Step<'_>) -> bool {
        self.reporter.is_some_and(|(node, token)| node == step.node && step.leads(token))
    }

    /// Counts the attempts under `token` that were pushed to an executor and have no report.
    fn pushed(&self, token: u64) -> usize {
        self.running.iter().filter(|((of, _), running)| *of == token && !running.is_leased).count()
    }

    /// Describes a retry for `queue`, or for an executor, that is due and has not started.
    fn overdue(&self, step: &Step<'_>, queue: Option<&str>) -> Option<String> {
        // A deposed primary does not learn that its last reports were committed, and made room.
        if !self.is_reporter(step) || step.own.applied != self.known {
            return None;
        }
        let is_its =
            |place: &Place| self.policies.get(place).is_some_and(|its| its.queue.as_deref() == queue);
        let mut due = self.retries.iter().take_while(|(due, _)| *due <= step.now);
        let (due, place) = due.find(|(_, place)| is_its(place))?;
        Some(format!(
            "expected side effect {place} to be retried when its backoff ended, but {} ns later it still waits, \
             although there is room for it",
            step.now - due
        ))
    }

    /// Records and checks the start of an attempt. `claim` is a worker's queue and lease.
    fn start(
        &mut self,
        step: &mut Step<'_>,
        attempt: &Attempt,
        claim: Option<(&str, Nanos)>,
    ) -> Result<(), Violation> {
        let Attempt { place, number, token, ref side_effect, .. } = *attempt;
        let queue = side_effect.target().strip_prefix("worker:");
        if queue != claim.map(|(queue, _)| queue) {
            let what = format!(
                "expected side effect {place} to go to its target {}, but it went to another executor or queue",
                side_effect.target()
            );
            return Err(Violation::new("LeaseHolds", what));
        }
        let policy = self.policies.entry(place).or_insert_with(|| Policy {
            retry: side_effect.retry(),
            queue: queue.map(str::to_owned),
            receiver: receiver_of(side_effect.target()),
            forgiven: 0,
            backoff: None,
            due: 0,
        });
        // A deposed primary may start an attempt whose report it will never see.
        if self.reporter.is_none_or(|(_, last)| last <= token.0) {
            self.retries.remove(&(policy.due, place));
            if let Some((backoff, clocks)) = &policy.backoff {
                step.context.backoffs += 1;
                let waited = step.now - clocks.get(step.node).copied().unwrap_or_default();
                if waited < *backoff {
                    let what = format!(
                        "expected attempt {number} of side effect {place} to wait for a backoff of {backoff} ns, \
                         but it started {waited} ns after the last failure"
                    );
                    return Err(Violation::new("BackoffHolds", what));
                }
            }
        }
        if claim.is_none() && self.is_reporter(step) && step.own.applied == self.known {
            self.check_turn(step, place, token.0)?;
        }
        let lasts = claim.map_or(step.context.attempt_ns, |(_, lease)| lease_ns(lease));
        let node = step.node;
        let is_leased = claim.is_some();
        let until = step.now.saturating_add(lasts);
        let running = Running { node, number, is_leased, until, is_expired: false, result: None };
        self.running.insert((token.0, place), running);
        let most = step.context.limits.side_effects_max as usize;
        if !is_leased && step.own.applied <= self.known && self.pushed(token.0) > most {
            let what = format!("expected at most {most} side effects in flight, but {place} is one more");
            return Err(Violation::new("Bounded", what));
        }
        Ok(())
    }

    /// Checks that no due retry for a receiver with fewer attempts in flight has to wait for `place`.
    fn check_turn(&self, step: &Step<'_>, place: Place, token: u64) -> Result<(), Violation> {
        let receiver = |place: &Place| {
            self.policies.get(place).filter(|policy| policy.queue.is_none()).map(|policy| &policy.receiver)
        };
        let mut loads: SortedMap<&String, usize> = SortedMap::new();
        let running = self.running.keys().filter(|(holder, _)| *holder == token);
        for busy in running.filter_map(|(_, place)| receiver(place)) {
            *loads.entry(busy).or_default() += 1;
        }
        let load = |place: &Place| Some(loads.get(receiver(place)?).copied().unwrap_or(0));
        let mut due = self.retries.iter().take_while(|(due, _)| *due <= step.now);
        let Some((_, passed)) = due.find(|(_, other)| load(other).is_some() && load(other) < load(&place))
        else {
            return Ok(());
        };
        let what = format!(
            "expected the retry of side effect {passed} to get the free slot, but {place} took it, whose \
             receiver has more attempts in flight"
        );
        Err(Violation::new("BackoffHolds", what))
    }

    /// Returns the attempt, if `node` started it and it has neither a result nor surely expired.
    fn awaited(&mut self, node: NodeId, held: Held) -> Option<&mut Running> {
        let running = self.running.get_mut(&(held.token.0, held.place))?;
        let is_open = running.result.is_none() && !running.is_expired;
        (is_open && running.node == node && running.number == held.number).then_some(running)
    }

    fn executor_ended(&mut self, node: NodeId, done: &AttemptDone, context: &Context) {
        let held = Held { place: done.place, number: done.number, token: done.token };
        if let Some(running) = self.awaited(node, held) {
            running.result =
                Some((truncated(&done.result, &context.limits), context.now(node) < running.until));
        }
    }

    /// Records and checks a worker's request. A result that the node accepts has no `answer` yet.
    fn worker_asked(
        &mut self,
        step: &mut Step<'_>,
        request: &WorkerRequest,
        answer: Option<&WorkAnswer>,
    ) -> Result<(), Violation> {
        let held = match (request, answer) {
            (WorkerRequest::Claim { queue, most, lease }, Some(WorkAnswer::Granted(attempts))) => {
                return self.claimed(step, (queue, *most, *lease), attempts);
            }
            (
                WorkerRequest::Renew { held, .. } | WorkerRequest::End { held, .. },
                None | Some(WorkAnswer::Renewed | WorkAnswer::Stale { .. }),
            ) => *held,
            _ => return Ok(()),
        };
        // The attempts of a deposed primary are forgotten, although it may still serve their workers.
        if self.reporter.is_some_and(|(_, last)| last > held.token.0) && step.leads(held.token.0) {
            return Ok(());
        }
        step.context.leases += 1;
        let Held { place, number, token } = held;
        let is_refused = matches!(answer, Some(WorkAnswer::Stale { .. }));
        let expected = match self.awaited(step.node, held) {
            Some(running) if !is_refused => {
                if let WorkerRequest::End { result, .. } = request {
                    running.result = Some((truncated(result, &step.context.limits), true));
                } else if let WorkerRequest::Renew { lease, .. } = request {
                    running.until = step.now.saturating_add(lease_ns(*lease));
                }
                return Ok(());
            }
            Some(running) if step.now < running.until && step.leads(token.0) => {
                format!(
                    "to last for another {} ns, but the node refused its worker",
                    running.until - step.now
                )
            }
            None if !is_refused => "to be over, but the node accepted its worker's request".to_owned(),
            _ => return Ok(()),
        };
        let what = format!(
            "expected the lease on attempt {number} of side effect {place} under token {token} {expected}"
        );
        Err(Violation::new("LeaseHolds", what))
    }

    fn claimed(
        &mut self,
        step: &mut Step<'_>,
        (queue, most, lease): (&str, u32, Nanos),
        attempts: &[Attempt],
    ) -> Result<(), Violation> {
        attempts.iter().try_for_each(|attempt| self.start(step, attempt, Some((queue, lease))))?;
        let granted = attempts.len();
        let most = most.min(CLAIM_MAX) as usize;
        if granted > most {
            let what = format!("expected a worker to get at most {most} side effects, but it got {granted}");
            return Err(Violation::new("Bounded", what));
        }
        match self.overdue(step, Some(queue)).filter(|_| granted < most) {
            Some(what) => Err(Violation::new("BackoffHolds", what)),
            None => Ok(()),
        }
    }

    fn applied(&mut self, entry: &Entry, context: &mut Context) -> Result<(), Violation> {
        self.known = entry.op();
        if entry.header().kind() != EntryKind::SideEffects {
            return Ok(());
        }
        let token = entry.header().view().get();
        let reports: Vec<Report> = codec::decode(entry.payload()).unwrap_or_default();
        for report in reports {
            let Report { place, attempt, .. } = report;
            let Some(running) =
                self.running.remove(&(token, place)).filter(|running| running.number == attempt)
            else {
                let what = format!(
                    "expected a result only for an attempt in flight, but op {} has one for attempt {attempt} of \
                     side effect {place}, which the primary of view {token} was not running",
                    entry.op()
                );
                return Err(Violation::new("ResultIsTrue", what));
            };
            context.results += 1;
            running.check(&report, context.now(running.node))?;
            if self.reporter.replace((running.node, token)) != Some((running.node, token)) {
                self.running.retain(|(of, _), _| *of >= token);
                self.unapplied.clear();
                self.retries.clear();
            }
            self.back_off(entry.op(), &report, context);
        }
        Ok(())
    }

    /// Records the backoff that a report starts, or the end of its side effect.
    fn back_off(&mut self, op: Op, report: &Report, context: &Context) {
        let Some(policy) = self.policies.get_mut(&report.place) else { return };
        let failures = report.attempt.saturating_sub(policy.forgiven);
        match report.result {
            AttemptResult::Done(_) => _ = self.policies.remove(&report.place),
            AttemptResult::Failed { rest, .. } if failures < policy.retry.attempts_max => {
                let doubled = u128::from(policy.retry.first.as_nanos()) << failures.saturating_sub(1).min(63);
                let capped = doubled.min(u128::from(policy.retry.most.as_nanos())) as u64;
                let backoff = capped.max(BACKOFF_MIN_NS).max(rest.as_nanos());
                policy.backoff = Some((backoff, context.clocks.clone()));
                self.unapplied.push((report.place, op, backoff));
            }
            AttemptResult::Failed { .. } | AttemptResult::Refused(_) => {
                (policy.forgiven, policy.backoff) = (report.attempt, None);
            }
        }
    }
}

impl Running {
    /// Checks that the report holds the executor's result, or a failure after the deadline.
    fn check(&self, Report { place, attempt, result }: &Report, now: u64) -> Result<(), Violation> {
        let logged = || summary::attempt_result(result);
        match &self.result {
            Some((given, _)) if given == result => Ok(()),
            Some((given, true)) => {
                let what = format!(
                    "expected the log to hold {} for attempt {attempt} of side effect {place}, which came in \
                     time, but it holds {}",
                    summary::attempt_result(given),
                    logged()
                );
                Err(Violation::new("ResultIsTrue", what))
            }
            _ if !matches!(result, AttemptResult::Failed { .. }) => {
                let what = format!(
                    "expected attempt {attempt} of side effect {place} to fail, because no result came in time, \
                     but the log holds {}",
                    logged()
                );
                Err(Violation::new("ResultIsTrue", what))
            }
            _ if now < self.until => {
                let what = format!(
                    "expected attempt {attempt} of side effect {place} to have another {} ns for its result, but \
                     the log holds {}",
                    self.until - now,
                    logged()
                );
                Err(Violation::new("LeaseHolds", what))
            }
            _ => Ok(()),
        }
    }
}

fn lease_ns(lease: Nanos) -> u64 {
    lease.as_nanos().clamp(LEASE_NS.0, LEASE_NS.1)
}

/// Returns a result as the log stores it: its text must fit one entry, and has at most 4 KiB.
pub(super) fn truncated(result: &AttemptResult, limits: &Limits) -> AttemptResult {
    let most = limits.batch_bytes_max.saturating_sub(64).min(4 << 10) as usize;
    let mut result = result.clone();
    let (AttemptResult::Done(Blob(text))
    | AttemptResult::Refused(Blob(text))
    | AttemptResult::Failed { why: Blob(text), .. }) = &mut result;
    text.truncate(most);
    result
}

// The kernel's documented limits. They are repeated here, so that a change of one is noticed.
const BACKOFF_MIN_NS: u64 = 50 * MILLISECOND;
const LEASE_NS: (u64, u64) = (100 * MILLISECOND, 3600 * SECOND);
const CLAIM_MAX: u32 = 16;

fn receiver_of(target: &str) -> String {
    match target.split_once("://") {
        Some((scheme, rest)) => format!("{scheme}://{}", rest.split(['/', '?', '#']).next().unwrap_or(rest)),
        None => target.to_owned(),
    }
}
