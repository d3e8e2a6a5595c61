//! The faults of a scenario, and their descriptions.

use std::fmt;

use super::aim::Aim;
use crate::units::{plural, show_span};

/// A planned fault.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::process) struct Fault {
    pub at_ns: u64,
    /// Zero for an action that does not last.
    pub lasts_ns: u64,
    /// The affected nodes. For a fault of a link, the sender and the receiver.
    pub nodes: Vec<u64>,
    pub action: Action,
    /// With an aim, the fault waits from `at_ns` on, and `nodes` are the nodes that it may strike.
    pub aim: Option<Aim>,
}

/// The effect of a fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::process) enum Action {
    /// A power loss, which tears unsynced writes.
    Crash,
    /// The death of the process alone. Unsynced writes stay readable.
    Kill,
    /// A power loss that also flips one durable bit.
    Corrupt,
    Pause,
    /// The disk completes no sync.
    Stall,
    /// The nodes are cut off from the others, in both directions.
    Partition,
    Cut,
    /// The link holds its messages back.
    Delay,
    Loss {
        percent: u32,
    },
    /// The link delivers again the first `count` messages that it was given from `sent_ns` on.
    Repeat {
        sent_ns: u64,
        count: u32,
    },
    ClockJump {
        by_ns: i64,
    },
    /// The connection of an ordered link breaks, in both directions.
    Reset,
    /// Every sync fails.
    IoError,
}

/// The names of all kinds of faults.
pub(in crate::process) const FAULT_WORDS: [&str; 13] = [
    "crash",
    "kill",
    "corrupt",
    "pause",
    "stall",
    "partition",
    "cut",
    "delay",
    "loss",
    "repeat",
    "clock_jump",
    "reset",
    "io_error",
];

impl Action {
    /// Returns the action with this name, with zeros for its parameters.
    pub fn named(word: &str) -> Option<Self> {
        let all = [
            Self::Crash,
            Self::Kill,
            Self::Corrupt,
            Self::Pause,
            Self::Stall,
            Self::Partition,
            Self::Cut,
            Self::Delay,
            Self::Loss { percent: 0 },
            Self::Repeat { sent_ns: 0, count: 0 },
            Self::ClockJump { by_ns: 0 },
            Self::Reset,
            Self::IoError,
        ];
        all.into_iter().find(|action| action.word() == word)
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Kill => "kill",
            Self::Corrupt => "corrupt",
            Self::Pause => "pause",
            Self::Stall => "stall",
            Self::Partition => "partition",
            Self::Cut => "cut",
            Self::Delay => "delay",
            Self::Loss { .. } => "loss",
            Self::Repeat { .. } => "repeat",
            Self::ClockJump { .. } => "clock_jump",
            Self::Reset => "reset",
            Self::IoError => "io_error",
        }
    }

    pub fn is_on_link(self) -> bool {
        matches!(self, Self::Cut | Self::Delay | Self::Loss { .. } | Self::Repeat { .. } | Self::Reset)
    }

    pub fn lasts(self) -> bool {
        !matches!(self, Self::Repeat { .. } | Self::ClockJump { .. } | Self::Reset)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.nodes.iter().map(u64::to_string).collect();
        let (who, is) = match &ids[..] {
            [from, to] if self.action.is_on_link() => (format!("the link from node {from} to {to}"), "is"),
            [one] => (format!("node {one}"), "is"),
            _ => (format!("nodes {}", ids.join(", ")), "are"),
        };
        let (who, is) = match &self.aim {
            Some(aim) => (aim.targets(&who), "is"),
            None => (who, is),
        };
        if let Some(moment) = self.aim.as_ref().and_then(|aim| aim.moment.as_ref()) {
            write!(f, "{}, ", moment.phrase())?;
        }
        match self.action {
            Action::Crash => write!(f, "{who} {is} without power"),
            Action::Kill => write!(f, "{who} {is} killed and down"),
            Action::Corrupt => write!(f, "a bit flips on the disk of {who}, which {is} down"),
            Action::Pause => write!(f, "{who} {is} paused"),
            Action::Stall => write!(f, "the disk of {who} stalls"),
            Action::Partition => write!(f, "{who} {is} cut off"),
            Action::Reset => write!(f, "{who} loses its connection"),
            Action::IoError => write!(f, "the disk of {who} fails its syncs"),
            Action::Cut => write!(f, "{who} is cut"),
            Action::Delay => write!(f, "{who} holds its messages back"),
            Action::Loss { percent } => write!(f, "{who} loses {percent}% of its messages"),
            Action::Repeat { sent_ns, count } => {
                write!(f, "{who} repeats {} from {} on", plural(count, "old message"), show_span(sent_ns))
            }
            Action::ClockJump { by_ns } => {
                let way = if by_ns < 0 { "back" } else { "ahead" };
                write!(f, "the wall clock of {who} jumps {way} by {}", show_span(by_ns.unsigned_abs()))
            }
        }?;
        if self.action.lasts() { write!(f, " for {}", show_span(self.lasts_ns)) } else { Ok(()) }
    }
}
