//! Iterators over the chunks of a sorted map.

use alloc::vec::Vec;

/// The place of an entry. The end of a map is index 0 of the chunk after the last.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Position {
    pub chunk: usize,
    pub index: usize,
}

/// The entries from `front` up to, but not including, `back`.
pub struct Entries<'a, K, V> {
    pub(super) chunks: &'a [Vec<(K, V)>],
    pub(super) front: Position,
    pub(super) back: Position,
}

impl<K, V> Clone for Entries<'_, K, V> {
    fn clone(&self) -> Self {
        Self { chunks: self.chunks, front: self.front, back: self.back }
    }
}

impl<'a, K, V> Iterator for Entries<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front == self.back {
            return None;
        }
        let chunk = self.chunks[self.front.chunk].as_slice();
        let (key, value) = &chunk[self.front.index];
        self.front.index += 1;
        if self.front.index == chunk.len() {
            self.front = Position { chunk: self.front.chunk + 1, index: 0 };
        }
        Some((key, value))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V> DoubleEndedIterator for Entries<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front == self.back {
            return None;
        }
        if self.back.index == 0 {
            self.back.chunk -= 1;
            self.back.index = self.chunks[self.back.chunk].len();
        }
        self.back.index -= 1;
        let (key, value) = &self.chunks[self.back.chunk].as_slice()[self.back.index];
        Some((key, value))
    }
}

/// Defines an iterator over one half of each entry.
macro_rules! projection {
    ($name:ident, $item:ident, $half:tt) => {
        pub struct $name<'a, K, V>(pub(super) Entries<'a, K, V>);

        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = &'a $item;

            fn next(&mut self) -> Option<Self::Item> {
                Some(self.0.next()?.$half)
            }

            fn last(mut self) -> Option<Self::Item> {
                self.next_back()
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                Some(self.0.next_back()?.$half)
            }
        }
    };
}

projection!(Keys, K, 0);
projection!(Values, V, 1);

/// All entries, with mutable values.
pub struct EntriesMut<'a, K, V> {
    pub(super) current: &'a mut [(K, V)],
    pub(super) later: &'a mut [Vec<(K, V)>],
}

impl<'a, K, V> Iterator for EntriesMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.current.is_empty() {
            self.current = self.later.split_off_first_mut()?;
        }
        let (key, value) = self.current.split_off_first_mut()?;
        Some((key, value))
    }
}
