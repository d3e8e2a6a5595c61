//! Viewstamped Replication Revisited (VRR; Liskov and Cowling 2012).
//!
//! Unlike in the paper, logs are stored on disk, and view changes account for corrupt entries
//! (protocol-aware recovery; Alagappan et al., FAST'18).
//!
//! ```text
//! normal        client      primary             backups
//!               request ->  | Prepare ->        |
//!                           |      <- PrepareOk |   once durable in the current view
//!               <- reply    | commits at a quorum of durable copies
//!
//! view change   any replica:   on a timeout, sends StartViewChange(v)
//!               each replica:  at a quorum of those, sets view := v;
//!                              once durable, sends DoViewChange(log) to the primary of v
//!               new primary:   at a quorum, chooses the log and sets log view := v;
//!                              once durable and repaired, sends StartView(log) to all
//!               backups:       adopt the log and set log view := v; once durable, send PrepareOk
//! ```
//!
//! The log view is the view whose log a replica holds.
//!
//! Invariants:
//! * Log view <= view. They are equal in normal operation.
//! * A replica sends nothing that it authored in a view until that view is durable. `PrepareOk`,
//!   `DoViewChange` and `StartView` also wait until the log view is durable.
//! * The log is a gapless hash chain, and changes in only three ways. The view's primary extends
//!   it. A new view replaces its uncommitted tail. Committed entries or a snapshot from a peer
//!   replace conflicting entries.
//! * An entry that is corrupt on this disk is never nacked.

pub(super) mod choose;
mod normal;
pub(super) mod quorum_tracker;
mod view_change;
