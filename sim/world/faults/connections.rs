//! Closes the connections between nodes: those of a killed process, and others at random.
//!
//! A node cannot tell the two apart. A machine that loses power closes nothing.

use std::sync::Arc;

use chronon_core::kernel::ChrApplication;

use super::staged::StagedStep;
use crate::env::net::Endpoint;
use crate::random::{Draw, Purpose};
use crate::record::chronicle::Source;
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, WorldTime};
use crate::workload::Workload;
use crate::world::{Item, World};

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Like [`Self::crash`], on a machine that stays up and closes the process's connections.
    pub(in crate::world) fn crash_process(&mut self, index: usize, down_ns: u64) -> bool {
        let has_run = self.crash(index, down_ns);
        if has_run {
            self.close_connections(index);
        }
        has_run
    }

    /// Closes the connections of a process that has just ended. As over TCP, its messages arrive before
    /// the close or never.
    pub(super) fn close_connections(&mut self, index: usize) {
        if !self.config.close_on_kill {
            return;
        }
        let node = self.nodes[index];
        let delay_ns = self.config.net.delay_ns;
        let closed_at = self.now.after(delay_ns);
        self.machines[index].closed_at = Some(closed_at);
        for peer in (0..self.machines.len()).filter(|peer| *peer != index) {
            let to = self.nodes[peer];
            if !self.net.is_cut(Endpoint::Node(node), Endpoint::Node(to)) {
                let mut draw = self.connection_draw([node.get(), to.get()]);
                let distance_ns = self.net.distance_ns(Endpoint::Node(node), Endpoint::Node(to));
                self.put_close(closed_at.after(distance_ns + draw.between(0, 4 * delay_ns)), index, peer);
            }
        }
    }

    /// Schedules the next spurious reset, if it falls into the fault phase.
    pub(in crate::world) fn schedule_reset(&mut self) {
        let every_ns = self.config.reset_every_ns;
        if every_ns == 0 {
            return;
        }
        let at = self.now.after(every_ns / 2 + self.connection_draw([0, 0]).between(1, every_ns));
        if at.as_nanos() < self.config.faults_ns {
            self.agenda.put(at, Item::Reset);
        }
    }

    /// Resets one or all connections of a node. Both ends see the close, and messages are lost until they
    /// have reconnected.
    pub(in crate::world) fn reset_connections(&mut self) {
        let nodes = Arc::clone(&self.nodes);
        let mut draw = self.connection_draw([0, 1]);
        let index = draw.below(nodes.len() as u64) as usize;
        let mut peers: Vec<usize> = (0..nodes.len()).filter(|peer| *peer != index).collect();
        if !peers.is_empty() && draw.coin() {
            peers = vec![*draw.pick(&peers)];
        }
        let ends: Vec<_> = [index].iter().chain(&peers).map(|end| nodes[*end]).collect();
        let mut links = Vec::new();
        for (from, to) in peers.into_iter().flat_map(|peer| [(index, peer), (peer, index)]) {
            let link = (Endpoint::Node(nodes[from]), Endpoint::Node(nodes[to]));
            self.net.cut(link.0, link.1);
            links.push(link);
            self.put_close(self.now, from, to);
        }
        let reconnect_ns = draw.between(1, self.config.timeouts.heartbeat.as_nanos() / 2 + 1);
        if !links.is_empty() {
            self.record_hit(Source::Reset { for_ns: reconnect_ns }, &ends);
        }
        self.agenda.put(self.now.after(reconnect_ns), Item::Staged(StagedStep::Mend(links.into())));
        self.schedule_reset();
    }

    /// Tells a process that its connection to `from` has closed. A paused one learns it after it resumes.
    pub(in crate::world) fn close_arrives(&mut self, from: usize, to: usize, boot: u64) {
        let peer = self.nodes[from];
        let machine = &mut self.machines[to];
        let node = machine.node;
        let now = machine.clock.now(self.now).monotonic;
        let is_paused = machine.is_paused();
        let Some(process) = machine.process.as_mut().filter(|_| machine.boot == boot) else { return };
        if is_paused {
            return self.put_close(self.now.after(PAUSED_RETRY_NS), from, to);
        }
        process.node.connection_closed(now, peer);
        let line = format_args!("node {node} loses its connection to node {peer}");
        self.trace.note(self.now, Entity::Node(node), "close", [node.get(), peer.get()], line);
        self.oracles.see_close(node, peer, now);
        self.schedule_timeout(to);
    }

    fn put_close(&mut self, at: WorldTime, from: usize, to: usize) {
        self.agenda.put(at, Item::Close { from, to, boot: self.machines[to].boot });
    }

    fn connection_draw(&self, [from, to]: [u64; 2]) -> Draw {
        self.randomness.draw(Purpose::Plan, CONNECTIONS_KEY, &[from, to, self.now.as_nanos()])
    }
}

/// The interval at which a close is offered to a paused process.
const PAUSED_RETRY_NS: u64 = 20 * MILLISECOND;
/// The draw key of closes and resets.
const CONNECTIONS_KEY: u64 = 5500;
