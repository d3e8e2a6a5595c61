//! The objects in which settled events lie in object storage.
//!
//! ```text
//! object   index | entries in their journal layout
//! index    count u64 | for each entry: op u64, bytes u32, the first 8 bytes of its hash
//! ```
//!
//! Only entries with commands are stored. The replicated state has the length and the hash of the index, so a reader
//! can verify any range of entries.
//!
//! Integers are little-endian. An object's name has the cluster, the group, its first op and the hash of its index.
//! A retry therefore writes the same bytes under the same name, and a late request of a deposed primary does no
//! harm.

use std::ops::Range;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{ClusterId, ENTRY_HEADER_BYTES, Entry, EntryKind, GroupId, Hash, Op};
use chronon_db::events::HistoryObject;

use crate::scheduler::id_of;
use crate::units::{u32_of, u64_of, usize_of};

/// The verified index of an object.
#[derive(Debug)]
pub(crate) struct Index {
    /// Each row with the place of its entry in the object.
    rows: Vec<(Row, u64)>,
}

#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Row {
    op: Op,
    bytes: u32,
    hash: [u8; 8],
}

/// Returns the name of an object. Two uploads with one name have the same content, so a late one does no harm.
pub fn object_key(cluster: ClusterId, group: GroupId, object: &HistoryObject) -> String {
    format!("{:032x}/{group}/{:020}-{:032x}", cluster.get(), object.first.get(), id_of(&object.index_hash))
}

/// Returns the object that covers these consecutive entries, and its content.
///
/// # Panics
/// If there are none.
pub(crate) fn encode(entries: &[Entry]) -> (HistoryObject, Bytes) {
    let stored = || entries.iter().filter(|entry| entry.header().kind() == EntryKind::Commands);
    let rows: Vec<Row> = stored().map(Row::of).collect();
    let mut content = codec::encode(&rows);
    let object = HistoryObject {
        first: entries[0].op(),
        end: entries[entries.len() - 1].op().next(),
        index_bytes: u32_of(content.len()),
        index_hash: Hash::of(&content),
    };
    content.reserve_exact(stored().map(stored_bytes).sum());
    for entry in stored() {
        content.extend(entry.header().to_layout());
        content.extend_from_slice(entry.payload());
    }
    (object, content.into())
}

pub(crate) fn stored_bytes(entry: &Entry) -> usize {
    ENTRY_HEADER_BYTES + entry.payload().len()
}

impl Row {
    fn of(entry: &Entry) -> Self {
        let hash = *entry.hash().as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self { op: entry.op(), bytes: u32_of(stored_bytes(entry)), hash }
    }
}

impl Index {
    /// Returns `None` if the bytes are not the object's index.
    pub(crate) fn of(object: &HistoryObject, bytes: &[u8]) -> Option<Self> {
        let rows: Vec<Row> = (Hash::of(bytes) == object.index_hash).then(|| codec::decode(bytes).ok())??;
        let places = rows.into_iter().scan(u64::from(object.index_bytes), |next, row| {
            Some((row, std::mem::replace(next, *next + u64::from(row.bytes))))
        });
        Some(Self { rows: places.collect() })
    }

    /// Returns the bytes of the entry at `op`, and of the following ones within `read_ahead`.
    pub(crate) fn range_from(&self, op: Op, read_ahead: u64) -> Option<Range<u64>> {
        let rows = self.rows_from(op)?;
        let mut ends = rows.iter().map(|(row, start)| start + u64::from(row.bytes));
        let first_end = ends.next()?;
        let last_end = ends.take_while(|end| *end <= first_end + read_ahead).last();
        Some(rows[0].1..last_end.unwrap_or(first_end))
    }

    /// Decodes the bytes of [`Self::range_from`] as far as they are intact. Returns `None` if the first entry is not.
    pub(crate) fn entries_from(&self, op: Op, bytes: &Bytes) -> Option<Vec<Entry>> {
        let rows = self.rows_from(op)?;
        let entries = rows.iter().map_while(|(row, start)| {
            let start = start - rows[0].1;
            let end = Some(start + u64::from(row.bytes)).filter(|end| *end <= u64_of(bytes.len()))?;
            // A copy, because the cache counts only the entries that it still holds.
            let entry =
                Entry::from_layout(&Bytes::copy_from_slice(&bytes[usize_of(start)..usize_of(end)])).ok()?;
            (Row::of(&entry).hash == row.hash).then_some(entry)
        });
        Some(entries.collect::<Vec<_>>()).filter(|entries| !entries.is_empty())
    }

    fn rows_from(&self, op: Op) -> Option<&[(Row, u64)]> {
        let first = self.rows.binary_search_by_key(&op, |(row, _)| row.op).ok()?;
        Some(&self.rows[first..])
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use chronon_core::types::{Entry, EntryKind, GroupId, Op, Prng, Timestamp, View};

    use super::{Index, encode};
    use crate::units::{u64_of, usize_of};

    /// Returns entries from op 5 on. Those without a payload are wake-ups.
    fn log(sizes: &[usize]) -> Vec<Entry> {
        let start = Entry::unchained(GroupId::new(1), View::new(1), Op::new(4), Bytes::new());
        let entries = sizes.iter().scan(*start.header(), |head, size| {
            let kind = if *size == 0 { EntryKind::Wakeup } else { EntryKind::Commands };
            let time = Timestamp::from_nanos(head.op().get());
            let entry = Entry::next(head, kind, View::new(1), time, vec![7; *size].into());
            *head = *entry.header();
            Some(entry)
        });
        entries.collect()
    }

    #[test]
    fn a_range_gives_the_stored_entries_and_no_damaged_one() {
        let mut random = Prng::from_key([4; 32]);
        for _ in 0..256 {
            let sizes = Vec::from_iter((0..=random.below(11)).map(|_| usize_of(random.below(4))));
            let read_ahead = random.below(800);
            let entries = log(&sizes);
            let (object, content) = encode(&entries);
            let damage = usize_of(random.below(u64_of(content.len())));
            let mut damaged = content.to_vec();
            damaged[damage] ^= 1;
            let index_bytes = usize_of(object.index_bytes);
            let index = Index::of(&object, &content[..index_bytes]).unwrap();
            assert_eq!(Index::of(&object, &damaged[..index_bytes]).is_some(), damage >= index_bytes);

            for (position, entry) in entries.iter().enumerate() {
                let Some(range) = index.range_from(entry.op(), read_ahead) else {
                    assert!(entry.payload().is_empty());
                    continue;
                };
                let range = usize_of(range.start)..usize_of(range.end);
                let read = index.entries_from(entry.op(), &content.slice(range.clone())).unwrap();
                let expected = entries[position..].iter().filter(|entry| !entry.payload().is_empty());
                assert!(read.iter().eq(expected.take(read.len())));

                let damaged_range = damaged[range.clone()].to_vec().into();
                let intact = index.entries_from(entry.op(), &damaged_range).unwrap_or_default();
                assert!(read.starts_with(&intact));
                assert_eq!(intact.len() < read.len(), range.contains(&damage));
            }
        }
    }
}
