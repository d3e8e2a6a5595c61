//! Divides an endpoint's rate among the nodes, without a write.
//!
//! A node's *base share* follows from the number of partitions that it leads. A node whose deliveries wait
//! for the rate reads the endpoint's consumer group in every partition. The partitions with a backlog then
//! divide the whole rate equally, and pause for the posts that the other partitions have made meanwhile.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::Endpoint;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::{EventsQuery, EventsView};

use crate::api::internal::Partition;
use crate::task::{Context, Step};
use crate::topics;
use crate::units::{duration, u32_of, u64_of};

/// One node's knowledge of the demand for an endpoint's rate.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares {
    /// The ids of the partitions that this node leads, and the number of all partitions.
    led: Vec<i32>,
    partitions: usize,
    survey: Option<Arc<Survey>>,
    is_surveying: bool,
    surveys_at: Duration,
}

/// The demand in each partition that has answered.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    began_at: Duration,
    demands: SortedMap<i32, Demand>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Demand {
    has_backlog: bool,
    /// The deliveries that have ended so far, and those that wait for a retry.
    finished: u64,
    resting: u64,
}

impl Survey {
    pub(super) fn read(
        cx: &mut Context<'_>,
        partitions: &[Partition],
        endpoint: &Endpoint,
    ) -> Step<Arc<Self>> {
        let began_at = cx.now()?;
        let views = topics::prompt_views(cx, partitions, |topic| EventsQuery::Partition { topic })?;
        let name = endpoint.group();
        // The base share of a partition posts this many before the next survey.
        let few = ((INTERVAL * endpoint.rate).as_secs() / u64_of(partitions.len())).max(1);
        let demand = |view: &EventsView| {
            let EventsView::Partition(view) = view else { return Demand::default() };
            let Some(group) = view.groups.iter().find(|group| group.name == name) else {
                return Demand::default();
            };
            Demand {
                has_backlog: group.open > 0 && group.lag.saturating_sub(group.resting) > few,
                finished: view.next_seq.saturating_sub(group.lag),
                resting: group.resting,
            }
        };
        let answers = partitions.iter().zip(views.iter());
        let demands =
            answers.filter_map(|(partition, view)| Some((partition.id, demand(view.as_ref().ok()?))));
        Ok(Arc::new(Self { began_at, demands: demands.collect() }))
    }
}

impl Shares {
    pub(super) fn set_partitions(&mut self, led: Vec<i32>, partitions: usize) {
        self.led = led;
        self.partitions = partitions;
    }

    /// Returns this node's fraction of the rate, as its numerator and denominator.
    pub(super) fn fraction(&self, now: Duration) -> (usize, usize) {
        let base = (self.led.len(), self.partitions);
        let Some(survey) = self.survey.as_ref().filter(|survey| self.is_surveying || survey.is_recent(now))
        else {
            return base;
        };
        let backlogs = self.backlogs(survey);
        if backlogs == 0 {
            return base;
        }
        // A partition that has not answered, or not lately, may have a backlog.
        let is_valid = now < survey.began_at + VALID_FOR;
        let is_quiet =
            |(id, demand): &(&i32, &Demand)| !demand.has_backlog && (is_valid || self.led.contains(id));
        let quiet = survey.demands.iter().filter(is_quiet).count();
        (backlogs, self.partitions.saturating_sub(quiet).max(backlogs))
    }

    /// Returns true if a node whose deliveries wait is to begin a survey now.
    pub(super) fn begin_survey(&mut self, now: Duration) -> bool {
        let is_due = !self.is_surveying && now >= self.surveys_at && self.led.len() < self.partitions;
        if is_due {
            self.survey.take_if(|survey| !survey.is_recent(now));
            self.is_surveying = true;
            self.surveys_at = now + INTERVAL;
        }
        is_due
    }

    /// Records a survey. Returns the pause that makes up for the posts of other nodes' quiet partitions.
    pub(super) fn end_survey(&mut self, survey: Arc<Survey>, endpoint: &Endpoint) -> Duration {
        self.is_surveying = false;
        let previous = self.survey.replace(Arc::clone(&survey));
        let Some(previous) = previous.filter(|_| self.backlogs(&survey) > 0 && endpoint.rate > 0) else {
            return Duration::ZERO;
        };
        let elapsed = survey.began_at.saturating_sub(previous.began_at);
        let post_time = Duration::from_secs(1) / endpoint.rate;
        let time_of = |posts: u64| post_time.saturating_mul(u32::try_from(posts).unwrap_or(u32::MAX));
        let mut pause = Duration::ZERO;
        for (id, before) in previous.demands.iter().filter(|(id, _)| !self.led.contains(id)) {
            let Some(after) = survey.demands.get(id).filter(|_| !before.has_backlog) else { continue };
            // No counter shows a failed post, so each resting delivery counts as one for each shortest backoff.
            let backoff_nanos = duration(endpoint.rest).as_nanos().max(1);
            let retry_nanos = time_of(after.resting).as_nanos() * elapsed.as_nanos() / backoff_nanos;
            let retry_time = Duration::from_nanos(u64::try_from(retry_nanos).unwrap_or(u64::MAX));
            pause += time_of(after.finished.saturating_sub(before.finished));
            pause += retry_time.min(elapsed / u32_of(self.partitions));
        }
        // A seek or an expiry finishes deliveries without a post.
        pause.min(elapsed + post_time)
    }

    fn backlogs(&self, survey: &Survey) -> usize {
        self.led.iter().filter(|id| survey.demands.get(*id).is_some_and(|demand| demand.has_backlog)).count()
    }
}

impl Survey {
    fn is_recent(&self, now: Duration) -> bool {
        now < self.began_at + 2 * VALID_FOR
    }
}

const INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a partition is taken to stay quiet. It bounds the burst when one does not.
const VALID_FOR: Duration = Duration::from_secs(1);
