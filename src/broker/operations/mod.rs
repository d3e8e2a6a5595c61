//! The procedures of the API's calls, by subject. `jobs` has the long-running ones.

pub(crate) mod access;
pub(crate) mod cancel;
pub(crate) mod dead_letters;
mod endpoint_groups;
pub(crate) mod endpoints;
pub(crate) mod fates;
pub(crate) mod group_limits;
pub(crate) mod groups;
pub(crate) mod ids;
pub(crate) mod listing;
pub(crate) mod outcomes;
pub(crate) mod page;
pub(crate) mod partitions;
pub(crate) mod schedules;
pub(crate) mod search;
pub(crate) mod split;
pub(crate) mod tasks;
pub(crate) mod topics;
pub(crate) mod webhook_ids;
mod webhook_topics;
pub(crate) mod webhooks;
