//! A worker runs fan-outs, chains and tasks with limits, while nodes restart, the topic is split and the cluster is restored.
//!
//! After each of its steps the worker claims all that it can get. It must then hold no call that should wait, and no call
//! may wait without a cause.

use chronon_broker::api::{
    CancelUnfinished, CompareEvent, CreateGroup, DeclareTasks, DeclaredTask, Delivered, DescribeTasks,
    GroupLimits, GroupRequest, NamedLimit, Restore, RestoreProgress, SetGroupLimits, SplitTopic,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Disposition, EventData, EventName, Step, TASK_KEY};

use super::backlog::{TOPIC, claim, settle};
use super::site::{GROUP, Site, event, group_options};

/// A call as its user knows it.
struct Job {
    event: EventData,
    task: &'static str,
    /// Its own, or else that of its task.
    flow: &'static str,
    step: Option<Step>,
    state: State,
}

enum State {
    Waiting,
    /// It is put off for longer than the drill takes.
    Postponed,
    Open(Box<Delivered>),
    Ended,
}

struct Drill {
    site: Site,
    limits: GroupLimits,
    partitions: u32,
    jobs: Vec<Job>,
    /// The attempts at [`LIMITED`] that have succeeded and failed since the last restore.
    runs: (u64, u64),
}

/// Checks `StepsWait`.
pub(super) fn run(seed: u64) -> Result<(), String> {
    let mut drill = Drill::start(seed)?;
    let restores_after = drill.site.cluster.draw.below(2 * STEPS);
    for step in 0..STEPS {
        if step % 6 == 0 {
            drill.publish_fan_out()?;
        }
        if step == restores_after {
            drill.restore(seed)?;
        }
        drill.claim_all()?;
        drill.end_one()?;
        if drill.site.cluster.draw.below(12) == 0 {
            let node = drill.site.cluster.any_node();
            drill.site.restart(node);
        }
    }
    drill.claim_all()?;
    drill.check_runs()?;
    drill.check_comparison()
}

impl Drill {
    fn start(seed: u64) -> Result<Self, String> {
        let mut site = Site::start(seed, &[1, 3])?;
        let partitions = *site.cluster.draw.pick(&[1, 1, 2, 3]);
        site.create_topic(TOPIC, partitions)?;
        let options = GroupRequest { ack_timeout: Some(Nanos::from_secs(3000)), ..group_options() };
        site.call(&CreateGroup { topic: TOPIC.to_owned(), group: GROUP.to_owned(), options })?;
        let draw = &mut site.cluster.draw;
        let own_limit =
            |name: &str, most| NamedLimit { name: name.to_owned(), concurrency: Some(most), rate: None };
        let mut limits = GroupLimits::default();
        if draw.below(4) > 0 {
            limits.flow_concurrency = *draw.pick(&[None, Some(1), Some(2)]);
            limits.flows = vec![own_limit(FLOWS[0], *draw.pick(&[1, 3]))];
            limits.tasks = vec![own_limit(LIMITED, *draw.pick(&[1, 2]))];
            site.call(&SetGroupLimits {
                topic: TOPIC.to_owned(),
                group: GROUP.to_owned(),
                limits: limits.clone(),
            })?;
        }
        let mut drill = Self { site, limits, partitions, jobs: Vec::new(), runs: (0, 0) };
        drill.declare()?;
        Ok(drill)
    }

    fn declare(&mut self) -> Result<(), String> {
        let tasks =
            vec![DeclaredTask { name: DECLARED.to_owned(), priority: Some(2), flow: FLOWS[0].to_owned() }];
        self.site.call(&DeclareTasks { topic: TOPIC.to_owned(), group: GROUP.to_owned(), tasks })
    }

    /// Publishes some parts and final steps of one key, with a call that is no step among them.
    fn publish_fan_out(&mut self) -> Result<(), String> {
        let key = format!("fan-out {}", self.jobs.len());
        let draw = &mut self.site.cluster.draw;
        let mut steps = vec![Some(Step::Part); draw.below(5) as usize];
        steps.push(None);
        steps.extend(vec![Some(Step::Final); draw.between(1, 3) as usize]);
        for step in steps {
            if self.partitions < 4 && self.site.cluster.draw.below(30) == 0 {
                self.split()?;
            }
            let draw = &mut self.site.cluster.draw;
            let task = *draw.pick(&[LIMITED, LIMITED, DECLARED, "other"]);
            let own_flow = *draw.pick(&FLOWS);
            let mut event = event(&format!("job {}", self.jobs.len()), 0);
            event.ordering_key.clone_from(&key);
            event.meta.push((TASK_KEY.to_owned(), task.to_owned()));
            event.edit_job(|job| {
                job.step = step;
                job.flow = own_flow.to_owned();
                job.priority = *draw.pick(&[None, None, Some(1)]);
            });
            self.site.publish(TOPIC, event.clone())?;
            let flow = if task == DECLARED && own_flow.is_empty() { FLOWS[0] } else { own_flow };
            self.jobs.push(Job { event, task, flow, step, state: State::Waiting });
        }
        Ok(())
    }

    /// Moves keys too, which must not part the steps of a fan-out.
    fn split(&mut self) -> Result<(), String> {
        let from = Some(self.partitions);
        self.site.call(&SplitTopic {
            topic: TOPIC.to_owned(),
            partition_ids: Vec::new(),
            moves_keys: true,
            from,
        })?;
        self.partitions *= 2;
        self.declare()
    }

    fn claim_all(&mut self) -> Result<(), String> {
        let mut empty_count = 0;
        while empty_count < EMPTY_CLAIMS_MAX {
            let deliveries = claim(&mut self.site)?;
            let was_empty = deliveries.is_empty();
            deliveries.into_iter().try_for_each(|delivered| self.take(delivered))?;
            if was_empty && self.first_due().is_none() {
                return Ok(());
            }
            empty_count += usize::from(was_empty);
        }
        let index = self.first_due().expect("the loop has ended because a call is due");
        Err(format!("a call to be delivered once nothing holds it back, but job {index} waits"))
    }

    fn take(&mut self, delivered: Delivered) -> Result<(), String> {
        let index = self.jobs.iter().position(|job| job.event.name == delivered.event.name);
        let index = index.ok_or("only published events to be delivered")?;
        let obstacle = match self.jobs[index].state {
            State::Waiting => self.obstacle_of(index),
            // The retry of a claim may bring the same event again.
            State::Open(_) => None,
            State::Postponed => Some("it is put off"),
            State::Ended => Some("it has ended"),
        };
        if let Some(obstacle) = obstacle {
            return Err(format!("no delivery of job {index}, because {obstacle}"));
        }
        if delivered.delivery.attempt != 1 {
            return Err(format!("waiting to use no attempt, but job {index} has {:?}", delivered.delivery));
        }
        self.jobs[index].state = State::Open(Box::new(delivered));
        Ok(())
    }

    fn first_due(&self) -> Option<usize> {
        let is_due = |index: &usize| {
            matches!(self.jobs[*index].state, State::Waiting)
                && self.obstacle_of(*index).is_none()
                && !self.may_lack_portion(&self.jobs[*index])
        };
        (0..self.jobs.len()).find(is_due)
    }

    /// Returns true if another partition may keep a slot of the call's flow, for a call that waits for its task.
    fn may_lack_portion(&self, job: &Job) -> bool {
        let keeps_slot = |(index, other): (usize, &Job)| {
            matches!(other.state, State::Waiting)
                && other.task == LIMITED
                && other.flow == job.flow
                && self.obstacle_of(index) == Some(TASK_AT_LIMIT)
        };
        self.partitions > 1 && self.jobs.iter().enumerate().any(keeps_slot)
    }

    /// Returns the reason why a waiting call must go on waiting.
    fn obstacle_of(&self, index: usize) -> Option<&'static str> {
        let job = &self.jobs[index];
        let is_unfinished_step = |earlier: &Job| {
            earlier.step.is_some()
                && earlier.event.ordering_key == job.event.ordering_key
                && !matches!(earlier.state, State::Ended)
        };
        let open = || self.jobs.iter().filter(|other| matches!(other.state, State::Open(_)));
        let is_full = |most: Option<u32>, count: usize| most.is_some_and(|most| count >= most as usize);
        let own_limit =
            |limits: &[NamedLimit], name: &str| limits.iter().find(|limit| limit.name == name)?.concurrency;
        let flow = job.flow;
        let flow_limit = own_limit(&self.limits.flows, flow).or(self.limits.flow_concurrency);
        if job.step == Some(Step::Final) && self.jobs[..index].iter().any(is_unfinished_step) {
            Some("an earlier step is unfinished")
        } else if is_full(flow_limit, open().filter(|other| other.flow == flow).count()) {
            Some("its flow is at its limit")
        } else if is_full(
            own_limit(&self.limits.tasks, job.task),
            open().filter(|other| other.task == job.task).count(),
        ) {
            Some(TASK_AT_LIMIT)
        } else {
            None
        }
    }

    /// Settles an open call, or cancels one that waits.
    fn end_one(&mut self) -> Result<(), String> {
        let draw = &mut self.site.cluster.draw;
        let cancels = draw.below(6) == 0;
        let is_candidate = |job: &&mut Job| match job.state {
            State::Open(_) => !cancels,
            State::Waiting | State::Postponed => cancels,
            State::Ended => false,
        };
        let mut candidates = Vec::from_iter(self.jobs.iter_mut().filter(is_candidate));
        if candidates.is_empty() {
            return Ok(());
        }
        let job = candidates.swap_remove(draw.below(candidates.len() as u64) as usize);
        let State::Open(delivered) = std::mem::replace(&mut job.state, State::Ended) else {
            // The repeat of a cancel whose answer was lost is refused. A later delivery would show that none took effect.
            return self
                .site
                .decided(&CancelUnfinished { topic: TOPIC.to_owned(), event: job.event.name.clone() })
                .map(drop);
        };
        let is_counted = u64::from(job.task == LIMITED);
        let disposition = match draw.below(10) {
            0 => {
                job.state = State::Postponed;
                Disposition::Postpone { wait: Nanos::from_secs(86_400) }
            }
            1 => {
                job.state = State::Waiting;
                Disposition::Postpone { wait: Nanos::from_millis(100) }
            }
            2 | 3 => {
                self.runs.1 += is_counted;
                Disposition::Term { why: "it cannot work".to_owned() }
            }
            _ => {
                self.runs.0 += is_counted;
                Disposition::Ack
            }
        };
        settle(&mut self.site, &[*delivered], &disposition)
    }

    /// Goes on in a new cluster, where every unfinished call waits again.
    fn restore(&mut self, seed: u64) -> Result<(), String> {
        let records = self.site.back_up()?;
        let taken_at_ns = self.site.cluster.true_time_ns();
        self.site = Site::start(seed + 1, &[1, 3])?;
        // Its clocks start afresh, and the calls must not lie in their future.
        self.site.run_for(taken_at_ns.saturating_sub(self.site.cluster.true_time_ns()));
        self.site.call(&Restore { progress: RestoreProgress::default(), records, is_last: true })?;
        for job in self.jobs.iter_mut().filter(|job| !matches!(job.state, State::Ended)) {
            job.state = State::Waiting;
        }
        self.runs = (0, 0);
        self.declare()
    }

    fn check_runs(&mut self) -> Result<(), String> {
        let described =
            self.site.call(&DescribeTasks { topic: TOPIC.to_owned(), group: GROUP.to_owned() })?;
        let limited = described.tasks.iter().find(|(name, _)| name == LIMITED);
        if limited.map_or((0, 0), |(_, runs)| (runs.succeeded, runs.failed)) != self.runs {
            return Err(format!("{:?} runs of a task, but got {described:?}", self.runs));
        }
        Ok(())
    }

    /// Compares a call that is still unfinished with itself, and with one of another task or payload.
    fn check_comparison(&mut self) -> Result<(), String> {
        let Some(job) = self.jobs.iter().find(|job| !matches!(job.state, State::Ended)) else {
            return Ok(());
        };
        let same = CompareEvent {
            topic: TOPIC.to_owned(),
            event: EventName::clone(&job.event.name),
            payload: job.event.payload.clone(),
            task: Some(job.task.to_owned()),
        };
        let other_task = CompareEvent { task: None, ..same.clone() };
        let other_payload = CompareEvent { payload: b"other".to_vec().into(), ..same.clone() };
        for (question, differs) in [(same, false), (other_task, true), (other_payload, true)] {
            let comparison = self.site.call(&question)?;
            if comparison.differs != Some(differs) || comparison.status.is_final() {
                return Err(format!("{question:?} to give {differs}, but got {comparison:?}"));
            }
        }
        Ok(())
    }
}

/// The task that may have a limit.
const LIMITED: &str = "limited";
/// The task whose workers give it a flow.
const DECLARED: &str = "declared";
const TASK_AT_LIMIT: &str = "its task is at its limit";
/// The first may have a limit of its own.
const FLOWS: [&str; 3] = ["paying", "trial", ""];
const STEPS: u64 = 24;
/// Each waits for half a second.
const EMPTY_CLAIMS_MAX: usize = 20;
