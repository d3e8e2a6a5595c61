//! A queue that yields its items in batches, each of which fits into one command.

use std::collections::VecDeque;

use crate::config::Limits;

/// Items with their sizes in a command.
#[derive(Clone, Debug)]
pub(crate) struct Batches<T>(VecDeque<(T, usize)>);

impl<T> Default for Batches<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Batches<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, item: T, bytes: usize) {
        self.0.push_back((item, bytes));
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&T) -> bool) {
        self.0.retain(|(item, _)| keeps(item));
    }

    pub(crate) fn items_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|(item, _)| item)
    }

    /// Returns true if a further item would not be in the next batch.
    pub(crate) fn fills_batch(&self, limits: &Limits) -> bool {
        self.0.len() >= limits.batch_items
            || self.0.iter().map(|(_, bytes)| bytes).sum::<usize>() >= limits.batch_bytes
    }

    /// Drops the newest items, as far as one batch cannot have so many.
    pub(crate) fn truncate_to_batch(&mut self, limits: &Limits) {
        self.0.truncate(limits.batch_items);
    }

    /// Takes as many of the oldest items as the limits allow, but at least one.
    pub(crate) fn take(&mut self, limits: &Limits) -> Vec<T> {
        let mut batch = Vec::with_capacity(self.0.len().min(limits.batch_items));
        let mut total = 0;
        while batch.len() < limits.batch_items
            && let Some((item, bytes)) =
                self.0.pop_front_if(|(_, bytes)| batch.is_empty() || total + *bytes <= limits.batch_bytes)
        {
            total += bytes;
            batch.push(item);
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::{Batches, Limits};

    #[test]
    fn a_batch_ends_before_it_is_too_long_and_nothing_is_left_behind() {
        let limits = Limits { batch_items: 3, batch_bytes: 10, ..Limits::default() };
        let mut batches = Batches::default();
        [4, 6, 11, 1, 1, 1, 1].into_iter().for_each(|bytes| batches.push(bytes, bytes));
        let taken: Vec<_> = (0..4).map(|_| batches.take(&limits)).collect();
        assert_eq!(taken, [vec![4, 6], vec![11], vec![1, 1, 1], vec![1]]);
        assert!(batches.is_empty());
    }
}
