//! Ordered links. Each pair of nodes has a connection, with a queue for each direction.
//!
//! Invariant: between two resets, a node receives a gapless prefix of what its peer sent on one
//! connection. The notice of a reset travels in the queue, so it precedes the next connection's
//! messages. Until the notice arrives, a node still writes to the broken connection.
//!
//! Only a kernel that runs and is reachable can close a connection. After a power loss or a long cut, an end
//! with nothing in flight stays half-open: its notice is withheld until either end sends.

use std::collections::VecDeque;

use super::{Arrival, Due, World};
use crate::process::guest::Process;
use crate::process::trace::Sent;
use crate::process::verdict::Failure;
use crate::random::Purpose;
use crate::time::WorldTime;

/// One direction of a connection. The run's limit on effects bounds it.
pub(super) struct Stream<M> {
    /// Messages and notices, each with the earliest time of its arrival.
    queue: VecDeque<(WorldTime, Arrival<M>)>,
    /// The number of notices in the queue.
    resets: usize,
    /// True while the receiver's notice is withheld.
    is_half_open: bool,
}

impl<M> Stream<M> {
    /// Drops all but the first `kept` items, and a withheld notice.
    fn truncate(&mut self, kept: usize) {
        self.queue.truncate(kept);
        self.resets = self.queue.iter().filter(|(_, item)| matches!(item, Arrival::Reset { .. })).count();
        self.is_half_open = false;
    }
}

impl<P: Process> World<'_, P> {
    /// Queues a message. Returns false if it is lost, because the connection is broken.
    pub(super) fn send_in_order(&mut self, sent: &Sent, message: P::Message) -> bool {
        if self.stream(sent.to, sent.from).is_half_open {
            self.notify(sent.to, sent.from, self.reset_time(sent.to));
        }
        if self.stream(sent.to, sent.from).resets > 0 {
            return false;
        }
        if self.stream(sent.from, sent.to).is_half_open {
            self.notify(sent.from, sent.to, self.now);
        }
        let due = self.links.send_until_received(sent);
        self.enqueue(
            sent.from,
            sent.to,
            due,
            Arrival::Message { sent: sent.clone(), message, is_repeat: false },
        );
        true
    }

    /// Delivers the head of a queue, if it is due and nothing holds it back.
    pub(super) fn advance_stream(&mut self, from: u64, to: u64) -> Result<(), Box<Failure>> {
        let now = self.now;
        if self.is_held(from, to) {
            return Ok(());
        }
        let paused_until = self.machine(to).paused_until;
        if paused_until > now {
            self.schedule(paused_until, Due::Stream { from, to });
            return Ok(());
        }
        let stream = self.stream(from, to);
        let Some((_, arrival)) = stream.queue.pop_front_if(|(due, _)| *due <= now) else { return Ok(()) };
        if matches!(arrival, Arrival::Reset { .. }) {
            stream.resets -= 1;
        }
        // The next one may have had its turn while it waited behind this one.
        if stream.queue.front().is_some_and(|(due, _)| *due <= now) {
            self.schedule(now, Due::Stream { from, to });
        }
        self.deliver(to, arrival)
    }

    /// Resumes the queues after a node has started or a link has been mended.
    pub(super) fn resume_streams(&mut self) {
        let waiting = self.streams.iter().filter(|(_, stream)| !stream.queue.is_empty());
        let links: Vec<(u64, u64)> = waiting.map(|(link, _)| *link).collect();
        for (from, to) in links {
            self.schedule(self.now, Due::Stream { from, to });
        }
    }

    /// Breaks the connection between two nodes, and loses all that is in flight.
    pub(super) fn reset(&mut self, node: u64, peer: u64) {
        for (from, to) in [(node, peer), (peer, node)] {
            self.stream(from, to).truncate(0);
            self.notify(from, to, self.now);
        }
    }

    /// Breaks the connection between two nodes after a long cut.
    pub(super) fn time_out(&mut self, node: u64, peer: u64) {
        let ends = [(node, peer), (peer, node)].map(|(from, to)| (from, to, self.will_notice(to, from)));
        for (from, to, will_notice) in ends {
            self.stream(from, to).truncate(0);
            if will_notice { self.notify(from, to, self.now) } else { self.withhold_notice(from, to) }
        }
    }

    /// Breaks the connections of a node that has stopped. Some of its messages had left it already.
    pub(super) fn disconnect(&mut self, node: u64, loses_power: bool) {
        for peer in 1..=self.scenario.nodes {
            let was_notified = self.stream(node, peer).resets > 0;
            let will_notice = self.will_notice(peer, node);
            let in_flight = if self.is_held(node, peer) { 0 } else { self.stream(node, peer).queue.len() };
            let mut draw = self.randomness.draw(Purpose::Echo, node, &[peer, self.now.as_nanos()]);
            self.stream(node, peer).truncate(draw.between(0, in_flight as u64) as usize);
            if !loses_power || was_notified {
                self.notify(node, peer, self.now);
            } else if self.settings.has_sockets && self.machine(peer).process.is_some() {
                // The peer retransmits, and the next process resets each connection that it does not know.
                let stream = self.stream(peer, node);
                stream.queue.retain(|(_, item)| matches!(item, Arrival::Message { .. }));
                stream.resets = 0;
                continue;
            } else if will_notice {
                self.notify(node, peer, self.reset_time(node));
            } else {
                self.withhold_notice(node, peer);
            }
            self.stream(peer, node).truncate(0);
        }
    }

    /// Returns true if `node` learns of a broken connection to `peer` without sending again.
    fn will_notice(&mut self, node: u64, peer: u64) -> bool {
        let is_message =
            |(_, item): &(WorldTime, Arrival<P::Message>)| matches!(item, Arrival::Message { .. });
        self.stream(node, peer).queue.iter().any(is_message) || self.stream(peer, node).resets > 0
    }

    /// Returns the time at which a message for a broken connection to `node` is refused or times out.
    fn reset_time(&self, node: u64) -> WorldTime {
        self.machines[node as usize - 1].down_until.clamp(self.now, self.now.after(self.scenario.timeout_ns))
    }

    /// Sends the notice of a reset at `at`, if the receiver runs.
    fn notify(&mut self, from: u64, to: u64, at: WorldTime) {
        self.stream(from, to).is_half_open = false;
        if self.machine(to).process.is_some() {
            let mut draw = self.randomness.draw(Purpose::Message, from, &[to, self.now.as_nanos()]);
            let due = at.after(draw.tailed(self.scenario.net.delay_ns));
            self.enqueue(from, to, due, Arrival::Reset { peer: from });
            self.stream(from, to).resets += 1;
        }
    }

    fn withhold_notice(&mut self, from: u64, to: u64) {
        self.stream(from, to).is_half_open = self.machine(to).process.is_some() && !self.settings.has_sockets;
    }

    fn enqueue(&mut self, from: u64, to: u64, due: WorldTime, arrival: Arrival<P::Message>) {
        self.stream(from, to).queue.push_back((due, arrival));
        self.schedule(due, Due::Stream { from, to });
    }

    fn is_held(&mut self, from: u64, to: u64) -> bool {
        self.machine(to).process.is_none() || self.links.is_blocked(from, to)
    }

    fn stream(&mut self, from: u64, to: u64) -> &mut Stream<P::Message> {
        self.streams.entry((from, to)).or_insert_with(|| Stream {
            queue: VecDeque::new(),
            resets: 0,
            is_half_open: false,
        })
    }
}
