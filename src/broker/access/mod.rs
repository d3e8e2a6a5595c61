//! Access control: the one check that every call passes before the broker serves it.
//!
//! The broker judges calls by its copy of the catalog's access state, which it refreshes with
//! linearizable reads. Until the cluster's first access command, the local replica is enough.
//!
//! * A call is accepted only by a copy that was current less than `access_age_max` ago.
//! * A call is refused only after a read that began after its arrival, so a new token or right works
//!   on every node at once. Until then the call waits, and calls that wait keep their order.
//! * A call that can stay open is judged again whenever the copy or the time moves on.

mod audit;
mod check;
mod growth;
mod monitor;
mod quotas;
mod refresh;
mod shares;
mod successors;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::time::Duration;

use crate::api::{CallId, Credential, Refused, Request};
use crate::io::Effect;
use crate::report::Holdings;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::{AccessUse, Shared, Usages};
use crate::task::{Context, Tasks};
use crate::topics;
use audit::Audit;
pub(crate) use check::Viewer;
use check::{authenticate, check, names_unknown_partition, stale, wall_time};
use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::node::Role;
pub(crate) use growth::{check_growth, reserve_growth};
pub(crate) use monitor::check_monitor;
pub(crate) use quotas::{Allowance, allowance, burst_max, charge_burst, charge_plan};
pub(crate) use refresh::refresh;
use shares::Shares;
pub(crate) use shares::{ADMIN_RESERVE, Reserve};
use successors::Successors;

/// The state of a broker's access control.
#[derive(Clone)]
pub(crate) struct Guard {
    tasks: Tasks<Read>,
    is_reading: bool,
    /// The earliest time of the next read of the local replica, or `None` while one runs.
    check_due: Option<Duration>,
    /// The time of the next periodic read.
    read_due: Duration,
    /// The calls that arrived below this number have had their read.
    read_below: u64,
    /// The number of calls that have had to wait.
    arrivals: u64,
    waiting: SortedMap<CallId, Waiting>,
    /// The number of reads that had completed when the waiting calls were last judged.
    judged_reads: u64,
    /// The calls that can stay open. It also holds ended ones, until it has `open_max` entries.
    open: SortedMap<CallId, (Credential, Request)>,
    open_max: usize,
    /// The revision by which the open calls were last judged.
    reviewed_revision: u64,
    review_due: Duration,
    shares: Shares,
    successors: Successors,
    audit: Audit,
}

/// A read that has ended.
#[derive(Clone)]
enum Read {
    /// It covers the calls that arrived below this number.
    Linearizable(Result<u64, Refused>),
    Local(Result<(), Refused>),
}

#[derive(Clone)]
struct Waiting {
    arrival: u64,
    since: Duration,
    /// The part of the budget for publishes that it holds.
    bytes: usize,
    credential: Credential,
    request: Request,
}

/// An open call that has lost its right.
pub(crate) struct Lapsed {
    pub call: CallId,
    pub error: Refused,
    /// True if a consumer is about to resume, at another node or with its next JWT. It must then stay a
    /// member, or the deliveries that it is working on would go to others.
    pub may_resume: bool,
}

impl Guard {
    pub(crate) fn new() -> Self {
        Self {
            tasks: Tasks::new(Owner::Guard),
            is_reading: false,
            check_due: Some(Duration::ZERO),
            read_due: Duration::ZERO,
            read_below: 0,
            arrivals: 0,
            waiting: SortedMap::new(),
            judged_reads: 0,
            open: SortedMap::new(),
            open_max: 0,
            reviewed_revision: 0,
            review_due: Duration::ZERO,
            shares: Shares::default(),
            successors: Successors::default(),
            audit: Audit::default(),
        }
    }

    /// Returns the call if it may be served now. Otherwise the guard answers it, or returns it from
    /// [`Self::release`].
    pub(crate) fn admit(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        credential: Credential,
        request: Request,
    ) -> Option<(Viewer, Request)> {
        if let Ok(viewer) = self.try_accept(shared, call, &credential, &request) {
            return viewer.map(|viewer| (viewer, request));
        }
        let max = shared.config.limits.calls;
        let bytes = request.budget().memory().unwrap_or_default();
        let is_admin = authenticate(shared, &credential).is_ok_and(|caller| caller.identity.is_admin);
        let reserve = if is_admin { ADMIN_RESERVE } else { 0 };
        if self.waiting.len() >= max.saturating_add(reserve) {
            respond(shared, call, Refused::at_limit(max, "calls that wait for the access rules"));
        } else if let Some(Err(full)) = (bytes > 0).then(|| shared.admit_publish(bytes)) {
            respond(shared, call, full);
        } else {
            self.waiting.insert(
                call,
                Waiting { arrival: self.arrivals, since: shared.now(), bytes, credential, request },
            );
            self.arrivals += 1;
            self.read(shared);
        }
        None
    }

    /// Judges the waiting calls again if a read has completed. Returns those that may be served.
    pub(crate) fn release(&mut self, shared: &mut Shared) -> Vec<(CallId, Viewer, Request)> {
        let mut released = Vec::new();
        if std::mem::replace(&mut self.judged_reads, shared.access.reads) == shared.access.reads {
            return released;
        }
        let mut waiting: Vec<_> = std::mem::take(&mut self.waiting).into_iter().collect();
        waiting.order_by_key(|(_, waiting)| waiting.arrival);
        for (call, waiting) in waiting {
            match self.try_accept(shared, call, &waiting.credential, &waiting.request) {
                Ok(viewer) => {
                    shared.publish_bytes -= waiting.bytes;
                    released.extend(viewer.map(|viewer| (call, viewer, waiting.request)));
                }
                Err(error) if waiting.arrival < self.read_below => self.refuse(shared, call, &waiting, error),
                Err(_) => drop(self.waiting.insert(call, waiting)),
            }
        }
        if !self.waiting.is_empty() {
            self.read(shared);
        }
        released
    }

    /// Returns the open calls that have lost their right, which the broker must end.
    pub(crate) fn review(&mut self, shared: &mut Shared) -> Vec<Lapsed> {
        let mut ended = Vec::new();
        let revision = shared.access.state.revision();
        if !shared.access.needs_quorum()
            || (self.reviewed_revision == revision && shared.now() < self.review_due)
        {
            return ended;
        }
        self.reviewed_revision = revision;
        self.review_due = shared.now() + shared.config.timeouts.access_refresh;
        quotas::prune(shared);
        self.open.retain(|call, _| shared.responses.is_open(*call));
        self.shares.clear();
        for (call, (credential, request)) in &self.open {
            let is_job = matches!(
                request,
                Request::Backup(_) | Request::RedriveMatching(_) | Request::CancelMatching(_)
            );
            let extended =
                if is_job { self.successors.extend(credential) } else { Cow::Borrowed(credential) };
            let credential = &*extended;
            match check(shared, credential, request) {
                Ok(caller) => caller.into_iter().for_each(|caller| self.shares.count(caller)),
                Err(error) => {
                    self.audit.refused(shared, credential, request, &error);
                    let may_resume = matches!(
                        (&error, credential),
                        (Refused::Unavailable(_), _) | (Refused::Unauthenticated(_), Credential::Jwt(_))
                    );
                    ended.push(Lapsed { call: *call, error, may_resume });
                }
            }
        }
        ended
    }

    /// Starts a periodic read, and fails the calls that have waited for too long.
    pub(crate) fn on_status(&mut self, shared: &mut Shared) {
        let now = shared.now();
        let timeout = shared.config.timeouts.request;
        if let Some(catalog) = shared.status.group(shared.placement.catalog) {
            let has_left = catalog.is(Role::Outside) && shared.access.current_at.is_some();
            if has_left && !shared.is_placed() && !shared.is_outside() {
                shared.access.note_departure();
            } else {
                shared.access.note_replica(now, catalog.schema, catalog.applied);
            }
        }
        // Under placement a node may have no replica. The map then says whether the copy ages.
        if shared.is_placed() && shared.access.is_active {
            shared.access.usage = AccessUse::Used;
        }
        if shared.access.usage == AccessUse::Unchecked && self.check_due.take_if(|due| now >= *due).is_some()
        {
            self.tasks.spawn(shared, refresh::check_replica, Read::Local);
        }
        growth::prune(shared);
        let late: Vec<_> = self.waiting.remove_where(|_, waiting| now >= waiting.since + timeout).collect();
        late.into_iter().for_each(|(call, waiting)| self.refuse(shared, call, &waiting, stale()));
        let is_due = shared.access.needs_quorum() && now >= self.read_due;
        if is_due || shared.access.current_at.is_none() || !self.waiting.is_empty() {
            self.read(shared);
        }
    }

    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) {
        let result = match self.tasks.resume(shared, waiter, outcome) {
            None => return,
            Some(Read::Linearizable(result)) => {
                self.is_reading = false;
                if let Ok(arrivals) = result {
                    self.read_below = arrivals;
                }
                result.map(drop)
            }
            Some(Read::Local(result)) => {
                self.check_due = Some(shared.now() + shared.config.timeouts.access_refresh);
                result
            }
        };
        if let Err(error) = result {
            shared.report_retry("read the access rules", error);
        }
    }

    /// Handles the departure of a client.
    pub(crate) fn cancel(&mut self, shared: &mut Shared, call: CallId) {
        shared.publish_bytes -= self.waiting.remove(&call).map_or(0, |waiting| waiting.bytes);
        self.audit.cancel(call);
        if let Some((_, Request::WatchCredential(_) | Request::Administer(_))) = self.open.remove(&call) {
            shared.responses.close(&mut shared.scheduler, call);
        }
    }

    /// Completes the audit trail with the responses of this step, and forgets ended calls in
    /// amortized constant time.
    pub(crate) fn end_step(&mut self, shared: &mut Shared) {
        self.audit.note_responses(&mut shared.scheduler);
        if self.open.len() > self.open_max {
            self.open.retain(|call, _| shared.responses.is_open(*call));
            self.open_max = 2 * self.open.len();
        }
    }

    pub(crate) fn holdings(&self) -> Holdings {
        let own = vec![("calls that wait for the access state", self.waiting.len())];
        [own, self.audit.holdings()].concat()
    }

    /// Accepts a call, or answers it and returns `None` if it exceeds a quota. An error is the
    /// verdict of the current copy, and changes nothing.
    fn try_accept(
        &mut self,
        shared: &mut Shared,
        call: CallId,
        credential: &Credential,
        request: &Request,
    ) -> Result<Option<Viewer>, Refused> {
        shared.with_usages(|shared, usages| self.judge(shared, usages, call, credential, request))
    }

    fn judge(
        &mut self,
        shared: &mut Shared,
        usages: &mut Usages,
        call: CallId,
        credential: &Credential,
        request: &Request,
    ) -> Result<Option<Viewer>, Refused> {
        // A restore is a series of calls. Its progress comes from the front end, never from the client.
        let has_begun = matches!(request, Request::Restore(restore) if restore.progress.topics > 0);
        let extended = if has_begun { self.successors.extend(credential) } else { Cow::Borrowed(credential) };
        let credential = &*extended;
        let caller = check(shared, credential, request)?;
        if let (Some(_), Credential::Jwt(claims), Request::DescribeAccess(_)) = (caller, credential, request)
        {
            self.successors.note(wall_time(shared), claims);
        }
        let mut new_topics = growth::Growth::new();
        if let Some(tenant) = caller.filter(|caller| !caller.identity.is_admin) {
            new_topics = growth::first_uses(shared, request);
            growth::judge(shared, tenant, &new_topics)?;
        }
        let can_stay_open = request.span().can_stay_open();
        let charge = |caller| {
            if can_stay_open {
                self.shares.check(shared, caller)?;
            }
            quotas::charge(shared, usages, caller, request)
        };
        if let Some(Err(error)) = caller.map(charge) {
            self.audit.refused(shared, credential, request, &error);
            respond(shared, call, error);
            return Ok(None);
        }
        let record = self.audit.accepted(shared, (call, credential, request), caller);
        let viewer = Viewer::of(caller.filter(|_| has_listing(request)));
        caller.filter(|_| can_stay_open).into_iter().for_each(|caller| self.shares.count(caller));
        record.into_iter().for_each(|record| shared.scheduler.report(record));
        if can_stay_open {
            self.open.insert(call, (credential.clone(), request.clone()));
        }
        growth::reserve(shared, &new_topics);
        Ok(Some(viewer))
    }

    fn refuse(&mut self, shared: &mut Shared, call: CallId, waiting: &Waiting, error: Refused) {
        shared.publish_bytes -= waiting.bytes;
        self.audit.refused(shared, &waiting.credential, &waiting.request, &error);
        respond(shared, call, error);
    }

    /// Starts a read for all calls that wait now, unless one is running.
    fn read(&mut self, shared: &mut Shared) {
        if std::mem::replace(&mut self.is_reading, true) {
            return;
        }
        self.read_due = shared.now() + shared.config.timeouts.access_refresh;
        let needs_topics = self.waiting.values().any(|waiting| {
            names_unknown_partition(shared, &waiting.request)
                || (shared.access.state.is_enabled()
                    && !growth::first_uses(shared, &waiting.request).is_empty())
        });
        let read = move |cx: &mut Context<'_>| {
            if needs_topics {
                topics::list(cx)?;
            }
            refresh(cx)
        };
        let arrivals = self.arrivals;
        self.tasks.spawn(shared, read, move |result| Read::Linearizable(result.map(|_| arrivals)));
    }
}

/// Returns false for the frequent calls, which list nothing and thus need no copy of the identity.
fn has_listing(request: &Request) -> bool {
    !matches!(
        request,
        Request::Publish(_) | Request::PublishBatch(_) | Request::Settle(_) | Request::Authorize(_)
    )
}

fn respond(shared: &mut Shared, call: CallId, error: Refused) {
    shared.scheduler.effects.push(Effect::Respond { call, result: Err(error), bytes: 0 });
}
