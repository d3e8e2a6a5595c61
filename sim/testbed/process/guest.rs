//! The [`Process`] trait, which a protocol implements to run in the simulator.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::history_check::HistoryCheck;
use super::io::{Boot, Call, Effects, Input, Now};
use super::settings::{Links, Liveness, Settings};
use crate::checker::Value;
use crate::random::Draw;

/// One node of a protocol, as a state machine without I/O.
///
/// Its behaviour must depend only on its [`Boot`] and its inputs: no real clock, thread, global
/// state or hash-map order. A crash drops the value, and only its disk survives.
pub trait Process: Sized {
    /// A message between nodes. Use `Vec<u8>` to test an encoding too.
    type Message: Clone + fmt::Debug;

    /// The built-in model that the replies are checked against, or `None` to skip that check. For a
    /// model of your own, set [`Settings::check`].
    const MODEL: Option<&'static str> = Some("cas-register");
    /// The cluster sizes that seeds draw from, each from 1 to 9.
    const NODES: &'static [u64] = &[3, 3, 5];
    /// The kinds of faults that seeds draw from.
    const FAULTS: &'static [&'static str] = USUAL_FAULTS;
    /// The names of switches, of which each seed turns on about half. See [`Boot::has`].
    const OPTIONS: &'static [&'static str] = &[];
    /// The length of a seed's fault phase, from 1 second to 1 hour. The lengths of faults, the
    /// clients' timeout and the time to heal scale with it. Choose about 50 election timeouts.
    const LENGTH: Duration = Duration::from_secs(10);

    /// Changes the settings that have no constant, such as the kind of links.
    fn configure(_settings: &mut Settings) {}

    /// Starts a node, for the first time or after a crash.
    fn start(boot: &Boot<'_>) -> Self;

    /// Runs directly after [`Self::start`], for the effects of a start.
    fn started(&mut self, _now: Now, _effects: &mut Effects<Self::Message>) {}

    /// Handles one input.
    fn step(&mut self, now: Now, input: Input<Self::Message>, effects: &mut Effects<Self::Message>);

    /// Returns the monotonic time of the next [`Input::Timeout`]. It is read after the start and
    /// after every step. A time in the past is due at once.
    fn deadline(&self) -> Option<Duration> {
        None
    }

    /// Describes a message in one line, whose first word is the message's kind. The text also keys
    /// the message's delay and loss, so a change to it changes the run of every seed.
    fn describe(message: &Self::Message) -> String {
        format!("{message:?}")
    }

    /// Returns the bytes of a message that [`Self::describe`] only sums up. If two runs differ in them, the
    /// verdict shows where.
    fn payload(_message: &Self::Message) -> &[u8] {
        &[]
    }

    /// Returns the client call for request number `id`, or `None` to send none. By default half of
    /// the calls are reads, and the others write their `id`.
    fn call(id: u64, draw: &mut Draw) -> Option<Call> {
        Some(if draw.coin() { Call::new("read", Value::Null) } else { Call::new("write", id as i64) })
    }

    /// Creates the invariants for one run.
    fn invariants() -> Vec<Invariant<Self>> {
        Vec::new()
    }

    /// Checks that the nodes have recovered after the faults. It is called until it passes.
    ///
    /// # Errors
    /// A sentence that says what is still missing.
    fn settled(_nodes: &[&Self]) -> Result<(), String> {
        Ok(())
    }

    /// Returns the node's role, for the timeline and the HTML report.
    fn role(&self) -> Option<Role> {
        None
    }

    /// Describes the node's state in one line, for traces and explanations.
    fn state(&self) -> String {
        String::new()
    }
}

impl Settings {
    /// Returns the settings that `P` declares.
    pub fn of<P: Process>() -> Self {
        let call: fn(u64, &mut Draw) -> Option<Call> = P::call;
        let mut settings = Self {
            nodes: P::NODES.to_vec(),
            faults: P::FAULTS.to_vec(),
            aimed_faults: false,
            options: P::OPTIONS.to_vec(),
            marks: Vec::new(),
            length: P::LENGTH,
            links: Links::Unordered,
            requests: vec![40, 150, 400],
            call: Arc::new(call),
            final_call: None,
            check: P::MODEL.map(HistoryCheck::named),
            liveness: Liveness::Cluster,
            is_repeatable: true,
            has_sockets: false,
            prepare_thread: None,
            context: None,
            new_host: None,
        };
        P::configure(&mut settings);
        settings
    }
}

/// The role of a node, with its term, view or ballot.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Role {
    /// The node leads this term.
    Leader(u64),
    /// The node follows in this term.
    Follower(u64),
    /// The node is in an election for this term.
    Candidate(u64),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader(term) => write!(f, "leads term {term}"),
            Self::Follower(term) => write!(f, "follows in term {term}"),
            Self::Candidate(term) => write!(f, "is a candidate in term {term}"),
        }
    }
}

/// A property that is checked after every start and step of a node.
pub struct Invariant<P> {
    pub(crate) name: &'static str,
    pub(crate) promise: &'static str,
    pub(crate) check: Box<Check<P>>,
}

type Check<P> = dyn FnMut(&P, &[&P]) -> Result<(), String>;

impl<P> Invariant<P> {
    /// Creates an invariant. `promise` states it in a sentence.
    ///
    /// `check` gets the node that has just stepped, and all running nodes. It may keep state for
    /// the length of the run. Its error says what it saw.
    pub fn new(
        name: &'static str,
        promise: &'static str,
        check: impl FnMut(&P, &[&P]) -> Result<(), String> + 'static,
    ) -> Self {
        Self { name, promise, check: Box::new(check) }
    }
}

impl<P> fmt::Debug for Invariant<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invariant").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Every kind of fault except `corrupt` and `io_error`, which few protocols are designed to survive.
/// On ordered links, `repeat` stands for `reset`.
pub const USUAL_FAULTS: &[&str] =
    &["crash", "kill", "pause", "stall", "partition", "cut", "delay", "loss", "repeat", "clock_jump"];
