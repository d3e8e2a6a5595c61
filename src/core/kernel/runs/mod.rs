//! State that does not fit in memory: rows in sorted runs on disk.
//!
//! An application keeps its rows in ordinary maps, and implements [`Tiered`]. If they exceed the node's memory,
//! the primary writes them to the log as a *run*, and every replica *evicts* them from its maps. Before the node
//! applies an entry or answers a query, the application declares the rows that it [`Needs`]. The node reads those,
//! and the application *admits* them to its maps again. So `apply` and `query` never wait, and see only maps.
//!
//! ```text
//! hot rows --freeze--> runs --merge--> larger runs
//!     ^------- admit ---'
//! ```
//!
//! Invariants:
//! * A row is either hot, or live in exactly one run. Nothing shadows it, so runs have no order.
//! * The rows that an entry admits follow from the state and the entry, and never from a cache.
//! * A run's head in a lane is its first live row there.
//!
//! Runs are entries of the log, so they are equal on all replicas and need no files or messages of their own. The
//! archive already checks, scrubs, repairs and transfers them. The price is the network: the backups receive each
//! run, and do not compute it.
//!
//! `docs/libraries/applications.md` shows how an application uses runs.

mod block;
mod builder;
mod cache;
mod changes;
mod filter;
mod freezing;
mod needs;
mod piece;
mod ration;
mod reader;
mod row;
mod run;
mod saved;
mod scan;
mod search;
mod table;
#[cfg(test)]
mod tests;
mod tiered;
mod tuning;
#[doc(hidden)]
pub mod varint;

pub(crate) use builder::{Builder, Space};
pub(crate) use cache::BlockCache;
pub(crate) use changes::{Outcome as ChangeOutcome, apply_change};
pub use needs::{Needs, Upcoming};
pub(crate) use reader::{Reads, Source};
pub use row::{LANES, Row, RowBatch, RowKey, VALUE_BYTES_MAX};
pub use saved::{TablePart, TablePartKey};
pub(crate) use search::Search;
#[doc(hidden)]
pub use search::admit_all;
pub use table::ColdTable;
pub use tiered::Tiered;
#[doc(hidden)]
pub use tiered::bytes_in_runs;
pub(crate) use tiered::{oldest_piece, pieces};
#[doc(hidden)]
pub use tuning::Tuning;
