//! The entries of a group that are in object storage, by the commands in its log.

use chronon_core::types::Op;
use chronon_db::events::{HistoryCommand, HistoryObject};

#[derive(Clone, Default)]
pub(super) struct Objects(Vec<HistoryObject>);

impl Objects {
    pub(super) fn follow(&mut self, command: HistoryCommand, is_applied: bool) {
        match command {
            HistoryCommand::Record(object) if is_applied => self.0.push(object),
            // The broker has deleted them, whatever the group answers.
            HistoryCommand::Forget(ends) => self.0.retain(|object| !ends.contains(&object.end)),
            HistoryCommand::Record(_) | HistoryCommand::Release { .. } => {}
        }
    }

    pub(super) fn hold(&self, op: Op) -> bool {
        self.0.iter().any(|object| (object.first..object.end).contains(&op))
    }
}
