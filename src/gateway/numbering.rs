//! Partition ids as clients see them, and the hash that puts a key into a partition.
//!
//! A partition's own id is its topic's number × 1000 + its position in the topic. ChronosDB instead
//! has partitions 0..n-1 that all topics share. Under `--chronosdb`, id `k` therefore means
//! position `k` of the topic that a call names, or of every topic if the call names none. Only
//! requests and answers use these ids: the log, delivery ids and webhook ids do not depend on the
//! flag.

use chronon_core::events::TopicConfig;
use chronon_core::types::Hash;

use super::cluster::ClusterMap;
use chronon_server::bootstrap::is_for_chronosdb;
use chronon_wire::proto::cronos_db::ReplayRequest;
use chronon_wire::proto::ext::CreateTopicRequest;

/// A gateway's rules for creating topics and addressing their partitions.
#[derive(Clone, Debug)]
pub struct TopicPolicy {
    /// The first publish or subscription creates a topic.
    pub creates_topics: bool,
    /// The limits of a topic that is created that way.
    pub config: TopicConfig,
    /// Clients see ChronosDB's partition ids.
    pub numbers_from_zero: bool,
    pub key_hash: KeyHash,
}

/// The hash of routing keys. It never changes during the life of a cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum KeyHash {
    Blake3,
    /// 64-bit FNV-1a, which ChronosDB's client uses to predict the partition of a key.
    Fnv1a,
}

impl TopicPolicy {
    pub fn new(map: &ClusterMap, creates_topics: bool) -> Self {
        let is_fnv = map.groups.iter().any(|init| is_for_chronosdb(init.cluster));
        let key_hash = if is_fnv { KeyHash::Fnv1a } else { KeyHash::Blake3 };
        Self { creates_topics, config: TopicConfig::default(), numbers_from_zero: false, key_hash }
    }

    /// Drops the parts of a time-range replay that ChronosDB ignores and its Go client fills in
    /// unasked: an unset offset range becomes a count of 1, and "no offset" is -1.
    pub fn replay(&self, mut wanted: ReplayRequest) -> ReplayRequest {
        if self.numbers_from_zero && wanted.partition_id >= 0 && (wanted.start_ts > 0 || wanted.end_ts > 0) {
            wanted.start_offset = wanted.start_offset.max(0);
            if wanted.count == 1 {
                wanted.count = 0;
            }
        }
        wanted
    }
}

impl KeyHash {
    pub fn of(self, key: &str) -> u64 {
        match self {
            Self::Blake3 => {
                let hash = Hash::of(key.as_bytes());
                hash.as_bytes().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
            }
            Self::Fnv1a => {
                key.bytes().fold(FNV_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
            }
        }
    }

    /// Returns the record that begins a topic in a backup. A restore into a cluster with another
    /// hash must place the events anew, so the record names the hash. It does so in a limit field
    /// that restores ignore, because the real limits follow in the next record.
    pub fn backup_record(self, topic: String, partitions: u32) -> CreateTopicRequest {
        let dedup_window_ms = if self == Self::Fnv1a { FNV_IN_BACKUP } else { 0 };
        CreateTopicRequest { topic, partitions, dedup_window_ms, ..CreateTopicRequest::default() }
    }

    /// Reads the hash from a [`KeyHash::backup_record`].
    pub fn of_backup(record: &CreateTopicRequest) -> Self {
        if record.dedup_window_ms == FNV_IN_BACKUP { Self::Fnv1a } else { Self::Blake3 }
    }
}

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
const FNV_IN_BACKUP: i64 = -1;

#[cfg(test)]
mod tests {
    use super::KeyHash;

    #[test]
    fn both_hashes_give_their_published_values() {
        assert_eq!(KeyHash::Fnv1a.of("a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(KeyHash::Fnv1a.of("foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(KeyHash::Blake3.of(""), 0xaf13_49b9_f5f9_a1a6);
    }
}
