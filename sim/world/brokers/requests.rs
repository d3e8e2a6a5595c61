//! Carries the brokers' requests to nodes, and the answers back.

use chronon_broker::io::{Input, LocalStatus, NodeReply, NodeRequest, RequestId};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{self, AdminOp, AdminRequest, Answer, QueryAnswer, Route};
use chronon_core::types::{GroupId, MembershipChange, NodeId, Op};
use chronon_status::{PeerReport, StatusReport};

use super::BrokerEvent;
use crate::broker::pages::Listing;
use crate::config::Build;
use crate::env::net::{Endpoint, MessageKind, Subject};
use crate::time::MILLISECOND;
use crate::workload::Workload;
use crate::world::{Item, World};

/// The origin of a request to a node.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct Asker {
    pub(super) machine: usize,
    pub(super) boot: u64,
    pub(super) id: RequestId,
}

impl Asker {
    /// An asker that gets no reply, because boots count from 1.
    pub(super) const NOBODY: Self = Self { machine: 0, boot: 0, id: RequestId(0) };

    /// Returns the origin of the request on `route`, if a broker sent it.
    pub(in crate::world) fn on(Route(route): Route) -> Option<Self> {
        let machine = (route >> 56 & 0xf | route >> 48 & 0xf0) as usize;
        let boot = route >> 36 & 0xffff;
        (route >> 60 == 1).then_some(Self { machine, boot, id: RequestId(route & ((1 << 36) - 1)) })
    }

    /// Returns a route that differs from those of all other requests, clients and readers.
    fn route(self) -> Route {
        let machine = u64::from((self.machine as u8).rotate_left(4));
        Route(1 << 60 | machine << 52 | self.boot << 36 | self.id.0)
    }

    pub(super) fn subject(self, kind: MessageKind) -> Subject {
        Subject { kind, group: 0, view: self.boot, op: self.id.0, bytes: 0 }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(in crate::world) fn asker(&self, machine: usize, id: RequestId) -> Asker {
        Asker { machine, boot: self.broker_boot(machine), id }
    }

    pub(in crate::world) fn send_for_broker(&mut self, asker: Asker, to: NodeId, request: NodeRequest) {
        let to = self.machine_of(to);
        let event = BrokerEvent::Request { asker, to, request };
        self.carry_for_broker((asker.machine, to), asker.subject(MessageKind::Request), event);
    }

    /// Returns a node's answer to the broker that asked.
    pub(in crate::world) fn answer_broker(
        &mut self,
        from: usize,
        asker: Asker,
        reply: Result<NodeReply, String>,
    ) {
        let Asker { machine, boot, id } = asker;
        let event = BrokerEvent::Input { machine, boot, input: Input::Reply { id, reply } };
        match self.lag_of_reply() {
            Some(lag_ns) => {
                self.put_broker_event(lag_ns, BrokerEvent::SlowReply { from, asker, event: Box::new(event) })
            }
            None => self.carry_reply(from, asker, event),
        }
    }

    pub(super) fn carry_reply(&mut self, from: usize, asker: Asker, event: BrokerEvent) {
        self.carry_for_broker((from, asker.machine), asker.subject(MessageKind::Reply), event);
    }

    /// Holds a reply back at times. Its call then acts on old knowledge, while others overtake it.
    fn lag_of_reply(&mut self) -> Option<u64> {
        let slow_ppm = self.config.broker.as_ref()?.slow_replies_ppm;
        if slow_ppm == 0 || !self.is_under_faults() {
            return None;
        }
        let mut draw = self.broker_draw();
        (draw.below(1_000_000) < slow_ppm.into()).then(|| draw.below(LAG_NS_MAX))
    }

    pub(super) fn carry_for_broker(
        &mut self,
        (from, to): (usize, usize),
        subject: Subject,
        event: BrokerEvent,
    ) {
        if from == to {
            return self.put_broker_event(0, event);
        }
        let ends = (Endpoint::Node(self.nodes[from]), Endpoint::Node(self.nodes[to]));
        self.carry(ends, subject, || Item::Broker(Box::new(event)));
    }

    pub(super) fn broker_request_arrives(&mut self, asker: Asker, to: usize, request: NodeRequest) {
        if self.machines[to].process.is_none() {
            return self.answer_broker(to, asker, Err("connection refused".to_owned()));
        }
        // TCP repeats no request. So a broker takes a refusal as final, and a route names one query.
        let is_remote_query = matches!(request, NodeRequest::Query(_)) && asker.machine != to;
        if let Some(brokers) = &mut self.brokers
            && (is_remote_query || matches!(request, NodeRequest::Command(_)))
            && !brokers.commands.insert(asker.route().0)
        {
            return;
        }
        let Some(asker) = self.asker_during_outage(asker, &request) else { return };
        let route = asker.route();
        let known = self.machines[to].build.schema::<A>();
        let input = match request {
            NodeRequest::Command(request) => node::NodeInput::Client { route, request },
            NodeRequest::Query(query) => {
                let has_short_pages = self.config.broker.as_ref().is_some_and(|setup| setup.page_rows > 0);
                if let Some(brokers) = self.brokers.as_mut().filter(|_| has_short_pages) {
                    brokers.listings.insert(route.0, Listing::of(&query.body));
                }
                node::NodeInput::Query { route, query }
            }
            NodeRequest::LookUp { group, sought } => node::NodeInput::LookUp { route, group, sought },
            // The previous build runs today's code here, so the simulator refuses in its place.
            NodeRequest::Admin(AdminRequest { deed: AdminOp::Activate(schema), .. }) if schema > known => {
                let why = format!("this build knows only schema {known}");
                return self.answer_broker(to, asker, Ok(NodeReply::Answer(Answer::Declined { why })));
            }
            NodeRequest::Admin(order) => {
                if matches!(order.deed, AdminOp::Change(MembershipChange::AddLearner { .. })) {
                    // A paused node would make this check only later, so its request is lost instead.
                    let machine = &self.machines[to];
                    let Some(process) = machine.process.as_ref().filter(|_| !machine.is_paused()) else {
                        return;
                    };
                    if let Some(answer) = process.node.refusal_of_return(&order) {
                        return self.answer_broker(to, asker, Ok(NodeReply::Answer(answer)));
                    }
                }
                if self.must_trust_founders(to, &order) {
                    self.brokers
                        .iter_mut()
                        .for_each(|brokers| _ = brokers.activations.insert(route.0, order.group));
                }
                node::NodeInput::Order { route, order }
            }
            NodeRequest::AdminIn(epoch, order) => {
                // A paused node would check the epoch only later, so its request is lost instead.
                let machine = &self.machines[to];
                let Some(process) = machine.process.as_ref().filter(|_| !machine.is_paused()) else { return };
                if let Some(answer) = process.node.refusal_of(&order, Some(epoch)) {
                    return self.answer_broker(to, asker, Ok(NodeReply::Answer(answer)));
                }
                node::NodeInput::Order { route, order }
            }
            NodeRequest::Status => {
                if let Some(status) = self.local_status(to) {
                    self.answer_broker(to, asker, Ok(NodeReply::Status(Box::new(status.report))));
                }
                return;
            }
        };
        self.step_node(to, input);
    }

    pub(in crate::world) fn with_short_page(
        &mut self,
        Route(route): Route,
        mut answer: QueryAnswer,
    ) -> QueryAnswer {
        let rows_max = self.config.broker.as_ref().map_or(0, |setup| setup.page_rows) as usize;
        if let Some(listing) = self.brokers.as_mut().and_then(|brokers| brokers.listings.remove(&route))
            && let QueryAnswer::State { body, .. } = &mut answer
            && (self.is_under_faults() || self.is_steady())
            && let Some(page) = listing.shortened(body, rows_max)
        {
            *body = page;
        }
        answer
    }

    /// Checks that a new cluster needs only a quorum to activate its schema.
    pub(in crate::world) fn check_activation(&mut self, Route(route): Route, answer: &Answer) {
        if let Some(brokers) = &mut self.brokers
            && let Some(group) = brokers.activations.remove(&route)
            // A fault may deliver the request again after another has succeeded.
            && !brokers.users.history.has_newest_schema_in(group)
        {
            let is_declined = matches!(answer, Answer::Declined { .. });
            brokers.users.history.findings.check("SchemaActivates", !is_declined, || {
                format!(
                    "expected a new cluster to activate its schema without a late founder, but got {answer:?}"
                )
            });
        }
    }

    pub(in crate::world) fn note_if_busy(&mut self, answer: &Answer) {
        if let Some(brokers) = &mut self.brokers
            && matches!(answer, Answer::Busy)
        {
            brokers.users.model.note_busy_node();
        }
    }

    /// Returns true for the activation of a newer schema, at a founder that has run only this build's first boot.
    fn must_trust_founders(&self, index: usize, order: &AdminRequest) -> bool {
        let machine = &self.machines[index];
        let AdminOp::Activate(schema) = &order.deed else { return false };
        let Some(process) = &machine.process else { return false };
        let is_new = self.config.build == Build::Current && machine.boot == 1;
        is_new
            && !machine.is_paused()
            && self.config.plan.iter().all(|fault| !fault.what.installs())
            && process.node.membership(order.group).is_some_and(|members| members.at == Op::GENESIS)
            && process.node.group_status(order.group).is_some_and(|status| status.schema < *schema)
    }

    /// Returns the status of the brokers' groups on a node, unless it is down or paused.
    pub(super) fn local_status(&self, index: usize) -> Option<LocalStatus> {
        let machine = &self.machines[index];
        let process = machine.process.as_ref().filter(|_| !machine.is_paused())?;
        let is_cut = |from: NodeId, to: NodeId| self.net.is_cut(Endpoint::Node(from), Endpoint::Node(to));
        let peers = self.machines.iter().filter(|peer| peer.node != machine.node).map(|peer| PeerReport {
            node: peer.node.get(),
            linked: peer.process.is_some()
                && !is_cut(peer.node, machine.node)
                && !is_cut(machine.node, peer.node),
            requests: None,
        });
        let mut report =
            StatusReport::of(self.config.groups[0].cluster, machine.node, &process.node, peers.collect());
        report.groups.retain(|of| self.is_of_brokers(GroupId::new(of.group)));
        let groups: Vec<GroupId> = report.groups.iter().map(|of| GroupId::new(of.group)).collect();
        let pinned = groups.iter().filter_map(|group| Some((*group, process.node.pinned_archive(*group)?)));
        Some(LocalStatus {
            report,
            pinned: pinned.collect(),
            nodes: self.nodes.to_vec(),
            assignment: process.node.assignment_version(),
            protocols: self.config.consensus.clone(),
            addresses: Vec::new(),
            broker_resets: process.node.broker_resets(),
        })
    }
}

/// Shorter than any attempt of a request.
const LAG_NS_MAX: u64 = 300 * MILLISECOND;
