//! The workloads: the calls that clients draw, their messages, and the check of their history.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::error::NodeError;
use super::protocol::{DEFINITE_ERRORS, KEY_DOES_NOT_EXIST, Message, PRECONDITION_FAILED, node_name};
use crate::checker::anomalies::{self, Consistency};
use crate::checker::{End, History, NO_SUCH_KEY, Value, formats};
use crate::process::{Call, Draw, Finding, HistoryCheck};

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(super) enum Workload {
    /// Each reply repeats its request.
    Echo,
    /// No id is given out twice.
    UniqueIds,
    /// Every acknowledged message reaches every node.
    Broadcast,
    /// Reads, writes and compare-and-sets are linearizable.
    LinKv,
    /// Transactions on lists show no anomaly.
    TxnListAppend,
}

/// The meaning of a reply to a client.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Outcome {
    Done(Value),
    /// The request has not taken effect and never will.
    Refused(&'static str),
    /// An error with this code, after which the request may still take effect.
    Unknown(i64),
}

/// The fields that all replies share.
#[derive(Deserialize)]
pub(super) struct ReplyHead {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) in_reply_to: u64,
    code: Option<i64>,
}

impl Workload {
    pub(super) fn draw(self, id: u64, draw: &mut Draw) -> Call {
        let id = id as i64;
        match self {
            Self::Echo => Call::new("echo", Value::Text(format!("echo {id}"))),
            Self::UniqueIds => Call::new("generate", Value::Null),
            Self::Broadcast if draw.coin() => Call::new("broadcast", id),
            Self::Broadcast => Call::new("read", Value::Null),
            Self::LinKv => draw_register_call(id, draw),
            Self::TxnListAppend => draw_transaction(id, draw),
        }
    }

    pub(super) fn final_call(self) -> Option<Call> {
        (self == Self::Broadcast).then(|| Call::new(FINAL_READ, Value::Null))
    }

    pub(super) fn check(self, consistency: Consistency) -> HistoryCheck {
        match self {
            Self::Echo => HistoryCheck::new("Echoes", "each reply repeats its request", check_echoes),
            Self::UniqueIds => HistoryCheck::anomalies(anomalies::Workload::UniqueIds),
            Self::Broadcast => HistoryCheck::anomalies(anomalies::Workload::Set),
            Self::LinKv => HistoryCheck::named("cas-register"),
            Self::TxnListAppend => HistoryCheck::anomalies(anomalies::Workload::ListAppend(consistency)),
        }
    }

    /// Returns the body of a request. Only a scenario file can have a call that does not fit.
    pub(super) fn request(self, id: u64, call: &Call) -> Result<Json, NodeError> {
        let value = to_json(&call.value);
        let key = call.key.as_deref().map(|key| match key.parse::<i64>() {
            Ok(number) if number.to_string() == key => json!(number),
            _ => json!(key),
        });
        let mut body = match (self, request_type(call), key, &call.value) {
            (Self::Echo, "echo", None, _) => json!({ "echo": value }),
            (Self::UniqueIds, "generate", None, Value::Null)
            | (Self::Broadcast, "read", None, Value::Null) => json!({}),
            (Self::Broadcast, "broadcast", None, _) => json!({ "message": value }),
            (Self::LinKv, "read", Some(key), Value::Null) => json!({ "key": key }),
            (Self::LinKv, "write", Some(key), _) => json!({ "key": key, "value": value }),
            (Self::LinKv, "cas", Some(key), Value::List(pair)) if pair.len() == 2 => {
                json!({ "key": key, "from": value[0], "to": value[1] })
            }
            (Self::TxnListAppend, "txn", None, Value::List(_)) => json!({ "txn": value }),
            _ => {
                return Err(NodeError::Configuration(format!(
                    "request {id} ({call}) does not fit the workload; check --workload, and the request's \
                     call, key and value"
                )));
            }
        };
        body["type"] = json!(request_type(call));
        body["msg_id"] = json!(id);
        Ok(body)
    }

    /// Interprets the reply to the request `id`.
    pub(super) fn outcome(self, id: u64, call: &Call, reply: &Message) -> Result<Outcome, NodeError> {
        let head: ReplyHead = reply.decode()?;
        let kind = request_type(call);
        if head.in_reply_to != id {
            return Err(reply.invalid(&format!("`in_reply_to` must be {id}, the `msg_id` of the request")));
        }
        if head.kind == "error" {
            let code = head.code.ok_or_else(|| reply.invalid("missing field `code`"))?;
            return Ok(self.outcome_of_error(kind, code));
        }
        if head.kind != format!("{kind}_ok") {
            return Err(reply.invalid(&format!("the type must be `{kind}_ok` or `error`")));
        }
        let (field, is_valid, expectation): (_, fn(&Value, &Value) -> bool, _) = match (self, kind) {
            (Self::Echo, _) => ("echo", |_, _| true, ""),
            (Self::LinKv, "read") => ("value", |_, _| true, ""),
            (Self::UniqueIds, _) => ("id", |_, id| *id != Value::Null, "not be null"),
            (Self::Broadcast, "read") => ("messages", |_, messages| is_list_or_null(messages), "be a list"),
            (Self::TxnListAppend, _) => {
                ("txn", completes, "repeat the request, with a list or null in each read")
            }
            (Self::LinKv | Self::Broadcast, _) => return Ok(Outcome::Done(call.value.clone())),
        };
        let value = value_of(reply.field(field)?);
        if !is_valid(&call.value, &value) {
            return Err(reply.invalid(&format!("`{field}` must {expectation}")));
        }
        // Go prints an empty slice as null.
        let is_empty_list = self == Self::Broadcast && value == Value::Null;
        Ok(Outcome::Done(if is_empty_list { Value::List(Vec::new()) } else { value }))
    }

    fn outcome_of_error(self, kind: &str, code: i64) -> Outcome {
        match (self, kind, code) {
            (Self::LinKv, "read", KEY_DOES_NOT_EXIST) => Outcome::Done(Value::Null),
            (Self::LinKv, "cas", KEY_DOES_NOT_EXIST) => Outcome::Refused(NO_SUCH_KEY),
            (Self::LinKv, "cas", PRECONDITION_FAILED) => Outcome::Refused("mismatch"),
            _ => match DEFINITE_ERRORS.iter().find(|(definite, _)| *definite == code) {
                Some((_, name)) => Outcome::Refused(name),
                None => Outcome::Unknown(code),
            },
        }
    }
}

/// Returns the neighbours of each node in a square grid.
pub(super) fn topology(nodes: u64) -> BTreeMap<String, Vec<String>> {
    let side = (nodes - 1).isqrt() + 1;
    let distance = |a: u64, b: u64| (a / side).abs_diff(b / side) + (a % side).abs_diff(b % side);
    let name = |index| node_name(index + 1);
    let neighbours = |index| (0..nodes).filter(|other| distance(index, *other) == 1).map(name).collect();
    (0..nodes).map(|index| (name(index), neighbours(index))).collect()
}

/// Values are unique, which keeps the search short. A `cas` expects the value of one of the two
/// previous requests on its key, so that it often succeeds.
fn draw_register_call(id: i64, draw: &mut Draw) -> Call {
    let call = match draw.below(5) {
        0 | 1 => Call::new("read", Value::Null),
        2 | 3 => Call::new("write", id),
        _ => Call::new("cas", vec![Value::Int((id - KEYS * draw.pick(&[1, 1, 2])).max(0)), Value::Int(id)]),
    };
    call.on(&(id % KEYS).to_string())
}

fn draw_transaction(id: i64, draw: &mut Draw) -> Call {
    let mut operations = Vec::new();
    for index in 0..draw.between(1, 4) as i64 {
        let key = Value::Int(draw.below(KEYS as u64) as i64);
        operations.push(Value::List(if draw.coin() {
            vec!["r".into(), key, Value::Null]
        } else {
            vec!["append".into(), key, Value::Int(id * 10 + index)]
        }));
    }
    Call::new("txn", operations)
}

/// Returns true if `reply` is the transaction `request` with its reads filled in.
fn completes(request: &Value, reply: &Value) -> bool {
    let Some((asked, answered)) = request.as_list().zip(reply.as_list()) else { return false };
    asked.len() == answered.len()
        && asked.iter().zip(answered).all(|(asked, answered)| match answered.as_list() {
            Some([function, key, list]) if function.as_text() == Some("r") => {
                is_list_or_null(list)
                    && *asked == Value::List(vec![function.clone(), key.clone(), Value::Null])
            }
            _ => asked == answered,
        })
}

fn is_list_or_null(value: &Value) -> bool {
    matches!(value, Value::List(_) | Value::Null)
}

fn check_echoes(history: &History) -> Result<(), Finding> {
    for operation in history.operations() {
        if let End::Ok { value, .. } = &operation.end
            && *value != operation.value
        {
            return Err(Finding::Violation {
                what: format!("request {} sent {}, and got {value}", operation.process, operation.value),
                requests: vec![operation.process],
                diagram: String::new(),
            });
        }
    }
    Ok(())
}

fn request_type(call: &Call) -> &str {
    if call.name == FINAL_READ { "read" } else { &call.name }
}

/// A history has no fractions and no integers beyond 64 bits, so such JSON is compared as text.
fn value_of(text: &str) -> Value {
    formats::value(text).unwrap_or_else(|_| Value::Map([("json".to_owned(), text.into())].into()))
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(flag) => json!(flag),
        Value::Int(number) => json!(number),
        Value::Text(text) => json!(text),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Map(fields) => fields.iter().map(|(name, value)| (name, to_json(value))).collect(),
    }
}

/// Requests after the faults go to the nodes in turn. With four keys, each key then reaches every
/// node of a cluster of odd size.
const KEYS: i64 = 4;
/// The name under which the checker of sets knows a read that must not be stale.
const FINAL_READ: &str = "final-read";
