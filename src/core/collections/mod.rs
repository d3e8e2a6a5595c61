//! Collections for replicated state: copy-on-write maps and sets that are cheap to clone for
//! snapshots, and a chunked queue for logs.

mod chunked_deque;
#[doc(hidden)]
mod interval_set;
mod persistent_map;
mod radix_map;
#[doc(hidden)]
mod run_map;
#[doc(hidden)]
pub mod sorted;
#[cfg(test)]
mod tests;
mod walk;

pub use chunked_deque::ChunkedDeque;
pub use interval_set::{IntervalSet, Stretch};
pub use persistent_map::{Iter, PersistentMap};
pub use radix_map::{Numbered, RadixMap};
pub use run_map::{NumberRun, RunMap};
