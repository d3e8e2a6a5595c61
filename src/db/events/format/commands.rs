//! The positional part of a command.
//!
//! ```text
//! first      index u32 | field ...
//! extended   EXTENDED u32 | index u32 | field ...
//! job        EXTENDED u32 | 11 u32 | topic | index u32 | field ...
//! log        LOG u32 | index u32 | field ...
//! ```
//!
//! Schema 1 has only the first family. Its `Restore` and `Remember` are read as those of the extended one.

use alloc::vec::Vec;

use super::layouts::{layouts, unknown_variant};
use crate::events::api::command::{EventsCommand, SettleNotes, Succession};
use crate::events::api::values::{PastName, RestoredEvent, Settlement};
use crate::events::status::EventStatus;
use crate::format::tags;
use crate::model::PartitionName;
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{Decode, Decoder, Encode, Encoder};

/// The family of a command's bytes. The folded form of its answer depends on it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Family {
    First,
    Extended,
    Log,
}

/// A command to write, without the fields that its envelope has.
pub(super) struct Positional<'a>(pub &'a EventsCommand);

/// A command that was read, without the fields that its envelope has.
pub(super) struct Read(pub EventsCommand, pub Family);

layouts!(put_first, take_first for EventsCommand {
    0 => Open { topic, config, id },
    1 => Publish { topic, events },
    2 => CancelHolder { topic, event },
    3 => RescheduleHolder { topic, event, due },
    4 => Recur { topic, schedule, rule, event; succession },
    5 => Occur { topic, schedule, revision, after_ms, until_ms, events },
    6 => Pause { topic, schedule, pauses },
    7 => Forget { topic, schedule },
    8 => MakeGroup { topic, group, options },
    9 => Attach { topic, group, options, insists, member, credits, lease; worker },
    10 => Claim { topic, group, options, insists, member, count, lease; worker },
    11 => Settle { topic, group, member, settlements, after; notes },
    12 => Detach { topic, group, member, begun },
    13 => Redrive { topic, group, letters },
    14 => Retain { topic, age, bytes, below },
    15 => Discard { topic, group, letters },
    16 => PauseGroup { topic, group, pauses },
    17 => Seek { topic, group, to },
    18 => AlterGroup { topic, group, change },
    19 => DeleteGroup { topic, group, force },
    20 => Close { topic, id },
    22 => Forward { topic, source, settled, events },
    24 => Carry { topic, id, events, ended },
});
const FIRST_RESTORE: u32 = 21;
const FIRST_REMEMBER: u32 = 23;

layouts!(put_extended, take_extended for EventsCommand {
    1 => Cancel { topic, event },
    2 => Reschedule { topic, event, offset, due, ttl_ms },
    3 => Replace { topic, event, rearms },
    5 => Restore { topic, events },
    6 => Remember { topic, names },
    7 => Inherit { topic, id, groups },
    8 => Fence { topic, id, half },
    9 => Declare(_),
    10 => NoteStale { topic, group },
    12 => History(_),
});
const EXTENDED_SETTLE: u32 = 0;
const EXTENDED_RECUR: u32 = 4;
const JOB: u32 = 11;

layouts!(put_job, take_job for EventsCommand after topic: PartitionName {
    0 => CancelUnfinished { event },
    1 => CancelAt { places },
    2 => Limit { group, limits, share, is_copy },
    3 => NoticePause { group, why },
    4 => Noticed { numbers },
    5 => Reserve { group, member, offsets },
    6 => RestoreNotices { notices },
    7 => MovePortions { group, change },
    8 => RestoreResults { rows },
    9 => DeclareTasks { group, tasks },
});

layouts!(put_log, take_log for EventsCommand {
    0 => Append { log, transaction, batches; changes },
    1 => Stage { transaction, parts },
    2 => Seal(_),
    3 => Resolve { decisions, floor },
    4 => Truncate { log, below },
    5 => Compact { log, superseded, tombstones, retention },
    6 => Cleaned { log, below, has_tombstones, ended },
    7 => RestoreLog { log, events, end },
    8 => Hold { log, change, revision },
    9 => Readmit { log, producer_max },
    10 => RestoreSavings { log, savings },
    11 => BoundLostTopics { first_seq, topic_id_max },
});

impl Encode for Positional<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self.0 {
            EventsCommand::Settle { topic, group, member, settlements, after, notes }
                if *notes != SettleNotes::default() =>
            {
                let flags = notes.filtered.iter().copied().chain(core::iter::repeat(false));
                let flagged = Vec::from_iter(settlements.iter().zip(flags));
                (tags::EXTENDED, EXTENDED_SETTLE, topic, group, member, flagged, &notes.statuses, after)
                    .encode(encoder)
            }
            EventsCommand::Recur {
                topic,
                schedule,
                rule,
                event,
                succession: Succession::KeepsPause(revision),
            } => (tags::EXTENDED, EXTENDED_RECUR, topic, schedule, rule, event, revision).encode(encoder),
            command => put_first(command, (), encoder)
                .or_else(|| put_extended(command, tags::EXTENDED, encoder))
                .or_else(|| put_job(command, (tags::EXTENDED, JOB), encoder))
                .or_else(|| put_log(command, tags::LOG, encoder))
                .expect("every command has a layout"),
        }
    }
}

impl<C> Decode<C> for Read {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(match u32::decode(decoder)? {
            tags::EXTENDED => Self(read_extended(decoder)?, Family::Extended),
            tags::LOG => Self(take_log(u32::decode(decoder)?, decoder)?, Family::Log),
            index => Self(read_first(index, decoder)?, Family::First),
        })
    }
}

fn read_first<D: Decoder>(index: u32, decoder: &mut D) -> Result<EventsCommand, DecodeError> {
    Ok(match index {
        FIRST_RESTORE => {
            let (topic, events): (_, Vec<RestoredEvent>) = Decode::decode(decoder)?;
            EventsCommand::Restore {
                topic,
                events: events.into_iter().map(|event| (event, Vec::new())).collect(),
            }
        }
        FIRST_REMEMBER => {
            let (topic, names): (_, Vec<PastName>) = Decode::decode(decoder)?;
            let names = names.into_iter().map(|past| (past, EventStatus::Processed)).collect();
            EventsCommand::Remember { topic, names }
        }
        _ => take_first(index, decoder)?,
    })
}

fn read_extended<D: Decoder>(decoder: &mut D) -> Result<EventsCommand, DecodeError> {
    Ok(match u32::decode(decoder)? {
        EXTENDED_SETTLE => {
            let (topic, group, member) = Decode::decode(decoder)?;
            let (settlements, mut filtered): (_, Vec<bool>) =
                Vec::<(Settlement, bool)>::decode(decoder)?.into_iter().unzip();
            if !filtered.contains(&true) {
                filtered.clear();
            }
            let (statuses, after) = Decode::decode(decoder)?;
            let notes = SettleNotes { filtered, statuses, reports: Vec::new() };
            EventsCommand::Settle { topic, group, member, settlements, after, notes }
        }
        EXTENDED_RECUR => {
            let (topic, schedule, rule, event, revision) = Decode::decode(decoder)?;
            EventsCommand::Recur {
                topic,
                schedule,
                rule,
                event,
                succession: Succession::KeepsPause(revision),
            }
        }
        JOB => {
            let (topic, index) = Decode::decode(decoder)?;
            take_job(index, decoder, topic)?
        }
        index => take_extended(index, decoder)?,
    })
}
