//! Simulated sinks: the external systems that receive side effects.
//!
//! A sink is a correct receiver: it deduplicates by idempotency key and tracks each group's highest
//! fencing token. It may be slow, be down, lose its reply, or apply a side effect and then report a
//! failure.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{Attempt, AttemptResult, FencingToken, SideEffectId};
use chronon_core::types::{Blob, GroupId, Nanos};

use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The behaviour of sinks during the fault phase.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SinkModel {
    /// Typical one-way delay between a node and a sink, in nanoseconds. Long tails reorder
    /// attempts.
    pub delay_ns: u64,
    /// The share of attempts that fail without any effect, in parts per million.
    pub fail_ppm: u32,
    /// The share of attempts whose reply is lost, whatever their effect.
    pub silent_ppm: u32,
    /// The share of attempts that report a failure even if they took effect.
    pub lie_ppm: u32,
    /// The share of time for which a sink is down.
    pub down_ppm: u32,
    /// The share of time for which a sink refuses every attempt.
    pub refuse_ppm: u32,
}

impl Default for SinkModel {
    fn default() -> Self {
        Self { delay_ns: MILLISECOND, fail_ppm: 0, silent_ppm: 0, lie_ppm: 0, down_ppm: 0, refuse_ppm: 0 }
    }
}

/// A temporary failure mode of a sink.
#[derive(Clone, Copy, Debug)]
enum FailureMode {
    /// The sink is unreachable.
    Outage,
    /// The sink refuses every attempt.
    Refusal,
}

/// The outcome of an attempt at its sink.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum Verdict {
    /// The side effect took effect.
    TookEffect,
    /// The side effect had already taken effect.
    Repeated,
    /// The sink has seen a higher fencing token and ignored the attempt.
    Fenced,
    /// The sink rejected the side effect permanently.
    Refused,
    /// The attempt failed without any effect.
    Failed,
}

impl Verdict {
    /// Every verdict with its name.
    pub const WORDS: [(Self, &'static str); 5] = [
        (Self::TookEffect, Self::TookEffect.word()),
        (Self::Repeated, Self::Repeated.word()),
        (Self::Fenced, Self::Fenced.word()),
        (Self::Refused, Self::Refused.word()),
        (Self::Failed, Self::Failed.word()),
    ];

    /// Returns the name used in reports.
    pub const fn word(self) -> &'static str {
        match self {
            Self::TookEffect => "took_effect",
            Self::Repeated => "repeated",
            Self::Fenced => "fenced",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

/// The delays and failures drawn for one attempt.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Fate {
    /// The delay until it reaches the sink.
    pub arrives_ns: u64,
    /// The delay of the reply, or `None` if the reply is lost.
    pub returns_ns: Option<u64>,
    /// True if the sink fails without any effect.
    fails: bool,
    /// True if the sink reports a failure even after a success.
    lies: bool,
    /// True if the reply is too long for the log.
    is_long: bool,
}

/// All sinks.
#[derive(Clone, Debug)]
pub(crate) struct Sinks {
    model: SinkModel,
    long_reply_ppm: u32,
    randomness: Randomness,
    done: SortedSet<SideEffectId>,
    tokens: SortedMap<GroupId, FencingToken>,
}

impl Sinks {
    pub(crate) fn new(model: SinkModel, long_reply_ppm: u32, randomness: Randomness) -> Self {
        Self { model, long_reply_ppm, randomness, done: SortedSet::new(), tokens: SortedMap::new() }
    }

    /// Takes all further draws from `randomness`.
    pub(crate) fn branch(&mut self, randomness: Randomness) {
        self.randomness = randomness;
    }

    /// Ends all sink faults. The sink [`REFUSES`] still refuses everything.
    pub(crate) fn heal(&mut self) {
        self.model = SinkModel::default();
    }

    /// Draws the delays and failures of an attempt that starts now.
    pub(crate) fn fate(&self, attempt: &Attempt) -> Fate {
        let mut draw = self.draw(attempt);
        let SinkModel { delay_ns, fail_ppm, silent_ppm, lie_ppm, .. } = self.model;
        let arrives_ns = draw.tailed(delay_ns);
        let returns_ns = draw.tailed(delay_ns);
        let fails = draw.chance(fail_ppm);
        let silent = draw.chance(silent_ppm);
        let lies = draw.chance(lie_ppm);
        let is_long = draw.sometimes(self.long_reply_ppm);
        Fate { arrives_ns, returns_ns: (!silent).then_some(returns_ns), fails, lies, is_long }
    }

    /// Executes an attempt at its sink. Returns what happened and what the sink replies.
    pub(crate) fn take(
        &mut self,
        now: WorldTime,
        group: GroupId,
        attempt: &Attempt,
        fate: &Fate,
    ) -> (Verdict, AttemptResult) {
        let verdict = self.judge(now, group, attempt, fate);
        let failed =
            |why: &str, rest| AttemptResult::Failed { why: Blob::from(why.as_bytes().to_vec()), rest };
        let mut result = match verdict {
            Verdict::TookEffect | Verdict::Repeated if fate.lies => {
                failed("lost its way back", Nanos::default())
            }
            Verdict::TookEffect | Verdict::Repeated => {
                AttemptResult::Done(Blob::from(attempt.id.0.as_bytes()[..4].to_vec()))
            }
            Verdict::Fenced => failed("fenced", Nanos::default()),
            Verdict::Refused => AttemptResult::Refused(Blob::from(b"never".to_vec())),
            Verdict::Failed => failed("down", Nanos::from_nanos(self.draw(attempt).below(SECOND))),
        };
        if fate.is_long {
            let (AttemptResult::Done(text)
            | AttemptResult::Refused(text)
            | AttemptResult::Failed { why: text, .. }) = &mut result;
            *text = Blob::from(
                text.as_slice().iter().copied().cycle().take(LONG_REPLY_BYTES).collect::<Vec<_>>(),
            );
        }
        (verdict, result)
    }

    fn judge(&mut self, now: WorldTime, group: GroupId, attempt: &Attempt, fate: &Fate) -> Verdict {
        if fate.fails || self.is_in_mode(now, attempt.side_effect.target(), FailureMode::Outage) {
            return Verdict::Failed;
        }
        let highest = self.tokens.entry(group).or_insert(attempt.token);
        if attempt.token < *highest {
            return Verdict::Fenced;
        }
        *highest = attempt.token;
        let target = attempt.side_effect.target();
        if target == REFUSES || self.is_in_mode(now, target, FailureMode::Refusal) {
            return Verdict::Refused;
        }
        if self.done.insert(attempt.id) { Verdict::TookEffect } else { Verdict::Repeated }
    }

    /// Returns true if the sink `target` is in this failure mode at `now`.
    fn is_in_mode(&self, now: WorldTime, target: &str, mode: FailureMode) -> bool {
        let entity = target.bytes().fold(0, |sum: u64, byte| sum << 8 ^ sum >> 56 ^ u64::from(byte));
        let when = now.as_nanos() / FAILURE_PERIOD_NS;
        let draw = |about: &[u64]| self.randomness.draw(Purpose::Sink, entity, about);
        match mode {
            FailureMode::Outage => draw(&[when]).chance(self.model.down_ppm),
            FailureMode::Refusal => draw(&[when, REFUSAL]).chance(self.model.refuse_ppm),
        }
    }

    fn draw(&self, attempt: &Attempt) -> Draw {
        let place = attempt.place;
        let about = [place.op.get(), u64::from(place.index), attempt.token.0, u64::from(attempt.number)];
        let id = attempt.id.0.as_bytes();
        let entity = u64::from_le_bytes(std::array::from_fn(|at| id[at]));
        self.randomness.draw(Purpose::Sink, entity, &about)
    }
}

/// The target of a sink that refuses every attempt.
pub const REFUSES: &str = "sink-that-refuses";
/// The length of a reply that the kernel must truncate.
const LONG_REPLY_BYTES: usize = 5000;
/// A sink's failure mode lasts for a multiple of this.
const FAILURE_PERIOD_NS: u64 = 3 * SECOND;
/// Distinguishes the draw for refusals from the draw for outages.
const REFUSAL: u64 = 1;
