//! Encodes the three families of commands in the tagged form.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::envelope::{Carriers, Envelope};
use crate::codec::{self, wire};
use crate::events::api::command::EventsCommand;
use crate::events::api::jobs::{AttemptReport, WORKER_BYTES_MAX};
use crate::events::api::log_command::{LogCommand, RecordChange};
use crate::events::api::planning::ScheduleGuard;
use crate::events::event::FieldTable;
use crate::events::fates::ExtendedCommand;
use crate::format::tags;
use crate::types::Blob;

/// A family of positional commands.
pub trait Family: wire::Encode {
    /// The bytes that precede a command of the family.
    const PREFIX: Self::Prefix;
    /// The type of [`Self::PREFIX`].
    type Prefix: wire::Encode;

    /// Returns the command's names of partitions, and its configuration.
    fn carriers(&mut self) -> Carriers<'_>;
}

/// The conditions under which a partition executes a command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Encoding {
    /// The id of the topic that the sender means.
    pub topic_id: Option<u32>,
    /// The schedule that the sender has read.
    pub guard: Option<ScheduleGuard>,
    /// The revision of the topic that the sender has read, if a later one must refuse the command.
    pub revision_max: Option<u64>,
}

impl Encoding {
    /// Returns the body of a command whose events have no optional fields.
    pub fn encode(self, command: impl Family) -> Blob {
        self.encode_with(command, FieldTable::default())
    }

    /// Returns the body of a command, with the optional fields of its events.
    pub fn encode_with<F: Family>(self, command: F, events: FieldTable) -> Blob {
        self.encode_in(Envelope { events, ..Envelope::default() }, command)
    }

    /// Returns the body of a claim that names its worker.
    pub fn encode_for_worker(self, command: EventsCommand, worker: &str) -> Blob {
        let worker =
            worker.get(..worker.floor_char_boundary(WORKER_BYTES_MAX)).filter(|name| !name.is_empty());
        self.encode_in(Envelope { worker: worker.map(String::from), ..Envelope::default() }, command)
    }

    /// Returns the body of settlements with their reports.
    pub fn encode_with_reports(self, command: ExtendedCommand, reports: Vec<AttemptReport>) -> Blob {
        self.encode_in(Envelope { reports, ..Envelope::default() }, command)
    }

    /// Returns the body of batches of which some records change scheduled events.
    pub fn encode_with_changes(self, command: LogCommand, changes: Vec<RecordChange>) -> Blob {
        self.encode_in(Envelope { changes, ..Envelope::default() }, command)
    }

    fn encode_in<F: Family>(self, content: Envelope, mut command: F) -> Blob {
        let Envelope { positions, is_log, .. } = Envelope::lift(command.carriers());
        let Self { topic_id, guard, revision_max } = self;
        let envelope = Envelope { positions, is_log, topic_id, guard, revision_max, ..content };
        codec::encode(&(tags::TAGGED, &envelope, F::PREFIX, &command)).into()
    }
}

impl Family for EventsCommand {
    const PREFIX: () = ();
    type Prefix = ();

    fn carriers(&mut self) -> Carriers<'_> {
        match self {
            Self::Open { topic, config, .. } => Carriers { names: vec![topic], config: Some(config) },
            Self::Publish { topic, .. }
            | Self::Cancel { topic, .. }
            | Self::Reschedule { topic, .. }
            | Self::Recur { topic, .. }
            | Self::Occur { topic, .. }
            | Self::Pause { topic, .. }
            | Self::Forget { topic, .. }
            | Self::MakeGroup { topic, .. }
            | Self::Attach { topic, .. }
            | Self::Claim { topic, .. }
            | Self::Settle { topic, .. }
            | Self::Detach { topic, .. }
            | Self::Redrive { topic, .. }
            | Self::Retain { topic, .. }
            | Self::Discard { topic, .. }
            | Self::PauseGroup { topic, .. }
            | Self::Seek { topic, .. }
            | Self::AlterGroup { topic, .. }
            | Self::DeleteGroup { topic, .. }
            | Self::Close { topic, .. }
            | Self::Restore { topic, .. }
            | Self::Forward { topic, .. }
            | Self::Remember { topic, .. }
            | Self::Carry { topic, .. } => named(vec![topic]),
        }
    }
}

impl Family for ExtendedCommand {
    const PREFIX: u32 = tags::EXTENDED;
    type Prefix = u32;

    fn carriers(&mut self) -> Carriers<'_> {
        match self {
            Self::Settle { topic, .. }
            | Self::Cancel { topic, .. }
            | Self::Reschedule { topic, .. }
            | Self::Replace { topic, .. }
            | Self::Recur { topic, .. }
            | Self::Restore { topic, .. }
            | Self::Remember { topic, .. }
            | Self::Inherit { topic, .. }
            | Self::Fence { topic, .. }
            | Self::NoteStale { topic, .. }
            | Self::Job { topic, .. } => named(vec![topic]),
            Self::Declare(declaration) => named(vec![&mut declaration.topic]),
            Self::History(_) => named(Vec::new()),
        }
    }
}

impl Family for LogCommand {
    const PREFIX: u32 = tags::LOG;
    type Prefix = u32;

    fn carriers(&mut self) -> Carriers<'_> {
        match self {
            Self::Append { log, .. }
            | Self::Truncate { log, .. }
            | Self::Compact { log, .. }
            | Self::Cleaned { log, .. }
            | Self::Hold { log, .. }
            | Self::Readmit { log, .. }
            | Self::RestoreSavings { log, .. }
            | Self::Restore { log, .. } => named(vec![&mut log.topic]),
            Self::Stage { parts, .. } => named(parts.iter_mut().map(|part| &mut part.log.topic).collect()),
            Self::Seal(_) | Self::Resolve { .. } | Self::BoundLostTopics { .. } => Carriers::default(),
        }
    }
}

pub(super) fn named(names: Vec<&mut String>) -> Carriers<'_> {
    Carriers { names, config: None }
}
