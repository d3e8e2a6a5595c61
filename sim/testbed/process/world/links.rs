//! The links between a guest's nodes: a [`Network`], and the old messages that faults repeat.

use std::collections::BTreeMap;

use crate::env::net::{Identity, Network};
use crate::process::scenario::{Action, Fault, Scenario};
use crate::process::trace::Sent;
use crate::random::Randomness;
use crate::time::WorldTime;

pub(super) struct Links<M> {
    net: Network,
    nodes: u64,
    delay_ns: u64,
    /// The messages sent so far, in order, on each link that a fault will repeat.
    past: BTreeMap<(u64, u64), Vec<(Sent, M)>>,
    /// The percentages of the active loss faults of each link.
    losses: BTreeMap<(u64, u64), u32>,
}

impl<M: Clone> Links<M> {
    pub(super) fn new(scenario: &Scenario, randomness: Randomness) -> Self {
        let repeats = scenario.faults.iter().filter(|fault| matches!(fault.action, Action::Repeat { .. }));
        Self {
            net: Network::new(&Vec::from_iter(1..=scenario.nodes), scenario.net, randomness),
            nodes: scenario.nodes,
            delay_ns: scenario.net.delay_ns,
            past: repeats.map(|fault| (link_of(fault), Vec::new())).collect(),
            losses: BTreeMap::new(),
        }
    }

    /// Returns the arrival times of the message's copies.
    pub(super) fn send(&mut self, sent: &Sent, message: &M) -> [Option<WorldTime>; 2] {
        if let Some(past) = self.past.get_mut(&(sent.from, sent.to)) {
            past.push((sent.clone(), message.clone()));
        }
        self.transmit(sent)
    }

    /// Returns the earliest arrival of a message on an ordered link, where each loss costs the time
    /// of a retransmission. The caller holds the message back while the link is blocked.
    pub(super) fn send_until_received(&mut self, sent: &Sent) -> WorldTime {
        let retransmission_ns = 4 * self.delay_ns;
        for losses in 0..LOSSES_MAX {
            if let [Some(arrival), _] = self.transmit(sent) {
                return arrival.after(losses * retransmission_ns);
            }
        }
        WorldTime::from_nanos(sent.at_ns).after(LOSSES_MAX * retransmission_ns)
    }

    /// Returns true if a fault lets nothing through the link.
    pub(super) fn is_blocked(&self, from: u64, to: u64) -> bool {
        self.net.is_cut(end(from), end(to))
            || self.losses.get(&(from, to)).is_some_and(|percent| *percent >= 100)
    }

    pub(super) fn branch(&mut self, randomness: Randomness) {
        self.net.branch(randomness);
    }

    fn transmit(&mut self, sent: &Sent) -> [Option<WorldTime>; 2] {
        // The text alone identifies the message.
        let checksum = crc32c::crc32c(sent.text.as_bytes()).into();
        let identity = Identity { family: None, words: [MESSAGE_WORD, 0, 0, checksum] };
        let now = WorldTime::from_nanos(sent.at_ns);
        self.net.fate(now, end(sent.from), end(sent.to), identity, |_| false).arrivals
    }

    /// Returns the first `count` messages that the fault's link was given from `sent_ns` on.
    pub(super) fn old_messages(&self, fault: &Fault, sent_ns: u64, count: u32) -> Vec<(Sent, M)> {
        let past = &self.past[&link_of(fault)];
        let first = past.partition_point(|(sent, _)| sent.at_ns < sent_ns);
        past[first..].iter().take(count as usize).cloned().collect()
    }

    /// Starts a fault of the network.
    pub(super) fn begin(&mut self, fault: &Fault, until: WorldTime) {
        for (from, to) in self.affected(fault) {
            match fault.action {
                Action::Delay => self.net.clog(end(from), end(to), until),
                Action::Loss { percent } => self.change_loss(from, to, percent as i32),
                _ => self.net.cut(end(from), end(to)),
            }
        }
    }

    /// Ends a fault of the network.
    pub(super) fn end(&mut self, fault: &Fault) {
        for (from, to) in self.affected(fault) {
            match fault.action {
                Action::Delay => {}
                Action::Loss { percent } => self.change_loss(from, to, -(percent as i32)),
                _ => self.net.mend(end(from), end(to)),
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.net.heal();
        self.past.clear();
    }

    fn change_loss(&mut self, from: u64, to: u64, by_percent: i32) {
        let percent = self.losses.entry((from, to)).or_default();
        *percent = percent.saturating_add_signed(by_percent);
        self.net.set_loss(end(from), end(to), (*percent).min(100) * 10_000);
    }

    /// Returns the directed links that a fault of the network affects.
    pub(super) fn affected(&self, fault: &Fault) -> Vec<(u64, u64)> {
        if fault.action.is_on_link() {
            return vec![link_of(fault)];
        }
        let others = (1..=self.nodes).filter(|node| !fault.nodes.contains(node));
        others
            .flat_map(|other| fault.nodes.iter().flat_map(move |node| [(*node, other), (other, *node)]))
            .collect()
    }
}

fn link_of(fault: &Fault) -> (u64, u64) {
    (fault.nodes[0], fault.nodes[1])
}

fn end(node: u64) -> usize {
    node as usize - 1
}

/// Keys the draws about messages. The value is arbitrary, but saved scenarios depend on it.
const MESSAGE_WORD: u64 = 18;

/// The most times that an ordered link loses one message.
const LOSSES_MAX: u64 = 16;
