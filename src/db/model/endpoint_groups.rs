//! The names of endpoints' consumer groups, which the catalog gives and the partitions recognize.

/// The name prefix of an endpoint's consumer group.
pub(crate) const ENDPOINT_GROUP_PREFIX: &str = "endpoint:";
