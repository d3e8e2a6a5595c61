//! The totals and failures of a guest's swarm.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::guest::Guest;
use super::record::{Labels, Record};
use super::session::Session;
use crate::exit::ALL_HELD;
use crate::search::swarm::Verdicts;
use crate::terminal::print;
use crate::units::plural;

#[derive(Default)]
pub(super) struct Summary {
    pub(super) verdicts: Verdicts,
    first: Option<Record>,
    pub(super) steps: u64,
    /// The sums of [`Guest::TOTALS`].
    totals: BTreeMap<&'static str, u64>,
    /// Number of runs that reached each mark.
    marks: BTreeMap<String, u64>,
}

impl Summary {
    /// Adds a run. Returns true if it failed with a new cause.
    pub(super) fn add<G: Guest>(&mut self, record: &Record) -> bool {
        self.add_statistics::<G>(record);
        self.verdicts.add(record)
    }

    pub(super) fn add_statistics<G: Guest>(&mut self, record: &Record) {
        self.first.get_or_insert_with(|| record.clone());
        self.steps = self.steps.saturating_add(record.steps);
        for name in G::TOTALS {
            let total = self.totals.entry(name).or_default();
            *total = total.saturating_add(record.extra.get(*name).and_then(Value::as_u64).unwrap_or(0));
        }
        for mark in record.marks.keys() {
            *self.marks.entry(mark.clone()).or_default() += 1;
        }
    }

    /// Returns the number of runs that reached each mark, including the declared marks that none did.
    pub(super) fn marks(&self, guest: &impl Guest) -> BTreeMap<String, u64> {
        guest.marks().into_iter().map(|mark| (mark.to_owned(), 0)).chain(self.marks.clone()).collect()
    }

    /// Returns the labels of the runs. The session of a merge does not know them.
    pub(super) fn labels<'a, G: Guest>(&'a self, session: &'a Session<G>) -> Labels<'a> {
        self.first.as_ref().map_or_else(|| session.labels(), Record::labels)
    }

    fn totals<G: Guest>(&self) -> impl Iterator<Item = (&'static str, u64)> {
        G::TOTALS.iter().map(|name| (*name, self.totals.get(name).copied().unwrap_or(0)))
    }

    pub(super) fn print<G: Guest>(&self, session: &Session<G>, exit: u8, wall: Option<Duration>) {
        if session.json {
            println!("{}", self.to_json(session, exit, wall));
        } else {
            print::verdicts(&self.text(session, exit, wall));
        }
    }

    pub(super) fn to_json<G: Guest>(&self, session: &Session<G>, exit: u8, wall: Option<Duration>) -> Value {
        let failures = self.verdicts.causes().into_iter().map(|(key, failures)| {
            let (seed, failed) = failures.lowest();
            json!({
                "exit": key.exit,
                "kind": key.kind,
                "site": key.site,
                "count": failures.count(),
                "seed": seed.to_string(),
                "replay": failed.replay,
            })
        });
        let labels = self.labels(session);
        let mut line = json!({
            "type": "summary",
            "exit": exit,
            "seeds": self.verdicts.runs(),
            "failed": self.verdicts.failed(),
            "missing": self.verdicts.missing(),
            "steps": self.steps,
            "marks": self.marks(&session.guest),
            "mode": labels.mode,
            "replayable": labels.replayable,
            "wall_secs": wall.map(|wall| wall.as_secs_f64()),
            "failures": failures.collect::<Vec<_>>(),
        });
        for (name, total) in self.totals::<G>() {
            line[name] = total.into();
        }
        line
    }

    /// Returns the verdict of the lowest seed of each cause, the marks, and a line of totals.
    pub(super) fn text<G: Guest>(&self, session: &Session<G>, exit: u8, wall: Option<Duration>) -> String {
        let mut text = String::new();
        for (key, failures) in self.verdicts.causes() {
            let (_, failed) = failures.lowest();
            let plain = || format!("FAILED {}\n  replay: {}", failed.cause, failed.replay);
            text += &failed.verdict.clone().unwrap_or_else(plain);
            text += &format!("\n  {} failed with {}\n\n", plural(failures.count(), "seed"), key.kind);
        }
        let mut marks = Vec::from_iter(self.marks(&session.guest));
        marks.sort_by_key(|(_, runs)| *runs);
        for (mark, runs) in marks.iter().take(MARKS_SHOWN_MAX) {
            text += &match runs {
                0 => format!("never reached: {mark}\n"),
                _ => format!("reached in {}: {mark}\n", plural(runs, "seed")),
            };
        }
        if marks.len() > MARKS_SHOWN_MAX {
            text +=
                &format!("and {}; --json lists all\n", plural(marks.len() - MARKS_SHOWN_MAX, "more mark"));
        }
        text.extend(self.verdicts.missing().map(|missing| format!("{missing}\n")));
        let failed = self.verdicts.failed();
        let verdict = match exit {
            ALL_HELD => "all held",
            _ if failed > 0 => "FAILED",
            _ => "INCOMPLETE",
        };
        text += &format!("{}, {failed} failed: {verdict}", plural(self.verdicts.runs(), "seed"));
        text.extend(wall.map(|wall| format!(", in {:.1} s", wall.as_secs_f64())));
        text += &format!("; {}", plural(self.steps, "step"));
        text.extend(self.totals::<G>().map(|(name, total)| format!(", {total} {name}")));
        text + &self.labels(session).mode_text()
    }
}

/// The text lists only the rarest marks.
const MARKS_SHOWN_MAX: usize = 20;
