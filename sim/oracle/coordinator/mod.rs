//! Judges the coordinator of Kafka groups and transactions by the catalog's log, which has the exact order
//! and time of every step.
//!
//! Each verdict must follow from the commands so far. Each removal of a member, each rebalance and each
//! timeout needs a cause, and must come once its time is up.
//!
//! In an entry with several commands, the verdicts on members are not judged.

mod groups;
mod mixes;
mod transactions;

use chronon_core::codec;
use chronon_core::kernel::{ChrApplication, QueryContext};
use chronon_core::types::{EntryKind, GroupId, Op};
use chronon_db::builtin::{Builtin, BuiltinQuery, BuiltinState};
use chronon_db::coordinator::{
    Coordinated, CoordinatorAnswer, CoordinatorCommand, CoordinatorQuery, KafkaGroup, KafkaSettings,
};

use super::Violation;
use super::prose::in_words;
use crate::oracle::decode::catalog::is_retired;
use crate::oracle::replay::{Executed, Replayed};
use crate::oracle::time_step::StepBack;
use groups::Groups;
pub(crate) use mixes::run_mix;
use transactions::Transactions;

#[derive(Clone, Default)]
pub(crate) struct CoordinatorOracle {
    groups: Groups,
    transactions: Transactions,
    settings: KafkaSettings,
    /// The timestamp of the last entry.
    now: u64,
}

/// One entry of the catalog.
#[derive(Clone, Copy)]
struct Step<'a> {
    /// Its time in nanoseconds.
    now: u64,
    is_wakeup: bool,
    /// True if it has one command, which therefore met the state before the entry, and left the one after it.
    is_single: bool,
    /// True if it has a command that is not the coordinator's, such as the deletion of a topic.
    has_other_commands: bool,
    /// The settings that the commands so far have asked for.
    settings: KafkaSettings,
    after: &'a BuiltinState,
}

impl CoordinatorOracle {
    /// Checks the next entry of the catalog. Returns the number of its coordinator's commands.
    pub(crate) fn logged(&mut self, replayed: &Replayed) -> Result<u64, Violation> {
        let Replayed { entry, state, executed, command_count, .. } = replayed;
        let now = entry.header().timestamp().as_nanos();
        if let Some(step) = StepBack::between(std::mem::replace(&mut self.now, now), now) {
            self.groups.step_back(step);
            self.transactions.step_back(step);
            return Ok(0);
        }
        let mut step = Step {
            now,
            is_wakeup: entry.header().kind() == EntryKind::Wakeup,
            is_single: *command_count == 1,
            has_other_commands: false,
            settings: self.settings,
            after: state,
        };
        let mut own_count = 0;
        for Executed { body, answer } in executed {
            if let Some(Ok(command)) = CoordinatorCommand::read(body.as_slice()) {
                own_count += 1;
                let verdict: Coordinated =
                    codec::decode(answer.as_slice()).expect("the answer is the coordinator's");
                match command {
                    CoordinatorCommand::Group(name, request) => {
                        self.groups.told(step, &name, &request, &verdict)?
                    }
                    CoordinatorCommand::Transaction { key, caller, step: request } => {
                        self.transactions.told(step, (key, caller), &request, &verdict, &mut self.groups)?;
                    }
                    CoordinatorCommand::Adopt { transactions, .. } => {
                        self.transactions.adopted(transactions, &verdict)?;
                    }
                    CoordinatorCommand::Configure { expected, settings } => {
                        expect(verdict.is_ok() == (expected == step.settings), || {
                            format!(
                                "a change of {expected:?} to succeed exactly under those, but got {verdict:?}"
                            )
                        })?;
                        if verdict.is_ok() {
                            self.settings = settings;
                            step.settings = settings;
                        }
                    }
                    CoordinatorCommand::Resolved(groups) => {
                        self.transactions.resolved(step, &groups, &mut self.groups)
                    }
                    _ => {}
                }
            }
        }
        step.has_other_commands = own_count < *command_count;
        self.transactions.compare(step, &self.groups)?;
        self.groups.compare(step, |name| self.transactions.unstable(name))?;
        Ok(own_count as u64)
    }
}

impl Step<'_> {
    fn offsets_lifetime_ns(self) -> u64 {
        self.settings.offsets_retention.map_or(IDLE_NS, |span| span.as_nanos())
    }

    fn is_retired(self, group: GroupId) -> bool {
        is_retired(self.after, group)
    }
}

/// Returns a Kafka group, which is empty and has no name if it does not exist.
fn group_in(state: &BuiltinState, name: &str) -> KafkaGroup {
    match ask(state, &CoordinatorQuery::Group(name.to_owned())) {
        Some(CoordinatorAnswer::Group(view)) => view,
        _ => KafkaGroup::default(),
    }
}

/// Returns `None` for a refusal.
fn ask(state: &BuiltinState, query: &CoordinatorQuery) -> Option<CoordinatorAnswer> {
    let view = Builtin.query(state, BuiltinQuery::coordinator(query), &mut QueryContext { op: Op::GENESIS });
    view.coordinator()?.ok()
}

#[track_caller]
fn expect(holds: bool, expectation: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds {
        return Ok(());
    }
    Err(Violation::new(INVARIANT, in_words(&format!("expected {}", expectation()))))
}

pub(crate) const INVARIANT: &str = "CoordinatorTrue";
/// The time for which an idle transaction's id is kept, and by default, a group's offsets.
const IDLE_NS: u64 = 7 * 24 * 3600 * crate::time::SECOND;
