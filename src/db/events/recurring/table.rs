//! The recurring schedules of a partition, by number and by name.

use alloc::string::String;
use core::ops::Bound;

use crate::events::name::NameHash;
use crate::events::recurring::Recurring;
use chronon_core::collections::PersistentMap;

/// Schedules are numbered in order of creation.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Schedules {
    by_number: PersistentMap<u32, Recurring>,
    by_name: PersistentMap<String, u32>,
    /// The guard of a command has only the hash of the name.
    by_hash: PersistentMap<NameHash, u32>,
}

impl Schedules {
    pub(in crate::events) fn len(&self) -> usize {
        self.by_number.len()
    }

    pub(in crate::events) fn get(&self, number: u32) -> Option<&Recurring> {
        self.by_number.get(&number)
    }

    /// The caller must not change the name.
    pub(in crate::events) fn get_mut(&mut self, number: u32) -> Option<&mut Recurring> {
        self.by_number.get_mut(&number)
    }

    pub(in crate::events) fn number_of(&self, name: &str) -> Option<u32> {
        self.by_name.get(&String::from(name)).copied()
    }

    pub(in crate::events) fn named(&self, name: &str) -> Option<&Recurring> {
        self.get(self.number_of(name)?)
    }

    pub(in crate::events) fn with_hash(&self, name: NameHash) -> Option<&Recurring> {
        self.get(*self.by_hash.get(&name)?)
    }

    pub(in crate::events) fn next_number(&self) -> u32 {
        self.by_number.last().map_or(1, |(last, _)| last + 1)
    }

    /// Returns the schedules whose numbers follow `after`.
    pub(in crate::events) fn after_number(
        &self,
        after: Option<u32>,
    ) -> impl Iterator<Item = (u32, &Recurring)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.by_number.range(from).map(|(number, schedule)| (*number, schedule))
    }

    /// Returns the schedules whose names sort after this one.
    pub(in crate::events) fn after_name(&self, after: &str) -> impl Iterator<Item = &Recurring> {
        let numbers = self.by_name.range(Bound::Excluded(&String::from(after)));
        numbers.map(|(_, number)| self.get(*number).expect("a name has its schedule"))
    }

    /// Adds a schedule, or replaces the one of its name, which must have this number.
    pub(in crate::events) fn insert(&mut self, number: u32, schedule: Recurring) {
        let before = self.by_name.insert(schedule.name.clone(), number);
        assert!(before.is_none_or(|before| before == number), "a schedule keeps its number");
        self.by_hash.insert(NameHash::of_schedule(&schedule.name), number);
        self.by_number.insert(number, schedule);
    }

    pub(in crate::events) fn remove(&mut self, number: u32) -> Option<Recurring> {
        let schedule = self.by_number.remove(&number)?;
        self.by_name.remove(&schedule.name);
        self.by_hash.remove(&NameHash::of_schedule(&schedule.name));
        Some(schedule)
    }
}
