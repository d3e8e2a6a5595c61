//! The events of a replay, and their texts.

use std::fmt::{self, Debug, Write};

use chronon_broker::io as broker;
use chronon_core::node::{self, NodeStatus};

use super::files::RecordingFile;
use crate::report::html::sketch::abridged_text;

/// One step of a replay.
pub(crate) struct Event<'a> {
    pub(crate) file: &'a RecordingFile,
    /// The file's position in the recording.
    pub(crate) index: usize,
    /// The time since the first start, in nanoseconds.
    pub(crate) at: u64,
    /// The number of the step in its file, from 1.
    pub(crate) number: u64,
    pub(crate) step: &'a Step,
    /// Returns the node's status after the step, or `None` for a broker and after a panic.
    pub(crate) status: &'a dyn Fn() -> Option<NodeStatus>,
}

/// A recorded input and the effects that the replay computed.
#[derive(Debug)]
pub(crate) enum Step {
    Node(Box<node::NodeInput>, Vec<node::NodeEffect>),
    Broker(Box<broker::Input>, Vec<broker::Effect>),
}

impl Step {
    /// Returns the input, with long payloads cut.
    pub(crate) fn input_text(&self) -> String {
        match self {
            Self::Node(input, _) => abridged_text(input),
            Self::Broker(input, _) => clipped(input),
        }
    }

    /// Returns the effects, with long payloads cut.
    pub(crate) fn effect_texts(&self) -> Vec<String> {
        match self {
            Self::Node(_, effects) => effects.iter().map(abridged_text).collect(),
            Self::Broker(_, effects) => effects.iter().map(clipped).collect(),
        }
    }
}

/// Formats the start of `value`, and does no work for the rest.
fn clipped(value: &impl Debug) -> String {
    let mut text = Clipped(String::new());
    if write!(text, "{value:?}").is_err() {
        text.0.push('…');
    }
    text.0
}

/// A writer that fails once it has [`TEXT_BYTES_MAX`] bytes.
struct Clipped(String);

impl Write for Clipped {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.floor_char_boundary(TEXT_BYTES_MAX - self.0.len());
        self.0.push_str(&text[..end]);
        if end == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

const TEXT_BYTES_MAX: usize = 400;
