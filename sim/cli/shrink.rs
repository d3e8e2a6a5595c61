//! Shrinks a failing run of the cluster for the command `shrink`.

use std::sync::atomic::Ordering;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::commands::{FailureText, ShrinkLimits, Shrunk, Size};
use serde_json::Map;

use super::subject::Subject;
use crate::config::Setup;
use crate::oracle::promise_of;
use crate::run::{Cause, Simulation};
use crate::scenario::text_of_run;
use crate::search::shrink::{Goal, Scope, is_shrinkable};
use crate::search::swarm::record::is_custom;
use crate::workload::Workload;

pub(super) fn run<A, W>(
    simulation: &Simulation<A, W>,
    subject: &Subject,
    limits: ShrinkLimits<'_>,
    progress: &mut dyn FnMut(Size, u64),
) -> Result<Option<Shrunk>, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let is_stopped = || limits.stop.load(Ordering::Relaxed);
    let name = &subject.name;
    let config = &subject.config;
    let first = simulation.execute_unless(config.clone(), is_stopped);
    if is_stopped() {
        return Ok(None);
    }
    let first = subject.judge(simulation.confirm_failure(first, config.clone()));
    let Some(cause) = first.cause else {
        let hint = if is_custom() { "" } else { "; `chronon-sim example` prints a scenario that fails" };
        return Err(format!("{name} does not fail: there is nothing to shrink{hint}"));
    };
    let is_unexpected = matches!(cause, Cause::Unexpected { .. });
    if !is_shrinkable(&cause) && !is_unexpected {
        return Err(format!("{name}: {cause}; this kind of failure cannot be shrunk"));
    }
    let judge = |report| subject.judge(report);
    let scope = if subject.misses_a_minimum(&cause) { Scope::Faults } else { Scope::Everything };
    let goal = if is_unexpected { Goal { judge: &judge, scope } } else { Goal::OWN_FAILURE };
    let tell = &mut |config: &Setup, tried| progress(size_of(config), tried);
    let smallest = simulation.shrink_run(config.clone(), (cause, first.simulated), goal, limits, tell);

    let (cause, at) = &smallest.failure;
    let scenario = if is_unexpected {
        text_of_run(&format!("{name} misses {}", cause.site()), &smallest.plan) + &subject.expectations()
    } else {
        text_of_run(&format!("{name} breaks {}", cause.word()), &smallest.plan)
    };
    let failure = FailureText {
        exit: cause.exit_code(),
        kind: cause.word(),
        site: cause.site(),
        what: cause.to_string(),
        headline: format!("{at}: {cause}"),
        promise: promise_of(cause.word()),
        details: String::new(),
    };
    let remark = "only the faults were reduced, because any shorter run would miss a minimum too";
    Ok(Some(Shrunk {
        before: size_of(config),
        after: size_of(&smallest.plan),
        failure,
        scenario,
        tried: smallest.tried,
        finished: smallest.finished,
        remark: (scope == Scope::Faults).then_some(remark),
        extra: Map::from_iter([("simulated_secs".to_owned(), at.as_secs_f64().into())]),
    }))
}

fn size_of(config: &Setup) -> Size {
    let counts = vec![
        (config.plan.len(), "fault"),
        (config.nodes.len(), "node"),
        (config.groups.len(), "group"),
        (config.client_ids().len(), "client"),
    ];
    Size { counts, options: Vec::new() }
}
