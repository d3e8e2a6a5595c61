//! The former paths of [`super::Replica`] and its types.

/// The former name of [`super::Replica`].
pub use super::Replica as VsrNode;
pub use super::replica::QuorumTracker;
pub use super::{Beat, NoHandOver, NoOutliving, NotNow, ReadTicket};
