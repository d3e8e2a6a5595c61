//! The procedures of the API's calls, by subject, apart from the features that have a folder of their own.

pub(crate) mod access;
pub(crate) mod cancel;
pub(crate) mod dead_letters;
pub(crate) mod fates;
pub(crate) mod group_limits;
pub(crate) mod groups;
pub(crate) mod ids;
pub(crate) mod listing;
pub(crate) mod outcomes;
pub(crate) mod page;
pub(crate) mod partitions;
pub(crate) mod search;
pub(crate) mod split;
pub(crate) mod tasks;
pub(crate) mod topics;
