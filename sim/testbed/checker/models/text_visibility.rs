//! A faster equivalent of the text model, which merges all strings that no `get` can observe.
//!
//! A string that is not a prefix of any observed string stays unobservable until the next put, so
//! all such strings behave alike. A state is therefore a prefix of an observed string, or
//! *unobservable*. The observed strings then fix the order of appends, and all unobserved orders
//! collapse into one. The reduction is exact: equal states give equal results for equal operations.

use std::collections::{BTreeMap, BTreeSet};

use super::operations::TextOp;
use crate::checker::display::Shown;
use crate::checker::model::{Model, Timed};

/// A prefix of an observed string: the index of the first string with that prefix, and its length.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub struct Place {
    text: usize,
    length: usize,
}

/// A [`TextOp`] in terms of prefixes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum ObservedOp {
    /// The string had this value.
    Get(Place),
    /// The string was set to this value. `None` is unobservable.
    Put(Option<Place>),
    /// The word with this index was appended.
    Append(usize),
}

/// The text model, reduced to the strings that one history observed.
#[derive(Debug)]
pub struct ObservedText<'a> {
    /// The observed strings, sorted. None is a prefix of another.
    texts: Vec<&'a str>,
    /// The appended words, sorted.
    words: Vec<&'a str>,
    /// For each word, the sorted words that directly follow it in some string. Usually there is at
    /// most one.
    followers: Vec<Vec<usize>>,
}

impl<'a> ObservedText<'a> {
    /// Builds the model for `operations`, and translates them.
    pub fn of(operations: &'a [Timed<TextOp>]) -> (Self, Vec<Timed<ObservedOp>>) {
        let mut texts = BTreeSet::new();
        let mut words = BTreeSet::new();
        for timed in operations {
            match &timed.op {
                TextOp::Get(text) => drop(texts.insert(text.as_str())),
                TextOp::Append(word) => drop(words.insert(word.as_str())),
                TextOp::Put(_) => {}
            }
        }
        let mut texts: Vec<&str> = texts.into_iter().collect();
        let begins_next: Vec<bool> = (0..texts.len())
            .map(|at| texts.get(at + 1).is_some_and(|next| next.starts_with(texts[at])))
            .collect();
        let mut begins_next = begins_next.into_iter();
        texts.retain(|_| begins_next.next() == Some(false));
        let words: Vec<&str> = words.into_iter().collect();
        let followers = followers(&texts, &words);
        let sight = Self { texts, words, followers };
        let timed = operations.iter().map(|timed| Timed {
            op: sight.op(&timed.op),
            invoked: timed.invoked,
            returned: timed.returned,
        });
        let timed = timed.collect();
        (sight, timed)
    }

    fn op(&self, op: &TextOp) -> ObservedOp {
        match op {
            TextOp::Get(text) => match self.place(text) {
                Some(place) => ObservedOp::Get(place),
                None => unreachable!("the observed text is a prefix of one of the texts"),
            },
            TextOp::Put(text) => ObservedOp::Put(self.place(text)),
            TextOp::Append(word) => {
                ObservedOp::Append(self.words.partition_point(|other| other < &word.as_str()))
            }
        }
    }

    fn place(&self, text: &str) -> Option<Place> {
        let at = self.texts.partition_point(|other| *other < text);
        let found = self.texts.get(at).is_some_and(|other| other.starts_with(text));
        found.then_some(Place { text: at, length: text.len() })
    }

    fn beginning(&self, place: Place) -> &'a str {
        &self.texts[place.text][..place.length]
    }

    /// Returns true if an observed string has `other` directly after `word`.
    fn is_followed(&self, word: usize, other: usize) -> bool {
        self.followers[word].binary_search(&other).is_ok()
    }

    fn after(&self, place: Place, word: &str) -> Option<Place> {
        let length = place.length + word.len();
        if self.texts[place.text][place.length..].starts_with(word) {
            return Some(Place { text: place.text, length });
        }
        // Strings with a common prefix are adjacent.
        let beginning = self.beginning(place);
        let behind = |text: &&str| match text.strip_prefix(beginning) {
            Some(rest) => rest < word,
            None => false,
        };
        let at = place.text + self.texts[place.text..].partition_point(behind);
        let found = self.texts.get(at)?.strip_prefix(beginning)?.starts_with(word);
        found.then_some(Place { text: at, length })
    }
}

/// Returns, for each word, the words that directly follow it in one of `texts`.
fn followers(texts: &[&str], words: &[&str]) -> Vec<Vec<usize>> {
    let numbers: BTreeMap<&str, usize> = words.iter().copied().zip(0..).collect();
    let lengths: BTreeSet<usize> = words.iter().map(|word| word.len()).filter(|length| *length > 0).collect();
    let mut followers = vec![BTreeSet::new(); words.len()];
    for text in texts {
        // The words that end at each position. Positions are cleared as the scan passes them.
        let mut ends: Vec<Vec<usize>> = vec![Vec::new(); text.len() + 1];
        for at in 0..text.len() {
            let before = std::mem::take(&mut ends[at]);
            for length in &lengths {
                if let Some(word) = text.get(at..at + length).and_then(|word| numbers.get(word)) {
                    for first in &before {
                        followers[*first].insert(*word);
                    }
                    ends[at + length].push(*word);
                }
            }
        }
    }
    followers.into_iter().map(|behind| behind.into_iter().collect()).collect()
}

impl Model for ObservedText<'_> {
    /// `None` is unobservable.
    type State = Option<Place>;
    type Op = ObservedOp;

    fn initial(&self) -> Option<Place> {
        self.place("")
    }

    fn step(&self, state: &Option<Place>, op: &ObservedOp) -> Option<Option<Place>> {
        match *op {
            ObservedOp::Get(place) => (*state == Some(place)).then_some(*state),
            ObservedOp::Put(place) => Some(place),
            ObservedOp::Append(word) => Some(state.and_then(|place| self.after(place, self.words[word]))),
        }
    }

    fn is_pure(&self, op: &ObservedOp) -> bool {
        match op {
            ObservedOp::Get(_) => true,
            ObservedOp::Append(word) => self.words[*word].is_empty(),
            ObservedOp::Put(_) => false,
        }
    }

    fn is_blind(&self, op: &ObservedOp) -> bool {
        matches!(op, ObservedOp::Put(_) | ObservedOp::Append(_))
    }

    fn overwrites(&self, op: &ObservedOp) -> bool {
        matches!(op, ObservedOp::Put(_))
    }

    fn matters_before(&self, first: &ObservedOp, owed: bool, then: &ObservedOp, _hint: u64) -> bool {
        use ObservedOp::{Append, Get, Put};
        match (*first, *then) {
            (Put(left), Get(found)) => left == Some(found),
            (Append(word), Get(found)) => self.beginning(found).ends_with(self.words[word]),
            (Put(_) | Append(_), Put(_)) | (Get(_), Get(_)) => false,
            (Put(_), Append(_)) => true,
            // If neither order was observed, both lead to the unobservable state.
            (Append(one), Append(other)) => {
                one != other && (self.is_followed(one, other) || self.is_followed(other, one))
            }
            (Get(found), Put(left)) => owed && left != Some(found),
            (Get(_), Append(word)) => owed && !self.words[word].is_empty(),
        }
    }

    fn is_hopeless(&self, state: &Option<Place>) -> bool {
        state.is_none()
    }

    fn after_anything(&self, op: &ObservedOp) -> Option<Option<Place>> {
        match op {
            ObservedOp::Get(place) => Some(Some(*place)),
            ObservedOp::Put(place) => Some(*place),
            ObservedOp::Append(_) => None,
        }
    }

    fn show(&self, state: &Option<Place>) -> Shown {
        Shown::text(match state {
            Some(place) => format!("{:?}", self.beginning(*place)),
            None => "a text that no get returned".to_owned(),
        })
    }
}
