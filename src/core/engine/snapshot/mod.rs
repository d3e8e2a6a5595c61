//! Snapshots on disk: their file format, and writing and receiving them.

mod assembly;
pub(super) mod body;
pub(super) mod file;
pub(super) mod incoming;
pub(super) mod saving;
pub(super) mod store;
