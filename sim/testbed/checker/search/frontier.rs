//! Stores the candidates of the linearizability search (its frontier): the partial linearizations,
//! called configurations, that no other candidate makes redundant.

use std::collections::BTreeMap;

use super::bits::Bits;

/// The operations that a configuration may, or must, still linearize.
#[derive(Clone, Debug, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct Marks {
    /// Slots of open operations that may still take effect.
    pub available: Bits,
    /// Slots of open operations that must still take effect.
    pub owed: Bits,
    /// Number of unanswered operations of each kind that have taken effect.
    pub used: Used,
}

impl Marks {
    /// Returns true if every continuation of `other` is also possible from `self`.
    fn dominates(&self, other: &Self) -> bool {
        other.available.is_within(&self.available)
            && self.owed.is_within(&other.owed)
            && self.used.is_within(&other.used)
    }

    /// Like [`Marks::dominates`], but compares only the total of lost operations used.
    fn dominates_roughly(&self, other: &Self) -> bool {
        other.available.is_within(&self.available)
            && self.owed.is_within(&other.owed)
            && self.used.total <= other.used.total
    }

    /// Returns the priority for a truncated search. Lower is better: fewer lost operations used,
    /// then fewer owed.
    fn rank(&self) -> (u32, u32) {
        (self.used.total, self.owed.count())
    }
}

/// Sparse counts by kind.
#[derive(Clone, Debug, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct Used {
    total: u32,
    by_kind: Vec<(u32, u32)>,
}

impl Used {
    /// Returns the count of `kind`.
    pub fn of(&self, kind: u32) -> u32 {
        match self.by_kind.binary_search_by_key(&kind, |entry| entry.0) {
            Ok(at) => self.by_kind[at].1,
            Err(_) => 0,
        }
    }

    /// Returns the sum of all counts.
    pub fn total(&self) -> u32 {
        self.total
    }

    /// Increments the count of `kind`.
    pub fn add(&mut self, kind: u32) {
        self.total += 1;
        match self.by_kind.binary_search_by_key(&kind, |entry| entry.0) {
            Ok(at) => self.by_kind[at].1 += 1,
            Err(at) => self.by_kind.insert(at, (kind, 1)),
        }
    }

    /// Removes the count of `kind`.
    pub fn forget(&mut self, kind: u32) {
        if let Ok(at) = self.by_kind.binary_search_by_key(&kind, |entry| entry.0) {
            self.total -= self.by_kind.remove(at).1;
        }
    }

    fn is_within(&self, other: &Self) -> bool {
        self.total <= other.total && self.by_kind.iter().all(|(kind, count)| *count <= other.of(*kind))
    }
}

/// Configurations by state. None dominates another.
#[derive(Clone, Debug)]
pub struct Frontier<S> {
    by_state: BTreeMap<S, Vec<Marks>>,
    count: usize,
    rough: bool,
}

impl<S: Clone + Ord> Frontier<S> {
    /// Creates an empty frontier. A rough one treats all kinds of lost operations as equal, and so
    /// retains fewer configurations.
    pub fn empty(rough: bool) -> Self {
        Self { by_state: BTreeMap::new(), count: 0, rough }
    }

    /// Returns the number of configurations.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the distinct states.
    pub fn into_states(self) -> Vec<S> {
        self.by_state.into_keys().collect()
    }

    /// Returns all configurations.
    pub fn iter(&self) -> impl Iterator<Item = (&S, &Marks)> {
        self.by_state.iter().flat_map(|(state, all)| all.iter().map(move |marks| (state, marks)))
    }

    /// Adds a configuration and drops those that it dominates. Returns false, without adding it, if
    /// an existing one dominates it.
    pub fn add(&mut self, state: S, marks: Marks) -> bool {
        let alike = self.by_state.entry(state).or_default();
        let dominates = if self.rough { Marks::dominates_roughly } else { Marks::dominates };
        if alike.iter().any(|there| dominates(there, &marks)) {
            return false;
        }
        let before = alike.len();
        alike.retain(|there| !dominates(&marks, there));
        alike.push(marks);
        self.count = self.count + alike.len() - before;
        true
    }

    /// Returns the frontier after applying `change` to the marks of each configuration.
    pub fn changed(self, mut change: impl FnMut(&S, &mut Marks)) -> Self {
        let mut changed = Self::empty(self.rough);
        for (state, all) in self.by_state {
            for mut marks in all {
                change(&state, &mut marks);
                changed.add(state.clone(), marks);
            }
        }
        changed
    }

    /// Retains at most `width` configurations, by rank. Returns true if none was dropped.
    pub fn cut(&mut self, width: usize) -> bool {
        if self.count <= width {
            return true;
        }
        let mut ranks: Vec<(u32, u32)> = self.iter().map(|(_, marks)| marks.rank()).collect();
        ranks.sort_unstable();
        let last = ranks[width];
        let mut left = width;
        self.by_state.retain(|_, all| {
            all.retain(|marks| {
                let stays = marks.rank() <= last && left > 0;
                left -= usize::from(stays);
                stays
            });
            !all.is_empty()
        });
        self.count = width - left;
        false
    }
}
