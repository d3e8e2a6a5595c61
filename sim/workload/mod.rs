//! Workloads: the commands that simulated clients send, and the checks on the replies.
//!
//! To test your own application, implement [`Workload`] for it. [`crate::run::Simulation`] runs the
//! two together under the full fault model:
//!
//! ```
//! use bytes::Bytes;
//! use chronon_core::codec;
//! use chronon_core::demos::register::{RegisterCommand, Registers};
//! use chronon_core::types::{Blob, GroupInit};
//! use chronon_sim::random::Draw;
//! use chronon_sim::run::Simulation;
//! use chronon_sim::workload::{Asking, Workload};
//!
//! #[derive(Clone)]
//! struct Writes;
//!
//! impl Workload<Registers> for Writes {
//!     fn kinds(&self) -> &[&'static str] {
//!         &["register"]
//!     }
//!     fn command(&mut self, _group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
//!         let key = Blob::from(vec![draw.below(3) as u8]);
//!         let value = Blob::from(asking.unique().to_le_bytes().to_vec());
//!         Bytes::from(codec::encode(&RegisterCommand::Write { key, value }))
//!     }
//! }
//!
//! let simulation = Simulation::new(Registers, Writes);
//! let report = simulation.run(simulation.setup_of_seed(1), None);
//! assert_eq!(report.cause, None);
//! ```

pub mod client;
mod events;
mod fates;
mod member;
pub(crate) mod scripted;
pub(crate) mod variants;

use std::sync::Arc;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::demos::post::{Letter, PostAnswer, PostCommand};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::kernel::{
    ChrApplication, Outcome, QueryContext, Retry, SideEffect, SideEffectId, WORKER_PREFIX,
};
use chronon_core::types::{Blob, GroupId, GroupInit, Nanos, Op};
use chronon_db::builtin::{Builtin, BuiltinQuery, BuiltinState, BuiltinView, KINDS};
use chronon_db::catalog::{CatalogCommand, CatalogQuery, Endpoint, Topic};
use chronon_db::events::TopicConfig;
use chronon_db::model::EndpointSecrets;

use crate::config::{LONG_COMMAND_BYTES, Setup};
use crate::env::sink::REFUSES;
use crate::random::Draw;
use fates::FateClients;

pub use crate::words::Body;

/// A check of an application's state. The error is a sentence that says what is wrong.
pub type StateCheck<State> = Arc<dyn Fn(&State) -> Result<(), String> + Send + Sync>;

/// The invariant of a drill, and what it has expected in vain.
pub(crate) type DrillOutcome = (&'static str, Result<(), String>);

/// The commands that simulated clients send to the application `A`, and the checks on its replies.
pub trait Workload<A: ChrApplication>: Clone {
    /// Returns the group kinds that the workload supports.
    fn kinds(&self) -> &[&'static str];

    /// Returns an extra kind, of which one seed in [`crate::config::RARE_KIND_EVERY`] has one
    /// group.
    fn rare_kind(&self) -> Option<&'static str> {
        None
    }

    /// Returns true if some seeds run brokers. The application must then run the built-in `catalog`
    /// and `events` groups.
    fn has_brokers(&self) -> bool {
        false
    }

    /// Runs the drills of a seed, if the application has any, and returns the outcome of each.
    #[doc(hidden)]
    fn drill(&self, _seed: u64) -> Vec<DrillOutcome> {
        Vec::new()
    }

    /// Receives the run's configuration before the run begins.
    fn begin(&mut self, config: &Setup) {
        let _ = config;
    }

    /// Returns the body of a session's next command to `group`.
    ///
    /// No two calls for a group have the same client, life and number, so [`Asking::unique`]
    /// differs in each.
    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes;

    /// Returns an encoded query for [`ChrApplication::query`], or `None` to send no query.
    fn question(&self, group: &GroupInit, draw: &mut Draw) -> Option<Blob> {
        let _ = (group, draw);
        None
    }

    /// Checks the outcome of a command.
    ///
    /// # Errors
    /// A sentence that says what is wrong.
    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String> {
        let _ = (group, body, outcome);
        Ok(())
    }

    /// Checks a side effect that has taken effect. This is called once per id, so two equal side
    /// effects were emitted twice.
    ///
    /// # Errors
    /// A sentence that says what is wrong.
    fn took_effect(
        &mut self,
        group: &GroupInit,
        id: SideEffectId,
        side_effect: &SideEffect,
    ) -> Result<(), String> {
        let _ = (group, id, side_effect);
        Ok(())
    }

    /// Returns the delay in nanoseconds after which an operator skips an event that made the
    /// application panic. With `None`, any panic fails the run.
    fn skips_after(&self, group: &GroupInit) -> Option<u64> {
        let _ = group;
        None
    }

    /// Returns the time in nanoseconds at which an operator activates the application's latest
    /// schema. The operator retries at the same interval until it is active. With `None`, the group
    /// stays at its least schema.
    fn activates_at(&self, group: &GroupInit) -> Option<u64> {
        let _ = group;
        None
    }

    /// Returns the queues from which workers claim a group's side effects, which have targets of
    /// the form `worker:QUEUE`.
    fn queues(&self, group: &GroupInit) -> &[&'static str] {
        let _ = group;
        &[]
    }

    /// Returns a check that the state of `group` must pass after every event.
    fn invariant(&self, group: &GroupInit) -> Option<StateCheck<A::State>> {
        let _ = group;
        None
    }

    /// Describes the bytes of a group of `kind`, for traces, `explain` and the HTML report. With
    /// `None` they are shown in hex.
    fn describe(kind: &str, body: Body<'_>) -> Option<String> {
        let _ = (kind, body);
        None
    }

    /// Checks the state of one replica after the cluster has converged.
    ///
    /// # Errors
    /// A sentence that says what is wrong.
    fn converged(&self, group: &GroupInit, application: &A, state: &A::State) -> Result<(), String> {
        let _ = (group, application, state);
        Ok(())
    }
}

/// The identity of a request within its group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Asking {
    /// The client, counted from 1.
    pub client: u32,
    /// Number of client ids that this client has used, from 1.
    pub life: u32,
    /// The request's number in its session, from 1.
    pub number: u64,
}

impl Asking {
    /// Returns a number that no other command of the group has.
    pub fn unique(self) -> u64 {
        u64::from(self.client) << 48 | u64::from(self.life) << 32 | self.number
    }
}

/// The workload for the built-in applications: bank transfers, catalog changes, events, letters,
/// and register reads, writes and swaps.
#[derive(Clone, Debug, Default)]
pub struct BuiltinWorkload {
    /// The last value seen in each register, so that some swaps succeed.
    heard: SortedMap<(GroupId, Blob), Option<Blob>>,
    /// Letters that were accepted.
    letters: SortedMap<GroupId, Vec<SideEffectId>>,
    events: FateClients,
    /// True if commands may be so long that the journal writes them without copying.
    has_long_values: bool,
    unusual_ppm: u32,
}

impl Workload<Builtin> for BuiltinWorkload {
    fn kinds(&self) -> &[&'static str] {
        &KINDS
    }

    fn begin(&mut self, config: &Setup) {
        self.events.begin(config);
        self.unusual_ppm = config.habits.unusual_ppm;
        self.has_long_values = config.limits.command_bytes_max >= LONG_COMMAND_BYTES;
    }

    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
        let body = match group.kind.as_str() {
            "bank" => codec::encode(&bank_command(asking, draw)),
            "catalog" => codec::encode(&catalog_command(draw)),
            "events" => self.events.command(group.group, asking, draw),
            "post" => codec::encode(&letter(asking, self.unusual_ppm, draw)),
            _ => codec::encode(&self.register_command(group.group, asking, draw)),
        };
        Bytes::from(body)
    }

    fn question(&self, group: &GroupInit, draw: &mut Draw) -> Option<Blob> {
        let question = match group.kind.as_str() {
            "bank" => BuiltinQuery::Balance { account: draw.between(1, ACCOUNTS) },
            "catalog" if draw.coin() => BuiltinQuery::Catalog(CatalogQuery::TopicsAfter(topic(draw))),
            "catalog" => BuiltinQuery::Catalog(CatalogQuery::Topic(topic(draw))),
            "events" => self.events.question(group.group, draw),
            "post" => {
                let letters = self.letters.get(&group.group)?;
                let letter = letters[draw.below(letters.len() as u64) as usize];
                BuiltinQuery::Letter { letter }
            }
            _ => BuiltinQuery::Value { key: register(draw) },
        };
        Some(Blob::from(codec::encode(&question)))
    }

    fn activates_at(&self, group: &GroupInit) -> Option<u64> {
        self.events.activates_at().filter(|_| group.kind == "events")
    }

    fn queues(&self, group: &GroupInit) -> &[&'static str] {
        if group.kind == "post" { &QUEUES } else { &[] }
    }

    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String> {
        let is_events = group.kind == "events";
        let answer = match outcome {
            Outcome::Done(answer) => answer,
            Outcome::Refused(_) if is_events => {
                self.events.refused(group.group, body);
                return Ok(());
            }
            _ => return Ok(()),
        };
        match group.kind.as_str() {
            "bank" => check_bank(answer.as_slice()),
            "catalog" => check_catalog(body, answer.as_slice()),
            "events" => self.events.answered(group.group, body, answer.as_slice()),
            "post" => self.check_post(group.group, answer.as_slice()),
            _ => self.check_register(group.group, body, answer.as_slice()),
        }
    }

    fn converged(
        &self,
        group: &GroupInit,
        application: &Builtin,
        state: &BuiltinState,
    ) -> Result<(), String> {
        match group.kind.as_str() {
            "bank" => {}
            "post" => return no_letter_is_under_way(state),
            _ => return Ok(()),
        }
        let balance = |account: u64| {
            let question = BuiltinQuery::Balance { account };
            match application.query(state, question, &mut QueryContext { op: Op::GENESIS }) {
                BuiltinView::Balance(balance) => balance,
                BuiltinView::Value(_)
                | BuiltinView::Letter(_)
                | BuiltinView::Events(_)
                | BuiltinView::Topics(_)
                | BuiltinView::WrongKind => None,
            }
        };
        let open: Vec<u64> = (1..=ACCOUNTS).filter_map(balance).collect();
        books_balance(open.len() as u64, open.iter().sum())
    }
}

impl BuiltinWorkload {
    fn register_command(&self, group: GroupId, asking: Asking, draw: &mut Draw) -> RegisterCommand {
        let key = register(draw);
        let choice = draw.below(10);
        // A unique value identifies the write that a read saw. Some values are long, so that
        // flushes vary in size.
        let mut value = asking.unique().to_le_bytes().to_vec();
        if draw.below(8) == 0 {
            let most = if self.has_long_values { LONG_VALUE_BYTES_MAX } else { VALUE_BYTES_MAX };
            value.resize(draw.between(8, most) as usize, 0xa5);
        }
        let value = Blob::from(value);
        match choice {
            0..=3 => RegisterCommand::Read { key },
            4..=6 => RegisterCommand::Write { key, value },
            _ => {
                let expected = self.heard.get(&(group, key.clone())).cloned().flatten();
                RegisterCommand::CompareAndSet { key, expected, value }
            }
        }
    }

    fn check_register(&mut self, group: GroupId, body: &[u8], answer: &[u8]) -> Result<(), String> {
        let command: RegisterCommand = codec::decode(body).map_err(|error| {
            format!("expected the workload's own command to decode, but it does not: {error}")
        })?;
        let answer: RegisterAnswer = codec::decode(answer)
            .map_err(|error| format!("expected a register's reply to decode, but it does not: {error}"))?;
        let (key, value) = match (command, answer) {
            (RegisterCommand::Read { key }, RegisterAnswer::Value(found)) => (key, found),
            (RegisterCommand::Write { key, value }, RegisterAnswer::Written) => (key, Some(value)),
            (RegisterCommand::CompareAndSet { key, value, .. }, RegisterAnswer::Swapped) => {
                (key, Some(value))
            }
            (RegisterCommand::CompareAndSet { key, .. }, RegisterAnswer::Mismatch { found }) => (key, found),
            (command, answer) => {
                return Err(format!(
                    "expected a matching reply to {}, but got {}",
                    variant_name(&command),
                    variant_name(&answer)
                ));
            }
        };
        self.heard.insert((group, key), value);
        Ok(())
    }
}

impl BuiltinWorkload {
    fn check_post(&mut self, group: GroupId, answer: &[u8]) -> Result<(), String> {
        let PostAnswer::Sent { letter } = codec::decode(answer).map_err(|error| {
            format!("expected the reply of the `post` test application to decode, but it does not: {error}")
        })?;
        self.letters.entry(group).or_default().push(letter);
        Ok(())
    }
}

/// Draws a letter to one of a few sinks or worker queues. One sink refuses everything, and some
/// letters have few attempts.
fn letter(asking: Asking, unusual_ppm: u32, draw: &mut Draw) -> PostCommand {
    let target = match draw.below(SINKS) {
        0 => REFUSES.to_owned(),
        1 => format!("{WORKER_PREFIX}{}", draw.pick(&QUEUES)),
        sink => format!("sink-{sink}"),
    };
    let attempts_max = *draw.pick(&[1, 3, 1000, 1000]);
    let mut retry = Retry {
        attempts_max,
        first: Nanos::from_millis(draw.between(1, 500)),
        most: Nanos::from_millis(draw.between(500, 4000)),
    };
    if draw.sometimes(unusual_ppm) {
        // The cap may lie below the first backoff, or below the kernel's minimum.
        retry.attempts_max = draw.between(2, 6) as u32;
        retry.most = Nanos::from_millis(draw.below(300));
    }
    // Each body is unique, so the oracle can tell which letter took effect.
    PostCommand::Send { target, body: Blob::from(asking.unique().to_le_bytes().to_vec()), retry }
}

fn no_letter_is_under_way(state: &BuiltinState) -> Result<(), String> {
    let BuiltinState::Post(post) = state else {
        return Err(
            "expected the state of the `post` test application, but the group runs another kind".to_owned()
        );
    };
    match post.letters().find(|(_, letter)| **letter == Letter::UnderWay) {
        Some((id, _)) => Err(format!(
            "expected the side effect of test letter {id:?} to have ended, because no side effect is \
             pending, but it is still under way"
        )),
        None => Ok(()),
    }
}

fn catalog_command(draw: &mut Draw) -> CatalogCommand {
    let name = topic(draw);
    let partitions = draw.between(1, 2) as u32;
    let config = TopicConfig { pending_max: draw.below(1000), ..TopicConfig::default() };
    match draw.below(9) {
        6 => CatalogCommand::Pause { name, pauses: draw.coin() },
        7 => CatalogCommand::Delete { name },
        8 => CatalogCommand::Remove { name, number: draw.between(1, 2 * TOPICS) as u32 },
        0 | 1 => CatalogCommand::Alter { name, config },
        2 => CatalogCommand::SetEndpoint { topic: name, endpoint: endpoint(draw) },
        3 => CatalogCommand::RemoveEndpoint { topic: name, endpoint: endpoint(draw).name },
        _ => CatalogCommand::Create { name, partitions, config },
    }
}

fn endpoint(draw: &mut Draw) -> Endpoint {
    Endpoint {
        name: format!("endpoint-{}", draw.below(20)),
        target: format!("topic:{}", topic(draw)),
        concurrency: draw.below(4) as u32,
        timeout: Nanos::from_secs(10),
        is_ordered: draw.below(8) == 0,
        attempts_max: 5,
        rest: Nanos::from_secs(1),
        rest_max: Nanos::from_secs(60),
        secrets: EndpointSecrets::default(),
        rate: draw.below(100) as u32,
        failures_max: draw.below(1010) as u32,
    }
}

fn topic(draw: &mut Draw) -> String {
    format!("topic-{}", draw.below(TOPICS))
}

/// Checks that the topic in a catalog reply reflects the command.
fn check_catalog(body: &[u8], answer: &[u8]) -> Result<(), String> {
    let command = codec::decode(body).map_err(|error| {
        format!("expected the workload's own command to decode, but it does not: {error}")
    })?;
    let topic: Topic = codec::decode(answer)
        .map_err(|error| format!("expected the catalog's reply to decode, but it does not: {error}"))?;
    let is_as_asked = match &command {
        CatalogCommand::Create { partitions, .. } => topic.partitions == *partitions && !topic.is_going,
        CatalogCommand::Pause { pauses, .. } => topic.config.is_paused == *pauses,
        CatalogCommand::Delete { .. } => topic.is_going && topic.endpoints.is_empty(),
        CatalogCommand::Remove { number, .. } => topic.is_going && topic.number == *number,
        CatalogCommand::Alter { config, .. } => topic.config.pending_max == config.pending_max,
        CatalogCommand::SetEndpoint { endpoint, .. } => topic.endpoints.contains(endpoint),
        CatalogCommand::RemoveEndpoint { endpoint, .. } => {
            topic.endpoints.iter().all(|known| known.name != *endpoint)
        }
    };
    if is_as_asked {
        Ok(())
    } else {
        Err(format!(
            "expected the topic in the reply to reflect the catalog command {}, but topic number {} does \
             not",
            variant_name(&command),
            topic.number
        ))
    }
}

fn register(draw: &mut Draw) -> Blob {
    Blob::from(format!("r{}", draw.below(REGISTERS)).into_bytes())
}

fn bank_command(asking: Asking, draw: &mut Draw) -> BankCommand {
    let from = draw.between(1, ACCOUNTS);
    let to = draw.between(1, ACCOUNTS);
    match draw.below(10) {
        0 | 1 if asking.number <= 2 * ACCOUNTS => BankCommand::Open { account: from, balance: PAID_IN },
        0..=6 => BankCommand::Transfer { from, to, amount: draw.between(1, PAID_IN / 3) },
        7 | 8 => BankCommand::Balance { account: from },
        _ => BankCommand::Audit,
    }
}

fn check_bank(answer: &[u8]) -> Result<(), String> {
    match codec::decode(answer)
        .map_err(|error| format!("expected the bank's reply to decode, but it does not: {error}"))?
    {
        BankAnswer::Audit { accounts, total } => books_balance(accounts, total),
        BankAnswer::Opened | BankAnswer::Transferred | BankAnswer::Balance(_) => Ok(()),
    }
}

fn books_balance(accounts: u64, total: u64) -> Result<(), String> {
    let paid_in = accounts * PAID_IN;
    if total == paid_in {
        return Ok(());
    }
    Err(format!(
        "expected the accounts to hold the {paid_in} that was paid in, but they hold {total}: money was \
         made or lost"
    ))
}

/// Returns the name of an enum value's variant, so that a message can name a command or reply
/// without printing its contents.
pub(crate) fn variant_name(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

const SINKS: u64 = 8;
/// Number of topic names in the catalog.
const TOPICS: u64 = 12;
/// The worker queues.
const QUEUES: [&str; 2] = ["printer", "scanner"];
const ACCOUNTS: u64 = 6;
const PAID_IN: u64 = 1000;
const REGISTERS: u64 = 3;
const VALUE_BYTES_MAX: u64 = 900;
const LONG_VALUE_BYTES_MAX: u64 = LONG_COMMAND_BYTES as u64 - 124;

#[cfg(test)]
mod tests {
    use chronon_core::codec;
    use chronon_core::demos::bank::BankAnswer;
    use chronon_core::kernel::Outcome;
    use chronon_core::types::{Blob, ClusterId, GroupId, GroupInit, NodeId};

    use super::{Asking, BankCommand, BuiltinWorkload, KINDS, Workload, variant_name};
    use crate::random::{Purpose, Randomness};

    fn group(kind: &str) -> GroupInit {
        let cluster = ClusterId::new(1);
        let group = GroupId::new(1);
        GroupInit {
            cluster,
            group,
            kind: kind.to_owned(),
            voters: vec![NodeId::new(1)],
            sessions_max: 4,
            archive: None,
        }
    }

    #[test]
    fn a_variant_name_leaves_out_the_fields() {
        assert_eq!(variant_name(&BankCommand::Balance { account: 7 }), "Balance");
        assert_eq!(variant_name(&BankAnswer::Balance(7)), "Balance");
        assert_eq!(variant_name(&BankCommand::Audit), "Audit");
    }

    #[test]
    fn an_audit_that_does_not_balance_is_refused() {
        let mut workload = BuiltinWorkload::default();
        let mut judge = |accounts, total| {
            let answer = codec::encode(&BankAnswer::Audit { accounts, total });
            workload.answered(&group("bank"), b"", &Outcome::Done(Blob::from(answer)))
        };
        assert_eq!(judge(2, 2000), Ok(()));
        let error = judge(2, 1999).expect_err("a unit is missing");
        assert!(error.contains("1999") && error.contains("2000"), "{error}");
    }

    #[test]
    fn no_command_is_longer_than_the_limit_that_seeds_run_with() {
        let mut workload = BuiltinWorkload::default();
        for number in 1..500 {
            let asking = Asking { client: 1, life: 0, number };
            let mut draw = Randomness::new(1, 0).draw(Purpose::Workload, 1, &[number]);
            for kind in KINDS {
                assert!(workload.command(&group(kind), asking, &mut draw).len() <= 1024);
            }
        }
    }
}
