//! The cluster of a drill with a broker on each node, and the clients that call them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_broker::Broker;
use chronon_broker::api::{
    Backup, BackupRecord, Call, CallId, ChangePlacement, Coverage, CreateTopic, Credential, Delivered,
    GroupRequest, Item, Publish, Refused, Request, Response, Retry, Subscribe, WhenFull,
};
use chronon_broker::config::{Config, TopicPolicy};
use chronon_broker::io::{Effect, Input, NodeRequest, Post, PostId, PostOutcome};
use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::kernel::{ChrApplication, Schema};
use chronon_core::types::{GroupId, NodeId};
use chronon_db::builtin::Builtin;
use chronon_db::events::{Disposition, Due, EventData, EventName, Published, Start, TopicConfig};
use chronon_db::placement::{Change, Map};

use super::cluster::{COMMAND_BYTES_MAX, Cluster, RECOVERY_NS, TICK_NS};
use crate::broker::fields::settle;
use crate::config::Build;
use crate::time::{MILLISECOND, SECOND};
use crate::world::manual::{Heard, Outgoing};

pub(super) struct Site {
    pub cluster: Cluster,
    /// All that the consumers have received, with the true time.
    pub deliveries: Vec<(u64, Delivered)>,
    /// The streams that the drill has opened.
    pub streams: SortedMap<CallId, Stream>,
    /// The nodes that clients call.
    pub gateways: Vec<NodeId>,
    /// The credential of the next calls.
    pub credential: Credential,
    /// The webhooks that were posted, by their idempotency keys. The receiver accepts each.
    pub posts: SortedMap<String, Post>,
    /// The posts that wait for the drill's answer, if the receiver leaves that to it.
    pub held_posts: Option<Vec<(NodeId, PostId)>>,
    /// The node and the call of each topic's consumer.
    subscriptions: SortedMap<&'static str, Option<(NodeId, CallId)>>,
    /// The call that the drill waits for, and its end.
    awaited: (CallId, Option<Ending>),
    /// The node whose broker crashes once it has sent such a command.
    doomed: Option<(NodeId, Selector)>,
    /// The commands that are slow to reach their node, and their delay.
    slow_commands: Option<(Selector, u64)>,
    /// The slow commands that are under way, each with the time of its arrival, in that order.
    delayed: VecDeque<(u64, Outgoing)>,
    last_call: CallId,
    subscribes_at_ns: u64,
}

/// Selects commands by their bodies.
type Selector = fn(&[u8]) -> bool;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Mode {
    Production,
    /// The groups decline any later schema, as if a member still ran an earlier version.
    Upgrading(Schema),
    /// The node can advance its clock.
    Development,
}

/// The answers to a streaming call so far.
#[derive(Default)]
pub(super) struct Stream {
    pub items: Vec<Item>,
    pub ending: Option<Ending>,
}

/// The result of a call, and the partitions that it does not cover.
pub(super) type Ending = (Result<Response, Refused>, Vec<i32>);

impl Site {
    /// Starts a catalog and two events groups on one of these numbers of nodes.
    pub(super) fn start(seed: u64, sizes: &[u64]) -> Result<Self, String> {
        Self::start_in(Mode::Production, seed, sizes)
    }

    pub(super) fn start_under(schema: Schema, seed: u64, sizes: &[u64]) -> Result<Self, String> {
        Self::start_in(Mode::Upgrading(schema), seed, sizes)
    }

    pub(super) fn start_for_development(seed: u64) -> Result<Self, String> {
        Self::start_in(Mode::Development, seed, &[1])
    }

    fn start_in(mode: Mode, seed: u64, sizes: &[u64]) -> Result<Self, String> {
        let (mut setup, draw) = Cluster::draw_setup(seed, sizes, &["catalog", "events", "events"]);
        let schema = if let Mode::Upgrading(schema) = mode { schema } else { Builtin::SCHEMA };
        if schema < Builtin::SCHEMA {
            setup.build = Build::Previous;
        }
        let mut config = Config::new(setup.nodes[0], setup.groups.clone(), TopicPolicy::default());
        config.timeouts.survey = Duration::from_secs(1);
        config.timeouts.member_lease = Duration::from_secs(4);
        config.limits.batch_bytes = COMMAND_BYTES_MAX / 2;
        config.clock_ahead = (mode == Mode::Development).then_some(Duration::ZERO);
        let cluster = Cluster::start(setup, draw, Some(config));
        let mut site = Self {
            gateways: cluster.nodes(),
            cluster,
            deliveries: Vec::new(),
            credential: Credential::None,
            posts: SortedMap::new(),
            held_posts: None,
            streams: SortedMap::new(),
            subscriptions: SortedMap::new(),
            awaited: (CallId(0), None),
            doomed: None,
            slow_commands: None,
            delayed: VecDeque::new(),
            last_call: CallId(0),
            subscribes_at_ns: 0,
        };
        // A new cluster needs only a quorum.
        let has_latecomer = mode == Mode::Production && site.gateways.len() > 2 && seed.is_multiple_of(7);
        let latecomer = has_latecomer.then(|| site.cluster.any_node());
        latecomer.iter().for_each(|node| site.cluster.set_cut_off(*node, true));
        site.await_schema(schema)?;
        latecomer.iter().for_each(|node| site.cluster.set_cut_off(*node, false));
        site.await_schema(schema)?;
        Ok(site)
    }

    fn await_schema(&mut self, schema: Schema) -> Result<(), String> {
        self.run_until("all groups to activate the newest schema", |site| {
            let cluster = &site.cluster;
            let reachable = cluster.nodes().into_iter().filter(|id| !cluster.is_cut_off(*id));
            let mut statuses = reachable.flat_map(|id| {
                cluster.groups.iter().map(move |init| cluster.node(id).group_status(init.group))
            });
            statuses.all(|status| status.is_some_and(|status| status.schema == schema))
        })
    }

    /// Spreads the groups over five nodes, so that no two have the same voters.
    pub(super) fn turn_placement_on(&mut self) -> Result<(), String> {
        let change = Change::Configure {
            replicas: Some(3),
            replicas_per_node: Some(2),
            replace_after: None,
            move_rate: None,
            zones: Vec::new(),
        };
        self.call(&ChangePlacement { change })?;
        self.run_until("placement to settle", |site| {
            let map = site.map();
            let is_spread = map.nodes.keys().all(|node| (1..=2).contains(&map.held_by(*node).count()));
            map.is_enabled() && is_spread && map.groups.values().all(|group| group.holders.len() == 3)
        })?;
        self.run_for(SECOND);
        Ok(())
    }

    pub(super) fn restart(&mut self, node: NodeId) {
        self.lose_calls_at(node);
        self.cluster.restart(node);
    }

    pub(super) fn destroy(&mut self, node: NodeId) {
        self.lose_calls_at(node);
        self.cluster.world.destroy(node);
        self.gateways.retain(|gateway| *gateway != node);
    }

    /// Returns the newest placement map that a broker knows.
    pub(super) fn map(&self) -> Arc<Map> {
        let brokers = self.cluster.nodes().into_iter().filter_map(|node| self.cluster.world.broker(node));
        let maps = brokers.filter_map(Broker::placement_map);
        maps.max_by_key(|map| map.version).cloned().unwrap_or_default()
    }

    /// Returns two voters of `victim` without which every other group keeps its quorum.
    pub(super) fn majority_of_only(&self, victim: GroupId) -> Result<[NodeId; 2], String> {
        let map = self.map();
        let voters = &map.groups[&victim].members.voters;
        let spares_others = |pair: &[NodeId; 2]| {
            let mut others = map.groups.iter().filter(|(group, _)| **group != victim);
            others.all(|(_, entry)| !pair.iter().all(|node| entry.members.voters.contains(node)))
        };
        let mut pairs = (0..voters.len()).map(|index| [voters[index], voters[(index + 1) % voters.len()]]);
        pairs
            .find(spares_others)
            .ok_or_else(|| format!("groups with different voters, but the map is {map:?}"))
    }

    pub(super) fn run_for(&mut self, span_ns: u64) {
        (0..span_ns.div_ceil(TICK_NS)).for_each(|_| self.tick());
    }

    pub(super) fn run_until(&mut self, goal: &str, is_reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline_ns = self.cluster.true_time_ns() + 2 * RECOVERY_NS;
        while !is_reached(self) {
            if self.cluster.true_time_ns() > deadline_ns {
                return Err(format!("{goal}, but that does not happen"));
            }
            self.run_for(5 * TICK_NS);
        }
        Ok(())
    }

    /// Makes a call through any gateway, and gives up after `timeout_ns`.
    pub(super) fn try_call(&mut self, request: impl Into<Request>, timeout_ns: u64) -> Ending {
        let node = *self.cluster.draw.pick(&self.gateways);
        let call = self.begin_call(node, request.into());
        self.awaited = (call, None);
        for _ in 0..timeout_ns / TICK_NS {
            self.tick();
            if let Some(ending) = self.awaited.1.take() {
                return ending;
            }
        }
        self.cluster.world.tell_broker(node, Input::Cancel { call });
        (Err(Refused::Unavailable("the client has given up".to_owned())), Vec::new())
    }

    /// Starts a call through any gateway. Its answers gather in [`Self::streams`].
    pub(super) fn open(&mut self, request: impl Into<Request>) -> CallId {
        let node = *self.cluster.draw.pick(&self.gateways);
        let call = self.begin_call(node, request.into());
        self.streams.insert(call, Stream::default());
        call
    }

    /// Starts a call through a gateway that serves no consumer. Its broker crashes after a fatal command.
    pub(super) fn break_off(&mut self, request: impl Into<Request>, is_fatal: Selector) {
        let mut gateways = self.gateways.clone();
        gateways.retain(|node| self.subscriptions.values().flatten().all(|(server, _)| server != node));
        let node = *self.cluster.draw.pick(&gateways);
        self.doomed = Some((node, is_fatal));
        self.begin_call(node, request.into());
    }

    /// Delays each later command that is selected. Queries overtake it.
    pub(super) fn delay_commands(&mut self, is_slow: Selector, delay_ns: u64) {
        self.slow_commands = Some((is_slow, delay_ns));
    }

    pub(super) fn has_delayed(&self, selects: Selector) -> bool {
        self.delayed.iter().any(|(_, outgoing)| is_selected(outgoing, selects))
    }

    /// Lets the selected commands that are under way arrive at the next tick.
    pub(super) fn hasten_delayed(&mut self, selects: Selector) {
        let selected = self.delayed.iter_mut().filter(|(_, outgoing)| is_selected(outgoing, selects));
        selected.for_each(|(arrival_ns, _)| *arrival_ns = 0);
        self.delayed.make_contiguous().order_by_key(|(arrival_ns, _)| *arrival_ns);
    }

    pub(super) fn hold_replies(&mut self, node: NodeId) {
        self.cluster.world.manual().deaf = Some((node, Vec::new()));
    }

    pub(super) fn release_replies(&mut self) {
        let (node, replies) = self.cluster.world.manual().deaf.take().expect("replies are held");
        replies.into_iter().for_each(|reply| self.cluster.world.tell_broker(node, reply));
    }

    pub(super) fn has_succeeded(&self, call: CallId) -> bool {
        matches!(self.streams[&call].ending, Some((Ok(_), _)))
    }

    /// Returns the time of the first gateway's clock.
    pub(super) fn wall_ms(&self) -> i64 {
        (self.cluster.world.clocks(self.gateways[0]).wall.as_nanos() / MILLISECOND) as i64
    }

    /// Like [`Self::try_call`], for a call whose outcome the drill does not rely on.
    pub(super) fn attempt(&mut self, request: impl Into<Request>) {
        let (_unknown, _) = self.try_call(request, PATIENCE_NS);
    }

    /// Like [`Self::decided`], for a call that must succeed.
    pub(super) fn call<C: Call + Clone>(&mut self, request: &C) -> Result<C::Reply, String> {
        let name = request.clone().into().name();
        self.decided(request)?.map_err(|refusal| format!("{name} to succeed, but got: {refusal}"))
    }

    /// Repeats a call for as long as its refusals ask for that, and returns its final result.
    pub(super) fn decided<C: Call + Clone>(
        &mut self,
        request: &C,
    ) -> Result<Result<C::Reply, Refused>, String> {
        let result = self.decided_request(&request.clone().into())?;
        Ok(result.map(|response| C::reply(response).expect("a reply fits its call")))
    }

    /// Like [`Self::decided`], for a call of any type.
    pub(super) fn decided_request(&mut self, request: &Request) -> Result<Result<Response, Refused>, String> {
        let deadline_ns = self.cluster.true_time_ns() + RECOVERY_NS;
        loop {
            match self.try_call(request.clone(), 10 * SECOND).0 {
                Ok(response) => return Ok(Ok(response)),
                Err(refusal) if refusal.retry() == Retry::Never => return Ok(Err(refusal)),
                Err(refusal) if self.cluster.true_time_ns() > deadline_ns => {
                    return Err(format!("{} to be served, but got: {refusal}", request.name()));
                }
                Err(_) => self.run_for(200 * MILLISECOND),
            }
        }
    }

    pub(super) fn create_topic(&mut self, topic: &str, partitions: u32) -> Result<(), String> {
        self.call(&creation(topic, partitions)).map(drop)
    }

    pub(super) fn publish(&mut self, topic: &str, event: EventData) -> Result<Published, String> {
        let publish = Publish { topic: topic.to_owned(), event, when_full: WhenFull::Wait };
        Ok(self.call(&publish)?.published)
    }

    /// Returns the records of a backup of all topics.
    pub(super) fn back_up(&mut self) -> Result<Vec<BackupRecord>, String> {
        let call = self.open(Backup { topics: Vec::new(), coverage: Coverage::Whole });
        self.run_until("a backup to end", |site| site.streams[&call].ending.is_some())?;
        let stream = &self.streams[&call];
        if let Some((Err(refusal), _)) = &stream.ending {
            return Err(format!("a backup, but got: {refusal}"));
        }
        let records = stream.items.iter().filter_map(|item| match item {
            Item::Record(record) => Some((**record).clone()),
            _ => None,
        });
        Ok(records.collect())
    }

    /// Starts a consumer that acknowledges everything, and subscribes again whenever its stream ends.
    pub(super) fn consume(&mut self, topic: &'static str) {
        self.subscriptions.insert(topic, None);
    }

    /// Returns the deliveries of the events with this payload.
    pub(super) fn deliveries_of<'a>(
        &'a self,
        topic: &'a str,
        payload: &'a str,
    ) -> impl Iterator<Item = &'a (u64, Delivered)> {
        self.deliveries.iter().filter(move |(_, delivered)| {
            delivered.partition.topic.name == topic
                && delivered.event.payload.as_slice() == payload.as_bytes()
        })
    }

    /// Takes the last effects of a broker that is about to stop, and ends its subscriptions.
    fn lose_calls_at(&mut self, node: NodeId) {
        self.take_effects();
        for subscription in self.subscriptions.values_mut() {
            subscription.take_if(|(server, _)| *server == node);
        }
    }

    fn tick(&mut self) {
        let now_ns = self.cluster.true_time_ns();
        while let Some((_, outgoing)) = self.delayed.pop_front_if(|(arrival_ns, _)| *arrival_ns <= now_ns) {
            self.cluster.world.pass_on(outgoing);
        }
        if now_ns >= self.subscribes_at_ns {
            self.subscribes_at_ns = now_ns + 100 * MILLISECOND;
            self.subscribe_again();
        }
        let end = self.cluster.world.now().after(TICK_NS);
        self.take_effects();
        while self.cluster.run_to_effect(end) {
            self.take_effects();
        }
    }

    fn subscribe_again(&mut self) {
        let ended = self.subscriptions.iter().filter(|(_, subscription)| subscription.is_none());
        for topic in Vec::from_iter(ended.map(|(topic, _)| *topic)) {
            let node = *self.cluster.draw.pick(&self.gateways);
            let call = self.begin_call(node, subscription(topic, GROUP).into());
            self.subscriptions.insert(topic, Some((node, call)));
        }
    }

    fn begin_call(&mut self, node: NodeId, request: Request) -> CallId {
        self.last_call.0 += 1;
        let call = self.last_call;
        self.cluster
            .world
            .tell_broker(node, Input::Call { call, credential: self.credential.clone(), request });
        call
    }

    fn take_effects(&mut self) {
        while let Some(heard) = self.cluster.of_brokers.pop_front() {
            match heard {
                Heard::Broker(node, effect) => self.take(node, effect),
                Heard::Request(outgoing) => self.send(outgoing),
                Heard::Node(..) => unreachable!("the cluster takes the answers of nodes"),
            }
        }
    }

    fn send(&mut self, outgoing: Outgoing) {
        let is_fatal = |(node, selects): &mut (NodeId, Selector)| {
            *node == outgoing.from && is_selected(&outgoing, *selects)
        };
        let doomed = self.doomed.take_if(is_fatal);
        match self.slow_commands {
            Some((selects, delay_ns)) if is_selected(&outgoing, selects) => {
                let arrival_ns = self.cluster.true_time_ns() + delay_ns;
                let place = self.delayed.partition_point(|(other_ns, _)| *other_ns <= arrival_ns);
                self.delayed.insert(place, (arrival_ns, outgoing));
            }
            _ => self.cluster.world.pass_on(outgoing),
        }
        if let Some((node, _)) = doomed {
            self.lose_calls_at(node);
            self.cluster.world.replace_broker(node);
        }
    }

    fn take(&mut self, node: NodeId, effect: Effect) {
        if let Effect::Item { call, bytes: bytes @ 1.., .. }
        | Effect::Respond { call, bytes: bytes @ 1.., .. }
        | Effect::RespondInPart { call, bytes: bytes @ 1.., .. } = effect
        {
            self.cluster.world.tell_broker(node, Input::Consumed { call, bytes });
        }
        match effect {
            Effect::Item { item: Item::Deliveries(deliveries), .. } => {
                for delivered in deliveries {
                    self.begin_call(node, settle(&delivered, Disposition::Ack));
                    self.deliveries.push((self.cluster.true_time_ns(), delivered));
                }
            }
            Effect::Item { call, item, .. } => {
                if let Some(stream) = self.streams.get_mut(&call) {
                    stream.items.push(item);
                }
            }
            Effect::Respond { call, result, .. } => self.end_call(call, (result, Vec::new())),
            Effect::RespondInPart { call, response, left_out, .. } => {
                self.end_call(call, (Ok(response), left_out))
            }
            Effect::Post { id, .. } if let Some(held) = &mut self.held_posts => held.push((node, id)),
            Effect::Post { id, post } => {
                self.posts.insert(post.key.clone(), *post);
                let outcome = PostOutcome::Accepted { status: 200 };
                self.cluster.world.tell_broker(node, Input::Posted { id, outcome });
            }
            other => unreachable!("the world carries out {other:?}"),
        }
    }

    fn end_call(&mut self, call: CallId, ending: Ending) {
        for subscription in self.subscriptions.values_mut() {
            subscription.take_if(|(_, stream)| *stream == call);
        }
        if self.awaited.0 == call {
            self.awaited.1 = Some(ending);
        } else if let Some(stream) = self.streams.get_mut(&call) {
            stream.ending = Some(ending);
        }
    }
}

fn is_selected(outgoing: &Outgoing, selects: Selector) -> bool {
    matches!(&outgoing.request, NodeRequest::Command(request) if selects(request.command.body.as_slice()))
}

pub(super) fn has_text(body: &[u8], text: &str) -> bool {
    body.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

pub(super) fn creation(topic: &str, partitions: u32) -> CreateTopic {
    CreateTopic { topic: topic.to_owned(), partitions, config: TopicConfig::default(), dedicated: None }
}

/// Returns an event whose payload is its id.
pub(super) fn event(id: &str, delay_ms: u64) -> EventData {
    EventData {
        name: EventName { partition_key: String::new(), message_id: id.to_owned() },
        ordering_key: String::new(),
        due: Due::In(delay_ms),
        expires: None,
        payload: id.as_bytes().to_vec().into(),
        meta: Vec::new(),
        allow_duplicate: false,
        fields: None,
    }
}

/// Returns a subscription to a whole topic that states no option.
pub(super) fn subscription(topic: &str, group: &str) -> Subscribe {
    Subscribe {
        topic: topic.to_owned(),
        group: group.to_owned(),
        partition_id: -1,
        options: group_options(),
        subscription_id: String::new(),
        credits: 10,
        deliveries_max: u64::MAX,
        worker: String::new(),
    }
}

pub(super) fn group_options() -> GroupRequest {
    GroupRequest { start: Some(Start::Earliest), ..GroupRequest::default() }
}

/// The consumer group of all consumers.
pub(super) const GROUP: &str = "drill";
/// The time for which a client waits for a cluster in trouble.
pub(super) const PATIENCE_NS: u64 = 1500 * MILLISECOND;
