//! Simulated files for blocking code.
//!
//! Until they are synced, a crash loses sectors, lengths and directory entries independently.
//! [`store`](crate::store) tests a storage engine on these files.

pub(crate) mod call;
pub(crate) mod event;
pub(crate) mod fault;
mod handles;
pub(crate) mod machine;
pub(crate) mod model;

#[cfg(any(test, feature = "tokio"))]
pub(crate) use handles::PendingSync;
pub use handles::{File, Fs};
