//! Finds the parts of a run that its failure needs, by removing each part in turn.

use chronon_core::kernel::ChrApplication;
use chronon_testbed::search::needs::{self, remove_each};

use crate::config::Setup;
use crate::report::fault_text::describe;
use crate::run::{Cause, Report, Simulation, Unmet};
use crate::search::shrink::{Cluster, Goal, Runner, Scope};
use crate::workload::Workload;

/// A part of a run, and the result of removing it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Part {
    /// A description of the part.
    pub what: String,
    /// The result of the run without it.
    pub need: Need,
}

/// The result of a failing run after one part is removed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Need {
    /// The run passes.
    Holds,
    /// The run meets these expectations of the scenario, but still misses others.
    For(String),
    /// The run fails with this other kind of failure.
    Otherwise(&'static str),
    /// The run fails in the same way, so the part is not needed.
    Not,
}

impl Need {
    /// Returns the label that `explain` prints.
    pub fn word(&self) -> String {
        match self {
            Self::Holds => "needed".to_owned(),
            Self::For(expectations) => format!("needed for {expectations}"),
            Self::Otherwise(kind) => format!("else {kind}"),
            Self::Not => "not needed".to_owned(),
        }
    }
}

/// Reruns `config` once without each fault, client, group and source of noise. Each report passes
/// through `judge` and is compared with `cause`.
pub(super) fn parts<A, W>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    (judge, cause): (&(dyn Fn(Report) -> Report + Sync), &Cause),
    jobs: usize,
    tell: &(dyn Fn(&'static str) + Sync),
) -> Vec<Part>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let new_runner = || -> Runner<'_> {
        Box::new(|smaller, _| {
            let report = simulation.run(smaller.clone(), None);
            tell("a run with one part removed");
            report
        })
    };
    let cluster = Cluster { new_runner: &new_runner, goal: Goal { judge, scope: Scope::Everything } };
    let removal = |(what, smaller): (String, Setup)| {
        needs::Part::new(what, move |config: &mut Setup| config.clone_from(&smaller))
    };
    let parts: Vec<_> = without_each(config).into_iter().map(removal).collect();
    let failures = remove_each(&cluster, config, &parts, jobs);
    let needs = failures.iter().map(|failure| need(cause, failure.as_ref().map(|(other, _)| other)));
    parts.into_iter().zip(needs).map(|(part, need)| Part { what: part.what, need }).collect()
}

/// Classifies a part, given the original `cause` and the result `other` of the run without it.
fn need(cause: &Cause, other: Option<&Cause>) -> Need {
    let Some(other) = other else { return Need::Holds };
    if let (Cause::Unexpected { unmet: before }, Cause::Unexpected { unmet: after }) = (cause, other) {
        let is_met = |unmet: &&Unmet| after.iter().all(|other| other.key != unmet.key);
        let met: Vec<&str> = before.iter().filter(is_met).map(|unmet| unmet.key.as_str()).collect();
        return if met.is_empty() { Need::Not } else { Need::For(met.join(", ")) };
    }
    if other.is_like(cause) { Need::Not } else { Need::Otherwise(other.word()) }
}

fn without_each(config: &Setup) -> Vec<(String, Setup)> {
    let mut tries = Vec::new();
    for (place, fault) in config.listed_faults() {
        let what = format!("the fault at {}: {}", fault.at, describe(&fault.what, config));
        tries.push((what, config.with_faults(|other| other != place)));
    }
    for client in config.client_ids() {
        tries.extend(config.without_client(client).map(|smaller| (format!("client {client}"), smaller)));
    }
    for init in &config.groups {
        let what = format!("group {}", init.group);
        tries.extend(config.without_group(init.group).map(|smaller| (what, smaller)));
    }
    let mut quiet = |what: &str, change: fn(&mut Setup)| {
        let mut smaller = config.clone();
        change(&mut smaller);
        if smaller != *config {
            tries.push((what.to_owned(), smaller));
        }
    };
    quiet("random message loss", |config| config.net.loss_ppm = 0);
    quiet("random message duplication", |config| config.net.duplicate_ppm = 0);
    quiet("clock drift and offsets", |config| config.clocks = Default::default());
    quiet("repeated client requests", |config| config.clients.repeat_ppm = 0);
    quiet("the habits of clients, workers and sinks", |config| config.habits = Default::default());
    quiet("the settings of topics", |config| config.topics = Default::default());
    tries
}
