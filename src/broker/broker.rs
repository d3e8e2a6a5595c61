//! The broker's entry points: it takes an input, passes it to the part that it concerns, and runs
//! every task that can continue.

use std::sync::Arc;

use chronon_core::types::{Monotonic, Now};
use chronon_db::catalog::access::AccessState;
use chronon_db::placement::Map;

use crate::access::{Guard, Lapsed, Reserve, Viewer, check_monitor};
use crate::api::{CallId, Credential, Item, Refused, Request, Response};
use crate::calls::Calls;
use crate::config::Config;
use crate::consumer::Subscriptions;
use crate::controllers::Controllers;
use crate::drain::{Drain, ServingState};
use crate::io::{Effect, Input, LocalStatus};
use crate::publisher::Publisher;
use crate::scheduler::Owner;
use crate::shared::Shared;
use crate::units::nanos;
use crate::webhooks::Endpoints;

/// The event logic of one node. A clone continues exactly like the original.
#[derive(Clone)]
pub struct Broker {
    shared: Shared,
    drain: Drain,
    is_drained: bool,
    guard: Guard,
    reserve: Reserve,
    calls: Calls,
    publisher: Publisher,
    subscriptions: Subscriptions,
    endpoints: Endpoints,
    controllers: Controllers,
}

/// The error for a cluster that has no use for a broker.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "a broker needs a group of kind `catalog` and one of kind `events`; the groups are chosen by `chronon format`"
)]
pub struct NoEventGroups;

impl Broker {
    /// Creates a broker. `entropy` must differ between all brokers and all their restarts.
    ///
    /// # Errors
    /// [`NoEventGroups`].
    pub fn new(config: Config, entropy: [u8; 32]) -> Result<Self, NoEventGroups> {
        let mut shared = Shared::new(config, entropy).ok_or(NoEventGroups)?;
        Ok(Self {
            drain: Drain::default(),
            is_drained: false,
            guard: Guard::new(),
            reserve: Reserve::default(),
            calls: Calls::new(),
            publisher: Publisher::new(),
            subscriptions: Subscriptions::new(),
            endpoints: Endpoints::start(&mut shared),
            controllers: Controllers::start(&mut shared),
            shared,
        })
    }

    /// Takes one input, and appends the resulting effects.
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.shared.scheduler.set_time(now);
        // After a pause of the process, the input must not feed a stream that has lost its right.
        self.end_forbidden_calls();
        self.take(input);
        self.run_ready_tasks();
        self.enforce_access();
        if *self.drain.state() == ServingState::ShuttingDown
            && self.subscriptions.is_idle()
            && self.endpoints.is_idle()
            && !std::mem::replace(&mut self.is_drained, true)
        {
            self.shared.scheduler.effects.push(Effect::Drained);
        }
        effects.append(&mut self.shared.scheduler.effects);
    }

    /// Returns the time at which the driver must feed [`Input::Timeout`]. It may be in the past.
    pub fn deadline(&self) -> Option<Monotonic> {
        let soonest = self.shared.scheduler.deadline().into_iter().chain(self.shared.router.deadline()).min();
        soonest.map(|at| Monotonic::from_nanos(nanos(at).as_nanos()))
    }

    /// Returns true if the broker knows that access control is off. A front end may then leave out
    /// [`Authorize`](crate::api::Authorize).
    pub fn is_unrestricted(&self) -> bool {
        let Shared { access, config, .. } = &self.shared;
        !access.state.is_enabled() && access.is_usable(self.shared.now(), config.timeouts.access_age_max)
    }

    /// Returns the placement map, which is empty without placement, or `None` while it is unknown.
    pub fn placement_map(&self) -> Option<&Arc<Map>> {
        let map = &self.shared.placed.map;
        let is_unplaced = self.shared.status.report.is_running() && !self.shared.is_placed();
        (is_unplaced || map.is_enabled()).then_some(map)
    }

    /// Returns true if the broker accepts calls, can check their rights, and reaches a group that serves them.
    pub fn can_route(&self) -> bool {
        let shared = &self.shared;
        *self.drain.state() == ServingState::Open
            && self.placement_map().is_some()
            && shared.cut_off().is_none()
            && shared.access.is_usable(shared.now(), shared.config.timeouts.access_age_max)
    }

    /// Checks the right to read the node's metrics and status, by the last known access state.
    ///
    /// # Errors
    /// The credential lacks the right, access control is off, or the broker has never read its state.
    pub fn check_monitor(&self, credential: &Credential) -> Result<(), Refused> {
        check_monitor(&self.shared, credential)
    }

    /// Returns the broker's copy of the access state, however old it is.
    pub fn access_state(&self) -> &Arc<AccessState> {
        &self.shared.access.state
    }

    /// Returns the name and the amount of each resource that it holds for calls, consumers and endpoints. One
    /// that never returns to zero in a cluster without calls and topics has leaked.
    pub fn holdings(&self) -> Vec<(&'static str, usize)> {
        [
            self.shared.holdings(),
            self.guard.holdings(),
            self.calls.holdings(),
            self.publisher.holdings(),
            self.subscriptions.holdings(),
            self.endpoints.holdings(),
        ]
        .concat()
    }

    fn take(&mut self, input: Input) {
        let shared = &mut self.shared;
        match input {
            Input::Timeout => {
                shared.scheduler.fire_timers();
                shared.router.on_timeout(&mut shared.scheduler);
            }
            Input::Call { call, credential, request } => self.call(call, credential, request),
            Input::Cancel { call } => {
                self.publisher.cancel(call);
                self.subscriptions.cancel(shared, call);
                self.calls.cancel(shared, call);
                self.guard.cancel(shared, call);
            }
            Input::Disconnected(connection) => {
                for usage in shared.usages.values_mut() {
                    usage.connections.remove(&connection);
                }
            }
            Input::Consumed { call, bytes } => {
                shared.responses.on_consumed(&mut shared.scheduler, call, bytes)
            }
            Input::Reply { id, reply } => shared.router.on_reply(&mut shared.scheduler, id, reply),
            Input::Posted { id, outcome } => self.endpoints.on_posted(shared, id, outcome),
            Input::History(settings) => shared.router.objects.settings = Some(settings),
            Input::Object { id, result } => shared.router.on_object_reply(&mut shared.scheduler, id, result),
            Input::Status(status) => self.on_status(*status),
            Input::Zone { name, zone } => shared.zones.on_loaded(&mut shared.scheduler, name, zone),
            Input::ZoneTable(table) => shared.zones.set_table(&table),
            Input::Drain => {
                if self.drain.shut_down() {
                    self.on_serving_state_changed();
                }
            }
        }
    }

    fn call(&mut self, call: CallId, credential: Credential, request: Request) {
        // A draining node sends its clients away at once, even if it cannot judge their calls.
        if let Some(why) = self.drain.state().rejection(request.class()) {
            let result = Err(Refused::Unavailable(why));
            self.shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
        } else if let Some((viewer, request)) = self.guard.admit(&mut self.shared, call, credential, request)
        {
            self.serve(call, viewer, request);
        }
    }

    /// Serves a call that the guard has accepted. The drain may have begun while the call waited.
    fn serve(&mut self, call: CallId, viewer: Viewer, request: Request) {
        let shared = &mut self.shared;
        let max = shared.config.limits.calls;
        let has_room = match request {
            // These have limits of their own, and settlements must get through to free memory.
            Request::Publish(_) | Request::PublishBatch(_) | Request::Settle(_) => true,
            // It ends within this step, and an administrator's JWT cannot be verified without it.
            Request::GetJwtIssuer(_) if shared.access.current_at.is_some() => true,
            _ if shared.responses.len() < max => true,
            _ if viewer.is_admin() => self.reserve.enter(shared, call),
            _ => false,
        };
        let result = match (self.drain.state().rejection(request.class()), request) {
            (Some(why), _) => Err(Refused::Unavailable(why)),
            (None, request) if let Err(error) = request.check_meta() => {
                Err(Refused::invalid_event(&error, error.to_string()))
            }
            (None, Request::SetCredits(request)) => self.subscriptions.set_credits(shared, &request),
            (None, Request::StopSubscription(request)) => self.subscriptions.stop(shared, &request),
            (None, Request::Authorize(_)) => Ok(Response::Authorize(())),
            // The port's limit of connections bounds these.
            (None, Request::Administer(_)) => {
                shared.responses.open(call);
                return shared.responses.send(&mut shared.scheduler, call, Item::Opened);
            }
            (None, _) if !has_room => Err(Refused::at_limit(max, "open calls")),
            (None, Request::Publish(request)) => return self.publisher.publish(shared, call, request),
            (None, Request::PublishBatch(request)) => {
                return self.publisher.publish_batch(shared, call, request);
            }
            (None, Request::Settle(request)) => return self.subscriptions.settle(shared, call, request),
            (None, Request::Subscribe(request)) => {
                return self.subscriptions.subscribe(shared, call, request);
            }
            (None, Request::SubscribeTopics(request)) => {
                return self.subscriptions.subscribe_topics(shared, call, request);
            }
            (None, Request::WatchCredential(_)) => return shared.responses.open(call),
            (None, request) => return self.calls.start(shared, call, viewer, request),
        };
        shared.scheduler.effects.push(Effect::Respond { call, result, bytes: 0 });
    }

    /// Serves the calls that waited for the access state, and ends those that it no longer allows.
    fn enforce_access(&mut self) {
        for (call, viewer, request) in self.guard.release(&mut self.shared) {
            self.serve(call, viewer, request);
        }
        self.publisher.admit_overflow(&mut self.shared);
        self.end_forbidden_calls();
        self.run_ready_tasks();
        self.guard.end_step(&mut self.shared);
    }

    fn end_forbidden_calls(&mut self) {
        let shared = &mut self.shared;
        for Lapsed { call, error, may_resume } in self.guard.review(shared) {
            self.subscriptions.abort(shared, call, &error, !may_resume);
            shared.responses.respond(&mut shared.scheduler, call, Err(error));
            self.calls.cancel(shared, call);
        }
    }

    fn on_status(&mut self, status: LocalStatus) {
        let now = self.shared.now();
        let grace = self.shared.config.timeouts.cut_off;
        let must_reset =
            status.broker_resets > self.shared.status.broker_resets || self.shared.catalog.has_met_rebuild;
        self.shared.status = status;
        if must_reset {
            self.reset();
        }
        self.shared.follow_map();
        crate::logs::note_reachable(&mut self.shared);
        self.controllers.follow_groups(&mut self.shared);
        let has_changed = self.drain.observe(now, self.shared.is_outside(), self.shared.cut_off(), grace);
        self.guard.on_status(&mut self.shared);
        self.publisher.sweep(&mut self.shared);
        self.shared.router.shed_all(&mut self.shared.scheduler);
        if has_changed {
            self.on_serving_state_changed();
        }
    }

    /// Drops all that is keyed or ordered by ops. A rebuilt group uses the ops of its lost entries again, so a cached
    /// payload would belong to another event, and a cursor would pass over new grants. Subscriptions also keep the
    /// base of fencing tokens with which they began.
    fn reset(&mut self) {
        let shared = &mut self.shared;
        let error = Refused::Unavailable("the cluster is being rebuilt; subscribe again".to_owned());
        self.subscriptions.end_all(shared, &error, false);
        self.endpoints.close_lanes(shared);
        self.controllers.stop(shared);
        shared.forget_logs();
        self.controllers = Controllers::start(shared);
    }

    fn on_serving_state_changed(&mut self) {
        let shared = &mut self.shared;
        let state = self.drain.state();
        shared.scheduler.effects.push(Effect::Serving(state.clone()));
        let is_cut_off = matches!(state, ServingState::CutOff(_));
        if let Some(why) = state.reason() {
            // A node that is cut off detaches nobody: the command could arrive after the member has
            // resumed at another node.
            self.subscriptions.end_all(shared, &Refused::Unavailable(why), !is_cut_off);
        }
        // It keeps posting, because no other node would for the groups that it still leads.
        self.endpoints.enable(shared, is_cut_off || *state == ServingState::Open);
    }

    fn run_ready_tasks(&mut self) {
        let shared = &mut self.shared;
        while let Some((waiter, outcome)) = shared.scheduler.ready.pop_front() {
            match waiter.owner {
                Owner::Calls => {
                    if let Some((membership, unseen)) = shared.prompt_claims.observe(waiter, &outcome) {
                        self.subscriptions.release(shared, &membership, &unseen);
                    }
                    self.calls.resume(shared, waiter, outcome);
                    self.subscriptions.note_staged_acks(shared);
                    self.publisher.admit_overflow(shared);
                }
                Owner::Publisher => self.publisher.resume(shared, waiter, outcome),
                Owner::Subscriptions | Owner::SubscriptionFeeds | Owner::SubscriptionSettler => {
                    self.subscriptions.resume(shared, waiter, outcome);
                }
                Owner::Endpoints | Owner::EndpointFeeds | Owner::EndpointSettler | Owner::Forwarder => {
                    self.endpoints.resume(shared, waiter, outcome);
                }
                Owner::Guard => self.guard.resume(shared, waiter, outcome),
                Owner::Controllers => self.controllers.resume(shared, waiter, outcome),
                Owner::Gather => unreachable!("the scheduler collects these answers"),
            }
        }
    }
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("node", &self.shared.config.node).finish_non_exhaustive()
    }
}
