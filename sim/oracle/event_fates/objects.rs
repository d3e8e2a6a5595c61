//! The entries of a group that are in object storage, by the commands in its log.

use chronon_core::codec;
use chronon_core::events::{ExtendedAnswer, ExtendedCommand, HistoryCommand, HistoryObject};
use chronon_core::kernel::Outcome;
use chronon_core::types::Op;

#[derive(Clone, Default)]
pub(super) struct Objects(Vec<HistoryObject>);

impl Objects {
    /// Takes a command and its outcome in the folded form. Returns false if it is not about objects.
    pub(super) fn follow(&mut self, body: &[u8], outcome: &Outcome) -> bool {
        let Some(Ok(ExtendedCommand::History(command))) = ExtendedCommand::read(body) else { return false };
        let is_applied = matches!(outcome, Outcome::Done(answer)
            if codec::decode(answer.as_slice()).ok() == Some(ExtendedAnswer::History(true)));
        match command {
            HistoryCommand::Record(object) if is_applied => self.0.push(object),
            // The broker has deleted them, whatever the group answers.
            HistoryCommand::Forget(ends) => self.0.retain(|object| !ends.contains(&object.end)),
            HistoryCommand::Record(_) | HistoryCommand::Release { .. } => {}
        }
        true
    }

    pub(super) fn hold(&self, op: Op) -> bool {
        self.0.iter().any(|object| (object.first..object.end).contains(&op))
    }
}
