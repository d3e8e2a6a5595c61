//! Fencing tokens, which decide the replica that may execute a group's side effects.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::consensus::Replica;

/// A number that identifies the primary behind a side effect.
///
/// A later primary of a group has a higher token, and no two of its primaries share one. A receiver
/// should reject tokens lower than the highest that it has seen.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct FencingToken(pub u64);

notation_newtype!(FencingToken);
notation_text!(FencingToken);

/// The source of fencing tokens. The token is the view number, which is Raft's term.
#[derive(Clone, Copy, Debug)]
pub struct Authority;

impl Authority {
    /// Returns the replica's token, or `None` if it may not execute side effects.
    ///
    /// The replica must be the primary of a durable view and must have applied the log that the
    /// view started with. It then knows every outcome that an earlier view may have committed.
    pub fn token(replica: &Replica) -> Option<FencingToken> {
        let (view, _) = replica.views();
        replica.has_applied_the_views_log().then_some(FencingToken(view.get()))
    }
}
