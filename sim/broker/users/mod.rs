//! Simulated users of the brokers. They act at ticks, and on the items and replies of their calls.
//!
//! The operator first creates the topics. After the fault phase the publishers stop, the consumers
//! go on, and the operator resumes and redrives whatever is paused or dead.

mod auditor;
mod backup_user;
mod calls;
mod campaign;
mod consumer;
mod customer;
mod dedicated;
mod editor;
mod generated;
mod kafka;
mod keeper;
mod load;
mod node_operator;
mod officer;
mod operator;
mod placer;
mod publisher;
mod setup;
mod splitter;
mod tenants;

use chronon_broker::api::{CallId, ClaimedRecords, Item, Refused, Request, Response};
use chronon_broker::io::{Input, Post, PostOutcome};
use chronon_core::types::{GroupInit, NodeId};

use super::history::{Findings, History};
pub(crate) use super::names::wall_ms;
use super::names::{MIX_URLS, RECEIVER};
use super::posting::EndpointLimits;
use super::tuning;
use crate::config::BrokerSetup;
use crate::random::Draw;
use crate::time::WorldTime;
use auditor::Auditor;
use backup_user::BackupUser;
use calls::{Caller, Calls, Turn};
use campaign::Campaign;
use consumer::Consumer;
use customer::Customer;
use dedicated::DedicatedUser;
use editor::Editor;
pub(crate) use generated::Generated;
use kafka::KafkaUsers;
use keeper::Keeper;
use load::Load;
use node_operator::NodeOperator;
use officer::Officer;
use operator::Operator;
use placer::Placer;
use publisher::{EdgePublisher, Publisher};
use splitter::Splitter;
use tenants::Tenants;

/// All users of a run.
#[derive(Clone)]
pub(crate) struct Users {
    pub history: History,
    pub generated: Option<Generated>,
    /// True until an upgrade has ended. No node joins meanwhile, because its build might lack the newest schema.
    pub is_upgrading: bool,
    calls: Calls,
    machines: usize,
    is_healed: bool,
    placer: Placer,
    node_operator: NodeOperator,
    edge_publisher: EdgePublisher,
    load: Load,
    dedicated: DedicatedUser,
    campaign: Campaign,
    operator: Operator,
    publisher: Publisher,
    editor: Editor,
    splitter: Splitter,
    keeper: Keeper,
    backup_user: BackupUser,
    auditor: Auditor,
    consumers: Vec<Consumer>,
    officer: Officer,
    tenants: Tenants,
    customer: Customer,
    kafka: KafkaUsers,
}

/// An occasion for users to act.
pub(crate) enum Stimulus {
    Tick,
    Item {
        call: CallId,
        item: Item,
        bytes: usize,
    },
    Reply {
        call: CallId,
        result: Box<Result<Response, Refused>>,
        bytes: usize,
    },
    /// The broker has closed the call's connection.
    Disconnect(CallId),
    /// The process on this machine is gone.
    Down(usize),
}

impl Users {
    pub(crate) fn new(setup: &BrokerSetup, catalog: &GroupInit, nodes: &[NodeId]) -> Self {
        let machines = nodes.len();
        Self {
            history: History::new(setup, catalog, machines),
            generated: None,
            is_upgrading: false,
            calls: Calls::default(),
            machines,
            is_healed: false,
            placer: setup.placement.as_ref().map(|of| Placer::new(of, &catalog.voters)).unwrap_or_default(),
            node_operator: NodeOperator::new(setup),
            edge_publisher: EdgePublisher::new(setup),
            load: Load::new(setup),
            dedicated: DedicatedUser::new(setup),
            campaign: Campaign::new(setup),
            operator: Operator::new(setup, nodes),
            publisher: Publisher::new(setup),
            editor: Editor::new(setup),
            splitter: Splitter::new(setup),
            keeper: Keeper::new(setup),
            backup_user: BackupUser::new(setup),
            auditor: Auditor::new(setup),
            consumers: Consumer::all(setup),
            officer: Officer::new(setup),
            tenants: Tenants::new(setup),
            customer: Customer::new(setup),
            kafka: KafkaUsers::new(setup),
        }
    }

    /// Checks that the users of a run with placement have finished.
    pub(crate) fn owed(&self, findings: &mut Findings) {
        let pending = self.placer.pending().map(|change| format!("{change:?}"));
        let pending = pending.or(self.dedicated.pending().map(|call| call.name().to_owned()));
        findings.check("UsersServed", pending.is_none(), || {
            format!("expected an answer to {pending:?}, but the call keeps failing")
        });
        findings.check("UsersServed", self.load.is_done(), || {
            "expected the writers to find their events, but their calls keep failing".to_owned()
        });
    }

    /// Shows a post to the oracles of its endpoint's owner.
    pub(crate) fn posted(
        &mut self,
        (now, machine): (WorldTime, usize),
        post: &Post,
        is_processed: bool,
        outcome: &PostOutcome,
    ) {
        match self.generated.as_mut().filter(|_| post.target.starts_with(MIX_URLS)) {
            Some(generated) => generated.posted((now, machine), post, outcome, &mut self.history),
            None => self.history.posted(now, post, is_processed, outcome),
        }
    }

    /// Returns the limits of a post's endpoint, if it has a fixed URL and they have never changed.
    pub(crate) fn endpoint_limits(&self, setup: &BrokerSetup, post: &Post) -> Option<EndpointLimits> {
        if post.target == RECEIVER {
            let (concurrency, rate) = tuning::hook(setup);
            return Some(EndpointLimits { concurrency, rate });
        }
        let endpoint = self.generated.as_ref()?.model.unchanged_endpoint(post)?;
        Some(EndpointLimits { concurrency: endpoint.concurrency, rate: endpoint.rate })
    }

    /// Ends the fault phase, in which the nodes `wiped` have lost their disks.
    pub(crate) fn heal(&mut self, now: WorldTime, wiped: &[NodeId]) {
        self.operator.note_wiped(wiped);
        self.is_healed = true;
        self.history.healed(now, wall_ms(now));
    }

    /// Lets the users react. Returns their inputs for the brokers, each with its machine's index.
    pub(crate) fn react(
        &mut self,
        now: WorldTime,
        stimulus: Stimulus,
        draw: &mut Draw,
    ) -> Vec<(usize, Input)> {
        let Self {
            history,
            generated,
            is_upgrading,
            calls,
            machines,
            is_healed,
            placer,
            node_operator,
            edge_publisher,
            load,
            dedicated,
            campaign,
            operator,
            publisher,
            editor,
            splitter,
            keeper,
            backup_user,
            auditor,
            consumers,
            officer,
            tenants,
            customer,
            kafka,
        } = self;
        let turn = Turn {
            now,
            wall_ms: wall_ms(now),
            is_healed: *is_healed,
            machines: *machines,
            draw,
            calls,
            history,
        };
        let mut scene = Scene {
            turn,
            generated,
            placer,
            node_operator,
            edge_publisher,
            load,
            dedicated,
            campaign,
            operator,
            publisher,
            editor,
            splitter,
            keeper,
            backup_user,
            auditor,
            consumers,
            officer,
            tenants,
            customer,
            kafka,
        };
        match stimulus {
            Stimulus::Tick => scene.tick(*is_upgrading),
            Stimulus::Item { call, item, bytes } => scene.item(call, item, bytes),
            Stimulus::Reply { call, result, bytes } => scene.end(call, *result, bytes),
            Stimulus::Disconnect(call) => scene.cancel(call),
            Stimulus::Down(machine) => {
                scene.turn.calls.avoided.retain(|other| *other != machine);
                for call in scene.calls_where(|open| open.machine == machine) {
                    scene.end(call, Err(Refused::Unavailable("the connection was lost".to_owned())), 0);
                }
            }
        }
        std::mem::take(&mut self.calls.outbox)
    }

    pub(crate) fn has_set_up(&self) -> bool {
        self.operator.has_set_up()
    }

    /// Takes a machine out of the users' rotation or puts it back, as a health check does.
    pub(crate) fn avoid(&mut self, machine: usize, is_avoided: bool) {
        self.calls.avoided.retain(|other| *other != machine);
        self.calls.avoided.extend(is_avoided.then_some(machine));
    }

    /// Follows the readiness probe of a node without placement, which fails while the node is outside any group.
    /// During the faults, users call such a node all the same.
    pub(crate) fn follow_probe(&mut self, machine: usize, lacks_a_group: bool) {
        self.calls.unready.retain(|other| *other != machine);
        self.calls.unready.extend((self.is_healed && lacks_a_group).then_some(machine));
    }

    /// Returns the request of a call that its user still waits for.
    pub(crate) fn request_of(&self, call: CallId) -> Option<&Request> {
        self.calls.open.get(&call).map(|open| &open.request)
    }

    pub(crate) fn last_call(&self) -> CallId {
        self.calls.last()
    }

    /// Ends the users' work for good. Returns the inputs that cancel their calls.
    pub(crate) fn dismiss(&mut self) -> Vec<(usize, Input)> {
        self.generated = None;
        let mut inputs = Vec::new();
        for (call, open) in std::mem::take(&mut self.calls.open) {
            inputs.push((open.machine, Input::Cancel { call }));
            if open.unread > 0 {
                inputs.push((open.machine, Input::Consumed { call, bytes: open.unread }));
            }
        }
        inputs
    }
}

/// The users during one reaction.
struct Scene<'a> {
    turn: Turn<'a>,
    generated: &'a mut Option<Generated>,
    placer: &'a mut Placer,
    node_operator: &'a mut NodeOperator,
    edge_publisher: &'a mut EdgePublisher,
    load: &'a mut Load,
    dedicated: &'a mut DedicatedUser,
    campaign: &'a mut Campaign,
    operator: &'a mut Operator,
    publisher: &'a mut Publisher,
    editor: &'a mut Editor,
    splitter: &'a mut Splitter,
    keeper: &'a mut Keeper,
    backup_user: &'a mut BackupUser,
    auditor: &'a mut Auditor,
    consumers: &'a mut [Consumer],
    officer: &'a mut Officer,
    tenants: &'a mut Tenants,
    customer: &'a mut Customer,
    kafka: &'a mut KafkaUsers,
}

impl Scene<'_> {
    fn tick(&mut self, is_upgrading: bool) {
        let now = self.turn.now;
        for call in self.calls_where(|open| open.until <= now) {
            if let Some(open) = self.turn.calls.open.get(&call).filter(|open| open.caller == Caller::Auditor)
            {
                self.turn.history.findings.check("UsersServed", false, || {
                    format!(
                        "expected a broker to answer the auditor's {}, but it never did",
                        open.request.name()
                    )
                });
            }
            self.cancel(call);
        }
        self.read_backups();
        if !is_upgrading {
            self.placer.tick(&mut self.turn);
            if !self.placer.is_turning_on() {
                self.node_operator.tick(&mut self.turn);
            }
        }
        if now < self.placer.users_at {
            return;
        }
        self.generated.iter_mut().for_each(|generated| generated.tick(&mut self.turn));
        self.load.tick(&mut self.turn);
        self.dedicated.tick(&mut self.turn);
        self.kafka.tick(&mut self.turn);
        self.backup_user.tick(&mut self.turn);
        self.operator.tick(&mut self.turn);
        if self.operator.has_set_up() {
            self.publisher.tick(&mut self.turn);
            self.edge_publisher.tick(&mut self.turn);
            self.editor.tick(&mut self.turn);
            self.campaign.tick(&mut self.turn);
            self.splitter.tick(self.publisher, &mut self.turn);
            // A split must not reach the vault between its last backup and the check of its restore.
            if !self.turn.is_healed || self.turn.history.splits.are_over() {
                self.keeper.tick(&mut self.turn);
            }
            self.auditor.tick(&mut self.turn);
            self.officer.tick(&mut self.turn);
            self.customer.tick(&mut self.turn);
            self.tenants.tick(self.officer.tokens, &mut self.turn);
            for (index, consumer) in self.consumers.iter_mut().enumerate() {
                consumer.tick(Caller::Consumer(index), &mut self.turn);
            }
        }
    }

    /// The readers of backups read only at ticks, so a broker has to wait for them.
    fn read_backups(&mut self) {
        let Calls { open, outbox, .. } = &mut *self.turn.calls;
        let is_read = |open: &calls::OpenCall| {
            matches!(open.caller, Caller::VaultReader | Caller::BackupUser)
                || open.caller == Caller::Generator && matches!(open.request, Request::Backup(_))
        };
        for (call, open) in open.iter_mut().filter(|(_, open)| is_read(open) && open.unread > 0) {
            outbox.push((
                open.machine,
                Input::Consumed { call: *call, bytes: std::mem::take(&mut open.unread) },
            ));
        }
    }

    fn item(&mut self, call: CallId, item: Item, bytes: usize) {
        let Some(open) = self.turn.calls.open.get_mut(&call) else { return };
        let caller = open.caller;
        let machine = open.machine;
        if matches!(open.request, Request::Subscribe(_) | Request::WatchEvent(_) | Request::Replay(_)) {
            let is_first = !std::mem::replace(&mut open.has_items, true);
            self.turn.history.findings.check(
                "RepliesFollow",
                is_first == matches!(item, Item::Opened),
                || format!("expected a {} to report once and first that it is open", open.request.name()),
            );
        }
        if caller == Caller::VaultReader
            || caller == Caller::BackupUser && self.backup_user.is_slow(self.turn.now)
            || self.generated.as_ref().is_some_and(|generated| generated.lags(self.turn.now, call))
            || matches!(caller, Caller::Consumer(index) if !self.consumers[index].reads())
        {
            open.unread += bytes;
        } else if bytes > 0 {
            self.turn.calls.outbox.push((machine, Input::Consumed { call, bytes }));
        }
        if let Item::Deliveries(deliveries) = &item {
            self.turn.history.anyone_received(deliveries);
        }
        match (caller, &open.request, item) {
            (Caller::Consumer(index), _, Item::Deliveries(all)) => {
                self.consumers[index].receive(all, &mut self.turn)
            }
            (Caller::Generator, _, item) => {
                if matches!(item, Item::Record(_)) {
                    open.items.push(item.clone());
                }
                self.generated
                    .iter_mut()
                    .for_each(|generated| generated.receive(call, &item, &mut self.turn));
            }
            (Caller::Customer, _, Item::Deliveries(all)) => customer::receive(&all, &mut self.turn),
            (Caller::Tenant, request, Item::Deliveries(all)) => {
                let history = &mut *self.turn.history;
                history.access.streamed(self.turn.wall_ms, (call, request), &mut history.findings);
                all.iter()
                    .for_each(|of| history.access.delivered_from(of.partition.id, &of.partition.topic.name));
                self.tenants.receive(&all, self.officer.tokens, &mut self.turn);
            }
            (Caller::Tenant, request @ Request::Administer(_), _) => {
                let history = &mut *self.turn.history;
                history.access.admitted((call, request), &mut history.findings);
            }
            (_, Request::WatchEvent(watch), Item::Fate(Some(fate))) => {
                self.turn.history.watched(call, &watch.event, &fate);
            }
            (Caller::VaultReader | Caller::Auditor, _, item) | (_, Request::Backup(_), item) => {
                open.items.push(item)
            }
            _ => {}
        }
    }

    fn cancel(&mut self, call: CallId) {
        let Some(open) = self.turn.calls.open.get(&call) else { return };
        self.turn.calls.outbox.push((open.machine, Input::Cancel { call }));
        self.generated.iter_mut().for_each(|generated| generated.model.abandoned(call));
        self.end(call, Err(Refused::Unavailable("the call was cancelled".to_owned())), 0);
    }

    fn end(&mut self, call: CallId, result: Result<Response, Refused>, bytes: usize) {
        let Some(open) = self.turn.calls.open.remove(&call) else { return };
        let bytes = bytes + open.unread;
        if bytes > 0 {
            self.turn.calls.outbox.push((open.machine, Input::Consumed { call, bytes }));
        }
        let turn = &mut self.turn;
        let request = open.request;
        turn.history.cuts.answered((call, &request), &open.items, &result, &mut turn.history.findings);
        if let Ok(
            Response::Claim(claimed)
            | Response::ClaimTopics(claimed)
            | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
        ) = &result
        {
            turn.history.anyone_received(&claimed.deliveries);
            for delivered in &claimed.deliveries {
                turn.history.handovers.claimed(turn.now, delivered, &mut turn.history.findings);
            }
        }
        if matches!(open.caller, Caller::Officer | Caller::Tenant) {
            turn.history.access.answered(turn.wall_ms, (call, &request), &result, &mut turn.history.findings);
        } else if open.caller == Caller::Auditor {
            turn.history.ledger.answered(&request, &open.items, &result, &mut turn.history.findings);
        } else if open.caller == Caller::Kafka {
            turn.history.kafka_answered((call, &request), &result);
        } else if open.caller == Caller::Customer {
            turn.history.customer.answered(&request, &result, &mut turn.history.findings);
        } else if open.caller == Caller::NodeOperator {
            turn.history.nodes.answered(&result, &mut turn.history.findings, &mut turn.history.marks);
        } else if open.caller == Caller::EdgePublisher {
            let History { limits, findings, marks, .. } = &mut *turn.history;
            limits.answered(&request, &result, findings, marks);
        } else if !matches!(
            open.caller,
            Caller::Placer
                | Caller::Load
                | Caller::Dedicated
                | Caller::Generator
                | Caller::BackupUser
                | Caller::Campaign
        ) {
            turn.history.answered(turn.now, (call, &request), &open.items, &result);
        }
        match open.caller {
            Caller::Publisher => {
                self.editor.published(&request, &result, turn);
                self.publisher.ended(request, result.is_ok());
            }
            Caller::Placer => self.placer.ended(&result, turn),
            Caller::NodeOperator => self.node_operator.ended(&result, turn),
            Caller::EdgePublisher => self.edge_publisher.ended(&result, turn),
            Caller::Load => self.load.ended(&result, turn),
            Caller::Splitter => self.splitter.ended(request, &result, turn),
            Caller::Dedicated => self.dedicated.ended(&result, turn),
            Caller::Campaign => self.campaign.ended(result.is_ok(), turn),
            Caller::Editor => self.editor.ended(request, &result, turn),
            Caller::Operator => {
                if matches!((&request, &result), (Request::PauseTopic(_), Ok(_))) {
                    self.publisher.hurry();
                }
                self.operator.ended(&request, result, turn);
            }
            Caller::VaultWriter => self.keeper.wrote(&request, result, turn),
            Caller::VaultReader => self.keeper.read(&request, open.items, result, turn),
            Caller::BackupUser => self.backup_user.ended(turn),
            Caller::Consumer(index) => self.consumers[index].ended(result, turn),
            Caller::Auditor => self.auditor.ended(request, result, turn),
            Caller::Officer => self.officer.ended(&result, turn),
            Caller::Customer => self.customer.ended(request, &result, turn),
            Caller::Kafka => self.kafka.ended(call, &request, result, turn),
            Caller::Generator => {
                let generated = self.generated.as_mut().expect("the run has a generator");
                generated.ended((call, &request), open.items, &result, turn);
            }
            Caller::Tenant | Caller::Nobody => {}
        }
    }

    fn calls_where(&self, matches: impl Fn(&calls::OpenCall) -> bool) -> Vec<CallId> {
        self.turn.calls.open.iter().filter(|(_, open)| matches(open)).map(|(call, _)| *call).collect()
    }
}
