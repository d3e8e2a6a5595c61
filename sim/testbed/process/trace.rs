//! The record of a run: one step for each event, with its effects.
//!
//! All text from the guest is escaped and bounded before it gets here. The position of a variant in
//! its enum is hashed, so new variants go last.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::guest::Role;
use crate::time::WorldTime;
use crate::units::show_span;

/// An event and its effects.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Step {
    pub(super) at_ns: u64,
    /// The node, or zero for an event of the world.
    pub(super) node: u64,
    pub(super) event: Event,
    pub(super) outputs: Vec<Output>,
    /// The node's role after the step.
    pub(super) role: Option<Role>,
    /// The node's state after the step. Empty unless the run is [`Detail::States`].
    pub(super) state: String,
}

/// The amount of detail that a run records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Detail {
    Steps,
    States,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Event {
    Start,
    Stop {
        loses_power: bool,
    },
    Timeout,
    Message {
        sent: Sent,
        is_repeat: bool,
    },
    Synced(u64),
    /// A client sends a request to this node.
    Asks {
        id: u64,
        call: String,
    },
    Request {
        id: u64,
        call: String,
    },
    GivesUp {
        id: u64,
    },
    Fault(String),
    Healed,
    Reset {
        peer: u64,
    },
    SyncFailed(u64),
    /// A node that runs in real time has output.
    Prints,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Output {
    Send {
        sent: Sent,
        is_lost: bool,
    },
    /// A reply. It is late if the client no longer waits.
    Reply {
        id: u64,
        answer: String,
        is_late: bool,
    },
    Write {
        offset: u64,
        bytes: usize,
        checksum: u32,
    },
    Sync(u64),
    Note(String),
    Mark(String),
    Buggify(&'static str),
}

/// One transmission of a message.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Sent {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) at_ns: u64,
    /// The index of the sending step, and of the output in that step.
    pub(super) place: (usize, usize),
    pub(super) text: Arc<str>,
    /// The first bytes of `Process::payload`, unless it is empty.
    pub(super) payload: Option<Arc<[u8]>>,
}

impl Sent {
    /// Returns the first word of the message's text.
    pub(super) fn kind(&self) -> &str {
        let mut words = self.text.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_');
        words.next().filter(|word| word.starts_with(char::is_alphabetic)).unwrap_or("message")
    }
}

impl Step {
    /// Returns true if the step handles an input from the network or from a client.
    pub(super) fn has_outside_input(&self) -> bool {
        matches!(self.event, Event::Message { .. } | Event::Request { .. } | Event::Reset { .. })
    }

    /// Describes the event, without its time and effects.
    pub(super) fn headline(&self) -> String {
        let node = self.node;
        match &self.event {
            Event::Start => format!("node {node} starts"),
            Event::Stop { .. } => format!("node {node} stops"),
            Event::Prints => format!("node {node} prints"),
            Event::Timeout => format!("node {node} times out"),
            Event::Message { sent, is_repeat: false } => {
                format!("node {node} receives from node {}: {}", sent.from, sent.text)
            }
            Event::Message { sent, is_repeat: true } => {
                let age = show_span((self.at_ns - sent.at_ns) / 1000 * 1000);
                format!("node {node} receives from node {}, repeated after {age}: {}", sent.from, sent.text)
            }
            Event::Synced(token) => format!("node {node} completes sync {token}"),
            Event::Asks { id, call } => format!("request {id} goes to node {node}: {call}"),
            Event::Request { id, call } => format!("node {node} receives request {id}: {call}"),
            Event::GivesUp { id } => format!("request {id} times out"),
            Event::Fault(text) => format!("fault: {text}"),
            Event::Healed => "all faults end".to_owned(),
            Event::Reset { peer } => format!("node {node} loses its connection to node {peer}"),
            Event::SyncFailed(token) => format!("node {node} gets an I/O error from sync {token}"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", WorldTime::from_nanos(self.at_ns), self.headline())?;
        self.outputs.iter().try_for_each(|output| write!(f, " -> {output}"))?;
        if self.state.is_empty() { Ok(()) } else { write!(f, " | {}", self.state) }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send { sent, is_lost } => {
                write!(f, "sends to node {}{}: {}", sent.to, if *is_lost { " (lost)" } else { "" }, sent.text)
            }
            Self::Reply { id, answer, is_late } => {
                write!(f, "answers request {id}{}: {answer}", if *is_late { " (too late)" } else { "" })
            }
            Self::Write { offset, bytes, checksum } => {
                write!(f, "writes {bytes} bytes at {offset}, checksum {checksum:08x}")
            }
            Self::Sync(token) => write!(f, "starts sync {token}"),
            Self::Note(text) => write!(f, "notes: {text}"),
            Self::Mark(name) => write!(f, "reaches the mark `{name}`"),
            Self::Buggify(site) => write!(f, "takes the buggify path `{site}`"),
        }
    }
}

/// Hashes a trace, without its states. The result is comparable within one build.
pub(super) fn hash_of(steps: &[Step]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for Step { at_ns, node, event, outputs, role, state: _ } in steps {
        (at_ns, node, event, outputs, role).hash(&mut hasher);
    }
    hasher.finish()
}

/// Makes the guest's text one harmless line of bounded length.
pub(crate) fn line_of(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    let line = chronon_text::escape_line(&text[..end]);
    if end < text.len() { format!("{line}…") } else { line.into_owned() }
}

/// Makes each line of the guest's text harmless, and bounds their number.
pub(super) fn lines_of(text: &str) -> String {
    let mut lines = text.lines();
    let kept: String = lines.by_ref().take(TEXT_LINES_MAX).map(|line| line_of(line) + "\n").collect();
    if lines.next().is_some() { kept + "  …\n" } else { kept }
}

const TEXT_LINES_MAX: usize = 1000;
const TEXT_BYTES_MAX: usize = 1000;
