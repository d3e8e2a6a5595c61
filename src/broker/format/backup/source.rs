//! The field of a backup's first topic that says where the backup comes from. A restore skips it.

use chronon_core::codec::CodecError;
use chronon_core::codec::fields::Fields;

use super::values::{Value, put_fields, tagged, take};

/// The cluster of a backup, and its age.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Source {
    /// The cluster's id in hexadecimal digits.
    pub cluster: String,
    /// False if the caller has selected topics.
    pub has_all_topics: bool,
    /// The last applied op of each consensus group of the node that took the backup.
    pub positions: Vec<(u32, u64)>,
}

impl Source {
    /// Adds the field to the encoded record of a topic.
    pub fn append_to(&self, record: &mut Vec<u8>) {
        put_fields(record, &[(TAG, self)]);
    }

    /// Reads the field from the encoded record of a topic. Versions before 0.4.0 did not write it.
    pub fn of_topic(record: &[u8]) -> Result<Option<Self>, CodecError> {
        let mut fields = Fields::new(record.get(1..).unwrap_or_default());
        for tag in (2..TAG).step_by(2) {
            fields.take_bytes(tag)?;
        }
        take(&mut fields, TAG)
    }

    /// Returns true if a group has gone backwards since `earlier`, as in a new cluster with the old one's name.
    pub fn is_behind(&self, earlier: &Self) -> bool {
        let is_ahead = |(group, op): &(u32, u64)| {
            self.positions.iter().any(|(own_group, own_op)| own_group == group && own_op < op)
        };
        earlier.positions.iter().any(is_ahead)
    }
}

tagged!(Source { 2: cluster, 4: has_all_topics, 6: positions });

/// It is odd, so other readers skip it, and it follows every field of a topic.
const TAG: u8 = 99;
