//! Compares merged results with the known failures, to find new failures and unreached coverage
//! marks.

use std::fmt::{self, Write};

use super::known::Known;
use super::system::Merged;
use crate::exit::{ALL_HELD, CauseKey, NOTHING_COMPARED, gravest};
use crate::search::swarm::{Failures, KnownFailure};
use crate::units::plural;

/// Merged results, classified against a [`Known`] file.
pub struct News<'a> {
    merged: &'a Merged,
    fresh: Vec<(&'a CauseKey, &'a Failures)>,
    old: Vec<(&'a CauseKey, &'a Failures, &'a KnownFailure)>,
    /// Known failures that did not occur.
    gone: Vec<&'a KnownFailure>,
    /// Marks that no run reached and that are not listed as unreachable.
    missing: Vec<&'a String>,
    /// Marks that a run reached although they are listed as unreachable.
    excused_in_vain: Vec<&'a String>,
    /// False if there is no file to compare with.
    has_known: bool,
}

impl<'a> News<'a> {
    /// Compares `merged` with `known`.
    pub fn new(merged: &'a Merged, known: &'a Known) -> Self {
        let mut fresh = Vec::new();
        let mut old = Vec::new();
        for (key, failures) in merged.merge.verdicts.causes() {
            match known.failure(key) {
                Some(of) => old.push((key, failures, of)),
                None => fresh.push((key, failures)),
            }
        }
        let happened = |known: &&KnownFailure| old.iter().any(|(key, ..)| known.is(key));
        let gone = known.failures.iter().filter(|known| !happened(known)).collect();
        let missing = merged.unreached.iter().filter(|mark| !known.marks.contains(mark)).collect();
        let excused_in_vain = known.marks.iter().filter(|mark| !merged.unreached.contains(mark)).collect();
        Self { merged, fresh, old, gone, missing, excused_in_vain, has_known: true }
    }

    /// Requires no coverage mark. Only a long swarm of random clusters can reach them all.
    #[must_use]
    pub fn without_marks(self) -> Self {
        Self { missing: Vec::new(), ..self }
    }

    /// Reports on `merged` without a file of known failures. Every failure is new, and no mark is required.
    pub fn without_known(merged: &'a Merged) -> Self {
        Self {
            merged,
            fresh: merged.merge.verdicts.causes(),
            old: Vec::new(),
            gone: Vec::new(),
            missing: Vec::new(),
            excused_in_vain: Vec::new(),
            has_known: false,
        }
    }

    /// Returns the exit status of the most severe new failure. An unreached mark or missing results
    /// count as [`NOTHING_COMPARED`].
    pub fn exit_code(&self) -> u8 {
        let is_whole = self.missing.is_empty() && self.merged.merge.verdicts.missing().is_none();
        let unseen = !is_whole || self.merged.merge.verdicts.runs() == 0;
        let unseen = if unseen { NOTHING_COMPARED } else { ALL_HELD };
        gravest(self.fresh.iter().map(|(key, _)| key.exit).chain([unseen]))
    }

    /// Says how many of the required marks no run has reached, if any.
    pub fn unreached(&self) -> Option<String> {
        (!self.missing.is_empty()).then(|| format!("{} never reached", plural(self.missing.len(), "mark")))
    }

    /// Returns the comparison as a JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "type": "news",
            "exit": self.exit_code(),
            "new": self.fresh.iter().map(|(key, failures)| failures.to_json(key)).collect::<Vec<_>>(),
            "known": self.old.iter().map(|(key, failures, _)| failures.to_json(key)).collect::<Vec<_>>(),
            "never_reached": self.missing,
            "excused_in_vain": self.excused_in_vain,
        })
    }

    /// Returns a Markdown report for a CI job summary.
    pub fn markdown(&self) -> String {
        let Merged { merge, brief, details, work, .. } = self.merged;
        let mut text = format!("## Swarm: {}\n\n", self.verdict());
        let _ = writeln!(
            text,
            "{} ({}), {work}.\n",
            plural(merge.verdicts.runs(), "seed"),
            merge.coverage.covered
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
        let figures = format!("{}{}", merge.coverage, if self.has_known { details } else { brief });
        let _ =
            write!(text, "\n<details><summary>Figures</summary>\n\n```text\n{figures}\n```\n</details>\n");
        text
    }

    fn verdict(&self) -> String {
        let is_complete = self.merged.merge.verdicts.missing().is_none();
        let failures = match self.fresh.len() {
            0 if self.merged.merge.verdicts.runs() == 0 => return "nothing was run".to_owned(),
            // The missing runs might have failed, or reached the missing marks.
            0 if !is_complete => return "incomplete results".to_owned(),
            0 if let Some(unreached) = self.unreached() => return unreached,
            0 => return if self.has_known { "nothing new" } else { "all held" }.to_owned(),
            1 => "a new failure".to_owned(),
            several => format!("{several} new failures"),
        };
        if is_complete { failures } else { format!("{failures}, and incomplete results") }
    }

    /// Returns one line for each finding other than the new failures.
    fn lines(&self) -> Vec<String> {
        let old = self.old.iter().map(|(key, failures, known)| {
            format!("known: {}, seeds {}: {}", named(key), failures.seeds(), known.why)
        });
        let gone = self
            .gone
            .iter()
            .map(|KnownFailure { kind, site, .. }| format!("known, but did not occur: {kind} at {site}"));
        let missing = self.missing.iter().map(|mark| format!("never reached: {mark}"));
        let vain = self
            .excused_in_vain
            .iter()
            .map(|mark| format!("coverage mark reached, although listed as unreachable: {mark}"));
        self.merged
            .merge
            .verdicts
            .missing()
            .map(str::to_owned)
            .into_iter()
            .chain(old)
            .chain(gone)
            .chain(missing)
            .chain(vain)
            .collect()
    }
}

impl fmt::Display for News<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.lines() {
            writeln!(f, "{line}")?;
        }
        write!(f, "compared with the known failures: {}", self.verdict())
    }
}

fn named(key: &CauseKey) -> String {
    if key.site.is_empty() { key.kind.clone() } else { format!("{} at {}", key.kind, key.site) }
}

/// Escapes and truncates text so that it fits one Markdown table cell or list item.
fn cell(text: &str, chars_max: usize) -> String {
    let cut = text.chars().count() > chars_max;
    let text: String = text.chars().take(chars_max).collect();
    let text = text.replace('|', "\\|").replace('<', "&lt;").replace(['\n', '\r'], " ");
    if cut { text + " ..." } else { text }
}

/// Maximum length of a failure message in the table.
const CAUSE_CHARS_MAX: usize = 300;
