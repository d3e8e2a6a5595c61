//! A fault that is aimed at a call, and its notation in scenario files.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use super::call::CallKind;
use super::model::{Change, Fate};
use crate::random::Key;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    pub(crate) aim: Aim,
    /// The unsynced changes that a crash loses. Other faults lose none.
    pub(crate) losses: Vec<Loss>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum FaultKind {
    /// The power fails before the call.
    Crash,
    /// The process dies before the call, and the cache survives.
    Kill,
    /// The call fails.
    Eio,
    /// From the call to the end of the step, every call that needs space fails.
    Enospc,
}

/// A moment within a step. Calls count from 1.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Aim {
    Call(u64),
    CallOf(CallKind, u64),
    End,
}

/// A selection of unsynced changes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Loss {
    /// A percentage of a class.
    Share(Class, u64),
    /// Changes by their numbers. The oldest is 1.
    Numbers(RangeInclusive<usize>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Class {
    Lengths,
    Entries,
    /// Data, sector by sector.
    Data,
    /// Data, call by call.
    Writes,
    All,
}

impl Fault {
    pub(crate) fn new(kind: FaultKind, aim: Aim) -> Self {
        Self { kind, aim, losses: Vec::new() }
    }

    /// Decides the fate of each change. Draws are keyed by place, so shrinking seldom alters them.
    pub(super) fn fates(&self, changes: &[Change], key: Key, tears: bool) -> Vec<Fate> {
        let mut fates = vec![Fate::Kept; changes.len()];
        for loss in &self.losses {
            match loss {
                Loss::Numbers(numbers) => {
                    let end = changes.len().min(*numbers.end());
                    fates[end.min(numbers.start() - 1)..end].fill(Fate::Lost);
                }
                Loss::Share(class, percent) => {
                    for (index, change) in changes.iter().enumerate() {
                        let identity = class.identity(index as u64, change);
                        if identity.is_some_and(|words| key.draw(&words).below(100) < *percent) {
                            fates[index] = Fate::Lost;
                        }
                    }
                }
            }
        }
        for (change, fate) in changes.iter().zip(&mut fates) {
            if tears
                && *fate == Fate::Lost
                && let Change::Data { inode, sector, .. } = change
            {
                let mut draw = key.draw(&[inode.0, *sector as u64]);
                if draw.coin() {
                    *fate = Fate::Torn(draw.word());
                }
            }
        }
        fates
    }
}

impl FaultKind {
    pub(crate) const WORDS: [(Self, &str); 4] =
        [(Self::Crash, "crash"), (Self::Kill, "kill"), (Self::Eio, "eio"), (Self::Enospc, "enospc")];

    pub(crate) fn word(self) -> &'static str {
        word_of(&Self::WORDS, self)
    }

    pub(crate) fn ends_process(self) -> bool {
        matches!(self, Self::Crash | Self::Kill)
    }
}

impl Class {
    const WORDS: [(Self, &str); 5] = [
        (Self::All, "all"),
        (Self::Data, "data"),
        (Self::Writes, "writes"),
        (Self::Lengths, "lengths"),
        (Self::Entries, "entries"),
    ];

    /// Returns the words that key the loss of a change, if the change is in this class.
    fn identity(self, index: u64, change: &Change) -> Option<[u64; 3]> {
        match (self, change) {
            (Self::Data, Change::Data { inode, sector, write_offset, .. }) => {
                Some([inode.0, *write_offset, *sector as u64])
            }
            (Self::Writes, Change::Data { inode, write_offset, .. }) => Some([inode.0, *write_offset, 0]),
            (Self::Lengths, Change::Length { inode, len }) => Some([0, inode.0, *len]),
            (Self::Entries, Change::Create { .. } | Change::Remove { .. } | Change::Rename { .. })
            | (Self::All, _) => Some([0, 0, index]),
            _ => None,
        }
    }
}

impl Loss {
    pub(crate) const ALL: Self = Self::Share(Class::All, 100);
    /// The losses of whole classes, from the narrowest.
    pub(crate) const PLAIN: [Self; 4] = [
        Self::Share(Class::Lengths, 100),
        Self::Share(Class::Entries, 100),
        Self::Share(Class::Data, 100),
        Self::ALL,
    ];

    /// Joins ascending numbers of changes into ranges.
    pub(crate) fn of_numbers(numbers: &[usize]) -> Vec<Self> {
        let runs = numbers.chunk_by(|number, next| number + 1 == *next);
        runs.map(|run| Self::Numbers(run[0]..=run[run.len() - 1])).collect()
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        named(&Self::WORDS, text)
            .ok_or_else(|| format!("unknown fault `{text}`; expected one of {}", listed(&Self::WORDS)))
    }
}

impl FromStr for Aim {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let positive = |number: &str| number.parse().ok().filter(|number| *number > 0);
        let aim = match text.split_whitespace().take(3).collect::<Vec<_>>()[..] {
            ["end"] => Some(Self::End),
            ["call", number] => positive(number).map(Self::Call),
            [word, number] => named(&CallKind::WORDS, word)
                .zip(positive(number))
                .map(|(kind, number)| Self::CallOf(kind, number)),
            _ => None,
        };
        aim.ok_or_else(|| {
            format!(
                "`at` is \"{text}\"; write \"end\", or a word and a number from 1, as in \"sync 1\"; \
                 the words are call, {}",
                listed(&CallKind::WORDS)
            )
        })
    }
}

impl FromStr for Loss {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_loss(text.trim()).ok_or_else(|| {
            format!(
                "`lose` has \"{text}\"; write one of {}, with a share as in \"data 50%\" or without, \
                 or numbers of changes from 1, as in \"3-5\"",
                listed(&Class::WORDS)
            )
        })
    }
}

impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(number) => write!(f, "call {number}"),
            Self::CallOf(kind, number) => write!(f, "{} {number}", kind.word()),
            Self::End => f.write_str("end"),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share(class, 100) => f.write_str(word_of(&Class::WORDS, *class)),
            Self::Share(class, percent) => write!(f, "{} {percent}%", word_of(&Class::WORDS, *class)),
            Self::Numbers(numbers) if numbers.start() == numbers.end() => write!(f, "{}", numbers.start()),
            Self::Numbers(numbers) => write!(f, "{}-{}", numbers.start(), numbers.end()),
        }
    }
}

fn parse_loss(text: &str) -> Option<Loss> {
    let (word, share) = text.split_once(char::is_whitespace).unwrap_or((text, "100%"));
    if let Some(class) = named(&Class::WORDS, word) {
        let percent = share.strip_suffix('%')?.trim().parse().ok()?;
        return (percent <= 100).then_some(Loss::Share(class, percent));
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let first = first.trim().parse().ok()?;
    let last = last.trim().parse().ok()?;
    (1..=last).contains(&first).then_some(Loss::Numbers(first..=last))
}

fn named<T: Copy>(words: &[(T, &str)], text: &str) -> Option<T> {
    words.iter().find(|(_, word)| word.eq_ignore_ascii_case(text.trim())).map(|(item, _)| *item)
}

fn word_of<T: PartialEq>(words: &[(T, &'static str)], wanted: T) -> &'static str {
    words.iter().find(|(item, _)| *item == wanted).expect("every item has a word").1
}

fn listed<T>(words: &[(T, &str)]) -> String {
    words.iter().map(|(_, word)| *word).collect::<Vec<_>>().join(", ")
}
