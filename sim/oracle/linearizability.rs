//! Checks that each group's client history is linearizable (`Linearizable`, invariant 11).
//!
//! The whole history is checked once, at the end of the run: registers key by key, and a bank as
//! one object. An operation without a reply stays pending. The oracle first tries the order of the
//! committed log. If that order does not explain every reply, it searches for another.
//!
//! It also checks `ReadAsOf`: every query, stale or not, returns the state as of the op that it
//! reports.

use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{BuildHasherDefault, Hash};

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::demos::bank::{BankAnswer, BankCommand, BankError};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupInit, Op};
use chronon_db::builtin::{BuiltinError, BuiltinQuery, BuiltinView};

use super::storage::shadow::Broken;
use crate::checker::{
    Bank, BankOp, Judged, Limits, Model, Register, RegisterOp, Timed, UNSET, judge, proves,
};
use crate::oracle::decode::journal::CommandId;

/// The history of one group.
#[derive(Clone, Debug)]
pub(super) struct History {
    kind: Kind,
    /// A counter that orders invocations and replies in real time.
    events: u64,
    operations: SortedMap<u64, Asked>,
    /// The operation of each command, by client, session and request number.
    by_command: SortedMap<(u128, u64, u64), u64>,
    /// Operations in the order of the committed log, each with its op.
    order: Vec<(Op, u64)>,
    /// Queries, under numbers that no operation uses.
    reads: SortedMap<u64, Read>,
    pub compared: u64,
    /// Number of queries compared with the state as of their op.
    pub read_as_of: u64,
    /// Number of objects for which the search reached its limits without a verdict.
    pub given_up: u64,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Bank,
    Register,
}

/// An operation of a client.
#[derive(Clone, Debug)]
struct Asked {
    body: Blob,
    invoked: u64,
    returned: Option<(u64, Outcome)>,
}

/// A query, which reads the state without a log entry.
#[derive(Clone, Debug)]
struct Read {
    question: BuiltinQuery,
    freshness: Freshness,
    invoked: u64,
    /// The time of the reply, the op that it reports, and its result if that decodes.
    returned: Option<(u64, Op, Option<BuiltinView>)>,
}

/// The operations on one object, and their numbers in the history.
struct Object<O> {
    timed: Vec<Timed<O>>,
    numbers: Vec<u64>,
    /// Queries that may return old state, by number.
    stale: SortedMap<u64, O>,
}

impl History {
    /// Creates a group's history. Returns `None` for an application that this oracle has no model
    /// of.
    pub(super) fn new(init: &GroupInit) -> Option<Self> {
        let kind = match init.kind.as_str() {
            "bank" => Kind::Bank,
            "register" => Kind::Register,
            _ => return None,
        };
        let by_command = SortedMap::new();
        let order = Vec::new();
        Some(Self {
            kind,
            events: 0,
            operations: SortedMap::new(),
            by_command,
            order,
            reads: SortedMap::new(),
            compared: 0,
            read_as_of: 0,
            given_up: 0,
        })
    }

    pub(super) fn invoke(&mut self, operation: u64, command: &Command) {
        self.events += 1;
        let number = command.number.get();
        // A registration only opens a session and does not reach the application.
        if number > 0 {
            let asked = Asked { body: command.body.clone(), invoked: self.events, returned: None };
            self.operations.insert(operation, asked);
            self.by_command.insert((command.client.get(), command.session.get(), number), operation);
        }
    }

    pub(super) fn answer(&mut self, operation: u64, outcome: &Outcome) {
        self.events += 1;
        if let Some(asked) = self.operations.get_mut(&operation) {
            asked.returned = Some((self.events, outcome.clone()));
        }
    }

    /// Records that the committed log executes a command at `op`.
    pub(super) fn commit(&mut self, op: u64, command: CommandId) {
        let CommandId { client, session, number } = command;
        let operation = self.by_command.remove(&(client, session, number));
        self.order.extend(operation.map(|operation| (Op::new(op), operation)));
    }

    /// Records the start of a query.
    pub(super) fn ask(&mut self, read: u64, question: &Blob, freshness: Freshness) {
        self.events += 1;
        // The builtin application rejects a query that does not decode.
        let Ok(question) = codec::decode(question.as_slice()) else { return };
        self.reads.insert(read | READS, Read { question, freshness, invoked: self.events, returned: None });
    }

    /// Records the result of a query.
    pub(super) fn tell(&mut self, read: u64, op: Op, answer: &Blob) {
        self.events += 1;
        if let Some(read) = self.reads.get_mut(&(read | READS)) {
            read.returned = Some((self.events, op, codec::decode(answer.as_slice()).ok()));
        }
    }

    /// Returns the log order with each query inserted after the op that it reports. Queries of the
    /// same op are ordered by start time.
    fn whole_order(&self) -> Vec<u64> {
        let place = |(number, read): (&u64, &Read)| {
            let (_, op, _) = read.returned.as_ref()?;
            Some((*op, *number))
        };
        let mut order = self.order.clone();
        order.extend(self.reads.iter().filter_map(place));
        order.order_by_key(|(op, number)| (*op, self.reads.get(number).map(|read| read.invoked)));
        order.into_iter().map(|(_, number)| number).collect()
    }

    /// Checks the whole history.
    pub(super) fn judge(&mut self) -> Vec<Broken> {
        let verdicts = match self.kind {
            Kind::Bank => self.check_bank(),
            Kind::Register => self.check_registers(),
        };
        let mut broken = Vec::new();
        for Verdicts { verdict, as_of } in verdicts {
            match verdict {
                Ok(compared) => self.compared += compared,
                Err(Failed::GaveUp) => self.given_up += 1,
                Err(Failed::Violation(what)) => broken.push(Broken::new("Linearizable", what)),
            }
            match as_of {
                Ok(compared) => self.read_as_of += compared,
                Err(what) => broken.push(Broken::new("ReadAsOf", what)),
            }
        }
        broken
    }

    fn check_registers(&self) -> Vec<Verdicts> {
        let mut values = Numbers::default();
        let mut keys: SortedMap<Blob, Object<RegisterOp>> = SortedMap::new();
        for (number, asked) in &self.operations {
            if let Some((key, op)) = asked.register_op(&mut values) {
                keys.entry(key).or_default().put(*number, asked.timed(op));
            }
        }
        for (number, read) in &self.reads {
            let Some((_, _, view)) = &read.returned else { continue };
            let BuiltinQuery::Value { key } = &read.question else { continue };
            let op = match view {
                Some(BuiltinView::Value(None)) => RegisterOp::Read(UNSET),
                Some(BuiltinView::Value(Some(value))) => RegisterOp::Read(values.of(&value.0)),
                Some(
                    BuiltinView::Balance(_)
                    | BuiltinView::Events(_)
                    | BuiltinView::Topics(_)
                    | BuiltinView::Letter(_)
                    | BuiltinView::WrongKind,
                )
                | None => RegisterOp::Impossible,
            };
            keys.entry(key.clone()).or_default().put_read(*number, read, op);
        }
        let name = |key: &Blob| format!("register {}", String::from_utf8_lossy(key.as_slice()));
        let order = self.whole_order();
        keys.iter().map(|(key, object)| object.verdicts(&name(key), &Register, &order)).collect()
    }

    fn check_bank(&self) -> Vec<Verdicts> {
        let mut accounts = Numbers::default();
        let mut object = Object::default();
        for (number, asked) in &self.operations {
            if let Some(op) = asked.bank_op(&mut accounts) {
                object.put(*number, asked.timed(op));
            }
        }
        for (number, read) in &self.reads {
            let Some((_, _, view)) = &read.returned else { continue };
            let BuiltinQuery::Balance { account } = &read.question else { continue };
            let account = accounts.of(account) as usize - 1;
            let op = match view {
                Some(BuiltinView::Balance(None)) => BankOp::Missing(account),
                Some(BuiltinView::Balance(Some(balance))) => BankOp::Balance(account, *balance),
                Some(
                    BuiltinView::Value(_)
                    | BuiltinView::Events(_)
                    | BuiltinView::Topics(_)
                    | BuiltinView::Letter(_)
                    | BuiltinView::WrongKind,
                )
                | None => BankOp::Impossible,
            };
            object.put_read(*number, read, op);
        }
        vec![object.verdicts("the bank", &Bank::closed(accounts.0.len()), &self.whole_order())]
    }
}

impl Read {
    fn timed<O>(&self, op: O) -> Timed<O> {
        Timed { op, invoked: self.invoked, returned: self.returned.as_ref().map(|(at, ..)| *at) }
    }
}

/// The results for one object.
struct Verdicts {
    /// The number of operations, if they are linearizable.
    verdict: Result<u64, Failed>,
    /// The number of queries, if each returned the state as of its op.
    as_of: Result<u64, String>,
}

/// The reason why an object's history did not pass.
enum Failed {
    /// The search reached its limits without a verdict.
    GaveUp,
    /// No sequential order explains the history.
    Violation(String),
}

impl Asked {
    fn timed<O>(&self, op: O) -> Timed<O> {
        Timed { op, invoked: self.invoked, returned: self.returned.as_ref().map(|(at, _)| *at) }
    }

    /// Returns the outcome, or `Some(None)` if there was no reply. Returns `None` if the command
    /// never reached the application.
    fn executed(&self) -> Option<Option<&Outcome>> {
        match &self.returned {
            None => Some(None),
            Some((_, outcome @ (Outcome::Done(_) | Outcome::Refused(_)))) => Some(Some(outcome)),
            Some((
                _,
                Outcome::Registered { .. } | Outcome::Evicted | Outcome::OutOfOrder { .. } | Outcome::Skipped,
            )) => None,
        }
    }

    /// Returns the key and the model's operation, or `None` if the reply reveals nothing about the
    /// state.
    fn register_op(&self, values: &mut Numbers<Bytes>) -> Option<(Blob, RegisterOp)> {
        let command: RegisterCommand = codec::decode(self.body.as_slice()).ok()?;
        let answer: Option<RegisterAnswer> = match self.executed()? {
            None => None,
            Some(Outcome::Done(body)) => Some(codec::decode(body.as_slice()).ok()?),
            // A rejection only means that the command was malformed.
            Some(_) => return None,
        };
        let mut number = |value: &Option<Blob>| value.as_ref().map_or(UNSET, |value| values.of(&value.0));
        Some(match (command, answer) {
            (RegisterCommand::Read { .. }, None) => return None,
            (RegisterCommand::Read { key }, Some(RegisterAnswer::Value(value))) => {
                (key, RegisterOp::Read(number(&value)))
            }
            (RegisterCommand::Write { key, value }, None | Some(RegisterAnswer::Written)) => {
                (key, RegisterOp::Write(number(&Some(value))))
            }
            (
                RegisterCommand::CompareAndSet { key, expected, value },
                None | Some(RegisterAnswer::Swapped),
            ) => (key, RegisterOp::swap(number(&expected), number(&Some(value)))),
            (
                RegisterCommand::CompareAndSet { key, expected, .. },
                Some(RegisterAnswer::Mismatch { found }),
            ) => (key, RegisterOp::mismatch(number(&expected), number(&found))),
            (
                RegisterCommand::Read { key }
                | RegisterCommand::Write { key, .. }
                | RegisterCommand::CompareAndSet { key, .. },
                Some(_),
            ) => (key, RegisterOp::Impossible),
        })
    }

    /// Returns the model's operation, or `None` if the reply reveals nothing about the accounts.
    fn bank_op(&self, accounts: &mut Numbers<u64>) -> Option<BankOp> {
        let command: BankCommand = codec::decode(self.body.as_slice()).ok()?;
        let mut account = |number: u64| accounts.of(&number) as usize - 1;
        let answer: BankAnswer = match self.executed()? {
            None => {
                return match command {
                    BankCommand::Open { account: opened, balance } => {
                        Some(BankOp::Open(account(opened), balance))
                    }
                    BankCommand::Transfer { from, to, amount } => {
                        Some(BankOp::Transfer(account(from), account(to), amount))
                    }
                    BankCommand::Balance { .. } | BankCommand::Audit => None,
                };
            }
            Some(Outcome::Refused(error)) => return refusal(error, account),
            Some(outcome) => {
                let Outcome::Done(body) = outcome else { return None };
                codec::decode(body.as_slice()).ok()?
            }
        };
        Some(match (command, answer) {
            (BankCommand::Open { account: opened, balance }, BankAnswer::Opened) => {
                BankOp::Open(account(opened), balance)
            }
            (BankCommand::Transfer { from, to, amount }, BankAnswer::Transferred) => {
                BankOp::Transfer(account(from), account(to), amount)
            }
            (BankCommand::Balance { account: asked }, BankAnswer::Balance(balance)) => {
                BankOp::Balance(account(asked), balance)
            }
            (BankCommand::Audit, BankAnswer::Audit { accounts, total }) => BankOp::Audit(accounts, total),
            _ => BankOp::Impossible,
        })
    }
}

/// Returns the fact about the accounts that a rejection reveals.
fn refusal(error: &Blob, mut account: impl FnMut(u64) -> usize) -> Option<BankOp> {
    match decode_error(error)? {
        BankError::Exists { account: open } => Some(BankOp::Present(account(open))),
        BankError::NoAccount { account: missing } => Some(BankOp::Missing(account(missing))),
        BankError::Insufficient { account: poor, balance } => Some(BankOp::Balance(account(poor), balance)),
        BankError::Malformed | BankError::Overflow => None,
    }
}

fn decode_error(error: &Blob) -> Option<BankError> {
    match codec::decode(error.as_slice()).ok()? {
        BuiltinError::Bank(error) => Some(error),
        BuiltinError::Catalog(_)
        | BuiltinError::Events(_)
        | BuiltinError::Post(_)
        | BuiltinError::Register(_)
        | BuiltinError::UnknownKind => None,
    }
}

impl<O> Default for Object<O> {
    fn default() -> Self {
        Self { timed: Vec::new(), numbers: Vec::new(), stale: SortedMap::new() }
    }
}

impl<O: Clone + std::fmt::Debug> Object<O> {
    fn put(&mut self, number: u64, timed: Timed<O>) {
        self.numbers.push(number);
        self.timed.push(timed);
    }

    fn put_read(&mut self, number: u64, read: &Read, op: O) {
        match read.freshness {
            Freshness::Linearizable => self.put(number, read.timed(op)),
            Freshness::Stale | Freshness::Awaited { .. } => {
                self.stale.insert(number, op);
            }
        }
    }

    fn verdicts<M: Model<Op = O>>(&self, name: &str, model: &M, order: &[u64]) -> Verdicts {
        Verdicts { verdict: self.verdict(name, model, order), as_of: self.as_of(name, model, order) }
    }

    /// Returns the index of the operation with this number. Numbers are inserted in ascending
    /// order.
    fn place(&self, number: u64) -> Option<usize> {
        self.numbers.binary_search(&number).ok()
    }

    /// Replays the log and compares each query with the state at its op. Stops if the log does not
    /// explain its own replies, which the linearizability check handles.
    fn as_of<M: Model<Op = O>>(&self, name: &str, model: &M, order: &[u64]) -> Result<u64, String> {
        let mut state = model.initial();
        let mut compared = 0;
        for number in order {
            let timed = self.place(*number).map(|place| &self.timed[place]);
            let Some(op) = timed.map(|timed| &timed.op).or_else(|| self.stale.get(number)) else { continue };
            match model.step(&state, op) {
                Some(after) => state = after,
                None if number & READS > 0 => {
                    return Err(format!(
                        "expected a read of {name} to return the state as of its op, {}, but it returned \
                         {op:?}",
                        model.show(&state)
                    ));
                }
                // The client got no reply, so the command may have been rejected.
                None if timed.is_some_and(|timed| timed.returned.is_none()) => {}
                None => return Ok(compared),
            }
            compared += number >> READS.trailing_zeros();
        }
        Ok(compared)
    }

    fn verdict<M: Model<Op = O>>(&self, name: &str, model: &M, order: &[u64]) -> Result<u64, Failed> {
        let count = self.timed.len() as u64;
        let logged: Vec<usize> = order.iter().filter_map(|number| self.place(*number)).collect();
        if proves(model, &self.timed, &logged) {
            return Ok(count);
        }
        match judge(model, &self.timed, LIMITS) {
            Judged::Linearizable => Ok(count),
            Judged::GaveUp(_) => Err(Failed::GaveUp),
            Judged::Violation(evidence) => {
                let shown = evidence.operations.iter().take(LISTED_MAX);
                let told: Vec<String> = shown.map(|index| tell(&self.timed[*index])).collect();
                let count = evidence.operations.len();
                let all = if count > LISTED_MAX { "the first of them are " } else { "" };
                let states: Vec<String> = evidence.states.iter().map(ToString::to_string).collect();
                let before = if evidence.since.is_some() { ", whatever preceded them" } else { "" };
                Err(Failed::Violation(format!(
                    "expected a linearizable history of {name}, but nothing explains {}; possible states \
                     before it: {}; {count} operations prove it{before}: {all}{}",
                    tell(&self.timed[evidence.failed]),
                    states.join(" or "),
                    told.join(", ")
                )))
            }
        }
    }
}

fn tell<O: std::fmt::Debug>(timed: &Timed<O>) -> String {
    match timed.returned {
        Some(returned) => format!("{:?} [{}..{returned}]", timed.op, timed.invoked),
        None => format!("{:?} [{}..]", timed.op, timed.invoked),
    }
}

/// Assigns numbers to values, from 1 in order of first use.
///
/// The map is never iterated, so its order cannot affect determinism.
#[derive(Debug)]
struct Numbers<T>(HashMap<T, u32, BuildHasherDefault<DefaultHasher>>);

impl<T> Default for Numbers<T> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<T: Hash + Eq + Clone> Numbers<T> {
    fn of(&mut self, value: &T) -> u32 {
        let next = self.0.len() as u32 + 1;
        *self.0.entry(value.clone()).or_insert(next)
    }
}

/// The bit that marks a number as a query's.
const READS: u64 = 1 << 63;

/// Search limits that a run of a few thousand operations stays far below.
const LIMITS: Limits = Limits { configurations_max: 200_000, steps_max: 20_000_000 };

/// The most operations that a violation message lists.
const LISTED_MAX: usize = 12;
