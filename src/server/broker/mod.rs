//! The production driver of the broker. It feeds [`Broker::step`] from front ends, nodes, webhook
//! receivers and the clock, performs its effects, and decides nothing.
//!
//! The driver is one task on the front ends' runtime, so a call reaches it without a thread switch.

mod bursts;
mod handle;
mod nodes;
mod objects;
mod reports;
mod sample;
mod signature;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use chronon_broker::Broker;
use chronon_broker::api::{CallId, Request, SendWebhook, WebhookUrl};
use chronon_broker::config::{Config, KeyHash, TopicPolicy};
use chronon_broker::drain::ServingState;
use chronon_broker::io::{Effect, Input, Post, PostId, PostOutcome};
use chronon_core::types::{GroupInit, Monotonic, NodeId, Now, Wall};
use chronon_db::catalog::access::AccessState;
use chronon_text::ZoneTable;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::bootstrap::is_for_chronosdb;
use crate::metrics::GatewayMetrics;
use crate::net::address_book::AddressBook;
use crate::poster::{self, Posted, Poster};
use crate::recorder::Track;
use crate::status_cell::StatusCell;
use bursts::Bursts;
pub use chronon_broker::hide_headers_in;
pub use handle::{BrokerHandle, Burst, Caller, Connection, Held, Items, Pending};
use handle::{Message, Sink};
use nodes::Nodes;
use reports::Reports;

/// The layout of a cluster, as a broker needs it.
#[derive(Clone, Debug)]
pub struct ClusterMap {
    /// The node that the broker runs on.
    pub local: NodeId,
    /// The request addresses of the nodes, including the local one.
    pub nodes: AddressBook,
    /// The groups of the cluster.
    pub groups: Vec<GroupInit>,
}

/// A broker and its connections to the world.
#[derive(Debug)]
pub struct Driver {
    broker: Broker,
    track: Track,
    inbox: mpsc::UnboundedReceiver<Message>,
    outbox: mpsc::UnboundedSender<Message>,
    /// The receivers of the calls that are not answered yet.
    calls: HashMap<CallId, (Sink, Option<Arc<Notify>>)>,
    bursts: Bursts,
    /// The unwritten bytes of each call that has some, and the signal that closes its connection.
    unwritten: BTreeMap<CallId, (usize, Option<Arc<Notify>>)>,
    nodes: Nodes,
    poster: Arc<Poster>,
    status: StatusCell,
    reports: Reports,
    is_unrestricted: Arc<AtomicBool>,
    access: watch::Sender<Arc<AccessState>>,
    /// The revision in `access`, so that a step takes no lock.
    access_revision: u64,
    serving: watch::Sender<ServingState>,
    drained: watch::Sender<bool>,
    origin: Instant,
    zone_table: Option<ZoneTable>,
    effects: Vec<Effect>,
}

/// Returns the default configuration of a node's broker.
pub fn config(map: &ClusterMap, creates_topics: bool) -> Config {
    let is_fnv = map.groups.iter().any(|init| is_for_chronosdb(init.cluster));
    let key_hash = if is_fnv { KeyHash::Fnv1a } else { KeyHash::Blake3 };
    Config::new(
        map.local,
        map.groups.clone(),
        TopicPolicy { creates_topics, key_hash, ..TopicPolicy::default() },
    )
}

impl Driver {
    /// Creates a broker. It does nothing until [`Driver::run`].
    ///
    /// # Errors
    /// The cluster has no event groups, or the operating system provides no random bytes.
    pub fn new(
        config: Config,
        addresses: AddressBook,
        poster: Arc<Poster>,
        status: StatusCell,
        metrics: GatewayMetrics,
    ) -> io::Result<(Self, BrokerHandle)> {
        let mut entropy = [0; 32];
        getrandom::fill(&mut entropy).map_err(|error| io::Error::other(error.to_string()))?;
        let (outbox, inbox) = mpsc::unbounded_channel();
        let serving = watch::Sender::default();
        let drained = watch::Sender::default();
        let is_unrestricted = Arc::default();
        let access = watch::Sender::default();
        let handle = BrokerHandle::new(
            outbox.clone(),
            Arc::clone(&is_unrestricted),
            access.subscribe(),
            serving.subscribe(),
            drained.subscribe(),
        );
        status.rights().attach(handle.clone());
        let driver = Self {
            nodes: Nodes::new(config.node, addresses, status.local_queue(), outbox.clone()),
            track: Track::of_broker(status.recording(), &config, entropy),
            broker: Broker::new(config, entropy).map_err(io::Error::other)?,
            inbox,
            outbox,
            calls: HashMap::new(),
            bursts: Bursts::default(),
            unwritten: BTreeMap::new(),
            poster,
            reports: Reports::new(metrics, status.clone()),
            status,
            is_unrestricted,
            access,
            access_revision: 0,
            serving,
            drained,
            origin: Instant::now(),
            zone_table: None,
            effects: Vec::new(),
        };
        Ok((driver, handle))
    }

    /// Runs the broker until this future is dropped.
    pub async fn run(mut self) {
        let mut messages = Vec::new();
        let mut timer = pin!(sleep_until(self.origin));
        let mut status_due = self.origin;
        let mut zones_due = self.origin;
        if let Some(&(_, settings)) = self.status.history() {
            self.step(self.now().1, Input::History(settings));
        }
        loop {
            let (instant, now) = self.now();
            if instant >= zones_due {
                zones_due = instant + ZONE_TABLE_EVERY;
                self.check_zone_table(now);
            }
            if instant >= status_due {
                status_due = instant + STATUS_EVERY;
                let status = self.status.for_broker(self.nodes.known());
                self.step(now, Input::Status(Box::new(status)));
                self.status.set_can_route(self.broker.can_route());
                if let Some(map) = self.broker.placement_map() {
                    self.reports.follow_map(map);
                }
            }
            for (id, reply) in self.nodes.take_local_replies() {
                self.step(now, Input::Reply { id, reply: Ok(reply) });
            }
            messages.drain(..).for_each(|message| self.take(now, message));
            // The timeout comes last, so that the broker batches everything that was ready.
            if self.deadline().is_some_and(|deadline| deadline <= instant) {
                self.step(now, Input::Timeout);
            }
            self.nodes.flush();
            self.bursts.flush();

            let deadline = self.deadline().map_or(status_due, |deadline| deadline.min(status_due));
            if deadline <= instant {
                tokio::task::yield_now().await;
                messages.extend(std::iter::from_fn(|| self.inbox.try_recv().ok()).take(MESSAGES_MAX));
                continue;
            }
            if timer.deadline() > deadline || timer.is_elapsed() {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                biased;
                _ = self.inbox.recv_many(&mut messages, MESSAGES_MAX) => {}
                () = self.nodes.local_replied() => {}
                () = &mut timer => {}
            }
        }
    }

    fn take(&mut self, now: Now, message: Message) {
        let input = match message {
            Message::Call { call, credential, mut request, sink, hangup } => {
                if let Request::ScheduleWebhook(webhook) | Request::SendWebhook(SendWebhook { webhook, .. }) =
                    &mut request
                {
                    webhook.is_allowed =
                        WebhookUrl::read(&webhook.url).is_ok_and(|url| self.poster.allows(&url.text));
                }
                self.calls.insert(call, (sink, hangup));
                Input::Call { call, credential, request }
            }
            Message::Burst { first, credential, publishes, sink } => {
                self.bursts.open(first, publishes.len(), sink);
                for (call, publish) in (first.0..).map(CallId).zip(publishes) {
                    self.step(
                        now,
                        Input::Call { call, credential: credential.clone(), request: publish.into() },
                    );
                }
                return;
            }
            Message::CheckMonitor { credential, verdict } => {
                // An error means that the client has left.
                let _ = verdict.send(self.broker.check_monitor(&credential));
                return;
            }
            Message::Input(input) => input,
        };
        match input {
            Input::Cancel { call } => drop(self.calls.remove(&call)),
            Input::Consumed { call, bytes } => {
                self.unwritten.entry(call).and_modify(|(unwritten, _)| *unwritten -= bytes);
                if self.unwritten.get(&call).is_some_and(|(unwritten, _)| *unwritten == 0) {
                    self.unwritten.remove(&call);
                }
            }
            _ => {}
        }
        self.step(now, input);
    }

    fn step(&mut self, now: Now, input: Input) {
        let mut effects = std::mem::take(&mut self.effects);
        self.track.step_broker(&mut self.broker, now, input, &mut effects);
        // Before the effects, so that a front end with an answer sees the state that gave it.
        self.is_unrestricted.store(self.broker.is_unrestricted(), Ordering::Relaxed);
        let access = self.broker.access_state();
        if access.revision() != self.access_revision {
            self.access_revision = access.revision();
            self.access.send_replace(Arc::clone(access));
        }
        effects.drain(..).for_each(|effect| self.perform(effect));
        self.effects = effects;
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Item { call, item, bytes } => {
                let held = self.hold(call, bytes);
                if let Some((sink, _)) = self.calls.get(&call) {
                    sink.item(item, held);
                }
            }
            Effect::Respond { call, result, bytes } => {
                let held = self.hold(call, bytes);
                if let Some(result) = self.bursts.take(call, result)
                    && let Some((sink, _)) = self.calls.remove(&call)
                {
                    sink.end(result, held);
                }
            }
            Effect::RespondInPart { call, response, bytes, left_out } => {
                let held = self.hold(call, bytes);
                if let Some((sink, _)) = self.calls.remove(&call) {
                    sink.end_in_part(response, held, left_out);
                }
            }
            Effect::Disconnect { call } => {
                if let Some((bytes, Some(hangup))) = self.unwritten.get(&call) {
                    tracing::warn!(
                        bytes,
                        "closing the connection of a client that reads nothing, because other clients wait for its memory (key `buffer_memory`)"
                    );
                    hangup.notify_one();
                }
            }
            Effect::Send { id, to, request, timeout } => self.nodes.send(id, to, request, timeout),
            Effect::Post { id, post } => self.post(id, post),
            Effect::Object { id, request, timeout } => {
                let (store, _) =
                    self.status.history().expect("the broker knows of object storage from this cell");
                objects::send(store.clone(), (id, request), timeout, self.outbox.clone());
            }
            Effect::LoadZone { name } => {
                let zone = chronon_text::zone(&name).map_err(|error| error.to_string());
                handle::feed(&self.outbox, Input::Zone { name, zone });
            }
            Effect::HoldArchives(is_held) => self.status.hold_archives(is_held),
            Effect::Assign { assignment, nodes } => self.status.assign((*assignment, nodes)),
            Effect::SetClockAhead(ahead) => {
                if let Err(error) = self.status.dev_clock().set(ahead) {
                    tracing::error!(%error, "cannot record the advance of the clock, so timers will stall after a restart");
                }
            }
            Effect::Serving(state) => drop(self.serving.send_replace(state)),
            Effect::Drained => self.drained.send_modify(|is_drained| *is_drained = true),
            Effect::Report(report) => self.reports.take(report),
        }
    }

    fn hold(&mut self, call: CallId, bytes: usize) -> Option<Held> {
        if bytes == 0 {
            return None;
        }
        let hangup = || self.calls.get(&call).and_then(|(_, hangup)| hangup.clone());
        self.unwritten.entry(call).or_insert_with(|| (0, hangup())).0 += bytes;
        Some(Held::new(call, bytes, self.outbox.clone()))
    }

    fn post(&self, id: PostId, post: Box<Post>) {
        let poster = Arc::clone(&self.poster);
        let outbox = self.outbox.clone();
        tokio::spawn(async move {
            let Post {
                target,
                method,
                may_be_unlisted,
                key,
                token,
                secrets,
                signed_at,
                headers,
                content_type,
                body,
                timeout,
            } = *post;
            let mut all = signature::headers(&secrets, &key, signed_at, &body);
            all.extend(headers.iter().map(|(name, value)| (name.as_str(), value.clone())));
            let target = &*target;
            let key = &*key;
            let token = &*token;
            let content_type = &*content_type;
            let request = poster::Post {
                target,
                key,
                token,
                headers: &all,
                content_type,
                body,
                wants_answer: false,
                timeout,
            };
            let mut status = None;
            let outcome = match poster
                .post_noting(request, poster::Manner { method, may_be_unlisted }, &mut status)
                .await
            {
                Posted::Done(_) => {
                    PostOutcome::Accepted { status: status.expect("a post is done only by a response") }
                }
                Posted::Failed { why, rest } => PostOutcome::Failed { status, why, retry_after: rest },
                Posted::Refused { status, why } => PostOutcome::Rejected { status: status.as_u16(), why },
            };
            handle::feed(&outbox, Input::Posted { id, outcome });
        });
    }

    fn check_zone_table(&mut self, now: Now) {
        let table = ZoneTable::current();
        if self.zone_table.as_ref() != Some(&table) {
            tracing::info!("schedules use time zone table {table}");
            self.step(now, Input::ZoneTable(table.to_string()));
            self.zone_table = Some(table);
        }
    }

    fn now(&self) -> (Instant, Now) {
        let nanos = |span: Duration| u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        let instant = Instant::now();
        let wall = self.status.wall_time().duration_since(UNIX_EPOCH).unwrap_or_default();
        let monotonic = Monotonic::from_nanos(nanos(instant - self.origin));
        (instant, Now { monotonic, wall: Wall::from_nanos(nanos(wall)) })
    }

    fn deadline(&self) -> Option<Instant> {
        self.origin.checked_add(Duration::from_nanos(self.broker.deadline()?.as_nanos()))
    }
}

/// The number of messages that are fed between two timeouts.
const MESSAGES_MAX: usize = 4096;
const STATUS_EVERY: Duration = Duration::from_millis(100);
const ZONE_TABLE_EVERY: Duration = Duration::from_secs(5);
