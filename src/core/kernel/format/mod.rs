//! The wire form of the node's own answers to a query for the application.

use alloc::vec::Vec;

use super::freeze::FreezeAnswer;
use crate::codec;
use crate::format::tags;

impl FreezeAnswer {
    /// Encodes the answer.
    pub(crate) fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::FREEZE_ANSWER, self))
    }

    /// Returns `None` for the application's own answer, which an earlier build gives.
    pub fn from_body(body: &[u8]) -> Option<Self> {
        codec::decode(tags::strip(body, tags::FREEZE_ANSWER)?).ok()
    }
}
