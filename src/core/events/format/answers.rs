//! The two forms of an answer.
//!
//! ```text
//! tagged   TAGGED u32 | CommandAnswer
//! folded   EventsAnswer, ExtendedAnswer or LogAnswer, by the family of the command
//! ```

use alloc::vec::Vec;

use crate::codec::{self, CodecError, wire};
use crate::events::api::answer::{EventsAnswer, Published};
use crate::events::api::error::EventsError;
use crate::events::api::log_command::{AppendError, LogAnswer};
use crate::events::fates::ExtendedAnswer;
use crate::events::model::{AppendOutcome, CommandAnswer};
use crate::format::fields::lift_position;
use crate::format::tags;
use crate::model::{Form, PublishOutcome};

/// The released answer to one family of commands.
pub trait FamilyAnswer: wire::Encode + wire::Decode<()> {
    /// Converts the answer to the model.
    fn into_model(self) -> CommandAnswer;

    /// Reverses [`Self::into_model`]. Returns `None` for an answer to another family.
    fn from_model(answer: CommandAnswer) -> Option<Self>;

    /// Decodes an answer of either form.
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are no answer to this family.
    fn from_body(body: &[u8]) -> Result<Self, CodecError> {
        let Some(tagged) = tags::strip(body, tags::TAGGED) else { return codec::decode(body) };
        Self::from_model(codec::decode(tagged)?)
            .ok_or_else(|| CodecError::Malformed("the answer belongs to another kind of command".into()))
    }
}

impl Form {
    /// Encodes an answer.
    pub(in crate::events) fn answer(self, answer: impl FamilyAnswer) -> Vec<u8> {
        match self {
            Self::Folded => codec::encode(&answer),
            Self::Tagged => answer.into_model().body(),
        }
    }

    /// Encodes the answer to a publish.
    pub(in crate::events) fn published(self, outcomes: Vec<PublishOutcome>) -> Vec<u8> {
        match self {
            Self::Folded => codec::encode(&EventsAnswer::Published(fold(outcomes))),
            Self::Tagged => CommandAnswer::Published(outcomes).body(),
        }
    }

    /// Prepares an error for its session. In the tagged form it names the topic, without a position.
    pub(in crate::events) fn refusal(self, mut error: EventsError) -> EventsError {
        if self == Self::Tagged
            && let EventsError::UnknownTopic(topic)
            | EventsError::TopicDeleted(topic)
            | EventsError::OtherTopic { topic, .. } = &mut error
        {
            lift_position(topic);
        }
        error
    }
}

impl CommandAnswer {
    fn body(&self) -> Vec<u8> {
        codec::encode(&(tags::TAGGED, self))
    }
}

impl FamilyAnswer for EventsAnswer {
    fn into_model(self) -> CommandAnswer {
        match self {
            Self::Published(results) => CommandAnswer::Published(lift(&results)),
            Self::Forwarded(results) => CommandAnswer::Forwarded(
                results.iter().map(|result| result.as_ref().map(PublishOutcome::from)).collect(),
            ),
            Self::Occurred { until_ms, published } => {
                CommandAnswer::Occurred { until_ms, outcomes: lift(&published) }
            }
            other => CommandAnswer::Base(other),
        }
    }

    fn from_model(answer: CommandAnswer) -> Option<Self> {
        Some(match answer {
            CommandAnswer::Base(answer) => answer,
            CommandAnswer::Published(outcomes) => Self::Published(fold(outcomes)),
            CommandAnswer::Forwarded(outcomes) => {
                Self::Forwarded(outcomes.into_iter().map(|outcome| outcome.map(Published::from)).collect())
            }
            CommandAnswer::Occurred { until_ms, outcomes } => {
                Self::Occurred { until_ms, published: fold(outcomes) }
            }
            _ => return None,
        })
    }
}

impl FamilyAnswer for ExtendedAnswer {
    fn into_model(self) -> CommandAnswer {
        match self {
            Self::Base(answer) => answer.into_model(),
            Self::Replaced { published, cancelled } => {
                CommandAnswer::Replaced { outcome: PublishOutcome::from(&published), cancelled }
            }
            other => CommandAnswer::Extended(other),
        }
    }

    fn from_model(answer: CommandAnswer) -> Option<Self> {
        match answer {
            CommandAnswer::Extended(answer) => Some(answer),
            CommandAnswer::Replaced { outcome, cancelled } => {
                Some(Self::Replaced { published: outcome.into(), cancelled })
            }
            other => EventsAnswer::from_model(other).map(Self::Base),
        }
    }
}

impl FamilyAnswer for LogAnswer {
    fn into_model(self) -> CommandAnswer {
        match self {
            Self::Appended(results) => {
                CommandAnswer::Appended(results.into_iter().map(lift_append).collect())
            }
            Self::Staged(parts) => {
                CommandAnswer::Staged(parts.into_iter().map(|(events, acks)| (lift(&events), acks)).collect())
            }
            Self::Restored(results) => CommandAnswer::Published(lift(&results)),
            other => CommandAnswer::Log(other),
        }
    }

    fn from_model(answer: CommandAnswer) -> Option<Self> {
        Some(match answer {
            CommandAnswer::Log(answer) => answer,
            CommandAnswer::Appended(outcomes) => {
                Self::Appended(outcomes.into_iter().map(fold_append).collect())
            }
            CommandAnswer::Staged(parts) => {
                Self::Staged(parts.into_iter().map(|(events, acks)| (fold(events), acks)).collect())
            }
            CommandAnswer::Published(outcomes) => Self::Restored(fold(outcomes)),
            _ => return None,
        })
    }
}

fn lift(results: &[Published]) -> Vec<PublishOutcome> {
    results.iter().map(PublishOutcome::from).collect()
}

fn fold(outcomes: Vec<PublishOutcome>) -> Vec<Published> {
    outcomes.into_iter().map(Published::from).collect()
}

fn lift_append(result: Result<Option<u64>, AppendError>) -> AppendOutcome {
    match result {
        Ok(first) => AppendOutcome::Accepted(first),
        Err(AppendError::Refused(refusal)) => AppendOutcome::Refused((&refusal).into()),
        Err(error) => AppendOutcome::OutOfTurn(error),
    }
}

fn fold_append(outcome: AppendOutcome) -> Result<Option<u64>, AppendError> {
    match outcome {
        AppendOutcome::Accepted(first) => Ok(first),
        AppendOutcome::OutOfTurn(error) => Err(error),
        AppendOutcome::Refused(rejection) => Err(AppendError::Refused(rejection.into())),
    }
}
