//! Every command of the event database, as one type.

mod answer;

use alloc::vec;
use alloc::vec::Vec;

use crate::events::api::command::{EventsCommand, Mode, NewEvent};
use crate::events::api::log_command::LogCommand;
use crate::events::fates::ExtendedCommand;
use crate::events::in_place::PublishInPlace;
use crate::model::Feature;
pub use answer::{AppendOutcome, CommandAnswer};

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
    /// Returns the events in the order of their `Stored::item`, unless they are borrowed or in record batches.
    pub fn owned_events(&mut self) -> Vec<&mut NewEvent> {
        match self {
            Self::Base(EventsCommand::Publish { events, .. } | EventsCommand::Occur { events, .. }) => {
                events.iter_mut().collect()
            }
            Self::Base(EventsCommand::Recur { event, .. })
            | Self::Extended(ExtendedCommand::Replace { event, .. } | ExtendedCommand::Recur { event, .. }) =>
            {
                vec![event]
            }
            Self::Base(EventsCommand::Forward { events, .. }) => {
                events.iter_mut().map(|row| &mut row.event).collect()
            }
            Self::Base(EventsCommand::Restore { events, .. }) => {
                events.iter_mut().map(|row| &mut row.event).collect()
            }
            Self::Base(EventsCommand::Carry { events, .. }) => {
                events.iter_mut().map(|row| &mut row.event).collect()
            }
            Self::Extended(ExtendedCommand::Declare(declaration)) => vec![&mut declaration.event],
            Self::Extended(ExtendedCommand::Restore { events, .. }) => {
                events.iter_mut().map(|(row, _)| &mut row.event).collect()
            }
            Self::Log(LogCommand::Stage { parts, .. }) => {
                parts.iter_mut().flat_map(|part| &mut part.events).collect()
            }
            Self::Log(LogCommand::Restore { events, .. }) => {
                events.iter_mut().map(|row| &mut row.restored.event).collect()
            }
            Self::Publish(_) | Self::Base(_) | Self::Extended(_) | Self::Log(_) => Vec::new(),
        }
    }

    /// Returns the feature without which the command is malformed, as it is for an earlier build.
    pub(super) fn feature(&self) -> Option<Feature> {
        match self {
            Self::Base(
                EventsCommand::MakeGroup { options, .. }
                | EventsCommand::Attach { options, .. }
                | EventsCommand::Claim { options, .. },
            ) if options.mode == Mode::Kafka => Some(Feature::SafeDefaults),
            Self::Publish(_) | Self::Base(_) => None,
            Self::Extended(ExtendedCommand::Declare(_)) => Some(Feature::ScheduleContinuity),
            Self::Extended(ExtendedCommand::NoteStale { .. }) => Some(Feature::StaleSettlements),
            Self::Extended(ExtendedCommand::Job { .. }) => Some(Feature::Jobs),
            Self::Extended(ExtendedCommand::History(_)) => Some(Feature::History),
            Self::Extended(_) => Some(Feature::Fates),
            Self::Log(LogCommand::Hold { .. } | LogCommand::Readmit { .. }) => Some(Feature::LogHolds),
            Self::Log(LogCommand::RestoreSavings { .. }) => Some(Feature::RecordRetention),
            Self::Log(LogCommand::BoundLostTopics { .. }) => Some(Feature::Rebuilds),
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
