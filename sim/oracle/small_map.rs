//! A map for a handful of keys, such as nodes or groups, where a linear scan is faster than a tree.

/// A map that keeps its keys in insertion order.
#[derive(Clone, Debug)]
pub(super) struct SmallMap<K, V> {
    keys: Vec<K>,
    values: Vec<V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self { keys: Vec::new(), values: Vec::new() }
    }
}

impl<K: Copy + Eq, V> SmallMap<K, V> {
    pub(super) fn get(&self, key: K) -> Option<&V> {
        self.place(key).map(|place| &self.values[place])
    }

    pub(super) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.place(key).map(|place| &mut self.values[place])
    }

    /// Returns the value of `key`, inserting the default if there is none.
    pub(super) fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        let place = self.place(key).unwrap_or_else(|| {
            self.keys.push(key);
            self.values.push(V::default());
            self.keys.len() - 1
        });
        &mut self.values[place]
    }

    /// Sets the value of `key`, replacing any previous one.
    pub(super) fn insert(&mut self, key: K, value: V) {
        match self.place(key) {
            Some(place) => self.values[place] = value,
            None => {
                self.keys.push(key);
                self.values.push(value);
            }
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(K) -> bool) {
        let mut keys = self.keys.iter();
        self.values.retain(|_| keys.next().is_some_and(|key| keeps(*key)));
        self.keys.retain(|key| keeps(*key));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.keys.iter().copied().zip(&self.values)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.keys.iter().copied().zip(&mut self.values)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.values.iter()
    }

    fn place(&self, key: K) -> Option<usize> {
        self.keys.iter().position(|known| *known == key)
    }
}

#[cfg(test)]
mod tests {
    use super::SmallMap;

    #[test]
    fn a_key_holds_its_latest_value() {
        let mut map = SmallMap::default();
        *map.or_default(7) += 1;
        *map.or_default(7) += 1;
        map.insert(3, 10);
        map.insert(7, 5);
        assert_eq!((map.get(7), map.get(3), map.get(4)), (Some(&5), Some(&10), None));
        assert_eq!(map.iter().collect::<Vec<_>>(), [(7, &5), (3, &10)]);
    }
}
