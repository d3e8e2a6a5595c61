//! Reads the fields of deliveries and posts that several users and oracles need.

use chronon_broker::api::internal::Delivered;
use chronon_broker::io::Post;
use chronon_core::events::{Disposition, Settlement};

pub(super) fn settlement(delivered: &Delivered, disposition: Disposition) -> Settlement {
    let delivery = &delivered.delivery;
    Settlement { seq: delivery.grant.seq, attempt: delivery.attempt, granted: delivery.grant.op, disposition }
}

pub(super) fn header<'a>(post: &'a Post, name: &str) -> Option<&'a str> {
    post.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}
