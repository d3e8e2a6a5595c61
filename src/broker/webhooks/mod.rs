//! Webhooks. `endpoints` and `single` serve users, and `poster` posts or forwards the events of every endpoint.

mod endpoint_groups;
pub(crate) mod endpoints;
mod poster;
pub(crate) mod single;
pub(crate) mod webhook_ids;
mod webhook_topics;

pub(crate) use poster::Endpoints;
