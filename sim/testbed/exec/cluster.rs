//! The guest that the world runs: one child for each running node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::adapter::{Adapter, Outside, opts_in};
use super::child::Child;
use super::error::NodeError;
use super::pipes;
use super::program::{Mode, Program};
use super::protocol::{Message, Output, node_name};
use super::workload::Workload;
use crate::process::host::Host;
use crate::process::{Boot, Effects, Input, Now, Process};

/// A handle of all that the nodes of one run share. One thread uses it.
#[derive(Clone)]
pub(super) struct Cluster {
    program: Arc<Program>,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    members: BTreeMap<u64, Member>,
    outside: Outside,
    /// The world keeps messages, so their total needs a bound.
    printed_bytes: usize,
}

struct Member {
    child: Child,
    /// The outputs that the world has not seen yet.
    outputs: Result<Vec<Output>, NodeError>,
    is_paused: bool,
}

/// A node, from its start to its crash.
pub(super) struct Node {
    id: u64,
    seed: u64,
    /// The contents of the disk, until the program has started.
    disk: Vec<u8>,
    cluster: Cluster,
    adapter: Adapter,
    /// The monotonic time of the program's last input.
    last_input: Duration,
}

impl Cluster {
    pub(super) fn new(program: Arc<Program>, workload: Workload) -> Self {
        let shared = Shared { members: BTreeMap::new(), outside: Outside::new(workload), printed_bytes: 0 };
        Self { program, shared: Arc::new(Mutex::new(shared)) }
    }

    /// Works after a panic too, so that the nodes can still stop their children.
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The world's clock advances only during a wait. So a slow simulator or a slow start does not use
/// up the time that nodes have for their replies.
impl Host for Cluster {
    fn wait(&self, span: Duration, is_paused: &dyn Fn(u64) -> bool) -> (Duration, Vec<u64>) {
        if self.program.mode != Mode::RealTime {
            return (span, Vec::new());
        }
        let start = Instant::now();
        let members = &mut self.lock().members;
        loop {
            let elapsed = start.elapsed().min(span);
            let mut ready = Vec::new();
            for (id, member) in members.iter_mut() {
                member.outputs = member.poll(is_paused(*id));
                if !member.outputs.as_ref().is_ok_and(Vec::is_empty) {
                    ready.push(*id);
                }
            }
            if !ready.is_empty() || elapsed == span {
                return (elapsed, ready);
            }
            let running = members.values().filter(|member| !member.is_paused);
            let mut interests: Vec<_> = running.flat_map(|member| member.child.interests()).collect();
            pipes::wait(&mut interests, start + span).expect("open pipes can be polled");
        }
    }
}

impl Member {
    fn poll(&mut self, is_paused: bool) -> Result<Vec<Output>, NodeError> {
        assert!(self.outputs.as_ref().is_ok_and(Vec::is_empty), "the world takes all outputs after a wait");
        match (std::mem::replace(&mut self.is_paused, is_paused), is_paused) {
            (false, true) => self.child.supervisor.pause()?,
            (true, false) => self.child.supervisor.resume()?,
            _ => {}
        }
        let mut outputs = Vec::new();
        while !is_paused && let Some(output) = self.child.poll()? {
            outputs.push(output);
        }
        Ok(outputs)
    }
}

impl Process for Node {
    type Message = Message;

    fn start(boot: &Boot<'_>) -> Self {
        let cluster = boot.context::<Cluster>().expect("the run has a host").clone();
        let mut entropy = boot.entropy.clone();
        let seed = entropy.below(SEEDS);
        cluster.lock().outside.services.seed = entropy.word();
        Self {
            id: boot.id,
            seed,
            last_input: boot.now.monotonic,
            disk: boot.read(0, boot.disk_len()),
            adapter: Adapter::new(boot.id, boot.nodes.len() as u64, cluster.program.mode),
            cluster,
        }
    }

    fn started(&mut self, now: Now, effects: &mut Effects<Message>) {
        if let Err(error) = self.launch(now).and_then(|()| self.exchange(now, effects)) {
            self.fail(&error, effects);
        }
    }

    fn step(&mut self, now: Now, input: Input<Message>, effects: &mut Effects<Message>) {
        if let Err(error) = self.accept(now, input, effects).and_then(|()| self.exchange(now, effects)) {
            self.fail(&error, effects);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let deadline = self.adapter.deadline?;
        let Program { mode: Mode::Preloaded, tick, .. } = *self.cluster.program else {
            return Some(deadline);
        };
        // A sleep may last longer than asked, which makes a polling loop affordable.
        Some(Duration::from_nanos_u128(deadline.as_nanos().next_multiple_of(tick.as_nanos())))
    }

    fn describe(message: &Message) -> String {
        message.describe()
    }

    fn settled(nodes: &[&Self]) -> Result<(), String> {
        nodes.iter().try_for_each(|node| node.adapter.check_ready())
    }

    fn state(&self) -> String {
        self.adapter.state.clone()
    }
}

impl Node {
    fn launch(&mut self, now: Now) -> Result<(), NodeError> {
        let mut child = Child::spawn(&self.cluster.program, &node_name(self.id), now, self.seed)?;
        let outputs = self.first_step(&mut child, now);
        let previous =
            self.cluster.lock().members.insert(self.id, Member { child, outputs, is_paused: false });
        assert!(previous.is_none(), "a node stops before it starts again");
        Ok(())
    }

    fn first_step(&mut self, child: &mut Child, now: Now) -> Result<Vec<Output>, NodeError> {
        let mut outputs = child.greet(now, &self.adapter.init(self.seed, &std::mem::take(&mut self.disk)))?;
        if self.cluster.program.mode == Mode::Stepped {
            if !opts_in(&outputs) {
                return Err(NodeError::Configuration(
                    "its first message is not an `init_ok` with \"stepped\": true; use --mode preloaded or \
                     --mode real-time"
                        .to_owned(),
                ));
            }
            outputs.extend(child.finish_step()?);
        }
        Ok(outputs)
    }

    fn accept(
        &mut self,
        now: Now,
        input: Input<Message>,
        effects: &mut Effects<Message>,
    ) -> Result<(), NodeError> {
        let mut shared = self.cluster.lock();
        if matches!(input, Input::Timeout) && self.cluster.program.mode != Mode::Stepped {
            let member = shared.members.get_mut(&self.id).expect("a running node has a child");
            if let Ok(outputs) = &mut member.outputs {
                outputs.extend(member.child.step(now, None)?);
            }
        }
        self.adapter.on_input(input, &mut shared.outside, effects)
    }

    /// Passes outputs to the world and inputs to the program, until there are neither.
    fn exchange(&mut self, now: Now, effects: &mut Effects<Message>) -> Result<(), NodeError> {
        let Shared { members, outside, printed_bytes } = &mut *self.cluster.lock();
        let member = members.get_mut(&self.id).expect("a running node has a child");
        let mut outputs = std::mem::replace(&mut member.outputs, Ok(Vec::new()))?;
        loop {
            *printed_bytes += member.child.take_printed_bytes();
            if *printed_bytes > RUN_BYTES_MAX {
                let mebibytes = RUN_BYTES_MAX >> 20;
                return Err(NodeError::GaveUp(format!(
                    "the nodes have printed over {mebibytes} MiB of messages; lower --length or --requests"
                )));
            }
            for output in outputs {
                self.adapter.on_output(output, outside, effects)?;
            }
            let Some(input) = self.adapter.inputs.pop_front() else { return Ok(()) };
            // No real program gets two inputs at one instant, and ids that come from the clock rely on that.
            self.last_input = now.monotonic.max(self.last_input + INPUT_TIME);
            let wall = now.wall + (self.last_input - now.monotonic);
            outputs = member.child.step(Now { monotonic: self.last_input, wall }, Some(&input))?;
        }
    }

    fn fail(&self, error: &NodeError, effects: &mut Effects<Message>) {
        let log = self.cluster.lock().members.get(&self.id).map(|member| member.child.log());
        let (kind, exit) = error.class();
        effects.fail_with(kind, exit, error.to_string(), log.unwrap_or_default());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.cluster.lock().members.remove(&self.id);
    }
}

/// Seeds are below this number, so that JavaScript holds them exactly.
const SEEDS: u64 = 1 << 48;
/// The least time between two inputs, which is the resolution of the stepped protocol.
const INPUT_TIME: Duration = Duration::from_micros(1);
const RUN_BYTES_MAX: usize = 256 << 20;
