//! The declarations by which an application asks for rows before it uses them.

use alloc::vec::Vec;

use super::filter::stored_tag;
use super::row::RowKey;
use crate::kernel::side_effect::SideEffectId;

/// An event of the entry that the node is about to apply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Upcoming<'a> {
    /// A client's command. It may be malformed, or turn out to be a retry.
    Command(&'a [u8]),
    /// A timer.
    Wakeup,
    /// The result of an attempt at this side effect, which may be its last.
    SideEffect(SideEffectId),
}

/// The rows that must be in memory for one entry or query.
///
/// A row that is on disk and is not declared looks absent. Declaring too much costs only time.
#[derive(Debug, Default)]
pub struct Needs {
    /// Each with the id of its table.
    pub(super) list: Vec<(u64, Need)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Need {
    Tagged { stored_tag: u64, count: u64 },
    Row { lane: u8, key: RowKey },
    Range { lane: u8, from: RowKey, until: RowKey, count: u64 },
}

impl Needs {
    /// Asks for the rows with a tag: at least the `count` with the lowest ids. An absent tag rarely costs a read.
    #[inline]
    pub fn tagged(&mut self, table: u64, tag: u64, count: u64) {
        self.list.push((table, Need::Tagged { stored_tag: stored_tag(tag), count }));
    }

    /// Asks for the row with this key.
    #[inline]
    pub fn row(&mut self, table: u64, lane: u8, key: RowKey) {
        self.list.push((table, Need::Row { lane, key }));
    }

    /// Asks for the first `count` rows on disk that follow `after`, as far as their positions are at most
    /// `position_max`.
    #[inline]
    pub fn range(&mut self, table: u64, lane: u8, after: Option<RowKey>, position_max: u64, count: u64) {
        let from = after.map_or(Some(RowKey::FIRST), RowKey::next);
        if let Some(from) = from.filter(|_| count > 0) {
            let until = RowKey { position: position_max, id: u64::MAX };
            self.list.push((table, Need::Range { lane, from, until, count }));
        }
    }
}
