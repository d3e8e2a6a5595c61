//! What is kept of a run while it goes on: its steps, and what they said.
//!
//! ```text
//! steps    | at | whose | kind | group | ops | version | what came |     one a step, and one a thing that befalls a node or a client
//! sendings | step | to | kind | group | ops | version |     a message finds its sending by its text
//! changes  | step | whose | a replica as it is from then on |
//! texts    one a step, packed by the thousand
//! ```

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use chronon_core::node::GroupStatus;

use super::columns::{NONE, packed};

/// Something that happened to a node or a client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// When, in nanoseconds.
    pub(super) at: u64,
    /// To whom, by its place among nodes and clients.
    pub(super) lane: u32,
    /// A word of the tape.
    pub(super) kind: u32,
    pub(super) about: About,
    /// The sending of the message that it is, or [`NONE`].
    pub(super) came: u32,
}

/// What a message or a step is about.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct About {
    /// Zero when it is no group's alone.
    pub(super) group: u32,
    /// The first op and the last one; both are zero when it is about none.
    pub(super) ops: [u64; 2],
    /// Which of the entries that came to stand at the last op it means, as they were seen: zero for the first, or for none.
    pub(super) version: u32,
}

/// A message leaves a node or a client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sending {
    pub(super) step: u32,
    /// [`NONE`] when nobody says to whom it goes.
    pub(super) to: u32,
    pub(super) kind: u32,
    pub(super) about: About,
}

/// A replica is not what it was before a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) step: u32,
    pub(super) lane: u32,
    pub(super) status: GroupStatus,
}

/// The steps of a run, in order.
#[derive(Debug, Default)]
pub(super) struct Tape {
    pub(super) steps: Vec<Step>,
    pub(super) sendings: Vec<Sending>,
    pub(super) changes: Vec<Change>,
    /// Kinds, each by its word in the notation.
    pub(super) words: Vec<String>,
    pages: Vec<String>,
    /// Texts of the steps that are not packed yet, each behind a [`SEPARATOR`].
    text: String,
    /// By who sent it, to whom, and what it says: the latest.
    on_their_way: HashMap<u64, u32>,
}

impl Tape {
    /// Adds a step and its text.
    pub(super) fn step(&mut self, step: Step, text: &str) {
        if self.steps.len().is_multiple_of(STEPS_A_PAGE) && !self.steps.is_empty() {
            self.pages.push(packed(self.text.as_bytes()));
            self.text.clear();
        }
        self.steps.push(step);
        self.text.push(SEPARATOR);
        self.text.push_str(text);
    }

    /// More of what the last step says.
    pub(super) fn add_line(&mut self, line: &str) {
        self.text.push_str("\n-> ");
        self.text.push_str(line);
    }

    /// The last step sends something, which `letter` tells from whatever else is sent.
    pub(super) fn send(&mut self, to: u32, word: &str, about: About, letter: impl Hash) {
        let kind = self.kind(word);
        self.on_their_way.insert(key(letter), self.sendings.len() as u32);
        self.sendings.push(Sending { step: self.last(), to, kind, about });
    }

    /// The latest sending of `letter`; [`NONE`] when it was sent before the first step.
    pub(super) fn sending_of(&self, letter: impl Hash) -> u32 {
        self.on_their_way.get(&key(letter)).copied().unwrap_or(NONE)
    }

    /// A replica changes in the last step.
    pub(super) fn change(&mut self, lane: u32, status: GroupStatus) {
        self.changes.push(Change { step: self.last(), lane, status });
    }

    /// The number of a kind.
    pub(super) fn kind(&mut self, word: &str) -> u32 {
        let known = self.words.iter().position(|known| known == word);
        let place = known.unwrap_or_else(|| {
            self.words.push(word.to_owned());
            self.words.len() - 1
        });
        place as u32
    }

    /// The texts of a thousand steps each, packed.
    pub(super) fn pages(&self) -> impl Iterator<Item = String> {
        self.pages.iter().cloned().chain([packed(self.text.as_bytes())])
    }

    /// The first step, where there is none yet.
    fn last(&self) -> u32 {
        self.steps.len().saturating_sub(1) as u32
    }
}

/// Hashes of 64 bits: of a few hundred thousand letters two are taken for one once in many million runs, and an arrow is wrong.
fn key(letter: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    letter.hash(&mut hasher);
    hasher.finish()
}

/// So many texts are packed together, and unpacked when somebody looks at one of them. The page knows it too.
pub(super) const STEPS_A_PAGE: usize = 1024;
/// Stands before each text: no notation has it.
const SEPARATOR: char = '\u{1e}';

#[cfg(test)]
mod tests {
    use super::{About, NONE, STEPS_A_PAGE, Step, Tape};

    #[test]
    fn what_arrives_is_what_was_sent_last_and_says_the_same() {
        let mut tape = Tape::default();
        let letter = |text| (1, 2, text);
        for text in ["prepare", "commit", "prepare"] {
            tape.step(Step { at: 5, lane: 0, kind: 0, about: About::default(), came: NONE }, "timeout");
            tape.send(1, text, About::default(), letter(text));
        }
        assert_eq!((tape.sending_of(letter("prepare")), tape.sending_of(letter("commit"))), (2, 1));
        assert_eq!(tape.sending_of(letter("anything else")), NONE);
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
