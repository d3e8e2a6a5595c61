//! The state that all parts of the broker use: the router, the caches and the memory budget.

mod access;
mod bucket;
mod catalog;
mod grant_size;
mod heartbeats;
mod map;
mod payloads;
mod prompt_claims;
mod read_ahead;
mod responses;
mod usage;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, Nanos, NodeId, Timestamp};
use chronon_db::coordinator::Listeners;
use chronon_db::events::{Delivery, Published};
use chronon_db::model::PartitionName;

use crate::api::{Acknowledgement, CallId, Partition, Refused};
use crate::config::Config;
use crate::io::{Effect, LocalStatus, Zone};
use crate::report::{GroupSurvey, Holdings, Report};
use crate::router::Router;
use crate::scheduler::{Outcome, Scheduler, Waiter};
use crate::shared::heartbeats::Heartbeats;
use crate::trace_context::Traced;
pub(crate) use access::{AccessCopy, AccessUse};
pub(crate) use bucket::Bucket;
pub(crate) use catalog::{Catalog, Placement};
pub(crate) use grant_size::{DeliverySize, count_to_ask};
use map::MapCopy;
pub(crate) use payloads::{CachedEntry, PayloadCache, UPCOMING_MAX};
use prompt_claims::PromptClaims;
use read_ahead::ReadAhead;
pub(crate) use responses::Responses;
pub(crate) use usage::{Footprint, Reservation, Usage, Usages};

/// The state that all parts of the broker use.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    pub config: Arc<Config>,
    pub placement: Placement,
    pub placed: MapCopy,
    pub scheduler: Scheduler,
    pub router: Router,
    pub status: LocalStatus,
    pub catalog: Catalog,
    pub access: AccessCopy,
    pub usages: Usages,
    /// The growth of tenants' topics that is under way, by topic. The cluster's room for topics bounds it.
    pub reservations: SortedMap<String, Reservation>,
    /// The number of surveys of the local partitions so far, and the last one.
    pub survey: (u64, Arc<Vec<GroupSurvey>>),
    pub payloads: PayloadCache,
    pub read_ahead: ReadAhead,
    pub responses: Responses,
    pub zones: Zones,
    /// The bytes of published events that are not committed yet.
    pub publish_bytes: usize,
    /// The groups that are known to have the newest schema.
    pub upgraded_groups: SortedSet<GroupId>,
    /// The last known ack timeout of the groups that workers claim from, by partition and name.
    pub ack_timeouts: SortedMap<(i32, String), Nanos>,
    /// The size of their last deliveries, if an answer has room for fewer than a claim wanted.
    pub large_deliveries: SortedMap<(i32, String), DeliverySize>,
    pub prompt_claims: PromptClaims,
    /// The topics and names of the endpoints that calls are changing.
    pub changing_endpoints: SortedSet<(String, String)>,
    /// The partitions and names of the schedules that planners have passed over, because they have to move.
    pub moving_schedules: VecDeque<(Partition, String)>,
    pub dev_clock: DevClock,
    /// The last time at which each node was reachable or new. Empty without a `kafka_address`.
    pub reached_at: SortedMap<NodeId, Duration>,
    /// The deliveries that transactions have taken over in this step, for their subscriptions' windows.
    pub staged_acks: Vec<Acknowledgement>,
    /// The host and port at which Kafka clients reach this node.
    pub kafka_address: Option<(String, u16)>,
    pub kafka_listeners: Listeners,
    pub heartbeats: Heartbeats,
}

/// The state that only a development node has, for advancing its clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct DevClock {
    pub is_advancing: bool,
    /// The last time at which a plan of a schedule was committed.
    pub planned_at: Duration,
    /// The topics and consumer groups of the claims that wait for events. Some may have ended.
    pub claims: SortedMap<CallId, Vec<(PartitionName, String)>>,
    /// The numbers of the feeds whose members are joining their groups. The groups do not show them yet.
    pub joining: SortedSet<u64>,
}

/// A cache of the driver's time zone table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Zones {
    /// The name and version of the table.
    pub table: Arc<str>,
    loaded: SortedMap<String, Zone>,
    waiters: SortedMap<String, Vec<Waiter>>,
}

impl Shared {
    /// Returns `None` if the cluster has no catalog or no event groups.
    pub(crate) fn new(config: Config, entropy: [u8; 32]) -> Option<Self> {
        let config = Arc::new(config);
        let mut scheduler = Scheduler::new(entropy);
        scheduler.ahead = config.clock_ahead.unwrap_or_default();
        Some(Self {
            placement: Placement::new(&config)?,
            placed: MapCopy::default(),
            scheduler,
            router: Router::new(Arc::clone(&config)),
            status: LocalStatus::default(),
            catalog: Catalog::default(),
            access: AccessCopy::default(),
            usages: Usages::new(),
            reservations: SortedMap::new(),
            survey: Default::default(),
            payloads: PayloadCache::new(config.buffers.cache),
            read_ahead: ReadAhead::default(),
            responses: Responses::new(&config),
            zones: Zones::default(),
            publish_bytes: 0,
            upgraded_groups: SortedSet::new(),
            ack_timeouts: SortedMap::new(),
            large_deliveries: SortedMap::new(),
            prompt_claims: PromptClaims::default(),
            changing_endpoints: SortedSet::new(),
            moving_schedules: VecDeque::new(),
            dev_clock: DevClock::default(),
            staged_acks: Vec::new(),
            reached_at: SortedMap::new(),
            kafka_address: None,
            kafka_listeners: Listeners::new(),
            heartbeats: Heartbeats::default(),
            config,
        })
    }

    pub(crate) fn now(&self) -> Duration {
        self.scheduler.now
    }

    /// Empties the caches of the groups' logs and states.
    pub(crate) fn forget_logs(&mut self) {
        self.catalog = Catalog::default();
        self.payloads = PayloadCache::new(self.config.buffers.cache);
        self.read_ahead.runs.clear();
        self.upgraded_groups = SortedSet::new();
        self.placed.forget_catalog_op();
        self.router.forget_logs();
    }

    /// Lends out the usages, so that `action` can charge them while it borrows the access state.
    pub(crate) fn with_usages<T>(&mut self, action: impl FnOnce(&mut Self, &mut Usages) -> T) -> T {
        let mut usages = std::mem::take(&mut self.usages);
        let result = action(self, &mut usages);
        assert!(self.usages.is_empty(), "only the borrower charges the usages");
        self.usages = usages;
        result
    }

    /// Charges a publish to the budget. One larger than the whole share is admitted if it is alone.
    pub(crate) fn admit_publish(&mut self, bytes: usize) -> Result<(), Refused> {
        let max = self.config.buffers.publishes;
        if self.publish_bytes > 0 && self.publish_bytes + bytes > max {
            return Err(Refused::Overloaded(format!(
                "this node has reached its limit of {} MiB of unacknowledged events; publish again later",
                max >> 20
            )));
        }
        self.publish_bytes += bytes;
        Ok(())
    }

    /// Records a claim that waits for events, so that an advance of the clock waits for its worker.
    pub(crate) fn note_claim(&mut self, call: CallId, groups: impl Iterator<Item = (PartitionName, String)>) {
        self.dev_clock.claims.retain(|call, _| self.responses.is_open(*call));
        self.dev_clock.claims.insert(call, groups.collect());
    }

    /// Reports a failure that a retry or a timeout makes up for.
    pub(crate) fn report_retry(&mut self, action: &'static str, error: Refused) {
        self.scheduler.report(Report::Retrying { action, error });
    }

    /// Reports the result for a published event of a sampled trace.
    pub(crate) fn report_publish(&mut self, traced: Traced, partition: &Partition, result: &Published) {
        let traced = Box::new(traced);
        let partition = partition.clone();
        let published = result.clone();
        self.scheduler.report(Report::TracedPublish { traced, partition, published });
    }

    /// Reports that an event was handed to a consumer. Its lateness counts from its due time or its
    /// acceptance, whichever is later.
    pub(crate) fn report_delivery(
        &mut self,
        (partition, group): (&Partition, &str),
        delivery: &Delivery,
        accepted: Timestamp,
        traced: Option<Traced>,
    ) {
        let due = Duration::from_millis(u64::try_from(delivery.due_ms).unwrap_or_default());
        let late = self.scheduler.wall.saturating_sub(due.max(Duration::from_nanos(accepted.as_nanos())));
        let attempt = delivery.attempt;
        match self.scheduler.effects.last_mut() {
            Some(Effect::Report(Report::Delivered { attempt: last_attempt, late: last_late, count }))
                if *last_attempt == attempt && *last_late == late =>
            {
                *count += 1
            }
            _ => self.scheduler.report(Report::Delivered { attempt, late, count: 1 }),
        }
        if let Some(traced) = traced.map(Box::new) {
            let partition = partition.clone();
            let group = group.to_owned();
            self.scheduler.report(Report::TracedDelivery { traced, partition, group, attempt });
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        let own = vec![
            ("bytes of publishes", self.publish_bytes),
            ("cached topics", self.catalog.topics().count()),
            ("changing endpoints", self.changing_endpoints.len()),
            ("claim commands", self.prompt_claims.len()),
            ("moving schedules", self.moving_schedules.len()),
            ("runs to read ahead", self.read_ahead.runs.len()),
            ("staged acknowledgements", self.staged_acks.len()),
        ];
        [own, self.router.holdings(), self.responses.holdings()].concat()
    }
}

impl Zones {
    /// Wakes `waiter` with a zone, which the driver loads unless it is cached.
    pub(crate) fn load(&mut self, scheduler: &mut Scheduler, waiter: Waiter, name: &str) {
        if let Some(zone) = self.loaded.get(name) {
            return scheduler.wake(waiter, Outcome::Zone(zone.clone()));
        }
        let waiters = self.waiters.entry(name.to_owned()).or_default();
        waiters.push(waiter);
        if waiters.len() == 1 {
            scheduler.effects.push(Effect::LoadZone { name: name.to_owned() });
        }
    }

    pub(crate) fn on_loaded(&mut self, scheduler: &mut Scheduler, name: String, zone: Zone) {
        for waiter in self.waiters.remove(&name).into_iter().flatten() {
            scheduler.wake(waiter, Outcome::Zone(zone.clone()));
        }
        if self.loaded.len() >= ZONES_MAX {
            self.loaded.clear();
        }
        self.loaded.insert(name, zone);
    }

    pub(crate) fn set_table(&mut self, table: &str) {
        self.table = table.into();
        self.loaded.clear();
    }
}

/// The number of cached zones. Clients choose the names, so unknown ones count too.
const ZONES_MAX: usize = 1024;
