//! A group's long polls, indexed by the parts of the state that they watch.

use alloc::vec::Vec;

use crate::collections::sorted::{SortedMap, SortedSet};

#[derive(Clone)]
pub(super) struct LongPolls<P> {
    last_id: u64,
    polls: SortedMap<u64, (P, Vec<Watched>)>,
    watchers: SortedSet<(Watched, u64)>,
}

/// The application's number for a part of its state, or `None` for all of it.
type Watched = Option<u32>;

impl<P> Default for LongPolls<P> {
    fn default() -> Self {
        Self { last_id: 0, polls: SortedMap::new(), watchers: SortedSet::new() }
    }
}

impl<P> LongPolls<P> {
    pub(super) fn len(&self) -> usize {
        self.polls.len()
    }

    /// Adds a poll that only changes of these parts can end, or any change if there is no list.
    pub(super) fn add(&mut self, poll: P, parts: Option<Vec<u32>>) {
        self.last_id += 1;
        let watched = parts.map_or_else(|| Vec::from([None]), |parts| parts.into_iter().map(Some).collect());
        self.watchers.extend(watched.iter().map(|part| (*part, self.last_id)));
        self.polls.insert(self.last_id, (poll, watched));
    }

    /// Removes the polls that are over, oldest first. With a list of changed parts, it tests only their watchers.
    pub(super) fn take(&mut self, changed: Option<Vec<u32>>, mut is_over: impl FnMut(&P) -> bool) -> Vec<P> {
        let ids: Vec<u64> = match changed {
            None => self.polls.iter().filter(|(_, (poll, _))| is_over(poll)).map(|(id, _)| *id).collect(),
            Some(changed) => {
                let parts = changed.into_iter().map(Some).chain([None]);
                let watchers = parts.flat_map(|part| self.watchers.range((part, 0)..=(part, u64::MAX)));
                let ids: SortedSet<u64> = watchers.map(|(_, id)| *id).collect();
                ids.iter()
                    .copied()
                    .filter(|id| self.polls.get(id).is_some_and(|(poll, _)| is_over(poll)))
                    .collect()
            }
        };
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    fn remove(&mut self, id: u64) -> Option<P> {
        let (poll, watched) = self.polls.remove(&id)?;
        watched.into_iter().for_each(|part| _ = self.watchers.remove(&(part, id)));
        Some(poll)
    }
}
