//! Bloom filters over the tags of one piece (Putze, Sanders and Singler 2007, blocked).
//!
//! A tag's bits lie in one line of 64 bytes, so a test reads one page and one cache line. With 16 bits for each
//! tag, about one absent tag in a thousand passes.

use alloc::vec;
use alloc::vec::Vec;

use crate::types::{u64_of, usize_of};

/// Returns the form in which an index stores a tag. Tags that collide only make a search admit further rows.
pub(super) fn stored_tag(tag: u64) -> u64 {
    mix(tag) >> (u64::BITS - STORED_TAG_BITS)
}

/// Returns the pages of the filter of these stored tags. All pages have the same size.
pub(super) fn build(tags: &[u64], page_bytes_max: usize) -> Vec<Vec<u8>> {
    let lines = (tags.len() * TAG_BYTES_IN_FILTER).div_ceil(LINE_BYTES);
    let page_count = lines.div_ceil((page_bytes_max / LINE_BYTES).max(1));
    let mut pages = vec![vec![0; lines.div_ceil(page_count.max(1)) * LINE_BYTES]; page_count];
    for tag in tags {
        let page = &mut pages[usize_of(page_of(*tag, u64_of(page_count)))];
        for (byte, mask) in bits(*tag, page.len()) {
            page[byte] |= mask;
        }
    }
    pages
}

pub(super) fn page_of(tag: u64, page_count: u64) -> u64 {
    ((mix(tag) >> 32) * page_count) >> 32
}

pub(super) fn may_contain(page: &[u8], tag: u64) -> bool {
    bits(tag, page.len()).all(|(byte, mask)| page[byte] & mask != 0)
}

fn bits(tag: u64, page_bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let hash = mix(tag);
    let line = usize_of(((hash & u64::from(u32::MAX)) * u64_of(page_bytes / LINE_BYTES)) >> 32);
    let positions = mix(hash);
    (0..TAG_BITS_SET).map(move |index| {
        let bit = usize_of(positions >> (9 * index) & 511);
        (line * LINE_BYTES + bit / 8, 1 << (bit % 8))
    })
}

/// The output function of SplitMix64 (Steele, Lea and Flood 2014).
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}

/// Among 100 million rows, one absent tag in 170,000 equals a stored one.
pub(super) const STORED_TAG_BITS: u32 = 44;
pub(super) const TAG_BYTES_IN_FILTER: usize = 2;
const TAG_BITS_SET: u32 = 7;
const LINE_BYTES: usize = 64;
