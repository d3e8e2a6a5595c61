//! Counts of coverage marks, which label rare code paths of the core, and rare outcomes of the
//! brokers' calls.
//!
//! Each process has one recorder. A run adds up its processes, and a swarm counts the runs that
//! reach each mark. A mark that many seeds never reach points to a missing fault, workload or
//! configuration, or to dead code.

use std::fmt;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Mark, Marks, RaftMark};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const CORE_COUNT: usize = Mark::ALL.len() + RaftMark::ALL.len();
const COUNT: usize = CORE_COUNT + BrokerMark::ALL.len();

/// A rare path of the broker, or of the applications behind it. Those have no recorder, so the simulator
/// notes these from replies and reports.
#[derive(Clone, Copy)]
pub(crate) enum BrokerMark {
    NodeChangeResumed,
    NodeChangeNeedless,
    NodeChangeRefused,
    ReplacedInGroups,
    ReplacedInMap,
    AtLimitStored,
    BeyondLimitRefused,
    Overloaded,
    PageContinued,
    BreakerOpened,
    BreakerClosed,
    EndpointRests,
    EndpointGone,
    ConsumerSlowed,
    PartitionReconciled,
    LeaderMoved,
    AccessStale,
    DuplicateKnown,
    Redelivered,
    Compacted,
    HistoryReleased,
    HistoryRead,
    HistoryDeleted,
    OccurrencesMissed,
    OffsetOutOfRange,
    GroupsFounded,
    GroupsRetired,
    MoveFinished,
    NodeFailed,
    NodeRevived,
    NodeForgotten,
    Rebalancing,
    MemberUnknown,
    GenerationOld,
    InstanceFenced,
    ProducerFenced,
    TransactionBusy,
    LinkStale,
    WrongPhase,
}

impl BrokerMark {
    /// The marks and their texts, in the order of the variants.
    pub(crate) const ALL: &[(Self, &str)] = &[
        (Self::NodeChangeResumed, "broker: interrupted node change completed"),
        (Self::NodeChangeNeedless, "broker: node change needed no step"),
        (Self::NodeChangeRefused, "broker: node change refused"),
        (Self::ReplacedInGroups, "broker: node replaced in every group"),
        (Self::ReplacedInMap, "broker: node replaced in the placement map"),
        (Self::AtLimitStored, "broker: event at a limit stored"),
        (Self::BeyondLimitRefused, "broker: event beyond a limit refused"),
        (Self::Overloaded, "broker: call refused at a limit"),
        (Self::PageContinued, "broker: listing needs another page"),
        (Self::BreakerOpened, "broker: circuit breaker opened"),
        (Self::BreakerClosed, "broker: circuit breaker closed"),
        (Self::EndpointRests, "broker: endpoint rests as its receiver asks"),
        (Self::EndpointGone, "broker: endpoint paused by a 410"),
        (Self::ConsumerSlowed, "broker: window of a slow consumer narrowed"),
        (Self::PartitionReconciled, "broker: interrupted change of a partition finished"),
        (Self::LeaderMoved, "broker: balancer moved a primary"),
        (Self::AccessStale, "broker: call refused for a stale access state"),
        (Self::DuplicateKnown, "events: repeated publish recognized"),
        (Self::Redelivered, "events: event delivered again"),
        (Self::Compacted, "events: compaction moved events"),
        (Self::HistoryReleased, "events: entries were released to object storage"),
        (Self::HistoryRead, "events: entries were read from object storage"),
        (Self::HistoryDeleted, "events: unused objects were deleted"),
        (Self::OccurrencesMissed, "events: catch-up policy skipped occurrences"),
        (Self::OffsetOutOfRange, "events: fetch outside the log"),
        (Self::GroupsFounded, "placement: groups founded"),
        (Self::GroupsRetired, "placement: spare groups retired"),
        (Self::MoveFinished, "placement: move finished"),
        (Self::NodeFailed, "placement: silent node declared dead"),
        (Self::NodeRevived, "placement: dead node revived"),
        (Self::NodeForgotten, "placement: empty node removed"),
        (Self::Rebalancing, "coordinator: call met a rebalance"),
        (Self::MemberUnknown, "coordinator: former member refused"),
        (Self::GenerationOld, "coordinator: earlier generation refused"),
        (Self::InstanceFenced, "coordinator: replaced static member fenced"),
        (Self::ProducerFenced, "coordinator: producer fenced"),
        (Self::TransactionBusy, "coordinator: call met a change of its transaction"),
        (Self::LinkStale, "coordinator: request of an earlier connection refused"),
        (Self::WrongPhase, "coordinator: transaction is in another phase"),
    ];
}

/// A [`Mark`], a [`RaftMark`] or a [`BrokerMark`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct AnyMark(usize);

impl AnyMark {
    pub(crate) fn all() -> impl ExactSizeIterator<Item = Self> {
        (0..COUNT).map(Self)
    }

    pub(crate) fn named(text: &str) -> Option<Self> {
        Self::all().find(|mark| mark.text() == text)
    }

    pub(crate) fn text(self) -> &'static str {
        match self.plain() {
            Some(mark) => mark.text(),
            None if self.0 < CORE_COUNT => RaftMark::ALL[self.0 - Mark::ALL.len()].text(),
            None => BrokerMark::ALL[self.0 - CORE_COUNT].1,
        }
    }

    /// Returns the mark unless it is Raft's or the broker's.
    pub(crate) fn plain(self) -> Option<Mark> {
        Mark::ALL.get(self.0).copied()
    }
}

/// The hit count of each mark. The counts are stored inline, so a clone allocates nothing.
#[derive(Clone, Debug, Eq, PartialEq, Deserialize, Serialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct MarkCounts([u64; COUNT]);

impl From<MarkCounts> for Value {
    fn from(counts: MarkCounts) -> Self {
        counts.to_json()
    }
}

impl TryFrom<Value> for MarkCounts {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        Self::from_json(&value)
    }
}

impl Default for MarkCounts {
    fn default() -> Self {
        Self([0; COUNT])
    }
}

impl Marks for MarkCounts {
    #[inline]
    fn hit(&mut self, mark: Mark) {
        self.0[mark as usize] += 1;
    }

    #[inline]
    fn hit_raft(&mut self, mark: RaftMark) {
        self.0[Mark::ALL.len() + mark as usize] += 1;
    }
}

impl MarkCounts {
    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (own, more) in self.0.iter_mut().zip(&other.0) {
            *own += more;
        }
    }

    /// Returns the hit count of `mark`.
    pub fn of(&self, mark: Mark) -> u64 {
        self.0[mark as usize]
    }

    /// Returns the hit count of one of Raft's marks.
    pub fn of_raft(&self, mark: RaftMark) -> u64 {
        self.0[Mark::ALL.len() + mark as usize]
    }

    pub(crate) fn hit_broker(&mut self, mark: BrokerMark) {
        self.0[CORE_COUNT + mark as usize] += 1;
    }

    pub(crate) fn of_any(&self, mark: AnyMark) -> u64 {
        self.0[mark.0]
    }

    /// Adds one hit for each mark that `run` reached.
    pub(crate) fn count_run(&mut self, run: &Self) {
        for (own, hits) in self.0.iter_mut().zip(&run.0) {
            *own += u64::from(*hits > 0);
        }
    }

    /// Returns the marks that were hit, with their counts. Raft's and the broker's are left out.
    pub fn reached(&self) -> impl Iterator<Item = (Mark, u64)> {
        Mark::ALL.iter().map(|mark| (*mark, self.of(*mark))).filter(|(_, count)| *count > 0)
    }

    /// Returns an object that maps the text of each hit mark to its count.
    fn to_json(&self) -> Value {
        let reached = AnyMark::all().filter(|mark| self.of_any(*mark) > 0);
        reached.map(|mark| (mark.text().to_owned(), Value::from(self.of_any(mark)))).collect()
    }

    /// Parses the output of [`MarkCounts::to_json`]. Fails on an unknown mark or an invalid count.
    fn from_json(value: &Value) -> Result<Self, String> {
        let mut counts = Self::default();
        for (mark, count) in entries(value)? {
            counts.0[mark.0] = count;
        }
        Ok(counts)
    }
}

/// The number of runs that reached each mark.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct MarkTally {
    runs: u64,
    seeds: MarkCounts,
}

impl MarkTally {
    /// Adds a run.
    pub fn add(&mut self, run: &MarkCounts) {
        self.runs += 1;
        self.seeds.count_run(run);
    }

    /// Returns the marks that no run reached. Raft's and the broker's are left out.
    pub fn never_reached(&self) -> impl Iterator<Item = Mark> {
        self.unreached().filter_map(AnyMark::plain)
    }

    /// Returns all marks that no run reached.
    pub(crate) fn unreached(&self) -> impl Iterator<Item = AnyMark> {
        AnyMark::all().filter(|mark| self.seeds.of_any(*mark) == 0)
    }

    /// Returns the totals, the number of runs per mark, and the unreached marks as JSON.
    pub fn to_json(&self) -> Value {
        let never: Vec<&str> = self.unreached().map(AnyMark::text).collect();
        serde_json::json!({
            "all": COUNT,
            "reached": COUNT - never.len(),
            "runs": self.runs,
            "seeds": self.seeds.to_json(),
            "never": never,
        })
    }
}

impl fmt::Display for MarkTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let never: Vec<&str> = self.unreached().map(AnyMark::text).collect();
        write!(f, "marks: {} of {COUNT} reached", COUNT - never.len())?;
        never.iter().try_for_each(|text| write!(f, "\n  never reached: {text}"))
    }
}

fn entries(value: &Value) -> Result<Vec<(AnyMark, u64)>, String> {
    let known: SortedMap<&str, AnyMark> = AnyMark::all().map(|mark| (mark.text(), mark)).collect();
    let object: &Map<String, Value> =
        value.as_object().ok_or("the coverage marks are not an object of counts")?;
    let entry = |(text, count): (&String, &Value)| {
        let mark = known
            .get(text.as_str())
            .ok_or_else(|| format!("`{text}` is not a coverage mark of this build"))?;
        let count = count
            .as_u64()
            .ok_or_else(|| format!("coverage mark `{text}` has {count}, which is not a count"))?;
        Ok((*mark, count))
    };
    object.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use chronon_core::types::{Mark, Marks, RaftMark};

    use super::{BrokerMark, MarkCounts, MarkTally};

    fn passed(marks: &[Mark]) -> MarkCounts {
        let mut counts = MarkCounts::default();
        marks.iter().for_each(|mark| counts.hit(*mark));
        counts
    }

    #[test]
    fn a_mark_is_numbered_by_its_index() {
        assert!(Mark::ALL.iter().enumerate().all(|(index, mark)| *mark as usize == index));
        assert!(BrokerMark::ALL.iter().enumerate().all(|(index, (mark, _))| *mark as usize == index));
    }

    #[test]
    fn a_tally_counts_runs_and_lists_unreached_marks() {
        let mut tally = MarkTally::default();
        tally.add(&passed(&[Mark::TailCut, Mark::TailCut, Mark::BeatLost]));
        tally.add(&passed(&[Mark::TailCut]));
        assert_eq!(tally.never_reached().count(), Mark::ALL.len() - 2);
        let text = tally.to_string();
        assert!(text.starts_with(&format!("marks: 2 of {} reached\n", super::COUNT)), "{text}");
        assert!(text.contains("\n  never reached: vsr: nack truncation"), "{text}");
        assert!(!text.contains(Mark::TailCut.text()), "{text}");
        assert_eq!(tally.to_json()["seeds"][Mark::TailCut.text()], 2);
    }

    #[test]
    fn mark_counts_round_trip() {
        let mut run = passed(&[Mark::NackTruncation, Mark::NackTruncation]);
        run.hit_raft(RaftMark::ElectionWon);
        let text = serde_json::to_string(&run).expect("plain data is always JSON");
        assert_eq!(text, r#"{"raft: election won":1,"vsr: nack truncation":2}"#);
        assert_eq!(serde_json::from_str::<MarkCounts>(&text).expect("serialized counts parse"), run);
    }

    #[test]
    fn invalid_mark_counts_are_refused_by_name() {
        let refused = |text: &str| {
            serde_json::from_str::<MarkCounts>(text).expect_err("the counts are invalid").to_string()
        };
        assert!(refused(r#"{"vsr: nonsense":1}"#).contains("`vsr: nonsense` is not a coverage mark"));
        assert!(refused(r#"{"vsr: nack truncation":-1}"#).contains("-1"));
        assert!(refused("[]").contains("not an object"));
    }
}
