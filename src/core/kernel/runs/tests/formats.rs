//! Property tests of blocks, filters and the cache.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;

use crate::kernel::runs::block::{BlockRows, put_row};
use crate::kernel::runs::{BlockCache, RowKey, filter, varint};
use crate::types::{Op, u64_of, usize_of};

proptest! {
    #[test]
    fn a_block_gives_back_its_rows(
        rows in prop::collection::btree_map(any::<(u64, u64)>(), prop::collection::vec(any::<u8>(), 0..200), 0..20),
    ) {
        let mut block = Vec::new();
        let mut previous = RowKey::FIRST;
        for (&(position, id), value) in &rows {
            put_row(&mut block, previous, RowKey { position, id }, value);
            previous = RowKey { position, id };
        }
        let mut reader = BlockRows::new(block.into());
        let mut read = BTreeMap::new();
        while reader.advance() {
            read.insert((reader.key.position, reader.key.id), reader.value().to_vec());
        }
        prop_assert_eq!(read, rows);
    }

    #[test]
    fn a_truncated_varint_is_refused(value in any::<u64>()) {
        let mut bytes = Vec::new();
        varint::put(&mut bytes, value);
        prop_assert_eq!(varint::take(&mut &bytes[..]), Some(value));
        prop_assert_eq!(varint::take(&mut &bytes[..bytes.len() - 1]), None);
    }
}

#[test]
fn a_filter_passes_its_tags_and_few_others() {
    let tags: Vec<u64> = (0..20_000).map(filter::stored_tag).collect();
    let pages = filter::build(&tags, 4096);
    let passes =
        |tag: &u64| filter::may_contain(&pages[usize_of(filter::page_of(*tag, u64_of(pages.len())))], *tag);
    assert!(tags.iter().all(passes));
    let false_count = (20_000..120_000).map(filter::stored_tag).filter(passes).count();
    assert!(false_count < 200, "{false_count} of 100,000 absent tags pass");
}

#[test]
fn a_full_cache_drops_a_block_that_was_not_used() {
    let mut cache = BlockCache::default();
    cache.resize(2500);
    cache.insert(Op::new(1), 2, &vec![1; 1000]);
    cache.insert(Op::new(2), 2, &vec![2; 1000]);
    cache.get(Op::new(1), 2).unwrap();

    cache.insert(Op::new(3), 2, &vec![3; 1000]);

    assert_eq!([1, 2, 3].map(|op| cache.get(Op::new(op), 2).is_some()), [true, false, true]);
}
