//! The simulated network, in which each directed link between two endpoints is independent.
//!
//! A message's delay, loss and duplication are drawn from a key of its link, identity and attempt,
//! so they do not depend on other messages. Delays have long tails, so messages are reordered.
//! Faults temporarily cut a link, make it lossy or hold its messages back.

use std::sync::Arc;

use crate::random::{Key, Purpose, Randomness};
use crate::time::WorldTime;

/// The behaviour of links without an active fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NetModel {
    /// Typical delay in nanoseconds. Each link has its own, from 0.5 to 1.5 times this. The tail
    /// reaches 64 times the link's delay.
    pub delay_ns: u64,
    /// The share of messages that are lost, in parts per million.
    pub loss_ppm: u32,
    /// The share of messages that are duplicated, in parts per million.
    pub duplicate_ppm: u32,
}

/// The network's decision about one message.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fate {
    /// The arrival times of its zero, one or two copies.
    pub arrivals: [Option<WorldTime>; 2],
    /// A key that identifies this transmission regardless of other traffic, for further random
    /// draws.
    pub sending: u64,
}

/// Unstable: what tells a message from the others on its link. A retry has the same identity.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    /// Separates messages of different protocols that have the same words.
    pub family: Option<u64>,
    pub words: [u64; 4],
}

/// Unstable: the network. Its endpoints are indexes from 0.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Network {
    model: NetModel,
    randomness: Randomness,
    endpoints: usize,
    links: Vec<Link>,
    profiles: Arc<[LinkProfile]>,
    /// One table per sender, so that one sender's traffic does not affect another's.
    attempts: Vec<Arc<[Attempts; ATTEMPT_SLOTS]>>,
    lost: u64,
    duplicated: u64,
}

/// The active faults of one link.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    cuts: u32,
    loss_ppm: u32,
    clogged_until: WorldTime,
}

/// The fixed properties of one link.
#[derive(Clone, Copy, Debug)]
struct LinkProfile {
    /// The key of all draws about the link's messages.
    key: Key,
    typical_ns: u64,
}

/// The number of recent transmissions of one message. The count restarts if another message takes
/// the slot. A retry then repeats the outcome of the first transmission, which a protocol must
/// tolerate too.
#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    message: u64,
    count: u32,
}

/// Number of messages per sender whose transmissions are counted.
const ATTEMPT_SLOTS: usize = 512;

impl Network {
    /// Creates a network. `ends` has a number for each endpoint, which keys the draws about it.
    pub fn new(ends: &[u64], model: NetModel, randomness: Randomness) -> Self {
        let endpoints = ends.len();
        let silent = Arc::new([Attempts::default(); ATTEMPT_SLOTS]);
        let profile = |from: u64, to: u64| {
            let key = randomness.key(Purpose::Message, from).and(to);
            let own = key.draw(&[]).below(model.delay_ns + 1);
            LinkProfile { key, typical_ns: model.delay_ns / 2 + own }
        };
        let profiles = ends.iter().flat_map(|from| ends.iter().map(|to| profile(*from, *to))).collect();
        Self {
            model,
            randomness,
            endpoints,
            links: vec![Link::default(); endpoints * endpoints],
            profiles,
            // All senders share one table until their first write.
            attempts: (0..endpoints).map(|_| Arc::clone(&silent)).collect(),
            lost: 0,
            duplicated: 0,
        }
    }

    /// Takes all further draws from `randomness`. Each link keeps its typical delay.
    pub fn branch(&mut self, randomness: Randomness) {
        self.randomness = randomness;
    }

    /// Returns the numbers of messages lost and duplicated so far.
    pub fn losses_and_duplicates(&self) -> (u64, u64) {
        (self.lost, self.duplicated)
    }

    /// Decides what happens to a message sent now. If the link would deliver it, `is_dropped` gets
    /// the number of its earlier transmissions, and may still drop it.
    pub fn fate(
        &mut self,
        now: WorldTime,
        from: usize,
        to: usize,
        identity: Identity,
        is_dropped: impl FnOnce(u32) -> bool,
    ) -> Fate {
        let index = self.link_index(from, to);
        let link = self.links[index];
        let profile = self.profiles[index];
        let key = identity.family.map_or(profile.key, |family| profile.key.and(family));
        let message = key.draw(&identity.words).word();
        let attempt = self.count_attempt(from, message);
        let mut draw = self.randomness.draw(Purpose::Message, message, &[u64::from(attempt)]);
        let sending = message.wrapping_add(u64::from(attempt));
        let lost = draw.chance(self.model.loss_ppm.saturating_add(link.loss_ppm));
        if link.cuts > 0 || lost || is_dropped(attempt) {
            self.lost += 1;
            return Fate { arrivals: [None, None], sending };
        }
        let typical = profile.typical_ns;
        let mut arrival = |typical| {
            let delayed = now.after(draw.tailed(typical));
            // Held messages arrive in any order soon after the link clears.
            delayed.max(link.clogged_until.after(if link.clogged_until > now {
                draw.below(typical + 1)
            } else {
                0
            }))
        };
        let first = arrival(typical);
        let second = arrival(typical * 4);
        let doubled = draw.chance(self.model.duplicate_ppm);
        self.duplicated += u64::from(doubled);
        Fate { arrivals: [Some(first), doubled.then_some(second)], sending }
    }

    /// Returns true if the link is cut.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[self.link_index(from, to)].cuts > 0
    }

    /// Cuts one direction. Each cut needs its own [`Self::mend`].
    pub fn cut(&mut self, from: usize, to: usize) {
        let index = self.link_index(from, to);
        self.links[index].cuts += 1;
    }

    /// Undoes one cut of one direction.
    pub fn mend(&mut self, from: usize, to: usize) {
        let index = self.link_index(from, to);
        self.links[index].cuts = self.links[index].cuts.saturating_sub(1);
    }

    /// Sets the share of messages that one direction loses in addition to the model's loss.
    pub fn set_loss(&mut self, from: usize, to: usize, loss_ppm: u32) {
        let index = self.link_index(from, to);
        self.links[index].loss_ppm = loss_ppm;
    }

    /// Holds back the messages in one direction until `until`.
    pub fn clog(&mut self, from: usize, to: usize, until: WorldTime) {
        let index = self.link_index(from, to);
        self.links[index].clogged_until = self.links[index].clogged_until.max(until);
    }

    /// Ends every fault, including the model's loss and duplication.
    pub fn heal(&mut self) {
        self.links.fill(Link::default());
        self.model.loss_ppm = 0;
        self.model.duplicate_ppm = 0;
    }

    fn link_index(&self, from: usize, to: usize) -> usize {
        from * self.endpoints + to
    }

    /// Counts a transmission of `message`. Returns the number of earlier ones.
    #[inline]
    fn count_attempt(&mut self, sender: usize, message: u64) -> u32 {
        let slot = &mut Arc::make_mut(&mut self.attempts[sender])[message as usize % ATTEMPT_SLOTS];
        if slot.message != message {
            *slot = Attempts { message, count: 0 };
        }
        slot.count = slot.count.saturating_add(1);
        slot.count - 1
    }
}
