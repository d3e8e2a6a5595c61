//! A map by delivery, for deliveries that mostly come and go in the order of their grants.

use std::collections::VecDeque;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::GrantId;

use super::pace::DeliveryKey;

/// Neighbours of one grant share a page, so a search has few keys and a removal moves nothing.
#[derive(Clone, Debug)]
pub(super) struct DeliveryMap<V> {
    /// Each page ascends by sequence number, and none is empty.
    pages: SortedMap<DeliveryKey, VecDeque<(u64, V)>>,
    len: usize,
}

impl<V> DeliveryMap<V> {
    pub(super) fn new() -> Self {
        Self { pages: SortedMap::new(), len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, key: DeliveryKey, value: V) {
        let page = self.pages.entry(page_of(key)).or_default();
        match search(page, key.1.seq) {
            Ok(index) => {
                page[index].1 = value;
                return;
            }
            Err(index) if index == page.len() => page.push_back((key.1.seq, value)),
            Err(index) => page.insert(index, (key.1.seq, value)),
        }
        self.len += 1;
    }

    pub(super) fn get_mut(&mut self, key: &DeliveryKey) -> Option<&mut V> {
        let page = self.pages.get_mut(&page_of(*key))?;
        let index = search(page, key.1.seq).ok()?;
        Some(&mut page[index].1)
    }

    pub(super) fn remove(&mut self, key: &DeliveryKey) -> Option<V> {
        let page = self.pages.get_mut(&page_of(*key))?;
        let (_, value) = match search(page, key.1.seq).ok()? {
            0 => page.pop_front(),
            index => page.remove(index),
        }?;
        if page.is_empty() {
            self.pages.remove(&page_of(*key));
        }
        self.len -= 1;
        Some(value)
    }

    /// Returns the entries of this partition and of all higher ones, in order.
    pub(super) fn from(&self, partition: i32) -> impl Iterator<Item = (DeliveryKey, &V)> {
        self.pages.range((partition, GrantId::default())..).flat_map(|(&(partition, grant), page)| {
            page.iter().map(move |(seq, value)| ((partition, GrantId { seq: *seq, ..grant }), value))
        })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (DeliveryKey, &V)> {
        self.from(i32::MIN)
    }
}

fn page_of((partition, grant): DeliveryKey) -> DeliveryKey {
    (partition, GrantId { seq: grant.seq / PAGE_DELIVERIES, ..grant })
}

fn search<V>(page: &VecDeque<(u64, V)>, seq: u64) -> Result<usize, usize> {
    match (page.front(), page.back()) {
        (Some((first, _)), _) if *first == seq => Ok(0),
        (_, Some((last, _))) if *last < seq => Err(page.len()),
        _ => page.binary_search_by_key(&seq, |(other, _)| *other),
    }
}

const PAGE_DELIVERIES: u64 = 128;

#[cfg(test)]
mod tests {
    use chronon_core::types::{Op, Prng};

    use super::{DeliveryMap, GrantId, SortedMap};

    #[test]
    fn it_behaves_like_a_sorted_map() {
        let mut prng = Prng::from_key([7; 32]);
        let mut map = DeliveryMap::new();
        let mut model = SortedMap::new();
        for step in 0..2000 {
            let key =
                (step % 2, GrantId { op: Op::new(prng.next_u64() % 2), seq: 120 + prng.next_u64() % 16 });
            if prng.next_u64().is_multiple_of(2) {
                assert_eq!(map.remove(&key), model.remove(&key));
            } else {
                map.insert(key, step);
                model.insert(key, step);
            }
            assert_eq!(map.len(), model.len());
            assert!(map.iter().eq(model.iter().map(|(key, value)| (*key, value))));
        }
    }
}
