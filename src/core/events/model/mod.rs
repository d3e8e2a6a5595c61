//! Every command of the event database, as one type.

use crate::events::api::command::EventsCommand;
use crate::events::api::log_command::LogCommand;
use crate::events::fates::ExtendedCommand;
use crate::events::in_place::PublishInPlace;
use crate::model::Feature;

/// A decoded command.
#[non_exhaustive]
pub enum Command<'a> {
    /// Events to publish, which borrow from the log entry.
    Publish(PublishInPlace<'a>),
    /// Any other command that all schemas have.
    Base(EventsCommand),
    /// A command about fates, schedules or splits.
    Extended(ExtendedCommand),
    /// A command about Kafka logs or transactions.
    Log(LogCommand),
}

impl Command<'_> {
    /// Returns the feature without which the command is malformed, as it is for an earlier build.
    pub(super) fn feature(&self) -> Option<Feature> {
        match self {
            Self::Publish(_) | Self::Base(_) => None,
            Self::Extended(ExtendedCommand::Declare(_)) => Some(Feature::ScheduleContinuity),
            Self::Extended(_) => Some(Feature::Fates),
            Self::Log(_) => Some(Feature::Logs),
        }
    }

    /// Returns true if the command is accepted while a quorum's disks are full.
    pub(super) fn frees_space(&self) -> bool {
        match self {
            Self::Publish(_) => false,
            Self::Base(command) => matches!(
                command,
                EventsCommand::Cancel { .. }
                    | EventsCommand::Forget { .. }
                    | EventsCommand::Attach { .. }
                    | EventsCommand::Claim { .. }
                    | EventsCommand::Settle { .. }
                    | EventsCommand::Detach { .. }
                    | EventsCommand::Retain { .. }
                    | EventsCommand::Discard { .. }
                    | EventsCommand::DeleteGroup { .. }
                    | EventsCommand::Close { .. }
                    | EventsCommand::Open { .. }
                    | EventsCommand::MakeGroup { .. }
                    | EventsCommand::Seek { .. }
                    | EventsCommand::Carry { .. }
            ),
            Self::Extended(command) => command.frees_space(),
            Self::Log(command) => command.frees_space(),
        }
    }
}
