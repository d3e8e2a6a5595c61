//! Ordered links. Each pair of nodes has a connection, with a queue for each direction.
//!
//! Invariant: between two resets, a node receives a gapless prefix of what its peer sent on one
//! connection. The notice of a reset travels in the queue, so it precedes the next connection's
//! messages. Until the notice arrives, a node still writes to the broken connection.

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
}

impl<P: Process> World<'_, P> {
    /// Queues a message. Returns false if it is lost, because the connection is broken.
    pub(super) fn send_in_order(&mut self, sent: &Sent, message: P::Message) -> bool {
        if self.stream(sent.to, sent.from).resets > 0 {
            return false;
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
        self.break_stream(node, peer, 0);
        self.break_stream(peer, node, 0);
    }

    /// Breaks the connections of a node that has stopped. Some of its messages had left it already.
    pub(super) fn disconnect(&mut self, node: u64) {
        for peer in 1..=self.scenario.nodes {
            let in_flight = if self.is_held(node, peer) { 0 } else { self.stream(node, peer).queue.len() };
            let mut draw = self.randomness.draw(Purpose::Echo, node, &[peer, self.now.as_nanos()]);
            self.break_stream(node, peer, draw.between(0, in_flight as u64) as usize);
            self.break_stream(peer, node, 0);
        }
    }

    /// Drops all but the first `kept` items of a queue, and notifies the receiver if it runs.
    fn break_stream(&mut self, from: u64, to: u64, kept: usize) {
        self.stream(from, to).queue.truncate(kept);
        if self.machine(to).process.is_some() {
            let mut draw = self.randomness.draw(Purpose::Message, from, &[to, self.now.as_nanos()]);
            let due = self.now.after(draw.tailed(self.scenario.net.delay_ns));
            self.enqueue(from, to, due, Arrival::Reset { peer: from });
        }
        let stream = self.stream(from, to);
        stream.resets = stream.queue.iter().filter(|(_, item)| matches!(item, Arrival::Reset { .. })).count();
    }

    fn enqueue(&mut self, from: u64, to: u64, due: WorldTime, arrival: Arrival<P::Message>) {
        self.stream(from, to).queue.push_back((due, arrival));
        self.schedule(due, Due::Stream { from, to });
    }

    fn is_held(&mut self, from: u64, to: u64) -> bool {
        self.machine(to).process.is_none() || self.links.is_blocked(from, to)
    }

    fn stream(&mut self, from: u64, to: u64) -> &mut Stream<P::Message> {
        self.streams.entry((from, to)).or_insert_with(|| Stream { queue: VecDeque::new(), resets: 0 })
    }
}
