//! Runs a [`Service`] as a [`Process`].
//!
//! An input wakes tasks, which run in a seeded order until all are idle. Their effects leave the node
//! at the end of that step, and the earliest timer is the node's deadline.

use std::cell::{OnceCell, RefCell};
use std::io;
use std::panic::Location;
use std::rc::Rc;
use std::time::Duration;

use super::entropy::{SelectSeed, seed_thread};
use super::fs::Fs;
use super::node::{Node, Output, Running, with_node};
use super::service::{Host, ServeError, Service};
use super::sockets::{Body, Segment};
use super::task::spawn;
use crate::files;
use crate::process::{Boot, Call, Effects, Input, Invariant, Links, Now, Process, Role, Settings};

/// The [`Process`] that runs the tasks of one node of `S`.
pub struct Executor<S> {
    id: u64,
    node: Rc<RefCell<Node>>,
    /// The result of `Service::start`, once it has returned.
    startup: Rc<OnceCell<io::Result<Rc<S>>>>,
    fs: files::Fs,
    select_seed: SelectSeed,
}

impl<S: Service> Process for Executor<S> {
    type Message = Segment;

    fn configure(settings: &mut Settings) {
        settings.links = Links::Ordered;
        settings.has_sockets = true;
        settings.prepare_thread = Some(seed_thread);
        S::configure(settings);
        assert!(settings.links == Links::Ordered, "TCP needs ordered links; leave Settings::links as it is");
        assert!(
            !settings.faults.contains(&"corrupt"),
            "the fault `corrupt` does not reach files; remove it from Settings::faults"
        );
    }

    fn start(boot: &Boot<'_>) -> Self {
        let mut entropy = boot.entropy.clone();
        let node = Rc::new(RefCell::new(Node::new(boot, entropy.word())));
        let select_seed = SelectSeed::new(entropy.word());
        let device = boot.device(files::Fs::new);
        let fs = if boot.lost_power { device.crash(entropy.word()) } else { device.kill() };
        let options = boot.declared.iter().map(|option| (option.to_string(), boot.has(option))).collect();
        let host = Host { id: boot.id, nodes: boot.nodes.clone(), fs: Fs(fs.clone()), options };

        let startup = Rc::new(OnceCell::new());
        let slot = startup.clone();
        let _running = Running::enter(&node);
        spawn(async move {
            let stored = slot.set(S::start(host).await.map(Rc::new));
            assert!(stored.is_ok(), "a service starts once");
        });
        Self { id: boot.id, node, startup, fs, select_seed }
    }

    fn started(&mut self, now: Now, effects: &mut Effects<Segment>) {
        self.step(now, Input::Timeout, effects);
    }

    fn step(&mut self, now: Now, input: Input<Segment>, effects: &mut Effects<Segment>) {
        let _running = Running::enter(&self.node);
        with_node(|node| node.advance(now));
        match input {
            Input::Timeout => {}
            Input::Message(peer, segment) => with_node(|node| node.sockets.receive(peer, segment)),
            Input::Reset(peer) => with_node(|node| node.sockets.reset_link(peer)),
            Input::Synced(token) => with_node(|node| node.complete_sync(token, Ok(()))),
            Input::SyncFailed(token) => {
                with_node(|node| node.complete_sync(token, Err(io::Error::other("the disk failed to sync"))));
            }
            Input::Request(id, call) => match self.service() {
                Some(service) => drop(spawn(answer(service.clone(), id, call))),
                None => effects.refuse(id, "the node is starting"),
            },
        }
        let polled = self.select_seed.scope(poll_until_idle);
        with_node(|node| node.sockets.probe(now.monotonic));
        with_node(|node| flush(node, effects));
        if let Err(site) = polled {
            let what =
                format!("the task spawned at {site} is still busy after {POLLS_MAX} polls at one instant");
            effects.fail("spins", &what);
        } else if let Some(Err(error)) = self.startup.get() {
            effects.fail("cannot start", &error.to_string());
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.node.borrow().deadline()
    }

    fn describe(segment: &Segment) -> String {
        match &segment.body {
            Body::Connect { port } => format!("SYN to port {port}"),
            Body::Accept => "SYN-ACK".to_owned(),
            // The checksum puts every byte into the comparison of two runs.
            Body::Data(data) => format!("{} (crc {:08x})", S::describe(data), crc32c::crc32c(data)),
            Body::Window { freed } => format!("ACK of {freed} bytes"),
            Body::Close => "FIN".to_owned(),
            Body::Reset => "RST".to_owned(),
            Body::Probe => "PROBE".to_owned(),
        }
    }

    fn payload(segment: &Segment) -> &[u8] {
        match &segment.body {
            Body::Data(data) => data,
            _ => &[],
        }
    }

    fn invariants() -> Vec<Invariant<Self>> {
        let lift = |mut invariant: Invariant<S>| {
            Invariant::new(invariant.name, invariant.promise, move |stepped: &Self, running| {
                let Some(service) = stepped.service() else { return Ok(()) };
                (invariant.check)(service, &Self::services(running))
            })
        };
        S::invariants().into_iter().map(lift).collect()
    }

    fn settled(nodes: &[&Self]) -> Result<(), String> {
        match nodes.iter().find(|node| node.service().is_none()) {
            Some(node) => Err(format!("node {} is still starting", node.id)),
            None => S::settled(&Self::services(nodes)),
        }
    }

    fn role(&self) -> Option<Role> {
        self.service()?.role()
    }

    fn state(&self) -> String {
        self.service().map_or_else(|| "starting".to_owned(), |service| service.state())
    }
}

impl<S> Executor<S> {
    fn service(&self) -> Option<&Rc<S>> {
        self.startup.get()?.as_ref().ok()
    }

    fn services<'a>(nodes: &[&'a Self]) -> Vec<&'a S> {
        nodes.iter().filter_map(|node| node.service()).map(Rc::as_ref).collect()
    }
}

/// A real crash runs no destructor. Here they run to free memory, and may use the runtime, but the
/// files are frozen first and no effect leaves the node.
impl<S> Drop for Executor<S> {
    fn drop(&mut self) {
        drop(self.fs.kill());
        let _running = Running::enter(&self.node);
        drop(std::mem::take(&mut self.startup));
        while let Some(task) = with_node(|node| node.scheduler.take_oldest()) {
            drop(task);
        }
    }
}

async fn answer<S: Service>(service: Rc<S>, id: u64, call: Call) {
    let output = match service.serve(call).await {
        Ok(value) => Output::Reply(id, value),
        Err(ServeError::Refused(reason)) => Output::Refuse(id, reason),
        Err(ServeError::Unknown(reason)) => Output::Note(format!("abandons request {id}: {reason}")),
    };
    with_node(|node| node.emit(output));
}

/// Polls the woken tasks. If they never become idle, the error says where one of them was spawned.
fn poll_until_idle() -> Result<(), &'static Location<'static>> {
    let mut polls = 0;
    while let Some(mut task) = with_node(|node| node.scheduler.take_woken()) {
        if polls == POLLS_MAX {
            return Err(task.spawned_at);
        }
        polls += 1;
        if task.poll().is_pending() {
            with_node(|node| node.scheduler.put(task));
        }
    }
    Ok(())
}

fn flush(node: &mut Node, effects: &mut Effects<Segment>) {
    for output in node.take_outputs() {
        match output {
            Output::Reply(id, value) => effects.reply(id, value),
            Output::Refuse(id, reason) => effects.refuse(id, &reason),
            Output::Sync(token) => effects.sync(token),
            Output::Note(text) => effects.note(&text),
        }
    }
    for (peer, segment) in node.sockets.take_outgoing() {
        effects.send(peer, segment);
    }
}

const POLLS_MAX: u32 = 100_000;
