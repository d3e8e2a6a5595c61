//! The subscriptions of version 0.2.0, which name no worker.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

use crate::api::internal::{self, GroupRequest};

/// Joins a consumer group, and streams its deliveries until the call is cancelled or fails.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Subscribe {
    pub topic: String,
    pub group: String,
    /// -1 means all partitions.
    pub partition_id: i32,
    pub options: GroupRequest,
    /// A later subscription with the same id takes over the open deliveries. Empty means none.
    pub subscription_id: String,
    /// The maximum number of open deliveries.
    pub credits: u32,
    /// The stream gets at most this many deliveries.
    pub deliveries_max: u64,
}

/// Like [`Subscribe`], for all partitions of several topics, with one window. A topic that is
/// created later and matches a pattern is joined too.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SubscribeTopics {
    /// Names, or prefixes that end in `*`.
    pub topics: Vec<String>,
    pub group: String,
    pub options: GroupRequest,
    pub subscription_id: String,
    pub credits: u32,
    pub deliveries_max: u64,
}

impl From<Subscribe> for internal::Subscribe {
    fn from(call: Subscribe) -> Self {
        let Subscribe { topic, group, partition_id, options, subscription_id, credits, deliveries_max } =
            call;
        Self {
            topic,
            group,
            partition_id,
            options,
            subscription_id,
            credits,
            deliveries_max,
            worker: String::new(),
        }
    }
}

impl From<SubscribeTopics> for internal::SubscribeTopics {
    fn from(call: SubscribeTopics) -> Self {
        let SubscribeTopics { topics, group, options, subscription_id, credits, deliveries_max } = call;
        Self { topics, group, options, subscription_id, credits, deliveries_max, worker: String::new() }
    }
}
