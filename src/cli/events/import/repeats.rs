//! Finds the rows of one input that have the same id and differ. The cluster would call the second a duplicate.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use super::row::Row;

/// The hashes of a row. They are keyed anew for each import, so no input can make them collide on purpose.
#[derive(Clone, Copy)]
pub(super) struct Print {
    id: u64,
    content: u64,
}

struct Seen {
    line: u64,
    content: u64,
}

/// The rows so far, by the hash of their id. Two generations bound the memory of an endless input.
#[derive(Default)]
pub(super) struct Repeats {
    hasher: RandomState,
    recent: HashMap<u64, Seen>,
    older: HashMap<u64, Seen>,
}

impl Repeats {
    pub(super) fn print(&self, row: &mut Row) -> Print {
        // A later pair overrides an earlier one of its key, so the sort must be stable.
        row.meta.sort_by(|(one, _), (other, _)| one.cmp(other));
        let partition_key = row.meta.iter().rfind(|(key, _)| key == "partition_key");
        Print { id: self.hasher.hash_one((&row.id, partition_key)), content: self.hasher.hash_one(&*row) }
    }

    /// Returns the line of an earlier row that has the same id and differs.
    pub(super) fn rival(&self, print: Print) -> Option<u64> {
        let seen = self.recent.get(&print.id).or_else(|| self.older.get(&print.id))?;
        (seen.content != print.content).then_some(seen.line)
    }

    pub(super) fn record(&mut self, line: u64, Print { id, content }: Print) {
        if self.recent.len() == GENERATION_IDS {
            std::mem::swap(&mut self.recent, &mut self.older);
            self.recent.clear();
        }
        self.recent.entry(id).or_insert(Seen { line, content });
    }
}

/// A table of this many takes about 100 MiB.
const GENERATION_IDS: usize = 3_500_000;
