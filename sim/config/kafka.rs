//! The users of logs, Kafka groups and transactions, and the seeds that have them.

use std::ops::Range;

use super::RunConfig;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::random::Draw;
use crate::time::SECOND;

/// The seeds that have [`KafkaUser`]s. No other seed has them.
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

    /// Every seed has Kafka transactions and compaction.
    pub(super) fn draw(draw: &mut Draw) -> Vec<Self> {
        let (transformers, writers) = *draw.pick(&[(2, 0), (2, 0), (1, 2), (0, 3), (3, 1)]);
        let counts = [
            (Self::Producer, *draw.pick(&[1, 1, 2])),
            (Self::Reader, 1),
            (Self::Member, *draw.pick(&[0, 0, 0, 3])),
            (Self::Transformer, transformers),
            (Self::Writer, writers),
            (Self::Worker, *draw.pick(&[0, 0, 1, 2])),
            (Self::Compaction, 1),
            (Self::Retention, *draw.pick(&[0, 0, 1])),
            (Self::Resizer, *draw.pick(&[0, 1])),
        ];
        counts.into_iter().flat_map(|(user, count)| vec![user; count]).collect()
    }
}

impl RunConfig {
    /// Gives a seed of [`KAFKA`] a short fault phase, and little work besides that of its users.
    pub(crate) fn prepare_for_kafka(&mut self) {
        if !KAFKA.contains(&self.seed) {
            return;
        }
        self.nodes.truncate(NODES_MAX);
        self.shorten_for_brokers();
        self.plan.retain(suits_kafka);
        // Under all faults a short run commits little, so odd seeds get a third of them.
        self.plan = self.plan.drain(..).step_by(if self.seed % 2 == 1 { 3 } else { 1 }).collect();
        if !self.seed.is_multiple_of(8) {
            self.faults_ns += SETUP_NS;
            self.plan.iter_mut().for_each(|fault| fault.at = fault.at.after(SETUP_NS));
        }
    }
}

/// Returns false for an older build, which has no coordinator, and for a jump of the clock after which the
/// coordinator may rightly have forgotten a group.
pub(super) fn suits_kafka(fault: &Fault) -> bool {
    match fault.what {
        FaultKind::Install { .. } => false,
        FaultKind::ClockJump { by_ns, .. } => by_ns.unsigned_abs() <= JUMP_NS_MAX,
        _ => true,
    }
}

const NODES_MAX: usize = 5;
const JUMP_NS_MAX: u64 = 20 * SECOND;
/// The time in which most seeds can create their topics, which needs all nodes.
const SETUP_NS: u64 = 2 * SECOND;
