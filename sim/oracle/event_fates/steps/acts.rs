//! The parts of a log entry that concern one topic.

use chronon_db::events::{EventsAnswer, EventsCommand, EventsError, StagedAck};

use crate::oracle::event_fates::arrivals::Arrival;

/// A command, with its result.
pub(in crate::oracle::event_fates) type Said = (EventsCommand, Result<EventsAnswer, EventsError>);

#[derive(Clone)]
pub(in crate::oracle::event_fates) enum Act {
    Said(Box<Said>),
    /// One step of a command about logs or transactions.
    Log(Vec<Effect>),
    Job(Box<(EventsCommand, EventsAnswer)>),
}

/// A change that a command about logs or transactions must make.
#[derive(Clone)]
pub(in crate::oracle::event_fates) enum Effect {
    /// A record or a committed event becomes scheduled or ready.
    Admitted {
        arrival: Box<Arrival>,
        bytes: u64,
    },
    /// A transaction takes a delivery over from its member.
    AckStaged {
        group: String,
        seq: u64,
    },
    AckRefused(StagedAck),
    /// A record leaves the log, because its transaction has aborted.
    Aborted {
        seq: u64,
    },
    AckResolved {
        group: String,
        seq: u64,
        commits: bool,
    },
    /// The log is truncated. The answer says that it now begins at `start`.
    Truncated {
        below: u64,
        start: u64,
    },
    /// Key compaction removes the `obsolete` ones among the `named` events, unless a consumer group needs
    /// them. The answer says that `lowest` is the first that stays.
    Compacted {
        named: Vec<u64>,
        obsolete: Vec<u64>,
        lowest: Option<u64>,
    },
    /// The limit on the count of finished events now spares those from this position on.
    Held {
        from: Option<u64>,
    },
    /// A restore may leave sequence numbers unused.
    Placed,
    /// The topic applies its retention.
    Retained,
}

impl Act {
    pub(super) fn said(&self) -> Option<&Said> {
        match self {
            Self::Said(said) => Some(said),
            Self::Log(_) | Self::Job(_) => None,
        }
    }

    pub(super) fn job(&self) -> Option<&(EventsCommand, EventsAnswer)> {
        if let Self::Job(job) = self { Some(job) } else { None }
    }

    pub(super) fn effects(&self) -> &[Effect] {
        match self {
            Self::Said(_) | Self::Job(_) => &[],
            Self::Log(effects) => effects,
        }
    }

    /// Returns true for the acts of publishers and consumers, whose effect on a delivery follows from
    /// their results alone.
    pub(super) fn is_routine(&self) -> bool {
        use EventsCommand as C;
        match self {
            Self::Said(said) => matches!(
                said.0,
                C::Publish { .. }
                    | C::Forward { .. }
                    | C::Occur { .. }
                    | C::CancelHolder { .. }
                    | C::RescheduleHolder { .. }
                    | C::Attach { .. }
                    | C::Claim { .. }
                    | C::Settle { .. }
            ),
            Self::Job(job) => matches!(
                job.0,
                EventsCommand::Noticed { .. }
                    | EventsCommand::NoticePause { .. }
                    | EventsCommand::RestoreNotices { .. }
                    | EventsCommand::RestoreResults { .. }
            ),
            Self::Log(effects) => !effects.iter().any(|effect| {
                matches!(
                    effect,
                    Effect::Truncated { .. }
                        | Effect::Compacted { .. }
                        | Effect::Held { .. }
                        | Effect::Placed
                        | Effect::Aborted { .. }
                )
            }),
        }
    }
}
