//! Maelstrom's services: three key-value stores and a timestamp oracle.
//!
//! Each is as weak as its name allows. `seq-kv` may answer from any state since the last one that the same
//! node saw. `lww-kv` has two replicas, which merge now and then, and the last write to a key wins.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::error::NodeError;
use super::protocol::{KEY_DOES_NOT_EXIST, Message, PRECONDITION_FAILED};
use crate::random::{Draw, Purpose, Randomness};

pub(super) const SERVICES: [&str; 4] = [LINEARIZABLE, SEQUENTIAL, LAST_WRITE_WINS, TIMESTAMP_ORACLE];
const LINEARIZABLE: &str = "lin-kv";
const SEQUENTIAL: &str = "seq-kv";
const LAST_WRITE_WINS: &str = "lww-kv";
const TIMESTAMP_ORACLE: &str = "lin-tso";

/// The state of the services in one run. A key is its JSON text.
#[derive(Default)]
pub(super) struct Services {
    pub(super) seed: u64,
    request_count: u64,
    linearizable: BTreeMap<String, Json>,
    sequential: Sequential,
    last_write_wins: LastWriteWins,
    timestamp: u64,
}

/// A store that keeps all its states. The run's limit on printed bytes bounds it.
#[derive(Default)]
struct Sequential {
    /// The number of writes.
    version: u64,
    /// The values of each key, by the version that they began.
    values: BTreeMap<String, BTreeMap<u64, Json>>,
    /// The latest version that each node has seen.
    seen: BTreeMap<u64, u64>,
}

#[derive(Default)]
struct LastWriteWins {
    merged: BTreeMap<String, Json>,
    /// The writes that only one replica has.
    replicas: [BTreeMap<String, Json>; 2],
    /// The last of those writes to each key.
    winners: BTreeMap<String, Json>,
}

#[derive(Deserialize)]
struct Request {
    msg_id: Option<Json>,
    #[serde(flatten)]
    operation: Operation,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Operation {
    Read { key: Json },
    Write { key: Json, value: Json },
    Cas { key: Json, from: Json, to: Json, create_if_not_exists: Option<bool> },
    Ts,
}

impl Services {
    /// Executes a request of `node` to one of the [`SERVICES`], and returns the reply.
    pub(super) fn execute(&mut self, node: u64, request: &Message) -> Result<Message, NodeError> {
        let Request { msg_id, operation } = request.decode()?;
        self.request_count += 1;
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Workload, self.request_count, &[]);
        let mut body = match (request.dest.as_str(), operation.key()) {
            (TIMESTAMP_ORACLE, None) => {
                self.timestamp += 1;
                json!({ "type": "ts_ok", "ts": self.timestamp })
            }
            (LINEARIZABLE, Some(key)) => {
                let (body, written) = operation.on(self.linearizable.get(&key));
                self.linearizable.extend(written.map(|value| (key, value)));
                body
            }
            (SEQUENTIAL, Some(key)) => self.sequential.execute(node, key, &operation, &mut draw),
            (LAST_WRITE_WINS, Some(key)) => self.last_write_wins.execute(key, &operation, &mut draw),
            _ => {
                return Err(
                    request.invalid("lin-tso takes `ts`, and the stores take `read`, `write` and `cas`")
                );
            }
        };
        body["in_reply_to"] = json!(msg_id);
        Ok(Message::new(&request.dest, &request.src, &body))
    }
}

impl Sequential {
    fn execute(&mut self, node: u64, key: String, operation: &Operation, draw: &mut Draw) -> Json {
        let values = self.values.entry(key).or_default();
        let value_at = |version| values.range(..=version).next_back().map(|(_, value)| value);
        let seen = self.seen.entry(node).or_default();
        *seen = draw.between(*seen, self.version);
        if let (body, None) = operation.on(value_at(*seen)) {
            return body;
        }
        // A change of an old state would fork the history.
        let (body, written) = operation.on(value_at(self.version));
        if let Some(value) = written {
            self.version += 1;
            values.insert(self.version, value);
        }
        *seen = self.version;
        body
    }
}

impl LastWriteWins {
    fn execute(&mut self, key: String, operation: &Operation, draw: &mut Draw) -> Json {
        if draw.coin() {
            self.merged.extend(std::mem::take(&mut self.winners));
            self.replicas = Default::default();
        }
        let replica = &mut self.replicas[usize::from(draw.coin())];
        let (body, written) = operation.on(replica.get(&key).or(self.merged.get(&key)));
        if let Some(value) = written {
            replica.insert(key.clone(), value.clone());
            self.winners.insert(key, value);
        }
        body
    }
}

impl Operation {
    fn key(&self) -> Option<String> {
        match self {
            Self::Read { key } | Self::Write { key, .. } | Self::Cas { key, .. } => Some(key.to_string()),
            Self::Ts => None,
        }
    }

    /// Returns the body of the reply if the key has the value `found`, and the value to write.
    fn on(&self, found: Option<&Json>) -> (Json, Option<Json>) {
        let error = |code: i64, text: &str| (json!({ "type": "error", "code": code, "text": text }), None);
        match (self, found) {
            (Self::Read { .. }, Some(value)) => (json!({ "type": "read_ok", "value": value }), None),
            (Self::Write { value, .. }, _) => (json!({ "type": "write_ok" }), Some(value.clone())),
            (Self::Read { .. } | Self::Cas { create_if_not_exists: None | Some(false), .. }, None) => {
                error(KEY_DOES_NOT_EXIST, "the key does not exist")
            }
            (Self::Cas { from, .. }, Some(value)) if value != from => {
                error(PRECONDITION_FAILED, "the key has another value")
            }
            (Self::Cas { to, .. }, _) => (json!({ "type": "cas_ok" }), Some(to.clone())),
            (Self::Ts, _) => unreachable!("only an operation with a key reaches a store"),
        }
    }
}
