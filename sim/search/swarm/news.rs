//! What a swarm tells those who know some of it already: new failures, known ones, and paths that nobody took.

use std::fmt::{self, Write};

use chronon_core::types::Mark;

use super::known::{Known, KnownFailure};
use super::merge::Merged;
use super::summary::Failures;
use crate::run::{ALL_HELD, CauseKey, NOTHING_COMPARED, gravest};

/// Results, held against what is known.
pub struct News<'a> {
    merged: &'a Merged,
    fresh: Vec<(&'a CauseKey, &'a Failures)>,
    old: Vec<(&'a CauseKey, &'a Failures, &'a KnownFailure)>,
    /// Known failures that did not happen.
    gone: Vec<&'a KnownFailure>,
    /// Marks that no run passed, and nothing excuses that.
    missing: Vec<Mark>,
    /// Marks that some run passed, although it was said that none can.
    excused_in_vain: Vec<Mark>,
}

impl<'a> News<'a> {
    /// Holds `merged` against `known`.
    pub fn new(merged: &'a Merged, known: &'a Known) -> Self {
        let (mut fresh, mut old) = (Vec::new(), Vec::new());
        for (key, failures) in merged.summary.causes() {
            match known.failure(key) {
                Some(of) => old.push((key, failures, of)),
                None => fresh.push((key, failures)),
            }
        }
        let happened = |known: &&KnownFailure| old.iter().any(|(key, ..)| known.is(key));
        let gone = known.failures().iter().filter(|known| !happened(known)).collect();
        let never: Vec<Mark> = merged.summary.marks().never_reached().collect();
        let missing = never.iter().copied().filter(|mark| !known.excuses(*mark)).collect();
        let excused_in_vain = known.marks().filter(|mark| !never.contains(mark)).collect();
        Self { merged, fresh, old, gone, missing, excused_in_vain }
    }

    /// The exit status: the gravest new failure's; a path that nobody took compared nothing, nor did a shard without results.
    pub fn exit_code(&self) -> u8 {
        let is_whole = self.missing.is_empty() && self.merged.missing().is_none();
        let unseen = !is_whole || self.merged.summary.runs() == 0;
        let unseen = if unseen { NOTHING_COMPARED } else { ALL_HELD };
        gravest(self.fresh.iter().map(|(key, _)| key.exit).chain([unseen]))
    }

    /// As one JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        let texts = |marks: &[Mark]| marks.iter().map(|mark| mark.text()).collect::<Vec<_>>();
        serde_json::json!({
            "type": "news",
            "exit": self.exit_code(),
            "new": self.fresh.iter().map(|(key, failures)| failures.to_json(key)).collect::<Vec<_>>(),
            "known": self.old.iter().map(|(key, failures, _)| failures.to_json(key)).collect::<Vec<_>>(),
            "never_reached": texts(&self.missing),
            "excused_in_vain": texts(&self.excused_in_vain),
        })
    }

    /// For the page of a run in CI.
    pub fn markdown(&self) -> String {
        let summary = &self.merged.summary;
        let mut text = format!("## Swarm: {}\n\n", self.verdict());
        let hours = summary.simulated_secs() / 3600.0;
        let _ = writeln!(
            text,
            "{} seeds ({}), {hours:.0} simulated hours.\n",
            summary.runs(),
            self.merged.covered
        );
        if !self.fresh.is_empty() {
            text += "| new failure | seeds | what happened | replay |\n|---|---|---|---|\n";
            for (key, failures) in &self.fresh {
                let (cause, replay) = failures.example();
                let cause = cell(cause, CAUSE_CHARS_MAX);
                let _ = writeln!(text, "| {} | {} | {cause} | `{replay}` |", named(key), failures.seeds());
            }
            text.push('\n');
        }
        for line in self.lines() {
            let _ = writeln!(text, "* {}", cell(&line, usize::MAX));
        }
        let _ = write!(
            text,
            "\n<details><summary>All figures</summary>\n\n```text\n{}\n```\n</details>\n",
            self.merged
        );
        text
    }

    fn verdict(&self) -> String {
        match (self.fresh.len(), self.missing.len()) {
            (0, 0) if self.merged.summary.runs() == 0 => "nothing was run".to_owned(),
            (0, 0) => "nothing new".to_owned(),
            (0, marks) => format!("{marks} marks never reached"),
            (1, _) => "a new failure".to_owned(),
            (several, _) => format!("{several} new failures"),
        }
    }

    /// All but the new failures, a line each.
    fn lines(&self) -> Vec<String> {
        let old = self.old.iter().map(|(key, failures, known)| {
            format!("known: {}, seeds {}: {}", named(key), failures.seeds(), known.why)
        });
        let gone = self
            .gone
            .iter()
            .map(|KnownFailure { kind, site, .. }| format!("known, and did not happen: {kind} at {site}"));
        let missing = self.missing.iter().map(|mark| format!("never reached: {}", mark.text()));
        let vain = self
            .excused_in_vain
            .iter()
            .map(|mark| format!("reached, although it is excused: {}", mark.text()));
        old.chain(gone).chain(missing).chain(vain).chain(self.merged.missing()).collect()
    }
}

impl fmt::Display for News<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.lines() {
            writeln!(f, "{line}")?;
        }
        write!(f, "beside what is known: {}", self.verdict())
    }
}

fn named(key: &CauseKey) -> String {
    format!("{} at {}", key.kind, key.site)
}

/// Text that stays within one cell of a table or one item of a list.
fn cell(text: &str, chars_max: usize) -> String {
    let cut = text.chars().count() > chars_max;
    let text: String = text.chars().take(chars_max).collect();
    let text = text.replace('|', "\\|").replace('<', "&lt;").replace(['\n', '\r'], " ");
    if cut { text + " ..." } else { text }
}

/// Of what happened, in a table.
const CAUSE_CHARS_MAX: usize = 300;
