//! The two forms of an answer. Sessions store answers, and the group's digest covers them.
//!
//! ```text
//! tagged   TAGGED u32 | kind u32 | ...
//! folded   index u32 | field ...        in the family of the command
//! ```
//!
//! Of the tagged kinds, the first three hold an answer of one family. The others are those that decide about
//! events, which the folded form cannot tell apart from refusals. Only the replay of old entries and the brokers of
//! version 0.3.0 need the folded form, so nothing reads it.

use alloc::vec::Vec;

use super::commands::Family;
use super::folded::Folded;
use super::layouts::{layouts, unknown_variant};
use crate::events::api::answer::EventsAnswer;
use crate::events::api::error::{EventsError, Refusal};
use crate::events::api::log_values::AppendError;
use crate::format::tags;
use crate::model::Form;
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{
    Decode, DecodeDerive, Decoder, Encode, EncodeDerive, Encoder, impl_borrow_decode,
};
use chronon_core::codec::{self, CodecError};

/// The form and the family of a command, which select the bytes of its answer.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct AnswerForm {
    pub(super) form: Form,
    pub(super) family: Family,
}

struct Written<'a>(&'a EventsAnswer, AnswerForm);

/// A partition's decision about one Kafka batch, in the tagged form.
#[derive(EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
enum AppendOutcome {
    Accepted(Option<u64>),
    OutOfTurn(AppendError),
    Refused(Refusal),
}

type AppendResult = Result<Option<u64>, AppendError>;

// The kinds of the tagged form.
const FIRST: u32 = 0;
const EXTENDED: u32 = 1;
const LOG: u32 = 2;
const APPENDED: u32 = 8;
layouts!(put_decision, take_decision for EventsAnswer {
    3 => Published(_),
    4 => Forwarded(_),
    5 => Occurred { until_ms, published },
    6 => Replaced { published, cancelled },
    7 => Staged(_),
});

layouts!(put_first, take_first for EventsAnswer {
    0 => Opened {},
    2 => CancelledHolder { offset },
    3 => Rescheduled { offset, due_ms },
    4 => Recurs { revision, until_ms, withdrawn },
    6 => Forgotten { withdrawn },
    7 => GroupMade {},
    8 => Attached { options, open },
    9 => Claimed { options, granted },
    10 => Settled { results, granted, floor, in_hand },
    11 => Detached {},
    12 => Revived(_),
    13 => Retained { events, bytes },
    14 => GroupChanged { options, is_paused },
    15 => Sought { seq, closed },
    16 => GroupDeleted { closed, dead },
    17 => Closed { scheduled, ready, dead },
    19 => Remembered(_),
    20 => Carried(_),
});
const FIRST_PUBLISHED: u32 = 1;
const FIRST_OCCURRED: u32 = 5;
const FIRST_FORWARDED: u32 = 18;

layouts!(put_extended, take_extended for EventsAnswer {
    1 => Cancelled(_),
    3 => Inherited(_),
    4 => Fenced {},
    5 => Noted {},
    7 => History(_),
});
/// In the folded form, it precedes an answer of the first family.
const EXTENDED_FIRST: u32 = 0;
const EXTENDED_REPLACED: u32 = 2;
const JOB: u32 = 6;

layouts!(put_job, take_job for EventsAnswer {
    0 => CancelledUnfinished(_),
    1 => Reserved(_),
    2 => Done {},
    3 => Moved(_),
});

layouts!(put_log, take_log for EventsAnswer {
    2 => TransactionOver {},
    3 => Sealed(_),
    4 => Truncated(_),
    5 => Compacted(_),
    7 => Done {},
});
const LOG_APPENDED: u32 = 0;
const LOG_STAGED: u32 = 1;
const LOG_RESTORED: u32 = 6;
/// Its refusals are folded in the tagged form too.
const LOG_APPENDED_WITH_MISSES: u32 = 8;

impl EventsAnswer {
    /// Decodes the answer to a command that this version has written.
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are no answer of the tagged form.
    pub fn from_body(body: &[u8]) -> Result<Self, CodecError> {
        codec::decode(body)
    }
}

impl AnswerForm {
    pub(in crate::events) fn encode(self, answer: &EventsAnswer) -> Vec<u8> {
        codec::encode(&Written(answer, self))
    }
}

impl Form {
    /// Prepares an error for its session. In the tagged form it names the topic, without a position.
    pub(in crate::events) fn refusal(self, mut error: EventsError) -> EventsError {
        if self == Self::Tagged
            && let EventsError::UnknownTopic(topic)
            | EventsError::TopicDeleted(topic)
            | EventsError::OtherTopic { topic, .. } = &mut error
        {
            topic.position = None;
        }
        error
    }
}

impl Encode for Written<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self(answer, AnswerForm { form, family }) = *self;
        let written = match (form, family) {
            (Form::Tagged, _) => put_tagged(answer, family, encoder),
            (Form::Folded, Family::First) => put_folded_first(answer, (), encoder),
            (Form::Folded, Family::Extended) => put_folded_extended(answer, encoder),
            (Form::Folded, Family::Log) => put_folded_log(answer, encoder),
        };
        written.expect("a command's family has a layout for its answer")
    }
}

/// Writes the tagged form, whichever command the answer belongs to.
impl Encode for EventsAnswer {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        put_tagged(self, Family::First, encoder)
            .or_else(|| put_tagged(self, Family::Log, encoder))
            .expect("each answer has a layout")
    }
}

type Put = Option<Result<(), EncodeError>>;

fn put_tagged<E: Encoder>(answer: &EventsAnswer, family: Family, encoder: &mut E) -> Put {
    if let EventsAnswer::Appended { results, misses } = answer {
        return Some(if misses.is_empty() {
            (tags::TAGGED, APPENDED, Vec::from_iter(results.iter().map(AppendOutcome::of))).encode(encoder)
        } else {
            (tags::TAGGED, LOG, LOG_APPENDED_WITH_MISSES, fold_appends(results), misses).encode(encoder)
        });
    }
    put_decision(answer, tags::TAGGED, encoder).or_else(|| {
        // `Done` has a row in two families.
        if family == Family::Log {
            return put_log(answer, (tags::TAGGED, LOG), encoder);
        }
        put_first(answer, (tags::TAGGED, FIRST), encoder)
            .or_else(|| put_extended(answer, (tags::TAGGED, EXTENDED), encoder))
            .or_else(|| put_job(answer, (tags::TAGGED, EXTENDED, JOB), encoder))
    })
}

fn put_folded_first<E: Encoder>(answer: &EventsAnswer, prefix: impl Encode, encoder: &mut E) -> Put {
    Some(match answer {
        EventsAnswer::Published(results) => (prefix, FIRST_PUBLISHED, Folded::all(results)).encode(encoder),
        EventsAnswer::Occurred { until_ms, published } => {
            (prefix, FIRST_OCCURRED, until_ms, Folded::all(published)).encode(encoder)
        }
        EventsAnswer::Forwarded(results) => {
            let folded = Vec::from_iter(results.iter().map(|result| result.as_ref().map(Folded)));
            (prefix, FIRST_FORWARDED, folded).encode(encoder)
        }
        other => put_first(other, prefix, encoder)?,
    })
}

fn put_folded_extended<E: Encoder>(answer: &EventsAnswer, encoder: &mut E) -> Put {
    if let EventsAnswer::Replaced { published, cancelled } = answer {
        return Some((EXTENDED_REPLACED, Folded(published), cancelled).encode(encoder));
    }
    put_extended(answer, (), encoder)
        .or_else(|| put_job(answer, JOB, encoder))
        .or_else(|| put_folded_first(answer, EXTENDED_FIRST, encoder))
}

fn put_folded_log<E: Encoder>(answer: &EventsAnswer, encoder: &mut E) -> Put {
    Some(match answer {
        // Only a tagged command has changes, which could miss.
        EventsAnswer::Appended { results, .. } => (LOG_APPENDED, fold_appends(results)).encode(encoder),
        EventsAnswer::Staged(parts) => {
            let folded = Vec::from_iter(parts.iter().map(|(events, acks)| (Folded::all(events), acks)));
            (LOG_STAGED, folded).encode(encoder)
        }
        EventsAnswer::Published(results) => (LOG_RESTORED, Folded::all(results)).encode(encoder),
        other => put_log(other, (), encoder)?,
    })
}

impl<C> Decode<C> for EventsAnswer {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (tag, kind): (u32, u32) = Decode::decode(decoder)?;
        if tag != tags::TAGGED {
            return Err(DecodeError::Other("the answer does not have the tagged form"));
        }
        match kind {
            FIRST => take_first(u32::decode(decoder)?, decoder),
            EXTENDED => match u32::decode(decoder)? {
                JOB => take_job(u32::decode(decoder)?, decoder),
                index => take_extended(index, decoder),
            },
            LOG => match u32::decode(decoder)? {
                LOG_APPENDED_WITH_MISSES => {
                    let (folded, misses): (Vec<AppendResult>, _) = Decode::decode(decoder)?;
                    Ok(Self::Appended { results: map_refusals(&folded, Refusal::unfolded), misses })
                }
                index => take_log(index, decoder),
            },
            APPENDED => {
                let results = Vec::decode(decoder)?.into_iter().map(AppendOutcome::into_result).collect();
                Ok(Self::Appended { results, misses: Vec::new() })
            }
            _ => take_decision(kind, decoder),
        }
    }
}

impl_borrow_decode!(EventsAnswer);

impl AppendOutcome {
    fn of(result: &AppendResult) -> Self {
        match result.clone() {
            Ok(first) => Self::Accepted(first),
            Err(AppendError::Refused(refusal)) => Self::Refused(refusal),
            Err(error) => Self::OutOfTurn(error),
        }
    }

    fn into_result(self) -> AppendResult {
        match self {
            Self::Accepted(first) => Ok(first),
            Self::OutOfTurn(error) => Err(error),
            Self::Refused(refusal) => Err(AppendError::Refused(refusal)),
        }
    }
}

fn fold_appends(results: &[AppendResult]) -> Vec<AppendResult> {
    map_refusals(results, Refusal::folded)
}

fn map_refusals(results: &[AppendResult], map: fn(Refusal) -> Refusal) -> Vec<AppendResult> {
    let mapped = |result: &AppendResult| match result.clone() {
        Err(AppendError::Refused(refusal)) => Err(AppendError::Refused(map(refusal))),
        other => other,
    };
    results.iter().map(mapped).collect()
}
