//! Bounds the portions of the limits of flows that a partition has, among several.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{Amount, Direction, GroupLimits, Rate, Share, flow_hash};

/// The slots and the units of the rate.
type Portion = (u32, u32);

#[derive(Clone, Default)]
pub(super) struct Loans {
    /// `None` in a topic's only partition. It is 0 until a round has told the homes.
    original_count: Option<u32>,
    position: u32,
    /// The limits of each flow, over all partitions.
    whole: Portion,
    /// The most that the partition has of each flow's limits, if that is not the default. By the flow's hash.
    moved: SortedMap<u64, Portion>,
    /// The flows that may have waited for a portion. Only a broker ends that wait, so drills and worlds judge it.
    dependent: SortedSet<u64>,
    /// True if that may hold for any flow.
    are_all_dependent: bool,
    /// True once a round has set a flow's portion, even to the default.
    has_had_round: bool,
    /// True after the partition has got another position, which no broker gives it.
    has_moved: bool,
    /// The `original_count` and the position under each limit of flows that the current entry has replaced.
    replaced: Vec<(u32, u32)>,
}

impl Loans {
    /// Follows a command that sets limits in a partition among several. `before` has the earlier limits and share.
    pub(super) fn divide(
        &mut self,
        before: Option<(&GroupLimits, Share)>,
        limits: &GroupLimits,
        is_copy: bool,
    ) {
        let original_count = self.original_count.get_or_insert(0);
        let Some((before, share)) = before else { return };
        if is_copy && share.count == 1 {
            *original_count = 1;
        }
        if !is_copy
            && (before.flow_concurrency, before.flow_rate) != (limits.flow_concurrency, limits.flow_rate)
        {
            self.moved.values_mut().for_each(|portion| *portion = (0, 0));
        }
    }

    pub(super) fn limit(&mut self, limits: &GroupLimits, position: u32) {
        if self.whole != (0, 0) {
            self.replaced.extend(self.original_count.map(|count| (count, self.position)));
        }
        self.has_moved |= position != self.position && self.has_had_round;
        self.position = position;
        self.whole = (limits.flow_concurrency.unwrap_or(0), limits.flow_rate.map_or(0, Rate::units));
    }

    pub(super) fn begin_round(&mut self, original_count: u32) {
        self.original_count = Some(original_count);
    }

    pub(super) fn apply(&mut self, hash: u64, amount: &Amount, direction: Direction) {
        let (slots, units) = self.portion(hash);
        let portion = match direction {
            Direction::Lower { .. } => (slots.min(amount.slots), units.min(amount.rate_units)),
            Direction::Raise => (slots.max(amount.slots), units.max(amount.rate_units)),
        };
        self.dependent.insert(hash);
        self.has_had_round = true;
        if portion == self.default_portion(hash) || self.whole == (0, 0) {
            self.moved.remove(&hash);
        } else {
            self.moved.insert(hash, portion);
        }
    }

    /// Records the flows that have events after an entry. `is_whole` is false if there may be others.
    pub(super) fn note_flows(&mut self, flows: impl Iterator<Item = String>, is_whole: bool) {
        let mut places = std::mem::take(&mut self.replaced);
        if self.whole != (0, 0) {
            places.extend(self.original_count.map(|count| (count, self.position)));
        }
        if places.is_empty() {
            return;
        }
        self.are_all_dependent |= !is_whole;
        let is_foreign = |hash: &u64| places.iter().any(|place| !is_home_at(*place, *hash));
        self.dependent.extend(flows.map(|flow| flow_hash(&flow)).filter(is_foreign));
    }

    pub(super) fn may_hold(&self, flow: &str) -> bool {
        let hash = flow_hash(flow);
        let is_foreign = self.whole != (0, 0) && !self.is_home(hash);
        self.are_all_dependent || is_foreign || self.dependent.contains(&hash)
    }

    /// Returns the most slots and units that the partition has of a flow's limits.
    pub(super) fn bound(&self, flow: &str) -> Portion {
        if self.has_moved { self.whole } else { self.portion(flow_hash(flow)) }
    }

    fn portion(&self, hash: u64) -> Portion {
        self.moved.get(&hash).copied().unwrap_or_else(|| self.default_portion(hash))
    }

    fn default_portion(&self, hash: u64) -> Portion {
        if self.is_home(hash) { self.whole } else { (0, 0) }
    }

    fn is_home(&self, hash: u64) -> bool {
        self.original_count.is_none_or(|count| is_home_at((count, self.position), hash))
    }
}

fn is_home_at((original_count, position): (u32, u32), hash: u64) -> bool {
    original_count > 0 && hash % u64::from(original_count) == u64::from(position)
}
