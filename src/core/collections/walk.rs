//! Tree traversal shared by the iterators of both maps.

use alloc::vec::Vec;
use core::slice;

/// Returns the next unvisited child of the deepest ancestor that has one.
pub(super) fn next_child<'a, N>(above: &mut Vec<slice::Iter<'a, N>>) -> Option<&'a N> {
    loop {
        match above.last_mut()?.next() {
            Some(next) => return Some(next),
            None => above.pop(),
        };
    }
}
