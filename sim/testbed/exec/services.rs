//! Maelstrom's services: three key-value stores and a timestamp oracle.
//!
//! All of them are linearizable, which `seq-kv` and `lww-kv` allow but do not promise.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::error::NodeError;
use super::protocol::{KEY_DOES_NOT_EXIST, Message, PRECONDITION_FAILED};

pub(super) const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", TIMESTAMP_ORACLE];
const TIMESTAMP_ORACLE: &str = "lin-tso";

/// The state of the services in one run.
#[derive(Default)]
pub(super) struct Services {
    /// The values by store, and by the JSON text of their key.
    stores: BTreeMap<String, BTreeMap<String, Json>>,
    timestamp: u64,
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
    /// Executes a request to one of the [`SERVICES`], and returns the reply.
    pub(super) fn execute(&mut self, request: &Message) -> Result<Message, NodeError> {
        let Request { msg_id, operation } = request.decode()?;
        if matches!(operation, Operation::Ts) != (request.dest == TIMESTAMP_ORACLE) {
            return Err(request.invalid("lin-tso takes `ts`, and the stores take `read`, `write` and `cas`"));
        }
        let store = self.stores.entry(request.dest.clone()).or_default();
        let missing =
            json!({ "type": "error", "code": KEY_DOES_NOT_EXIST, "text": "the key does not exist" });
        let mut body = match operation {
            Operation::Read { key } => store
                .get(&key.to_string())
                .map_or(missing, |value| json!({ "type": "read_ok", "value": value })),
            Operation::Write { key, value } => {
                store.insert(key.to_string(), value);
                json!({ "type": "write_ok" })
            }
            Operation::Cas { key, from, to, create_if_not_exists } => match store.get(&key.to_string()) {
                None if create_if_not_exists != Some(true) => missing,
                Some(value) if *value != from => {
                    json!({ "type": "error", "code": PRECONDITION_FAILED, "text": "the key has another value" })
                }
                _ => {
                    store.insert(key.to_string(), to);
                    json!({ "type": "cas_ok" })
                }
            },
            Operation::Ts => {
                self.timestamp += 1;
                json!({ "type": "ts_ok", "ts": self.timestamp })
            }
        };
        body["in_reply_to"] = json!(msg_id);
        Ok(Message::new(&request.dest, &request.src, &body))
    }
}
