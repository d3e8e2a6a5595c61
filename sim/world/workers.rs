//! Simulates workers, which claim side effects from a node, execute them at the sinks and report
//! the results.
//!
//! Some workers crash while they hold a claim, some outlast their lease, and some renew it. A
//! roaming worker is slow, renews repeatedly, and addresses whichever node leads at the time.
//!
//! ```text
//! poll -> a node grants -> the sink executes -> the worker reports -> recorded, or a stale lease
//! ```

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::{Attempt, AttemptResult, ChrApplication, Held};
use chronon_core::node::{NodeInput, Route, Work, WorkAnswer, WorkerRequest};
use chronon_core::types::{GroupId, Nanos};

use super::{Item, World};
use crate::env::sink::Fate;
use crate::oracle::{Observed, Violation};
use crate::random::{Draw, Purpose};
use crate::time::{MILLISECOND, SECOND};
use crate::workload::Workload;
use crate::workload::variant_name;

/// The pending requests of all workers.
#[derive(Clone, Debug, Default)]
pub(super) struct Workers {
    asked: SortedMap<GroupId, u64>,
    open: SortedMap<u64, (GroupId, Asked)>,
}

#[derive(Clone, Debug)]
enum Asked {
    /// A claim for side effects.
    Claim,
    /// A lease renewal.
    Renewal,
    /// A report of this attempt's result.
    End(Box<(Attempt, AttemptResult)>),
}

/// A side effect that a worker has claimed.
#[derive(Clone, Debug)]
pub(super) struct Working {
    /// The machine that granted it.
    machine: usize,
    group: GroupId,
    attempt: Attempt,
    fate: Fate,
    lease: Nanos,
    roams: bool,
}

/// A step of a worker.
#[derive(Clone, Debug)]
pub(super) enum WorkerStep {
    /// The attempt reaches the sink.
    Executes(Working),
    /// The worker renews its lease.
    Renews(Working),
    /// The worker reports the result.
    Ends(Working, AttemptResult),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Has a worker claim side effects from a node of the group.
    pub(super) fn poll_for_work(&mut self, group: usize, look: u64) {
        let init = &self.config.groups[group];
        let id = init.group;
        let mut draw = self.randomness.draw(Purpose::Worker, u64::from(id.get()), &[look]);
        let node = *draw.pick(&self.members(init));
        let queues = self.workload.queues(init);
        if queues.is_empty() {
            return;
        }
        let queue = (*draw.pick(queues)).to_owned();
        let wish =
            WorkerRequest::Claim { queue, most: draw.between(1, 16) as u32, lease: lease_of(&mut draw) };
        // A redirected worker would go to the primary at once, so most claims go there directly.
        let led = (0..self.machines.len()).find(|index| self.leads(*index, id));
        let machine = led.filter(|_| draw.below(8) > 0).unwrap_or_else(|| self.machine_of(node));
        self.ask_for_work(machine, id, wish, Asked::Claim);
        let next = self.now.after(draw.between(LOOK_NS / 2, LOOK_NS));
        self.agenda.put(next, Item::WorkerPoll { group, look: look + 1 });
    }

    fn ask_for_work(&mut self, machine: usize, group: GroupId, wish: WorkerRequest, asked: Asked) {
        if self.machines[machine].process.is_none() || self.is_lost(self.machines[machine].node) {
            return;
        }
        let asked_so_far = self.workers.asked.entry(group).or_default();
        *asked_so_far += 1;
        // Count per group, so that one group's requests do not affect another's trace.
        let number = u64::from(group.get()) << GROUP_BITS | *asked_so_far;
        self.workers.open.insert(number, (group, asked));
        let work = Work { number, group, wish };
        self.step_node(machine, NodeInput::Work { route: Route(WORKERS | number), work });
    }

    /// Handles a node's reply to a worker.
    pub(super) fn worked(&mut self, machine: usize, number: u64, answer: WorkAnswer) {
        let node = self.machines[machine].node;
        let Some((group, asked)) = self.workers.open.remove(&number) else {
            let what = format!(
                "expected a reply only to a pending worker request, but request {number} is not pending"
            );
            self.oracles.report(Violation::new("Addressed", what).at(node));
            return;
        };
        match (asked, answer) {
            (Asked::Claim, WorkAnswer::Granted(attempts)) => {
                for attempt in attempts {
                    self.granted(machine, group, attempt);
                }
            }
            (Asked::End(ended), WorkAnswer::Recorded) => {
                let attempt = &ended.0;
                let result = &ended.1;
                let op = self.applied(node, group);
                self.oracles.see(self.now, &Observed::Recorded { node, group, op, attempt, result });
            }
            (Asked::Renewal, WorkAnswer::Renewed)
            | (Asked::Renewal | Asked::End(_), WorkAnswer::Stale { .. })
            | (Asked::End(_), WorkAnswer::Unknown)
            | (
                _,
                WorkAnswer::NotPrimary { .. }
                | WorkAnswer::Busy
                | WorkAnswer::UnknownGroup
                | WorkAnswer::Halted(_),
            ) => {}
            (asked, answer) => {
                let asked = variant_name(&asked);
                let answer = variant_name(&answer);
                let what = format!(
                    "expected a matching reply to a worker's {asked} request, but the node sent \
                     {answer}"
                );
                self.oracles.report(Violation::new("Addressed", what).at(node).of(group));
            }
        }
    }

    fn granted(&mut self, machine: usize, group: GroupId, attempt: Attempt) {
        let fate = self.sinks.fate(&attempt);
        let mut draw = self.draw_of_work(&attempt);
        let renews = draw.coin();
        let lease = lease_of(&mut draw);
        let roams = self.is_before_healing() && draw.sometimes(self.config.habits.roam_ppm);
        let mut working = Working { machine, group, attempt, fate, lease, roams };
        if roams {
            let mut busy_ns = 0;
            for _ in 0..draw.below(RENEWALS_MAX + 1) {
                busy_ns += draw.below(SHORT_LEASE_NS);
                // Some of these leases are shorter than the kernel's minimum.
                let renewal =
                    Working { lease: Nanos::from_nanos(draw.below(2 * SHORT_LEASE_NS)), ..working.clone() };
                self.agenda.put(self.now.after(busy_ns), Item::Worker(Box::new(WorkerStep::Renews(renewal))));
            }
            working.fate.arrives_ns += busy_ns + draw.below(SHORT_LEASE_NS);
        }
        if renews {
            let soon = self.now.after(draw.below(LEASES_NS.1));
            self.agenda.put(soon, Item::Worker(Box::new(WorkerStep::Renews(working.clone()))));
        }
        let at = self.now.after(working.fate.arrives_ns);
        self.agenda.put(at, Item::Worker(Box::new(WorkerStep::Executes(working))));
    }

    pub(super) fn worker_steps(&mut self, mut step: WorkerStep) {
        if let WorkerStep::Renews(working) | WorkerStep::Ends(working, _) = &mut step
            && working.roams
        {
            let led = (0..self.machines.len()).rfind(|index| self.leads(*index, working.group));
            working.machine = led.unwrap_or(working.machine);
        }
        match step {
            WorkerStep::Executes(working) => self.worker_executes(working),
            WorkerStep::Renews(Working { machine, group, attempt, lease, .. }) => {
                let wish = WorkerRequest::Renew { held: held(&attempt), lease };
                self.ask_for_work(machine, group, wish, Asked::Renewal);
            }
            WorkerStep::Ends(Working { machine, group, attempt, .. }, result) => {
                let wish = WorkerRequest::End { held: held(&attempt), result: result.clone() };
                let times = if self.draw_of_work(&attempt).below(8) == 0 { 2 } else { 1 };
                for _ in 0..times {
                    let asked = Asked::End(Box::new((attempt.clone(), result.clone())));
                    self.ask_for_work(machine, group, wish.clone(), asked);
                }
            }
        }
    }

    fn worker_executes(&mut self, working: Working) {
        let Working { machine, group, ref attempt, ref fate, .. } = working;
        let (verdict, result) = self.sinks.take(self.now, group, attempt, fate);
        self.took_effect(group, attempt, verdict);
        let node = self.machines[machine].node;
        self.oracles.see(self.now, &Observed::Executed { node, group, attempt, verdict });
        // Some workers crash before they report.
        if let Some(returns_ns) = fate.returns_ns {
            let at = self.now.after(returns_ns);
            self.agenda.put(at, Item::Worker(Box::new(WorkerStep::Ends(working, result))));
        }
    }

    fn draw_of_work(&self, attempt: &Attempt) -> Draw {
        let Attempt { place, number, token, .. } = attempt;
        let about = [u64::from(place.index), u64::from(*number), token.0];
        self.randomness.draw(Purpose::Worker, place.op.get(), &about)
    }
}

fn held(attempt: &Attempt) -> Held {
    Held { place: attempt.place, number: attempt.number, token: attempt.token }
}

fn lease_of(draw: &mut Draw) -> Nanos {
    Nanos::from_nanos(draw.between(LEASES_NS.0, LEASES_NS.1))
}

/// The bit that distinguishes the routes of workers from all others.
const WORKERS: u64 = 1 << 61;
/// The low bits of a request number, which count the requests within a group.
const GROUP_BITS: u32 = 40;
/// The longest interval between two claims in a group.
const LOOK_NS: u64 = 200 * MILLISECOND;
/// The most renewals of a roaming worker, and the longest time between two of them.
const RENEWALS_MAX: u64 = 4;
const SHORT_LEASE_NS: u64 = 200 * MILLISECOND;
/// The shortest and the longest lease.
const LEASES_NS: (u64, u64) = (150 * MILLISECOND, 3 * SECOND);
