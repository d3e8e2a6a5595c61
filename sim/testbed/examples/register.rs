//! A replicated register (Attiya, Bar-Noy and Dolev, 1995), with a tempting shortcut.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use chronon_testbed::process::{self, Boot, Effects, Input, Now, Process, Value};

/// A counter and a value. Clients write unique values, which break ties between counters.
type Version = [u64; 2];

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Query(u64),
    Have(u64, Version),
    Store(u64, Version),
    Stored(u64),
}

#[derive(Default)]
pub(crate) struct Register {
    quorum: usize,
    no_sync: bool,
    version: Version,
    /// The acknowledgements that wait for a sync: receiver and request.
    unsynced: VecDeque<(u64, u64)>,
    /// Requests in the first phase: the value to write, and the versions heard.
    querying: BTreeMap<u64, (Option<u64>, BTreeMap<u64, Version>)>,
    /// Requests in the second phase: the reply, and the nodes that have stored the version.
    storing: BTreeMap<u64, (Value, BTreeSet<u64>)>,
}

impl Process for Register {
    type Message = Message;
    const OPTIONS: &[&str] = &["no-sync"];

    fn start(boot: &Boot) -> Self {
        let version = [0, 8].map(|at| u64::from_le_bytes(boot.read(at, 8).try_into().expect("8 bytes")));
        let (quorum, no_sync) = (boot.nodes.len() / 2 + 1, boot.has("no-sync"));
        Self { quorum, no_sync, version, ..Self::default() }
    }

    fn step(&mut self, _: Now, input: Input<Message>, out: &mut Effects<Message>) {
        match input {
            Input::Request(id, call) => {
                self.querying.insert(id, (call.value.as_u64(), BTreeMap::new()));
                out.broadcast(Message::Query(id));
            }
            Input::Message(from, Message::Query(id)) => out.send(from, Message::Have(id, self.version)),
            Input::Message(from, Message::Have(id, version)) => {
                let Some((write, heard)) = self.querying.get_mut(&id) else { return };
                heard.insert(from, version);
                if heard.len() < self.quorum {
                    return;
                }
                let (write, newest) = (*write, heard.values().copied().max().unwrap_or(version));
                self.querying.remove(&id);
                let version = write.map_or(newest, |value| [newest[0] + 1, value]);
                let reply = if version[0] == 0 { Value::Null } else { Value::Int(version[1] as i64) };
                self.storing.insert(id, (reply, BTreeSet::new()));
                out.broadcast(Message::Store(id, version));
            }
            Input::Message(from, Message::Store(id, version)) => {
                self.version = self.version.max(version);
                out.write(0, self.version.map(u64::to_le_bytes).as_flattened());
                if self.no_sync {
                    return out.send(from, Message::Stored(id)); // A majority will have it anyway.
                }
                self.unsynced.push_back((from, id));
                out.sync(id);
            }
            Input::Synced(_) => {
                let (to, id) = self.unsynced.pop_front().expect("syncs complete in order");
                out.send(to, Message::Stored(id));
            }
            Input::Message(from, Message::Stored(id)) => {
                let Some((reply, stored)) = self.storing.get_mut(&id) else { return };
                if stored.insert(from) && stored.len() == self.quorum {
                    out.reply(id, reply.clone());
                    self.storing.remove(&id);
                }
            }
            _ => {}
        }
    }
}

fn main() -> std::process::ExitCode {
    process::main::<Register>("register")
}
