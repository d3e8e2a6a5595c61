//! Reads the fields of deliveries and posts that several users and oracles need.

use chronon_broker::api::{ClaimedRecords, Delivered, Refused, Request, Response, Settle};
use chronon_broker::io::Post;
use chronon_core::types::{GroupId, Op};
use chronon_db::events::{Disposition, Settlement};

pub(super) fn settlement(delivered: &Delivered, disposition: Disposition) -> Settlement {
    let delivery = &delivered.delivery;
    Settlement { seq: delivery.grant.seq, attempt: delivery.attempt, granted: delivery.grant.op, disposition }
}

/// Returns the call that settles one delivery.
pub(crate) fn settle(delivered: &Delivered, disposition: Disposition) -> Request {
    let settlements = vec![settlement(delivered, disposition)];
    Settle { membership: (*delivered.membership).clone(), settlements, reports: Vec::new() }.into()
}

/// Returns the deliveries in the reply to a claim of any kind.
pub(crate) fn claimed_by(result: &Result<Response, Refused>) -> &[Delivered] {
    match result {
        Ok(
            Response::Claim(claimed)
            | Response::ClaimTopics(claimed)
            | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
        ) => &claimed.deliveries,
        _ => &[],
    }
}

pub(super) fn header<'a>(post: &'a Post, name: &str) -> Option<&'a str> {
    post.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// Returns the group and the op of a post's fencing token. In a restored topic, the op includes the topic's base.
pub(super) fn grant_of(post: &Post) -> (GroupId, Op) {
    let parts = post.token.split_once(':');
    let grant =
        parts.and_then(|(group, op)| Some((GroupId::new(group.parse().ok()?), Op::new(op.parse().ok()?))));
    grant.unwrap_or_else(|| panic!("the fencing token {} is not `group:op`", post.token))
}
