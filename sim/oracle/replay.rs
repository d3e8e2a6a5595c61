//! Executes a committed log of the built-in application again, once for all oracles that read its states and answers.

use std::sync::Arc;

use chronon_core::kernel::{Executor, Outcome, Schema, commands};
use chronon_core::types::{Blob, Entry, EntryKind, GroupInit, NoMarks};
use chronon_db::builtin::{Builtin, BuiltinState};

/// The execution of one group's log.
#[derive(Clone)]
pub(crate) struct Replay(Executor<Builtin>);

/// An entry, and its effect.
#[derive(Clone)]
pub(crate) struct Replayed {
    pub entry: Entry,
    /// The state after it.
    pub state: Arc<BuiltinState>,
    pub schema: Schema,
    pub executed: Vec<Executed>,
    /// The number of all its commands, with those that were refused or repeated.
    pub command_count: usize,
}

/// A command that an entry has executed with success, for the first time.
#[derive(Clone)]
pub(crate) struct Executed {
    pub body: Blob,
    pub answer: Blob,
}

impl Replay {
    pub(crate) fn new(init: &GroupInit) -> Self {
        Self(Executor::new(Builtin, init.clone()))
    }

    /// Executes the next entry, which a replica has applied without a halt.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Replayed {
        let executor = &mut self.0;
        assert_eq!(entry.op(), executor.applied().next(), "a replay sees every entry, in order");
        let mut outcomes = Vec::new();
        executor.apply(entry, &mut outcomes, &mut NoMarks).expect("a replica has applied the entry");
        let command_count = outcomes.len();

        let payload = (entry.header().kind() == EntryKind::Commands).then(|| entry.payload());
        let sent = payload.into_iter().flat_map(|payload| commands(payload).map_while(Result::ok));
        let mut executed = Vec::new();
        let mut requests = Vec::new();
        for (command, done) in sent.zip(outcomes) {
            // A retry gets the outcome of the first execution, in this entry or an earlier one.
            let is_retry = done.op != entry.op() || requests.contains(&(done.client, done.number));
            requests.push((done.client, done.number));
            if let Outcome::Done(answer) = done.outcome
                && !is_retry
            {
                executed.push(Executed { body: command.body, answer });
            }
        }
        let state = Arc::new(executor.state().clone());
        Replayed { entry: entry.clone(), state, schema: executor.schema(), executed, command_count }
    }
}
