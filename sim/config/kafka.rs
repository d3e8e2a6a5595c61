//! The users of logs, Kafka groups and transactions, and the seeds that have them.

use std::ops::Range;

use crate::faults::plan::kind::{Fault, FaultKind};
use crate::random::Draw;
use crate::time::SECOND;

/// The seeds that always have [`KafkaUser`]s, with transactions and compaction.
pub const KAFKA: Range<u64> = 0xcafc_a000_0000_0000..0xcafc_b000_0000_0000;

/// The start of the names of their topics.
pub(crate) const KAFKA_TOPICS: &str = "kafka.";

/// One user. A run that has any also has an administrator, and an auditor who reads all logs at the end.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
#[non_exhaustive]
pub enum KafkaUser {
    /// An idempotent producer.
    Producer,
    /// Fetches with small limits, and lists offsets.
    Reader,
    /// A member of a group that commits its offsets without transactions.
    Member,
    /// A member that consumes, transforms and produces in transactions.
    Transformer,
    /// Writes transactions to shared partitions.
    Writer,
    /// Acknowledges and publishes in native transactions.
    Worker,
    /// A producer of a compacted topic, with tombstones.
    Compaction,
    /// A producer of a topic with retention by age or size.
    Retention,
    /// Truncates those two topics, and adds a partition to the others.
    Resizer,
}

impl KafkaUser {
    pub(crate) const WORDS: [(Self, &'static str); 9] = [
        (Self::Producer, "producer"),
        (Self::Reader, "reader"),
        (Self::Member, "member"),
        (Self::Transformer, "transformer"),
        (Self::Writer, "writer"),
        (Self::Worker, "worker"),
        (Self::Compaction, "compaction"),
        (Self::Retention, "retention"),
        (Self::Resizer, "resizer"),
    ];

    pub(crate) fn word(self) -> &'static str {
        Self::WORDS[self as usize].1
    }

    pub(super) fn transacts(self) -> bool {
        matches!(self, Self::Transformer | Self::Writer | Self::Worker)
    }

    /// Draws the users of logs, of transactions, or of both. Transactions without the others are native.
    pub(super) fn draw(draw: &mut Draw, has_logs: bool, has_transactions: bool) -> Vec<Self> {
        if !has_logs {
            let workers = vec![Self::Worker; draw.between(1, 2) as usize];
            return if has_transactions { [vec![Self::Producer], workers].concat() } else { Vec::new() };
        }
        let (transformers, writers) = *draw.pick(&[(2, 0), (2, 0), (1, 2), (0, 3), (3, 1)]);
        let counts = [
            (Self::Producer, *draw.pick(&[1, 1, 2])),
            (Self::Reader, 1),
            (Self::Member, *draw.pick(if has_transactions { &[0, 0, 0, 3] } else { &[0, 2, 3, 3] })),
            (Self::Transformer, transformers),
            (Self::Writer, writers),
            (Self::Worker, *draw.pick(&[0, 0, 1, 2])),
            (Self::Compaction, 1),
            (Self::Retention, *draw.pick(&[0, 0, 1])),
            (Self::Resizer, *draw.pick(&[0, 1])),
        ];
        let wanted = counts.into_iter().filter(|(user, _)| has_transactions || !user.transacts());
        wanted.flat_map(|(user, count)| vec![user; count]).collect()
    }
}

/// Returns false for a jump of the clock after which the coordinator may rightly have forgotten a group.
pub(super) fn suits_kafka(fault: &Fault) -> bool {
    !matches!(fault.what, FaultKind::ClockJump { by_ns, .. } if by_ns.unsigned_abs() > JUMP_NS_MAX)
}

const JUMP_NS_MAX: u64 = 20 * SECOND;
