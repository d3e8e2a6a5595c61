//! Message replay: a link stores some of its past messages and delivers them again during an `echo`
//! fault.
//!
//! Ordinary duplicates arrive within a few round trips, and lost messages never arrive. A replayed
//! message may arrive many views later, when it is long out of date. Only links that a planned
//! fault will affect store anything.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;

use crate::env::net::{Endpoint, MessageKind};
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::random::{Key, Purpose, Randomness};

/// The stored messages of all links. `T` is a message in flight.
#[derive(Clone, Debug)]
pub struct Echoes<T> {
    links: SortedMap<(Endpoint, Endpoint), Link<T>>,
    echoed: u64,
}

#[derive(Clone, Debug)]
struct Link<T> {
    /// The key of all draws about the link's replays.
    key: Key,
    /// Number of active replay faults. `left` also counts the future ones.
    active: u32,
    left: u32,
    /// The stored messages by kind, so that frequent kinds do not displace rare ones. Each message
    /// draws its own slot, so adding or removing a message changes only one slot.
    kept: Arc<SortedMap<MessageKind, [Option<T>; SLOTS]>>,
}

impl<T> Default for Echoes<T> {
    fn default() -> Self {
        Self { links: SortedMap::new(), echoed: 0 }
    }
}

impl<T: Clone> Echoes<T> {
    /// Replaces the future faults with `faults`, and takes all further draws from `randomness`.
    /// Active faults continue.
    pub(crate) fn prepare<'a>(
        &mut self,
        faults: impl IntoIterator<Item = &'a Fault>,
        randomness: Randomness,
    ) {
        let key = |from: Endpoint, to: Endpoint| randomness.key(Purpose::Echo, from.word()).and(to.word());
        // Drop the messages that were stored for faults that will no longer happen.
        self.links.retain(|_, link| link.active > 0);
        for ((from, to), link) in &mut self.links {
            (link.left, link.key) = (link.active, key(*from, *to));
        }
        for fault in faults {
            let FaultKind::Echo { links: named, .. } = &fault.what else { continue };
            for (from, to) in named {
                let silent = Link { key: key(*from, *to), active: 0, left: 0, kept: Arc::default() };
                self.links.entry((*from, *to)).or_insert(silent).left += 1;
            }
        }
    }

    /// Replaces the future faults with `faults`, and keeps the messages that they will replay.
    /// Returns false, with nothing changed, if one of their links has not been storing messages.
    pub(crate) fn replan<'a>(&mut self, faults: impl Iterator<Item = &'a Fault>) -> bool {
        let mut future: SortedMap<(Endpoint, Endpoint), u32> = SortedMap::new();
        for fault in faults {
            let FaultKind::Echo { links, .. } = &fault.what else { continue };
            links.iter().for_each(|link| *future.entry(*link).or_default() += 1);
        }
        if !future.keys().all(|ends| self.links.contains_key(ends)) {
            return false;
        }
        self.links.retain(|ends, link| {
            link.left = link.active + future.get(ends).copied().unwrap_or_default();
            link.left > 0
        });
        true
    }

    /// Starts a replay fault on a link.
    pub fn begin(&mut self, from: Endpoint, to: Endpoint) {
        if let Some(link) = self.links.get_mut(&(from, to)) {
            link.active += 1;
        }
    }

    /// Ends a replay fault on a link. After the last one, the link stores nothing.
    pub fn end(&mut self, from: Endpoint, to: Endpoint) {
        let Some(link) = self.links.get_mut(&(from, to)) else { return };
        link.active = link.active.saturating_sub(1);
        link.left = link.left.saturating_sub(1);
        if link.left == 0 {
            self.links.remove(&(from, to));
        }
    }

    /// Ends all replays.
    pub fn heal(&mut self) {
        self.links.clear();
    }

    /// Returns the number of messages replayed.
    pub fn count(&self) -> u64 {
        self.echoed
    }

    /// Returns true if the link stores messages for replay.
    pub fn remembers(&self, from: Endpoint, to: Endpoint) -> bool {
        self.links.contains_key(&(from, to))
    }

    /// Records a sent message, even if it is lost. Returns an older message to deliver with it if a
    /// replay fault is active. `sending` keys the draws.
    pub fn sent(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        kind: MessageKind,
        sending: u64,
        message: &T,
    ) -> Option<T> {
        let link = self.links.get_mut(&(from, to))?;
        let mut draw = link.key.draw(&[sending]);
        let own = draw.below(SLOTS as u64) as usize;
        let replaces = draw.chance(REPLACES_PPM);
        let older = (link.active > 0).then(|| (draw.pick(MessageKind::AIMED_AT).0, draw.below(SLOTS as u64)));
        let older = older.and_then(|(other, echoed)| {
            link.kept.get(&other).and_then(|slots| slots[echoed as usize].clone())
        });
        self.echoed += u64::from(older.is_some());
        let is_empty = link.kept.get(&kind).is_none_or(|slots| slots[own].is_none());
        if is_empty || replaces {
            let slots = Arc::make_mut(&mut link.kept).entry(kind);
            slots.or_insert_with(|| std::array::from_fn(|_| None))[own] = Some(message.clone());
        }
        older
    }
}

/// Number of messages of each kind that a link stores.
const SLOTS: usize = 32;
/// The chance that a message replaces the one in its slot. A low chance gives a wide range of ages.
const REPLACES_PPM: u32 = 250_000;

#[cfg(test)]
mod tests {
    use chronon_core::types::NodeId;

    use super::Echoes;
    use crate::env::net::{Endpoint, MessageKind};
    use crate::faults::plan::kind::{Fault, FaultKind};
    use crate::random::Randomness;
    use crate::time::{SECOND, WorldTime};

    const A: Endpoint = Endpoint::Node(NodeId::new(1));
    const B: Endpoint = Endpoint::Node(NodeId::new(2));

    fn echoes() -> Echoes<u64> {
        let what = FaultKind::Echo { links: vec![(A, B)], for_ns: SECOND };
        let mut echoes = Echoes::default();
        echoes.prepare(&[Fault { at: WorldTime::ZERO, what }], Randomness::new(5, 0));
        echoes
    }

    fn carry(echoes: &mut Echoes<u64>, kind: MessageKind, message: u64) -> Option<u64> {
        echoes.sent(A, B, kind, message, &message)
    }

    #[test]
    fn a_link_replays_messages_only_during_the_fault() {
        let mut echoes = echoes();
        let prepares = |echoes: &mut Echoes<u64>, messages: std::ops::Range<u64>| -> Vec<(u64, u64)> {
            let older = |m| carry(echoes, MessageKind::Prepare, m).map(|older| (m, older));
            messages.filter_map(older).collect()
        };
        assert_eq!(prepares(&mut echoes, 0..200), []);
        echoes.begin(A, B);
        let came_again = prepares(&mut echoes, 200..1200);
        assert!((60..140).contains(&came_again.len()), "one of ten kinds, not {}", came_again.len());
        assert!(came_again.iter().all(|(with, older)| older < with), "a replayed message was sent earlier");
        let ages = |least: u64| came_again.iter().filter(|(with, older)| with - older >= least).count();
        assert!(ages(200) >= 5 && ages(200) < came_again.len(), "some are old, some are not");
        assert_eq!(echoes.count(), came_again.len() as u64);
        assert!(echoes.remembers(A, B));
        echoes.end(A, B);
        assert_eq!(prepares(&mut echoes, 1200..1400), []);
        assert!(!echoes.remembers(A, B), "the replay fault has ended");
    }

    #[test]
    fn rare_message_kinds_are_not_crowded_out() {
        let mut echoes = echoes();
        (0..20).for_each(|m| assert_eq!(carry(&mut echoes, MessageKind::DoViewChange, m), None));
        (100..10_000).for_each(|m| assert_eq!(carry(&mut echoes, MessageKind::Prepare, m), None));
        echoes.begin(A, B);
        let of_both = (10_000..10_400).filter_map(|m| carry(&mut echoes, MessageKind::Prepare, m));
        let again = of_both.filter(|older| *older < 20).count();
        assert!(again >= 5, "{again} of 400");
    }

    #[test]
    fn removing_one_message_changes_few_replays() {
        let mut all = echoes();
        let mut fewer = echoes();
        [&mut all, &mut fewer].into_iter().for_each(|echoes| echoes.begin(A, B));
        carry(&mut all, MessageKind::Prepare, 0);
        let echo = |m| (carry(&mut all, MessageKind::Prepare, m), carry(&mut fewer, MessageKind::Prepare, m));
        let mut told = 0;
        let mut differ = 0;
        for (one, other) in (1..2000).map(echo) {
            told += u32::from(one.is_some());
            differ += u32::from(one != other);
        }
        assert!(told > 100 && differ < 10, "{differ} of {told} replays differ");
    }

    #[test]
    fn other_links_remember_nothing() {
        let mut echoes = echoes();
        echoes.begin(B, A);
        assert!((0..100).all(|m| echoes.sent(B, A, MessageKind::Prepare, m, &m).is_none()));
    }
}
