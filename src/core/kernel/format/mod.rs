//! The wire form of the node's own answers to a query for the application.

use alloc::vec::Vec;

use super::freeze::FreezeAnswer;
use crate::codec::{self, tags};
use crate::types::slices::{Excerpt, ItemRun};
use crate::types::{Blob, Timestamp};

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

impl Excerpt {
    pub(crate) fn answer_body(excerpts: &[Self]) -> Vec<u8> {
        codec::encode(&(tags::EXCERPT_ANSWER, excerpts))
    }

    /// Returns `None` for the application's own answer, which an earlier build gives. It copies no content.
    pub fn from_answer(Blob(body): &Blob) -> Option<Vec<Self>> {
        type Borrowed<'a> = (ItemRun, Timestamp, u8, &'a [u8], &'a [u8]);
        let borrowed: Vec<Borrowed<'_>> =
            codec::decode_in_place(tags::strip(body, tags::EXCERPT_ANSWER)?).ok()?;
        let shared = |bytes: &[u8]| Blob(body.slice_ref(bytes));
        let excerpt = |(run, at, kind, data, side): Borrowed<'_>| Self {
            run,
            at,
            kind,
            data: shared(data),
            side: shared(side),
        };
        Some(borrowed.into_iter().map(excerpt).collect())
    }
}
