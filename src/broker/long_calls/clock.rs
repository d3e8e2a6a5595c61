//! Advances the time of a development node, so that everything happens as if that time had passed.
//!
//! The clock jumps from one timer to the next. After each jump the broker waits until the timers
//! have fired, the schedules are planned, and the endpoints and connected consumers have settled what
//! became due. Events therefore arrive in the order of their due times, whatever their topics.
//!
//! A consumer group that makes no progress is left behind for the rest of the call, and the clock no
//! longer stops at its timeouts and backoffs. The leases of members expire at each long jump, and
//! their brokers attach them again.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Freshness;
use chronon_core::types::Timestamp;
use chronon_db::events::{Activity, query};
use chronon_db::model::PartitionName;

use crate::api::{AdvanceClock, ClusterTime, Field, Refused};
use crate::shared::Shared;
use crate::task::{Context, Next, Step};
use crate::units::duration;
use crate::{recurrence, topics};

/// A partition and one of its consumer groups.
type Consumers = (PartitionName, String);

/// The progress of one call.
#[derive(Clone, Default)]
struct Advance {
    remaining: Duration,
    jumps: u32,
    /// The groups that have had a consumer or an endpoint during the call, and the time that each
    /// gets to make progress.
    served: SortedMap<Consumers, Duration>,
    left_behind: SortedSet<Consumers>,
    /// The state of each consensus group at the last reading.
    seen: Arc<Vec<Activity>>,
    /// The monotonic times of the last jump, and of the last change of `seen`.
    jumped_at: Duration,
    changed_at: Duration,
}

pub(crate) fn cluster_time(cx: &mut Context<'_>) -> Step<ClusterTime> {
    cx.once(|Shared { scheduler, config, .. }| ClusterTime {
        now_ms: scheduler.wall_ms(),
        ahead: scheduler.ahead,
        can_advance: config.clock_ahead.is_some(),
    })
}

pub(crate) fn advance_clock(
    cx: &mut Context<'_>,
    AdvanceClock { by, patience }: &AdvanceClock,
) -> Step<ClusterTime> {
    cx.once(|shared| check(shared, *by))??;
    let patience = patience.unwrap_or(CONSUMER_PATIENCE);
    if !PATIENCES.contains(&patience) {
        let why = "patience must be 100 ms to 10 minutes".to_owned();
        return Err(Refused::invalid_field(Field::Named("patience"), why).into());
    }
    let groups = cx.once(|shared| shared.event_groups())?;
    let now = cx.now()?;
    let start = Advance { remaining: *by, jumped_at: now, changed_at: now, ..Advance::default() };
    cx.repeat(start, |cx, advance| {
        let ignored = advance.left_behind.iter().cloned().collect();
        let query = query::Activity { ignored };
        // A subscription opens before its member has joined, and a reading that begins earlier may lack it.
        let was_joining = cx.once(|shared| has_joining_member(shared))?;
        let seen = cx.each(&groups, |cx, group| {
            topics::ask_group(cx, *group, Freshness::Linearizable, query.clone()).map(Arc::unwrap_or_clone)
        })?;
        let is_joining = was_joining || cx.once(|shared| has_joining_member(shared))?;
        let (now, wall, served) =
            cx.once(|shared| (shared.now(), shared.scheduler.wall, served(shared, &seen, patience)))?;
        advance.served.extend(served);
        advance.changed_at = advance.changed_at.max(cx.once(|shared| shared.dev_clock.planned_at)?);
        // The groups are read in turn, so an event may pass between them during one reading.
        if std::mem::replace(&mut advance.seen, seen) != advance.seen {
            advance.changed_at = now;
        } else if !is_joining && !advance.is_busy(now, wall) {
            if advance.remaining.is_zero() {
                return Ok(Next::Done);
            }
            if advance.jumps == JUMPS_MAX {
                return Err(stopped(cx, &format!("the limit of {JUMPS_MAX} timers in one call"))?.into());
            }
            let timers = advance.seen.iter().filter_map(|of| of.first_event_timer).map(since_1970);
            let jump = timers.map(|at| at.saturating_sub(wall)).fold(advance.remaining, Duration::min);
            cx.once(|shared| shared.scheduler.advance(jump))?;
            advance.remaining -= jump;
            advance.jumps += 1;
            advance.seen = Arc::default();
            advance.jumped_at = now;
        } else if now >= advance.jumped_at + STOP_MAX + patience.saturating_sub(CONSUMER_PATIENCE) {
            return Err(stopped(cx, "a minute in which the cluster did not become idle")?.into());
        } else {
            cx.sleep(PAUSE)?;
        }
        Ok(Next::Again)
    })?;
    cluster_time(cx)
}

impl Advance {
    /// Returns true if the clock must wait. Leaves behind the groups that have had their time.
    fn is_busy(&mut self, now: Duration, wall: Duration) -> bool {
        let is_due = |at: Timestamp| since_1970(at) <= wall;
        let mut is_busy = self.seen.iter().any(|of| of.first_timer.is_some_and(is_due));
        let before = self.left_behind.len();
        // A schedule that cannot be planned must not hold the clock.
        is_busy |= now < self.changed_at + CONSUMER_PATIENCE && self.seen.iter().any(|of| of.needs_plan);
        for group in self.seen.iter().flat_map(|of| &of.groups) {
            let consumers = (group.topic.clone(), group.group.clone());
            let patience = self.served.get(&consumers).filter(|_| !self.left_behind.contains(&consumers));
            match patience.filter(|_| group.open > 0 || group.has_buffered) {
                Some(patience) if now < self.changed_at + *patience => is_busy = true,
                Some(_) => _ = self.left_behind.insert(consumers),
                None => {}
            }
        }
        // The timers of the last reading still include those of the groups that were just added.
        is_busy || self.left_behind.len() > before
    }
}

fn check(shared: &Shared, by: Duration) -> Result<(), Refused> {
    let why = if shared.config.clock_ahead.is_none() {
        "only a node that runs with `serve --dev` can advance its clock, because the cluster's time never goes back"
    } else if shared.status.report.groups.iter().any(|group| group.members.len() > 1) {
        "the clock cannot be advanced, because this development node has been given further nodes"
    } else if shared.scheduler.ahead.saturating_add(by) > AHEAD_MAX {
        "the clock can be advanced by 100 years in all; give a shorter span, or start with a new data directory"
    } else {
        return Ok(());
    };
    Err(Refused::invalid(why.to_owned()))
}

fn has_joining_member(shared: &Shared) -> bool {
    !shared.dev_clock.joining.is_empty()
}

/// Returns the consumer groups that have an endpoint, a subscriber or a waiting worker.
fn served(shared: &Shared, seen: &[Activity], patience: Duration) -> Vec<(Consumers, Duration)> {
    let claims = shared.dev_clock.claims.iter().filter(|(call, _)| shared.responses.is_open(**call));
    let claimed = claims.flat_map(|(_, groups)| groups).map(|consumers| (consumers.clone(), patience));
    let pushed = seen.iter().flat_map(|of| &of.groups).filter_map(|of| {
        let mut endpoints =
            shared.catalog.get(&of.topic.topic).into_iter().flat_map(|known| &known.topic.endpoints);
        let posting = endpoints.find(|endpoint| endpoint.group() == of.group).map(|it| duration(it.timeout));
        let work = posting.or(of.has_subscriber.then_some(Duration::ZERO))?;
        Some(((of.topic.clone(), of.group.clone()), work + patience))
    });
    claimed.chain(pushed).collect()
}

fn stopped(cx: &mut Context<'_>, after: &str) -> Step<Refused> {
    let at = recurrence::label(cx.wall_ms()?);
    Ok(Refused::invalid(format!("the clock stopped at {at}, after {after}; advance it again for the rest")))
}

fn since_1970(at: Timestamp) -> Duration {
    Duration::from_nanos(at.as_nanos())
}

const AHEAD_MAX: Duration = Duration::from_secs(36_525 * 24 * 3600);
const JUMPS_MAX: u32 = 100_000;
/// The time that a consumer gets to settle or take its next delivery, by default.
const CONSUMER_PATIENCE: Duration = Duration::from_secs(2);
const PATIENCES: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(600);
/// The longest wait at one timer, with the default patience.
const STOP_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(1);
