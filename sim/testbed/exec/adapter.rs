//! Translates between the simulated world and one node's messages. It does no I/O.
//!
//! A node gets `init`, then `topology` if the workload has one, and only then its peers' messages.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;

use super::error::NodeError;
use super::program::Mode;
use super::protocol::{Control, Message, Output, SIMULATOR, node_name, number_in};
use super::services::{SERVICES, Services};
use super::workload::{Outcome, ReplyHead, Workload, topology};
use crate::process::{Call, DISK_BYTES, Effects, Input};

/// The clients and services of a run, to which any node may send.
pub(super) struct Outside {
    workload: Workload,
    /// The requests that have reached a node. Request `N` is the only one of the client `cN`.
    requests: BTreeMap<u64, Call>,
    pub(super) services: Services,
}

pub(super) struct Adapter {
    id: u64,
    nodes: u64,
    mode: Mode,
    phase: Phase,
    /// The messages that wait for the end of the set-up. The run's limit of steps bounds both queues.
    held: Vec<Message>,
    /// The messages that the program is to get now.
    pub(super) inputs: VecDeque<Message>,
    pub(super) deadline: Option<Duration>,
    pub(super) state: String,
}

#[derive(Clone, Copy)]
enum Phase {
    Init,
    Topology,
    Ready,
}

impl Outside {
    pub(super) fn new(workload: Workload) -> Self {
        Self { workload, requests: BTreeMap::new(), services: Services::default() }
    }
}

impl Adapter {
    pub(super) fn new(id: u64, nodes: u64, mode: Mode) -> Self {
        Self {
            id,
            nodes,
            mode,
            phase: Phase::Init,
            held: Vec::new(),
            inputs: VecDeque::new(),
            deadline: None,
            state: String::new(),
        }
    }

    pub(super) fn init(&self, seed: u64, disk: &[u8]) -> Message {
        let name = node_name(self.id);
        let names: Vec<String> = (1..=self.nodes).map(node_name).collect();
        let mut body = json!({ "type": "init", "msg_id": INIT_ID, "node_id": name, "node_ids": names });
        if self.mode == Mode::Stepped {
            body["seed"] = json!(seed);
        }
        if !disk.is_empty() {
            body["disk"] = json!(BASE64_STANDARD.encode(disk));
        }
        Message::new(SETUP_CLIENT, &name, &body)
    }

    /// Checks that the node has finished its set-up.
    pub(super) fn check_ready(&self) -> Result<(), String> {
        match self.phase.request() {
            Some((kind, _)) => Err(format!("node {} has not printed and flushed {kind}_ok", self.id)),
            None => Ok(()),
        }
    }

    pub(super) fn on_input(
        &mut self,
        input: Input<Message>,
        outside: &mut Outside,
        effects: &mut Effects<Message>,
    ) -> Result<(), NodeError> {
        let name = node_name(self.id);
        let from_simulator = |body| Message::new(SIMULATOR, &name, &body);
        match input {
            Input::Timeout if self.mode == Mode::Stepped => {
                self.inputs.push_back(from_simulator(json!({ "type": "timeout" })));
            }
            Input::Timeout => {}
            Input::Synced(id) => {
                self.inputs.push_back(from_simulator(json!({ "type": "sync_ok", "in_reply_to": id })))
            }
            // A service's reply travels on the node's own link, and the set-up may need it.
            Input::Message(from, message) if from == self.id || matches!(self.phase, Phase::Ready) => {
                self.inputs.push_back(message);
            }
            Input::Message(_, message) => self.held.push(message),
            Input::Request(id, call) => {
                let body = outside.workload.request(id, &call)?;
                if let Err(reason) = self.check_ready() {
                    effects.refuse(id, &reason);
                    return Ok(());
                }
                outside.requests.insert(id, call);
                self.inputs.push_back(Message::new(&format!("c{id}"), &name, &body));
            }
            Input::SyncFailed(_) | Input::Reset(_) => {
                return Err(NodeError::Configuration(
                    "the protocol cannot report the faults `io_error` and `reset`; remove them".to_owned(),
                ));
            }
        }
        Ok(())
    }

    pub(super) fn on_output(
        &mut self,
        output: Output,
        outside: &mut Outside,
        effects: &mut Effects<Message>,
    ) -> Result<(), NodeError> {
        let message = match output {
            Output::Control(control) => return self.on_control(control, effects),
            Output::Message(message) => message,
        };
        let dest = message.dest.as_str();
        if let Some(index) = number_in(dest, 'n').filter(|index| *index < self.nodes) {
            effects.send(index + 1, message);
        } else if let Some((&id, call)) =
            number_in(dest, 'c').and_then(|id| outside.requests.get_key_value(&id))
        {
            match outside.workload.outcome(id, call, &message)? {
                Outcome::Done(value) => effects.reply(id, value),
                Outcome::Refused(reason) => effects.refuse(id, reason),
                Outcome::Unknown(code) => {
                    effects.note(&format!("request {id} gets the indefinite error {code}"))
                }
            }
        } else if SERVICES.contains(&dest) {
            effects.note(&format!("asks {dest}: {}", message.describe()));
            effects.send(self.id, outside.services.execute(self.id, &message)?);
        } else if dest == SETUP_CLIENT {
            self.on_setup_reply(&message, outside.workload)?;
        } else {
            return Err(message.invalid(&format!(
                "nobody has this address; use n0 to {}, the sender of a request, or one of {}",
                node_name(self.nodes),
                SERVICES.join(", ")
            )));
        }
        Ok(())
    }

    fn on_control(&mut self, control: Control, effects: &mut Effects<Message>) -> Result<(), NodeError> {
        match control {
            Control::Idle { .. } if self.mode == Mode::RealTime => {
                return Err(NodeError::Configuration("it printed `idle`; use --mode stepped".to_owned()));
            }
            Control::Idle { deadline_us, state } => {
                self.deadline = deadline_us.map(Duration::from_micros);
                self.state = state.unwrap_or_default();
            }
            Control::Write { offset, data } => {
                let data = BASE64_STANDARD.decode(data).map_err(|error| {
                    NodeError::Protocol(format!("the `data` of its write is not Base64: {error}"))
                })?;
                if offset.saturating_add(data.len() as u64) > DISK_BYTES {
                    return Err(NodeError::Protocol(format!(
                        "its write at offset {offset} ends beyond the disk's {DISK_BYTES} bytes"
                    )));
                }
                effects.write(offset, &data);
            }
            Control::Sync { msg_id } => effects.sync(msg_id),
            Control::Thread | Control::Exited { .. } | Control::NotStarted { .. } => {
                unreachable!("the child turns the end of its program into an error")
            }
        }
        Ok(())
    }

    fn on_setup_reply(&mut self, reply: &Message, workload: Workload) -> Result<(), NodeError> {
        let head: ReplyHead = reply.decode()?;
        // A client ignores a repeated reply.
        let Some((kind, id)) =
            self.phase.request().filter(|(_, id)| !(INIT_ID..*id).contains(&head.in_reply_to))
        else {
            return Ok(());
        };
        if head.kind != format!("{kind}_ok") || head.in_reply_to != id {
            return Err(reply.invalid(&format!("expected the type `{kind}_ok`, with `in_reply_to` {id}")));
        }
        if matches!(self.phase, Phase::Init) && workload == Workload::Broadcast {
            self.phase = Phase::Topology;
            let body = json!({ "type": "topology", "msg_id": TOPOLOGY_ID, "topology": topology(self.nodes) });
            self.inputs.push_back(Message::new(SETUP_CLIENT, &node_name(self.id), &body));
        } else {
            self.phase = Phase::Ready;
            self.inputs.extend(self.held.drain(..));
        }
        Ok(())
    }
}

impl Phase {
    /// Returns the type and the id of the request that the node must answer.
    fn request(self) -> Option<(&'static str, u64)> {
        match self {
            Self::Init => Some(("init", INIT_ID)),
            Self::Topology => Some(("topology", TOPOLOGY_ID)),
            Self::Ready => None,
        }
    }
}

/// Returns true if a program's first outputs accept the stepped mode.
pub(super) fn opts_in(outputs: &[Output]) -> bool {
    matches!(outputs, [Output::Message(reply), ..] if reply.field("stepped") == Ok("true"))
}

const SETUP_CLIENT: &str = "c0";
const INIT_ID: u64 = 1;
const TOPOLOGY_ID: u64 = 2;
