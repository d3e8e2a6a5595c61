//! Explains a guest's run: the guest's own sections, and the parts that the failure needs.

use serde_json::{Value, json};

use super::guest::{Guest, RunOptions, Section};
use crate::exit::NOT_DETERMINISTIC;
use crate::search::needs::remove_each;

/// The explanation of one run.
pub(crate) struct Explanation<R> {
    pub(crate) report: R,
    sections: Vec<Section>,
    /// Each part of the plan, and true if the failure goes away without it.
    pub(crate) parts: Vec<(String, bool)>,
    /// Number of parts that were not tried.
    untried: usize,
}

impl<R> Explanation<R> {
    pub(crate) fn of<G: Guest<Report = R>>(guest: &G, plan: &G::Plan, jobs: usize) -> Self {
        let report = guest.run(plan, RunOptions { is_detailed: true, twice: false });
        let sections = guest.sections(plan, &report);
        // Removals prove nothing about a run that does not repeat.
        let repeats =
            |failure: &G::Failure| guest.is_repeatable() && G::describe(failure).exit != NOT_DETERMINISTIC;
        let Some(failure) = G::failure(&report).filter(repeats) else {
            return Self { report, sections, parts: Vec::new(), untried: 0 };
        };
        let mut parts = guest.parts(plan, &failure);
        let untried = parts.len().saturating_sub(PARTS_MAX);
        parts.truncate(PARTS_MAX);
        let others = remove_each(guest, plan, &parts, jobs);
        let needed = others.into_iter().map(|other| !other.is_some_and(|other| G::is_like(&other, &failure)));
        let names = parts.iter().map(|part| chronon_text::escape_line(&part.what).into_owned());
        Self { report, sections, parts: names.zip(needed).collect(), untried }
    }

    #[cfg(test)]
    pub(crate) fn section(&self, key: &str) -> Vec<String> {
        self.sections.iter().find(|section| section.key == key).expect("the section exists").lines.clone()
    }

    /// Returns the text that follows the verdict.
    pub(crate) fn text(&self) -> String {
        let needed = self.parts.iter().filter(|(_, is_needed)| *is_needed).map(|(part, _)| part.clone());
        let mut needed: Vec<String> = needed.collect();
        let spare = self.parts.len() - needed.len();
        needed.extend((spare > 0).then(|| format!("(not {spare} other parts, each removed alone)")));
        needed.extend(
            (self.untried > 0).then(|| format!("({} parts are untried; shrink first)", self.untried)),
        );
        let needs = Section::new("The failure needs", "parts", needed);
        let shown = self.sections.iter().chain([&needs]).filter(|section| !section.lines.is_empty());
        let texts = shown.map(|Section { title, lines, .. }| format!("\n{title}:\n  {}", lines.join("\n  ")));
        texts.collect::<Vec<_>>().join("\n")
    }

    /// Adds the explanation to the JSON object of its run.
    pub(super) fn into_json(self, mut line: Value) -> Value {
        line["type"] = json!("explanation");
        for section in self.sections {
            line[section.key] = section.value;
        }
        line["parts"] =
            self.parts.iter().map(|(part, needed)| json!({ "part": part, "needed": needed })).collect();
        line["untried"] = json!(self.untried);
        line
    }
}

const PARTS_MAX: usize = 60;
