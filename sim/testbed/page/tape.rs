//! The recorded steps, messages and replica changes of a run, for the HTML report.
//!
//! ```text
//! steps    | at | lane | kind | group | ops | version | sending |  one per step or other event
//! sendings | step | to | kind | group | ops | version |            matched to arrivals by text
//! changes  | step | lane | the replica's new status |
//! texts    one per step, compressed in pages of 1,024
//! ```

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::bands::BandKind;
use super::columns::{NONE, packed};

/// An event of a node or client.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// The time in nanoseconds.
    pub at: u64,
    /// The index of the node or client.
    pub lane: u32,
    /// An index into [`Tape::words`].
    pub kind: u32,
    pub about: About,
    /// The index of the [`Sending`] that this step receives, or [`NONE`].
    pub came: u32,
}

/// The part of a log that a message or step concerns.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct About {
    /// Zero if it concerns no single group.
    pub group: u32,
    /// The first and last op. Both are zero if it concerns no op.
    pub ops: [u64; 2],
    /// The index among the distinct entries seen at the last op. Zero for the first entry, or for
    /// none.
    pub version: u32,
}

/// A message sent by a node or client.
#[derive(Clone, Copy, Debug)]
pub struct Sending {
    pub step: u32,
    /// The receiver's lane, or [`NONE`] if it is unknown.
    pub to: u32,
    pub kind: u32,
    pub about: About,
}

/// The new status of a replica after a step.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub step: u32,
    pub lane: u32,
    pub status: Replica,
}

/// The role of a replica, and the ops that its log has reached.
#[derive(Clone, Copy, Debug)]
pub struct Replica {
    pub group: u32,
    pub role: BandKind,
    pub view: u64,
    pub head: u64,
    pub commit: u64,
    pub applied: u64,
    pub saved: u64,
}

/// The steps of a run, in order.
#[derive(Debug, Default)]
pub struct Tape {
    pub steps: Vec<Step>,
    pub sendings: Vec<Sending>,
    pub changes: Vec<Change>,
    /// The names of the step and message kinds.
    pub words: Vec<String>,
    pages: Vec<String>,
    /// The step texts that are not compressed yet, each preceded by [`SEPARATOR`].
    text: String,
    /// The latest sending for each hash of sender, receiver and content.
    latest_sendings: HashMap<u64, u32>,
}

impl Tape {
    /// Adds a step and its text.
    pub fn step(&mut self, step: Step, text: &str) {
        if self.steps.len().is_multiple_of(STEPS_A_PAGE) && !self.steps.is_empty() {
            self.pages.push(packed(self.text.as_bytes()));
            self.text.clear();
        }
        self.steps.push(step);
        self.text.push(SEPARATOR);
        self.text.push_str(text);
    }

    /// Appends a line to the text of the last step.
    pub fn add_line(&mut self, line: &str) {
        self.text.push_str("\n-> ");
        self.text.push_str(line);
    }

    /// Records a message sent by the last step. `identity` identifies the message.
    pub fn send(&mut self, to: u32, word: &str, about: About, identity: impl Hash) {
        let kind = self.kind(word);
        self.latest_sendings.insert(key(identity), self.sendings.len() as u32);
        self.sendings.push(Sending { step: self.last(), to, kind, about });
    }

    /// Returns the latest sending of `identity`, or [`NONE`] if it was sent before recording began.
    pub fn sending_of(&self, identity: impl Hash) -> u32 {
        self.latest_sendings.get(&key(identity)).copied().unwrap_or(NONE)
    }

    /// Records a replica's change in the last step.
    pub fn change(&mut self, lane: u32, status: Replica) {
        self.changes.push(Change { step: self.last(), lane, status });
    }

    /// Returns the index of a kind, adding the kind if it is new.
    pub fn kind(&mut self, word: &str) -> u32 {
        let known = self.words.iter().position(|known| known == word);
        let place = known.unwrap_or_else(|| {
            self.words.push(word.to_owned());
            self.words.len() - 1
        });
        place as u32
    }

    /// Returns the compressed pages of step texts.
    pub fn pages(&self) -> impl Iterator<Item = String> {
        self.pages.iter().cloned().chain([packed(self.text.as_bytes())])
    }

    /// Returns the index of the last step, or 0 if there is none yet.
    fn last(&self) -> u32 {
        self.steps.len().saturating_sub(1) as u32
    }
}

/// Hashes a message to 64 bits. Among a few hundred thousand messages, a collision happens once in
/// many million runs and only misplaces an arrow.
fn key(identity: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    identity.hash(&mut hasher);
    hasher.finish()
}

/// Number of step texts compressed together. The page's script has the same constant.
pub const STEPS_A_PAGE: usize = 1024;
/// The character before each text. The notation never contains it.
const SEPARATOR: char = '\u{1e}';

#[cfg(test)]
mod tests {
    use super::{About, NONE, STEPS_A_PAGE, Step, Tape};

    #[test]
    fn an_arrival_matches_the_latest_identical_send() {
        let mut tape = Tape::default();
        let identity = |text| (1, 2, text);
        for text in ["prepare", "commit", "prepare"] {
            tape.step(Step { at: 5, lane: 0, kind: 0, about: About::default(), came: NONE }, "timeout");
            tape.send(1, text, About::default(), identity(text));
        }
        assert_eq!((tape.sending_of(identity("prepare")), tape.sending_of(identity("commit"))), (2, 1));
        assert_eq!(tape.sending_of(identity("anything else")), NONE);
        assert_eq!(tape.words, ["prepare", "commit"]);
    }

    #[test]
    fn texts_are_packed_by_the_thousand() {
        let mut tape = Tape::default();
        for at in 0..=2 * STEPS_A_PAGE as u64 {
            tape.step(Step { at, lane: 0, kind: 0, about: About::default(), came: NONE }, "timeout");
        }
        assert_eq!(tape.pages().count(), 3);
    }
}
