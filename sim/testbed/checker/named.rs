//! Checks a [`History`] against a built-in model chosen by name, by translating its operations for
//! that model.

use std::collections::BTreeMap;

use super::evidence::Evidence;
use super::history::{End, History, NO_SUCH_KEY, Operation};
use super::judge::{Judged, judge};
use super::model::{Limit, Limits, Model, Timed};
use super::models::bank::Bank;
use super::models::bank_op::BankOp;
use super::models::log::Log;
use super::models::mutex::{Mutex, MutexOp};
use super::models::operations::{LogOp, QueueOp, RegisterOp, TextOp, UNSET};
use super::models::queue::Queue;
use super::models::register::Register;
use super::models::text::Text;
use super::value::Value;

/// The model names that [`check`] accepts.
pub const MODELS: [&str; 6] = ["cas-register", "bank", "kv-append", "mutex", "queue", "log"];

/// A verdict on a history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Verdict {
    /// The operations on every key are linearizable.
    Linearizable {
        /// Number of keys.
        keys: usize,
        /// Number of operations that constrain the state or may have taken effect. It is zero if no response
        /// shows the state, because such a history is linearizable whatever the system has lost.
        operations: usize,
    },
    /// The operations on one key are not linearizable.
    Violation(Violation),
    /// The search reached a limit on this key, and no other key has a violation.
    GaveUp {
        /// The object.
        key: Value,
        /// The limit that was reached.
        limit: Limit,
    },
}

/// A key whose operations are not linearizable.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Violation {
    /// The object.
    pub key: Value,
    /// The witness, with indexes into [`History::operations`].
    pub evidence: Evidence,
}

/// The reason why a history cannot be checked against a model.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum CheckError {
    /// The model name is unknown.
    #[error("unknown model `{name}`; expected one of {}", MODELS.join(", "))]
    Model {
        /// The name.
        name: String,
    },
    /// The model does not support an operation, its argument or its result.
    #[error("{spot}`{f}` of process {process}: {what}")]
    Operation {
        /// The line and column, or the operation's number if the history was not parsed from text.
        spot: String,
        /// The name of the operation.
        f: String,
        /// The client process.
        process: u64,
        /// The invalid part and the expected form.
        what: String,
    },
}

/// Checks `history` against the model `name`.
///
/// # Errors
/// [`CheckError`] if the model is unknown or does not support an operation of the history.
pub fn check(name: &str, history: &History, limits: Limits) -> Result<Verdict, CheckError> {
    let values = Numbers::default();
    match name {
        "cas-register" => check_register(&Value::Null, history, limits),
        "kv-append" => by_key(history, limits, &Text, values, &["get"], |operation, _| text(operation)),
        "mutex" => by_key(history, limits, &Mutex, values, &[], |operation, _| mutex(operation)),
        "queue" => by_key(history, limits, &Queue, values, &["dequeue"], queue),
        "log" => by_key(history, limits, &Log, values, &[], log),
        "bank" => {
            // The model needs the number of accounts first. `by_key` reports any invalid operation.
            let mut accounts = Numbers { first: 0, ..values };
            for operation in history.operations() {
                bank(operation, &mut accounts).ok();
            }
            let model = Bank::founded(accounts.numbers.len());
            by_key(history, limits, &model, accounts, &["read"], bank)
        }
        _ => Err(CheckError::Model { name: name.to_owned() }),
    }
}

/// Checks `history` against a `cas-register` whose keys all start with `initial`.
pub(crate) fn check_register(
    initial: &Value,
    history: &History,
    limits: Limits,
) -> Result<Verdict, CheckError> {
    let values = Numbers { initial: initial.clone(), ..Numbers::default() };
    by_key(history, limits, &Register, values, &["read", "cas"], register)
}

/// Checks `history` against any model. `translate` returns `None` for an operation to leave out.
pub(crate) fn check_model<M: Model>(
    model: &M,
    translate: impl Fn(&Operation) -> Result<Option<M::Op>, String>,
    history: &History,
    limits: Limits,
) -> Result<Verdict, CheckError> {
    by_key(history, limits, model, Numbers::default(), &[], |operation, _| {
        translate(operation).or_else(|what| wrong(Part::F, what))
    })
}

/// Checks each key separately. A violation takes precedence over giving up.
///
/// `observers` are the operations whose responses show the state. If it is empty, all do.
fn by_key<M: Model>(
    history: &History,
    limits: Limits,
    model: &M,
    mut values: Numbers,
    observers: &[&str],
    read: impl Fn(&Operation, &mut Numbers) -> ReadOp<M::Op>,
) -> Result<Verdict, CheckError> {
    let mut keys: BTreeMap<&Value, Object<M::Op>> = BTreeMap::new();
    let mut is_observed = false;
    for (index, operation) in history.operations().iter().enumerate() {
        let op =
            read(operation, &mut values).map_err(|Wrong { part, what }| unfit(history, index, part, what))?;
        let returned = operation.answered();
        if let Some(op) = op {
            is_observed |= returned.is_some() && (observers.is_empty() || observers.contains(&&*operation.f));
            let object = keys
                .entry(&operation.key)
                .or_insert_with(|| Object { indexes: Vec::new(), timed: Vec::new() });
            object.indexes.push(index);
            object.timed.push(Timed { op, invoked: operation.invoked, returned });
        }
    }
    let operations = if is_observed { keys.values().map(|object| object.indexes.len()).sum() } else { 0 };
    let mut verdict = Verdict::Linearizable { keys: keys.len(), operations };
    for (key, Object { indexes, timed }) in keys {
        match judge(model, &timed, limits) {
            Judged::Linearizable => {}
            Judged::GaveUp(limit) => verdict = Verdict::GaveUp { key: key.clone(), limit },
            Judged::Violation(evidence) => {
                let operations = evidence.operations.into_iter().map(|index| indexes[index]).collect();
                let states =
                    evidence.states.into_iter().map(|state| state.named(|number| values.name(number)));
                let failed = indexes[evidence.failed];
                let states = states.collect();
                let evidence = Evidence { operations, failed, states, ..evidence };
                return Ok(Verdict::Violation(Violation { key: key.clone(), evidence }));
            }
        }
    }
    Ok(verdict)
}

/// The operations on one key, and their indexes in the history.
struct Object<O> {
    indexes: Vec<usize>,
    timed: Vec<Timed<O>>,
}

/// Interned values, numbered in order of appearance.
#[derive(Debug)]
struct Numbers {
    /// The number of the first value.
    first: u32,
    /// The value with the number [`UNSET`], which a register holds at first.
    initial: Value,
    numbers: BTreeMap<Value, u32>,
}

impl Default for Numbers {
    /// Starts at 1, because the initial value is 0.
    fn default() -> Self {
        Self { first: 1, initial: Value::Null, numbers: BTreeMap::new() }
    }
}

impl Numbers {
    fn of(&mut self, value: &Value) -> u32 {
        if *value == self.initial {
            return UNSET;
        }
        let next = self.numbers.len() as u32 + self.first;
        *self.numbers.entry(value.clone()).or_insert(next)
    }

    /// Formats the value with this number.
    fn name(&self, number: u32) -> String {
        let known = self.numbers.iter().find(|(_, known)| **known == number);
        match known {
            Some((value, _)) => value.to_string(),
            None if number == UNSET => self.initial.to_string(),
            // The caller of `check_model` numbers its own values.
            None => number.to_string(),
        }
    }
}

/// A translated operation, or `None` if it constrains nothing.
type ReadOp<O> = Result<Option<O>, Wrong>;

/// An error in one part of an operation.
struct Wrong {
    part: Part,
    what: String,
}

/// A part of an operation.
#[derive(Clone, Copy)]
pub(super) enum Part {
    F,
    Asked,
    Answer,
}

fn wrong<T>(part: Part, what: impl Into<String>) -> Result<T, Wrong> {
    Err(Wrong { part, what: what.into() })
}

/// Returns the error for a part of the operation at `index` that its model cannot take.
pub(super) fn unfit(history: &History, index: usize, part: Part, what: String) -> CheckError {
    let operation = &history.operations()[index];
    let spot = spot(history, operation, index, part);
    CheckError::Operation { spot, f: operation.f.clone(), process: operation.process, what }
}

/// Formats the source position of `part` as a message prefix.
fn spot(history: &History, operation: &Operation, index: usize, part: Part) -> String {
    let place = match (part, &operation.end) {
        (Part::Answer, End::Ok { at, .. } | End::Fail { at, .. }) => *at,
        _ => operation.invoked,
    };
    match (history.spot(place), part) {
        (Some(spot), Part::F) => format!("line {}, column {}: ", spot.line, spot.f),
        (Some(spot), Part::Asked | Part::Answer) => format!("line {}, column {}: ", spot.line, spot.value),
        (None, _) => format!("operation {}, ", index + 1),
    }
}

fn register(operation: &Operation, values: &mut Numbers) -> ReadOp<RegisterOp> {
    match (operation.f.as_str(), &operation.end) {
        ("read", End::Ok { value, .. }) => Ok(Some(RegisterOp::Read(values.of(value)))),
        ("read" | "write", End::Fail { .. }) | ("read", End::Unknown) => Ok(None),
        ("write", _) => Ok(Some(RegisterOp::Write(values.of(&operation.value)))),
        ("cas", end) => {
            let [from, to] = pair(Part::Asked, &operation.value, "cas [from, to]")?;
            let from = values.of(from);
            let to = values.of(to);
            Ok(match end {
                End::Fail { error, .. } if error.as_deref() == Some("mismatch") => {
                    Some(RegisterOp::Differs(from))
                }
                End::Fail { error, .. } if error.as_deref() == Some(NO_SUCH_KEY) => {
                    Some(RegisterOp::Read(values.of(&Value::Null)))
                }
                End::Fail { .. } => None,
                End::Ok { .. } | End::Unknown => Some(RegisterOp::swap(from, to)),
            })
        }
        _ => wrong(Part::F, "this model supports only read, write and cas"),
    }
}

fn text(operation: &Operation) -> ReadOp<TextOp> {
    let argument = || match &operation.value {
        Value::Text(text) => Ok(text.clone()),
        other => wrong(Part::Asked, format!("its value is {other}; expected a string")),
    };
    match (operation.f.as_str(), &operation.end) {
        ("get" | "put" | "append", End::Fail { .. }) | ("get", End::Unknown) => Ok(None),
        ("get", End::Ok { value: Value::Text(text), .. }) => Ok(Some(TextOp::Get(text.clone()))),
        ("get", End::Ok { value, .. }) => {
            wrong(Part::Answer, format!("its result is {value}; expected a string"))
        }
        ("put", _) => Ok(Some(TextOp::Put(argument()?))),
        ("append", _) => Ok(Some(TextOp::Append(argument()?))),
        _ => wrong(Part::F, "this model supports only get, put and append"),
    }
}

fn mutex(operation: &Operation) -> ReadOp<MutexOp> {
    match (operation.f.as_str(), &operation.end) {
        ("acquire" | "release", End::Fail { .. }) => Ok(None),
        ("acquire", _) => Ok(Some(MutexOp::Acquire)),
        ("release", _) => Ok(Some(MutexOp::Release)),
        _ => wrong(Part::F, "this model supports only acquire and release"),
    }
}

fn queue(operation: &Operation, values: &mut Numbers) -> ReadOp<QueueOp> {
    match (operation.f.as_str(), &operation.end) {
        ("enqueue" | "dequeue", End::Fail { .. }) => Ok(None),
        ("enqueue", _) if operation.value == Value::Null => {
            wrong(Part::Asked, "its value is null; expected any other value")
        }
        ("enqueue", _) => Ok(Some(QueueOp::Enqueue(values.of(&operation.value)))),
        ("dequeue", End::Ok { value: Value::Null, .. }) => Ok(Some(QueueOp::Empty)),
        ("dequeue", End::Ok { value, .. }) => Ok(Some(QueueOp::Dequeue(values.of(value)))),
        ("dequeue", End::Unknown) => Ok(Some(QueueOp::DequeueAny)),
        _ => wrong(Part::F, "this model supports only enqueue and dequeue"),
    }
}

fn log(operation: &Operation, values: &mut Numbers) -> ReadOp<LogOp> {
    let answer = |value| {
        let [offset, found] = pair(Part::Answer, value, "a result [offset, value]")?;
        match offset.as_u64() {
            Some(offset) => Ok((offset, found)),
            None => wrong(Part::Answer, format!("the offset is {offset}; expected a non-negative integer")),
        }
    };
    match (operation.f.as_str(), &operation.end) {
        ("append" | "read", End::Fail { .. }) | ("read", End::Unknown) => Ok(None),
        ("append", End::Unknown) => Ok(Some(LogOp::AppendAny(values.of(&operation.value)))),
        ("append", End::Ok { value, .. }) => {
            let (offset, _) = answer(value)?;
            Ok(Some(LogOp::Append(offset, values.of(&operation.value))))
        }
        ("read", End::Ok { value, .. }) => match answer(value)? {
            (offset, Value::Null) => Ok(Some(LogOp::Beyond(offset))),
            (offset, found) => Ok(Some(LogOp::Read(offset, values.of(found)))),
        },
        _ => wrong(Part::F, "this model supports only append and read"),
    }
}

fn bank(operation: &Operation, accounts: &mut Numbers) -> ReadOp<BankOp> {
    let mut account = |name: &Value| accounts.of(name) as usize;
    match (operation.f.as_str(), &operation.end) {
        ("transfer" | "read", End::Fail { .. }) | ("read", End::Unknown) => Ok(None),
        ("transfer", _) => match transfer(&operation.value) {
            Some([from, to, amount]) if *from != Value::Null && *to != Value::Null => {
                let Some(amount) = amount.as_u64() else {
                    let what = format!("the amount is {amount}; expected a non-negative integer");
                    return wrong(Part::Asked, what);
                };
                // Reads name accounts by JSON object keys, so account names are converted to
                // strings.
                Ok(Some(BankOp::Transfer(account(&named(from)), account(&named(to)), amount)))
            }
            _ => wrong(Part::Asked, format!("its value is {}; expected [from, to, amount]", operation.value)),
        },
        ("read", End::Ok { value: Value::Map(balances), .. }) => {
            let mut seen = Vec::with_capacity(balances.len());
            for (name, balance) in balances {
                let Value::Int(balance) = balance else {
                    return wrong(Part::Answer, format!("the balance is {balance}; expected an integer"));
                };
                let account = account(&Value::from(name.as_str()));
                seen.push(u64::try_from(*balance).ok().map(|balance| (account, balance)));
            }
            // No state of the model has an overdrawn account.
            Ok(Some(seen.into_iter().collect::<Option<_>>().map_or(BankOp::Impossible, BankOp::Read)))
        }
        ("read", End::Ok { value, .. }) => {
            wrong(Part::Answer, format!("its result is {value}; expected {{account: balance}}"))
        }
        _ => wrong(Part::F, "this model supports only transfer and read"),
    }
}

/// Returns the parts of `[from, to, amount]`, or of the map that Jepsen's bank workload writes.
fn transfer(value: &Value) -> Option<[&Value; 3]> {
    match value {
        Value::List(parts) => <&[Value; 3]>::try_from(&parts[..]).ok().map(<[Value; 3]>::each_ref),
        Value::Map(parts) => {
            let part = |name: &str| parts.get(name).or_else(|| parts.get(&format!(":{name}")));
            Some([part("from")?, part("to")?, part("amount")?])
        }
        _ => None,
    }
}

fn named(account: &Value) -> Value {
    match account {
        Value::Int(number) => Value::Text(number.to_string()),
        other => other.clone(),
    }
}

fn pair<'a>(part: Part, value: &'a Value, wanted: &str) -> Result<[&'a Value; 2], Wrong> {
    match value.as_list() {
        Some([one, other]) => Ok([one, other]),
        _ => wrong(part, format!("its value is {value}; expected {wanted}")),
    }
}
