//! An ordered map, an ordered set and a sort that compile to little code.
//!
//! The compiler generates a B-tree anew for each pair of key and value types, about 15 KB of machine
//! code, and a sort of 10 KB for each call. The simulator has hundreds of both. These replacements
//! have the same order, results and `Debug` text. Public and stored types keep `BTreeMap`.

mod iter;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use map::SortedMap;
pub use set::SortedSet;
pub use sort::Order;
