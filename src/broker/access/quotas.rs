//! Enforces the quotas that each broker counts by itself, on calls and on the occurrences of schedules.

use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::catalog::access::{Action, Identity, Quota};
use chronon_db::events::RecurringView;
use chronon_db::model::Retention;

use super::check::{Principal, Viewer};
use crate::api::{Budget, Refused, Request};
use crate::records::ProducedBatch;
use crate::report::Report;
use crate::shared::{Shared, Usage, Usages};
use crate::units::{u64_of, usize_of};

/// The occurrences that the owner of a schedule can pay for now.
#[derive(Clone, Debug)]
pub(crate) enum Allowance {
    /// This many, whether they are due or not.
    Ahead(usize),
    /// This many that are due. Under a tight quota, those of the distant future would crowd out the present ones.
    Due(usize),
    /// None, for this reason.
    Spent(String),
}

/// The usage of one identity at the present time.
struct Account<'a> {
    shared: &'a Shared,
    holder: Principal<'a>,
    usage: &'a mut Usage,
}

/// A quota that is used up.
struct Shortage {
    why: String,
    retry_after: Duration,
}

/// Charges a call, or refuses it without a charge.
pub(super) fn charge(
    shared: &Shared,
    usages: &mut Usages,
    caller: Principal<'_>,
    request: &Request,
) -> Result<(), Refused> {
    if caller.identity.quota == Quota::default() {
        return Ok(());
    }
    Ok(Account::open(shared, usages, caller).charge_call(request)?)
}

/// Returns up to `wanted` occurrences of `bytes` each that a schedule may publish now.
pub(crate) fn allowance(
    shared: &mut Shared,
    owner: &String,
    schedule: &RecurringView,
    wanted: usize,
    bytes: usize,
) -> Allowance {
    let allowance = with_account(shared, owner, |mut account| {
        if let Err(shortage) = account.check_pending(1).and_then(|()| account.take_turn(schedule)) {
            return Allowance::Spent(shortage.why);
        }
        let quota = account.usage.quota;
        let now = account.shared.now();
        let mut bucket = account.usage.bytes;
        let mut count = 0;
        while count < wanted && bucket.wait(now).is_none() {
            bucket.charge(now, u64_of(bytes), occurrence_rate(quota));
            count += 1;
        }
        let has_bytes = quota.bytes_per_s == 0 || u64_of(wanted * bytes) <= quota.bytes_per_s / 2;
        let has_room = quota.pending_events == 0
            || account.pending_events() + u64_of(wanted) <= quota.pending_events / 2;
        if !has_bytes || !has_room {
            return Allowance::Due(count);
        }
        // Many schedules may be planned before the next survey.
        account.usage.pending.1 += u64_of(count);
        Allowance::Ahead(count)
    });
    allowance.unwrap_or(Allowance::Ahead(wanted))
}

/// Charges a plan that keeps to its [`allowance`].
pub(crate) fn charge_plan(shared: &mut Shared, owner: &String, bytes: usize) {
    with_account(shared, owner, |mut account| account.charge_occurrences(bytes));
}

/// Returns the most occurrences of `bytes` each that the caller's quotas allow in one call, if it is a tenant.
pub(crate) fn burst_max(viewer: &Viewer, bytes: usize) -> Option<usize> {
    let quota = viewer.tenant()?.1.quota;
    let affordable = (occurrence_rate(quota).saturating_mul(BURST_SECONDS) / u64_of(bytes)).max(1);
    Some(usize_of(if quota.pending_events > 0 { affordable.min(quota.pending_events) } else { affordable }))
}

/// Charges all occurrences of a call before it publishes any, or refuses it without a charge.
pub(crate) fn charge_burst(
    shared: &mut Shared,
    viewer: &Viewer,
    count: usize,
    bytes: usize,
) -> Result<(), Refused> {
    let Some((name, _)) = viewer.tenant() else { return Ok(()) };
    let charged = with_account(shared, name, |mut account| -> Result<(), Shortage> {
        account.check_occurrences(u64_of(count))?;
        account.charge_occurrences(count * bytes);
        Ok(())
    });
    let Some(Err(shortage)) = charged else { return Ok(()) };
    shared.scheduler.report(Report::AccessRefused { reason: "quota" });
    Err(shortage.into())
}

/// Forgets the deleted identities whose schedules owe nothing.
pub(super) fn prune(shared: &mut Shared) {
    let now = shared.now();
    let identities = shared.access.state.identities();
    shared.usages.retain(|name, usage| {
        identities.contains_key(name) || (usage.quota == Quota::default() && !usage.bytes.is_full(now))
    });
}

/// Runs `action` on the account that pays for an identity's occurrences, unless they are free.
fn with_account<T>(shared: &mut Shared, name: &String, action: impl FnOnce(Account<'_>) -> T) -> Option<T> {
    shared.with_usages(|shared, usages| {
        // The schedules of a deleted identity go on, with the default share.
        let deleted = Identity::default();
        let identity = shared.access.state.identities().get(name).unwrap_or(&deleted);
        if !shared.access.state.is_enabled() || identity.is_admin || shared.dev_clock.is_advancing {
            return None;
        }
        Some(action(Account::open(shared, usages, Principal { name, identity })))
    })
}

fn occurrence_rate(quota: Quota) -> u64 {
    if quota.bytes_per_s > 0 { quota.bytes_per_s } else { OCCURRENCE_BYTES_PER_S }
}

impl<'a> Account<'a> {
    fn open(shared: &'a Shared, usages: &'a mut Usages, holder: Principal<'a>) -> Self {
        let quota = holder.identity.quota;
        let usage = usages.entry(holder.name.clone()).or_default();
        if std::mem::replace(&mut usage.quota, quota) != quota {
            (usage.requests, usage.bytes) = Default::default();
        }
        Self { shared, holder, usage }
    }

    fn charge_call(&mut self, request: &Request) -> Result<(), Shortage> {
        let quota = self.usage.quota;
        let now = self.shared.now();
        if let Request::Authorize(call) = request
            && quota.connections > 0
            && !self.usage.connections.contains(&call.connection)
        {
            if u64_of(self.usage.connections.len()) >= quota.connections {
                return Err(self.shortage(quota.connections, "connections to this node", CONNECTION_RETRY));
            }
            self.usage.connections.insert(call.connection);
        }
        let published = match request.budget() {
            Budget::Free => return Ok(()),
            Budget::Counted | Budget::Acks(_) => None,
            // The call pays for them once it has read their template.
            Budget::Occurrences => Some(0),
            Budget::Events(bytes) | Budget::StreamedEvents(bytes) => Some(bytes),
        };
        if let Some(wait) = self.usage.requests.wait(now) {
            return Err(self.shortage(quota.requests_per_s, "requests a second", wait));
        }
        if let Some(bytes) = published {
            self.check_bytes(quota.bytes_per_s)?;
            // A cancel must get through, or a Kafka client could not return below its quota.
            if !matches!(request, Request::Produce(call) if call.batches.iter().all(ProducedBatch::has_only_changes))
            {
                self.check_pending(1)?;
            }
            self.usage.bytes.charge(now, u64_of(bytes), quota.bytes_per_s);
        }
        self.usage.requests.charge(now, 1, quota.requests_per_s);
        Ok(())
    }

    /// Lets each of the holder's schedules plan once before any plans again, while they compete for its bytes.
    fn take_turn(&mut self, schedule: &RecurringView) -> Result<(), Shortage> {
        let now = self.shared.now();
        let rate = occurrence_rate(self.usage.quota);
        let key = (schedule.topic.clone(), schedule.name.clone());
        let was_served = self.usage.served_schedules.contains(&key);
        if let Err(shortage) = self.check_bytes(rate) {
            if !was_served {
                self.usage.yield_until = now + TURN_WAIT;
            }
            return Err(shortage);
        }
        if now >= self.usage.yield_until {
            self.usage.served_schedules = SortedSet::new();
        } else if was_served {
            return Err(self.shortage(rate, "bytes a second", TURN_WAIT));
        }
        self.usage.served_schedules.insert(key);
        Ok(())
    }

    fn check_occurrences(&mut self, count: u64) -> Result<(), Shortage> {
        self.check_bytes(occurrence_rate(self.usage.quota))?;
        self.check_pending(count)
    }

    fn charge_occurrences(&mut self, bytes: usize) {
        self.usage.bytes.charge(self.shared.now(), u64_of(bytes), occurrence_rate(self.usage.quota));
    }

    fn check_bytes(&self, per_s: u64) -> Result<(), Shortage> {
        match self.usage.bytes.wait(self.shared.now()) {
            Some(wait) if per_s > 0 => Err(self.shortage(per_s, "bytes a second", wait)),
            _ => Ok(()),
        }
    }

    fn check_pending(&mut self, added: u64) -> Result<(), Shortage> {
        let max = self.usage.quota.pending_events;
        if max > 0 && self.pending_events() + added > max {
            return Err(self.shortage(max, "pending events", self.shared.config.timeouts.survey));
        }
        Ok(())
    }

    /// Returns the pending events in the holder's topics, as of the last survey.
    fn pending_events(&mut self) -> u64 {
        let (number, groups) = &self.shared.survey;
        if self.usage.pending.0 != *number {
            let identity = self.holder.identity;
            let partitions = groups.iter().flat_map(|group| group.partitions.iter());
            let counts = partitions.filter(|(name, _)| identity.may(Action::Publish, &name.topic, None)).map(
                |(_, view)| {
                    // The records of a log without native consumers wait for nobody.
                    let is_log = view.config.retention == Retention::Log && view.groups.is_empty();
                    view.scheduled + if is_log { 0 } else { view.ready }
                },
            );
            self.usage.pending = (*number, counts.sum());
        }
        self.usage.pending.1
    }

    fn shortage(&self, max: u64, unit: &str, retry_after: Duration) -> Shortage {
        let why = format!("identity {} has reached its quota of {max} {unit}", self.holder.name);
        Shortage { why, retry_after }
    }
}

impl From<Shortage> for Refused {
    fn from(Shortage { why, retry_after }: Shortage) -> Self {
        Self::OverQuota { why, retry_after }
    }
}

/// The broker cannot know when another connection closes, so this is only advice.
const CONNECTION_RETRY: Duration = Duration::from_secs(1);
/// The default share of the schedules and backfills of an identity without a quota of bytes.
const OCCURRENCE_BYTES_PER_S: u64 = 8 << 20;
/// A waiting schedule asks again within this time. The bucket keeps the bytes that it earns meanwhile.
const TURN_WAIT: Duration = Duration::from_secs(1);
/// One backfill may spend the bytes of this many seconds.
const BURST_SECONDS: u64 = 10;
