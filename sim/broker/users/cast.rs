//! The users of a run. This file gives each its turns, and the items and replies of its calls.

use chronon_broker::api::{CallId, Item, Refused, Request, Response};
use chronon_broker::io::Input;
use chronon_core::types::{GroupInit, NodeId};
use chronon_db::events::Disposition;

use super::super::fields::settle;
use super::super::generator::Generator;
use super::super::history::Findings;
use super::backup_user::BackupUser;
use super::calls::{Caller, Calls, OpenCall, Turn};
use super::campaign::Campaign;
use super::consumer::Consumer;
use super::customer::Customer;
use super::dedicated::DedicatedUser;
use super::editor::Editor;
use super::generated;
use super::kafka::KafkaUsers;
use super::keeper::{self, Keeper};
use super::load::Load;
use super::node_operator::NodeOperator;
use super::officer::Officer;
use super::operator::Operator;
use super::placer::Placer;
use super::publisher::{EdgePublisher, Publisher};
use super::splitter::Splitter;
use super::tenants::Tenants;
use crate::config::BrokerSetup;

#[derive(Clone)]
pub(super) struct Cast {
    pub operator: Operator,
    generator: Option<Generator>,
    placer: Placer,
    node_operator: NodeOperator,
    edge_publisher: EdgePublisher,
    load: Load,
    dedicated: DedicatedUser,
    campaign: Campaign,
    publisher: Publisher,
    editor: Editor,
    splitter: Splitter,
    keeper: Keeper,
    backup_user: BackupUser,
    consumers: Vec<Consumer>,
    officer: Officer,
    tenants: Tenants,
    customer: Customer,
    kafka: KafkaUsers,
}

impl Cast {
    pub(super) fn new(setup: &BrokerSetup, catalog: &GroupInit, nodes: &[NodeId]) -> Self {
        let placer = setup.placement.as_ref().map(|placement| Placer::new(placement, &catalog.voters));
        Self {
            generator: setup.generator.as_ref().map(|mix| Generator::new(mix, nodes, setup.access)),
            placer: placer.unwrap_or_default(),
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
            consumers: Consumer::all(setup),
            officer: Officer::new(setup),
            tenants: Tenants::new(setup),
            customer: Customer::new(setup),
            kafka: KafkaUsers::new(setup),
        }
    }

    /// Checks that the users of a run with placement have finished.
    pub(super) fn owed_by_placers(&self, findings: &mut Findings) {
        let pending = self.placer.pending().map(|change| format!("{change:?}"));
        let pending = pending.or(self.dedicated.pending().map(|call| call.name().to_owned()));
        findings.check("UsersServed", pending.is_none(), || {
            format!("expected an answer to {pending:?}, but the call keeps failing")
        });
        findings.check("UsersServed", self.load.is_done(), || {
            "expected the writers to find their events, but their calls keep failing".to_owned()
        });
    }

    /// Checks that the other users have finished. Access control can be enabled only in a cluster that `is_whole`.
    pub(super) fn owed(&self, calls: &Calls, is_whole: bool, findings: &mut Findings) {
        let is_awaited = |open: &&OpenCall| {
            matches!(open.caller, Caller::Publisher | Caller::Customer)
                && !matches!(open.request, Request::SubscribeTopics(_))
        };
        let mut pending = calls.open.values().find(is_awaited).map(|open| &open.request);
        pending =
            pending.or(self.operator.pending()).or(self.publisher.pending()).or(self.customer.pending());
        if is_whole {
            pending = pending.or(self.officer.pending());
        } else if self.officer.pending().is_some() {
            findings.waive("UsersServed: a lost disk keeps access control off");
        }
        let unfinished = pending.map(|request| format!("nothing but failures answer {request:?}"));
        let unfinished = unfinished.or_else(|| self.generator.as_ref()?.unfinished());
        findings.check("UsersServed", unfinished.is_none(), || {
            let unfinished = unfinished.unwrap_or_default();
            format!("expected each call to get a final answer after the faults, but {unfinished:.600}")
        });
        findings.check("UsersServed", !self.keeper.is_busy(), || {
            "expected the operator to back up and restore a topic, but a call keeps failing".to_owned()
        });
    }

    pub(super) fn tick(&mut self, is_upgrading: bool, turn: &mut Turn<'_>) {
        read_backups(turn.calls);
        if !is_upgrading {
            self.placer.tick(turn);
            if !self.placer.is_turning_on() {
                self.node_operator.tick(turn);
            }
        }
        if turn.now < self.placer.users_at {
            return;
        }
        self.generator.iter_mut().for_each(|generator| generated::tick(generator, turn));
        self.load.tick(turn);
        self.dedicated.tick(turn);
        self.kafka.tick(turn);
        self.backup_user.tick(turn);
        self.operator.tick(turn);
        if !self.operator.has_set_up() {
            return;
        }
        self.publisher.tick(turn);
        self.edge_publisher.tick(turn);
        self.editor.tick(turn);
        self.campaign.tick(turn);
        self.splitter.tick(&mut self.publisher, turn);
        // A split must not reach the vault between its last backup and its restore.
        if !turn.is_healed || !self.splitter.is_busy(turn) {
            self.keeper.tick(turn);
        }
        self.officer.tick(turn);
        self.customer.tick(turn);
        self.tenants.tick(self.officer.tokens, turn);
        for (index, consumer) in self.consumers.iter_mut().enumerate() {
            consumer.tick(Caller::Consumer(index), turn);
        }
    }

    /// Returns false if the user of a call does not read its items at once.
    pub(super) fn reads(&self, caller: Caller, call: CallId, turn: &Turn<'_>) -> bool {
        match caller {
            Caller::VaultReader => false,
            Caller::BackupUser => !self.backup_user.is_slow(turn.now),
            Caller::Consumer(index) => self.consumers[index].reads(),
            _ => self.generator.as_ref().is_none_or(|generator| !generator.lags(turn.now, call)),
        }
    }

    pub(super) fn receive(&mut self, caller: Caller, call: CallId, item: Item, turn: &mut Turn<'_>) {
        if caller == Caller::Generator {
            return self.generator.iter_mut().for_each(|generator| generator.receive(call, &item));
        }
        let Item::Deliveries(deliveries) = item else { return };
        match caller {
            Caller::Consumer(index) => self.consumers[index].receive(deliveries),
            Caller::Tenant => self.tenants.receive(&deliveries, self.officer.tokens, turn),
            Caller::Customer => {
                for delivered in &deliveries {
                    turn.call(Caller::Nobody, settle(delivered, Disposition::Ack));
                }
            }
            _ => {}
        }
    }

    pub(super) fn ended(
        &mut self,
        call: CallId,
        open: OpenCall,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let request = open.request;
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
            Caller::Pager => keeper::turn_page(&request, result, turn),
            Caller::Officer => self.officer.ended(&result, turn),
            Caller::Customer => self.customer.ended(request, &result, turn),
            Caller::Kafka => self.kafka.ended(call, &request, result, turn),
            Caller::Generator => {
                let generator = self.generator.as_mut().expect("the run has a generator");
                generated::ended(generator, call, open.items, &result, turn);
            }
            Caller::Tenant | Caller::Nobody => {}
        }
    }
}

/// The readers of backups read only at ticks, so a broker has to wait for them.
fn read_backups(calls: &mut Calls) {
    for (call, open) in calls.open.iter_mut() {
        let is_read = open.caller == Caller::VaultReader || matches!(open.request, Request::Backup(_));
        if is_read && open.unread > 0 {
            let bytes = std::mem::take(&mut open.unread);
            calls.outbox.push((open.machine, Input::Consumed { call: *call, bytes }));
        }
    }
}
