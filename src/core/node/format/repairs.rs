//! The wire form of a [`RepairRequest`]. The requests protocol and recordings have only queries of groups, so it is a
//! tagged query of the highest group id. An earlier build answers that it has no such group.

use crate::codec::{self, tags};
use crate::node::io::{About, Freshness, Query, QueryAnswer, RepairAnswer, RepairRequest};
use crate::types::{GroupId, Op};

const NO_GROUP: GroupId = GroupId::new(u32::MAX);
/// It bounds the list of lost nodes.
const REQUEST_BYTES_MAX: usize = 4096;

impl RepairRequest {
    /// Returns the query that carries the request.
    pub fn to_query(&self, number: u64) -> Query {
        let body = codec::encode(&(tags::REPAIR, self)).into();
        Query { number, group: NO_GROUP, about: About::State, body, freshness: Freshness::Stale }
    }

    /// Reverses [`Self::to_query`]. Returns `None` for any other query.
    pub fn from_query(query: &Query) -> Option<Self> {
        let mut body =
            tags::strip(query.body.as_slice(), tags::REPAIR).filter(|_| query.group == NO_GROUP)?;
        codec::take_within::<_, REQUEST_BYTES_MAX>(&mut body).ok()
    }
}

impl QueryAnswer {
    pub(in crate::node) fn of_repair(answer: &RepairAnswer) -> Self {
        Self::State { op: Op::GENESIS, body: codec::encode(&(tags::REPAIR, answer)).into() }
    }

    /// Returns the answer to a repair request, or `None` for any other answer.
    pub fn to_repair(&self) -> Option<RepairAnswer> {
        let Self::State { body, .. } = self else { return None };
        codec::decode(tags::strip(body.as_slice(), tags::REPAIR)?).ok()
    }
}
