//! Finds the untried events that an endpoint's limits of concurrency keep from its lanes.
//!
//! The retries that the breaker holds back are open deliveries, so they count against those limits. Their probes are
//! minutes apart, and a new event must not wait for that.

use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_db::events::query;

use super::breaker::FRESH_BACKOFF_MAX;
use super::queue::Kind;
use super::{Endpoints, Event, Key, Lane, Served};
use crate::api::{Partition, Refused};
use crate::shared::Shared;
use crate::task::{Context, Step};
use crate::topics;

/// The search for untried events of one endpoint.
#[derive(Clone, Copy)]
pub(super) enum Lookout {
    DueAt(Duration),
    Running,
}

impl Endpoints {
    /// Asks the partitions whose lanes have only held retries, if that is due. Returns the next such time.
    pub(super) fn look_behind_retries(
        &mut self,
        shared: &mut Shared,
        served: &mut Served,
    ) -> Option<Duration> {
        let now = shared.now();
        let Lookout::DueAt(due) = served.lookout else { return None };
        served.breaker.next_probe(Kind::Retry).filter(|probe| *probe > now + FRESH_BACKOFF_MAX)?;
        let has_only_retries =
            |lane: &&Lane| lane.queue.count(Kind::Retry) > 0 && lane.queue.count(Kind::Fresh) == 0;
        let partitions =
            served.lanes.values().filter(has_only_retries).map(|lane| lane.join.partition.clone());
        let partitions = Vec::from_iter(partitions);
        if partitions.is_empty() || now < due {
            return (!partitions.is_empty()).then_some(due);
        }
        served.lookout = Lookout::Running;
        let group = served.endpoint.group();
        let key = served.key.clone();
        let end = move |found| Event::LookedBehind(key.clone(), found);
        self.tasks.spawn(shared, move |cx| has_untried(cx, &partitions, &group), end);
        None
    }

    pub(super) fn on_looked_behind(&mut self, shared: &mut Shared, key: &Key, found: Result<bool, Refused>) {
        let now = shared.now();
        let Some(served) = self.served.get_mut(key) else { return };
        served.lookout = Lookout::DueAt(now + FRESH_BACKOFF_MAX);
        match found {
            Ok(true) => served.breaker.hasten_retries(now),
            Ok(false) => {}
            Err(error) => shared.report_retry("look for webhooks that wait behind retries", error),
        }
        self.pump(shared, key);
    }
}

fn has_untried(cx: &mut Context<'_>, partitions: &[Partition], group: &str) -> Step<bool> {
    let answers = cx.each(partitions, |cx, partition| {
        let query = query::Untried { topic: partition.name(), group: group.to_owned() };
        Ok(topics::ask_as(cx, partition.group, Freshness::Stale, query)?
            .1
            .is_some_and(|has_untried| *has_untried))
    })?;
    Ok(answers.contains(&true))
}
