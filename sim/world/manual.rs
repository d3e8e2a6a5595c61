//! Lets a drill drive the world by hand.
//!
//! Such a world has no clients, no users and no plan of faults. Nothing compares its logs, because a drill may lose
//! commits on purpose. The effects that would reach a user go to the drill instead.

use std::collections::VecDeque;

use chronon_broker::Broker;
use chronon_broker::config::Config;
use chronon_broker::io::{Effect, Input, NodeRequest};
use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{Node, NodeEffect, NodeInput};
use chronon_core::types::{GroupId, NodeId, Now};
use chronon_testbed::agenda::Agenda;

use super::brokers::Asker;
use super::{Item, World};
use crate::config::Setup;
use crate::env::net::Endpoint;
use crate::record::marks::MarkCounts;
use crate::time::WorldTime;
use crate::workload::Workload;

/// The switches of a drill, and the effects that it has yet to take.
#[derive(Clone, Default)]
pub(crate) struct Manual {
    /// The configuration of the brokers that start from now on, apart from their node.
    pub broker: Option<Config>,
    /// The replicas that get no message of their groups, and send none.
    pub isolated: SortedSet<(NodeId, GroupId)>,
    /// The node whose broker gets no reply for now, and the replies that wait for it.
    pub deaf: Option<(NodeId, Vec<Input>)>,
    pub(super) heard: VecDeque<Heard>,
}

/// An effect that the world leaves to the drill.
#[derive(Clone)]
pub(crate) enum Heard {
    /// An answer on a route that no broker has.
    Node(NodeId, NodeEffect),
    /// An answer to a call, or a post.
    Broker(NodeId, Effect),
    Request(Outgoing),
}

/// A broker's request to a node. It travels once the drill passes it on.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub from: NodeId,
    pub to: NodeId,
    pub request: NodeRequest,
    asker: Asker,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns a world whose nodes have just booted.
    pub(crate) fn by_hand(setup: Setup, application: A, workload: W, manual: Manual) -> Self {
        let mut world =
            Self::of_run(setup, application, workload, Vec::new(), false).expect("a drill is valid");
        world.manual = Some(Box::new(manual));
        world.agenda = Agenda::default();
        for machine in 0..world.machines.len() {
            world.agenda.put(WorldTime::ZERO, Item::Start { machine });
        }
        world
    }

    pub(crate) fn manual(&mut self) -> &mut Manual {
        self.manual.as_mut().expect("a drill drives this world")
    }

    /// Runs until there is an effect for the drill, or until all events up to `end` have happened.
    pub(crate) fn listen(&mut self, end: WorldTime) -> Option<Heard> {
        loop {
            if let Some(heard) = self.manual().heard.pop_front() {
                return Some(heard);
            }
            if self.agenda.next_at().is_none_or(|at| at > end) {
                self.now = self.now.max(end);
                return None;
            }
            self.step();
            assert_eq!(self.failure, None, "the world of a drill runs without a failure");
        }
    }

    /// Returns the node of a machine that has not been destroyed.
    pub(crate) fn node(&self, id: NodeId) -> Option<&Node<A, MarkCounts>> {
        Some(&self.machine(id).process.as_ref()?.node)
    }

    pub(crate) fn broker(&self, id: NodeId) -> Option<&Broker> {
        self.brokers.as_ref()?.broker(self.machine_of(id))
    }

    pub(crate) fn clocks(&self, id: NodeId) -> Now {
        self.machine(id).clock.now(self.now)
    }

    pub(crate) fn jump_clock(&mut self, id: NodeId, by_ns: i64) {
        self.machine_mut(id).clock.jump(by_ns);
    }

    /// Cuts all links of these nodes, and lets the others lose a share of their messages.
    pub(crate) fn set_links(&mut self, cut_off: &SortedSet<NodeId>, loss_ppm: u32) {
        self.net.heal();
        for from in self.nodes.iter() {
            for to in self.nodes.iter().filter(|to| *to != from) {
                self.net.set_loss(Endpoint::Node(*from), Endpoint::Node(*to), loss_ppm);
                if cut_off.contains(from) || cut_off.contains(to) {
                    self.net.cut(Endpoint::Node(*from), Endpoint::Node(*to));
                }
            }
        }
    }

    pub(crate) fn restart(&mut self, id: NodeId) {
        self.crash(self.machine_of(id), 0);
    }

    pub(crate) fn replace_broker(&mut self, id: NodeId) {
        self.restart_broker(self.machine_of(id));
    }

    pub(crate) fn destroy(&mut self, id: NodeId) {
        self.machine_mut(id).is_destroyed = true;
        self.restart(id);
    }

    pub(crate) fn tell_node(&mut self, id: NodeId, input: NodeInput) {
        self.step_node(self.machine_of(id), input);
    }

    pub(crate) fn tell_broker(&mut self, id: NodeId, input: Input) {
        self.feed_broker(self.machine_of(id), 0, input);
    }

    /// Sends a request on its way. A broker learns at once that it has no connection to a node.
    pub(crate) fn pass_on(&mut self, Outgoing { from, to, request, asker }: Outgoing) {
        if self.net.is_cut(Endpoint::Node(from), Endpoint::Node(to)) {
            return self.answer_broker(self.machine_of(from), asker, Err("no connection".to_owned()));
        }
        self.send_for_broker(asker, to, request);
    }

    /// Keeps an effect for the drill, or else returns it.
    pub(super) fn overhear_broker(&mut self, machine: usize, effect: Effect) -> Option<Effect> {
        let node = self.nodes[machine];
        let heard = match effect {
            _ if self.manual.is_none() => return Some(effect),
            Effect::Send { id, to, request, .. } => {
                Heard::Request(Outgoing { from: node, to, request, asker: self.asker(machine, id) })
            }
            Effect::Item { .. }
            | Effect::Respond { .. }
            | Effect::RespondInPart { .. }
            | Effect::Post { .. } => Heard::Broker(node, effect),
            Effect::SetClockAhead(ahead) => {
                self.machines[machine].ahead_ns =
                    ahead.as_nanos().try_into().expect("an advance has a limit");
                self.schedule_timeout(machine);
                return None;
            }
            Effect::Report(_) => return None,
            _ => return Some(effect),
        };
        self.manual().heard.push_back(heard);
        None
    }
}
