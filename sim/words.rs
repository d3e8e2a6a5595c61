//! Shows an application's commands and answers in its own words.

use std::sync::Arc;

use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::{About, Answer, NodeEffect, NodeInput, QueryAnswer};
use chronon_core::types::{GroupId, GroupInit};

/// Bytes that an application receives or returns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Body<'a> {
    /// A client's command.
    Command(&'a [u8]),
    /// The reply to a command.
    Reply(&'a [u8]),
    /// The encoded error of a rejected command or snapshot.
    Rejection(&'a [u8]),
    /// An encoded query.
    Query(&'a [u8]),
    /// The encoded result of a query.
    Answer(&'a [u8]),
}

/// A workload's `describe` function, and the groups of a run.
#[derive(Clone, Debug)]
pub(crate) struct Words {
    describe: fn(&str, Body<'_>) -> Option<String>,
    groups: Arc<[GroupInit]>,
}

impl Words {
    pub(crate) fn new(describe: fn(&str, Body<'_>) -> Option<String>, groups: &[GroupInit]) -> Self {
        Self { describe, groups: groups.into() }
    }

    /// Returns words that describe nothing.
    pub(crate) fn none() -> Self {
        Self::new(|_, _| None, &[])
    }

    /// Returns one line of at most [`CHARS_MAX`] characters that is safe to print.
    pub(crate) fn body(&self, group: GroupId, body: Body<'_>) -> Option<String> {
        let init = self.groups.iter().find(|init| init.group == group)?;
        let mut text = (self.describe)(&init.kind, body)?;
        if let Some((end, _)) = text.char_indices().nth(CHARS_MAX) {
            text.replace_range(end.., " ...");
        }
        Some(chronon_text::escape_line(&text).into_owned())
    }

    pub(crate) fn command(&self, group: GroupId, command: &Command) -> Option<String> {
        // Request 0 registers the client.
        (command.number.get() > 0).then(|| self.body(group, Body::Command(command.body.as_slice())))?
    }

    pub(crate) fn answer(&self, group: GroupId, answer: &Answer) -> Option<String> {
        match answer {
            Answer::Committed { outcome: Outcome::Done(reply), .. } => {
                self.body(group, Body::Reply(reply.as_slice()))
            }
            Answer::Committed { outcome: Outcome::Refused(why), .. } => {
                Some(format!("rejected: {}", self.body(group, Body::Rejection(why.as_slice()))?))
            }
            _ => None,
        }
    }

    pub(crate) fn input(&self, input: &NodeInput) -> Option<String> {
        match input {
            NodeInput::Client { request, .. } => self.command(request.group, &request.command),
            NodeInput::Query { query, .. } if query.about == About::State => {
                self.body(query.group, Body::Query(query.body.as_slice()))
            }
            _ => None,
        }
    }

    /// A query's result names no group, so it is described only if all groups are of one kind.
    pub(crate) fn effect(&self, effect: &NodeEffect) -> Option<String> {
        match effect {
            NodeEffect::Reply { reply, .. } => self.answer(reply.group, &reply.answer),
            NodeEffect::AdminReply { group, answer, .. } => self.answer(*group, answer),
            NodeEffect::Answer { answer: QueryAnswer::State { body, .. }, .. } => {
                let first = self.groups.first()?;
                let is_one_kind = self.groups.iter().all(|init| init.kind == first.kind);
                is_one_kind.then(|| self.body(first.group, Body::Answer(body.as_slice())))?
            }
            _ => None,
        }
    }
}

/// Puts `words` in place of the first body in `text`, which is in trace notation.
pub(crate) fn with_words(text: String, words: Option<String>) -> String {
    let body = text.find('"').map(|open| {
        let start = open - usize::from(text[..open].ends_with('x'));
        // An abridged text may end inside the body.
        (start, text[open + 1..].find('"').map_or(text.len(), |length| open + length + 2))
    });
    match (words, body) {
        (Some(words), Some((start, end))) => format!("{}`{words}`{}", &text[..start], &text[end..]),
        _ => text,
    }
}

const CHARS_MAX: usize = 200;
