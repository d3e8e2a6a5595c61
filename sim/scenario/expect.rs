//! The `[expect]` table of a scenario: conditions that a run must meet in addition to the
//! invariants.

use std::fmt;

use chronon_core::types::Protocol;

use super::error::Located;
use super::shape::ExpectShape;
use super::strikes::never_struck;
use super::value::Spanned;
use crate::config::{BrokerSetup, Setup};
use crate::env::sink::Verdict;
use crate::oracle::{EventFate, OF_THE_WORLD};
use crate::record::marks::AnyMark;
use crate::run::{Report, Unmet};
use crate::units::show_span;

/// The validated expectations of a scenario.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Expect {
    /// True if each fault must strike at least once.
    all_faults: bool,
    committed_min: u64,
    latency_ns_max: Option<u64>,
    unavailable_ns_max: Option<u64>,
    /// Bounds on the deliveries and posts to the users of brokers.
    deliveries_min: u64,
    deliveries_max: u64,
    view_changes_min: u64,
    view_changes_max: u64,
    crashes_min: u64,
    repeated_min: u64,
    corruptions_min: u64,
    halts_min: u64,
    /// Upper bound on the size of each data directory throughout the run.
    disk_bytes_max: u64,
    /// At least one entry must hold this many commands.
    entry_commands_min: u64,
    /// True if the run must end in a stall, which requires `beyond_budget`.
    stall: bool,
    /// Coverage marks that some node must reach.
    marks: Vec<&'static str>,
    /// Coverage marks that no node may reach.
    never: Vec<&'static str>,
    /// Minimum number of side-effect attempts, by outcome.
    attempts_min: Vec<(Verdict, u64)>,
    /// Minimum number of events and deliveries, by fate.
    fates_min: Vec<(EventFate, u64)>,
    /// Minimum number of checks, by invariant.
    checks_min: Vec<(&'static str, u64)>,
}

impl Expect {
    /// Validates the table. A stall may be expected only if the run exceeds its fault budget.
    pub(super) fn read(shape: ExpectShape, beyond_budget: bool) -> Result<Self, Located> {
        if let Some(stall) = shape.stall.as_ref().filter(|stall| *stall.get_ref() && !beyond_budget) {
            let what = "stall = true requires `beyond_budget = true`; within the fault budget a stall is \
                        always a failure";
            return Err(Located::at(stall.span(), what.to_owned()));
        }
        let least = shape.view_changes_min.unwrap_or(0);
        if let Some(most) = shape.view_changes_max.as_ref().filter(|most| *most.get_ref() < least) {
            let what = format!(
                "view_changes_max is {}, but must be at least view_changes_min, which is {least}",
                most.get_ref()
            );
            return Err(Located::at(most.span(), what));
        }
        Ok(Self {
            all_faults: shape.all_faults.unwrap_or_default(),
            committed_min: shape.committed_min.unwrap_or(1),
            latency_ns_max: shape.latency_max.map(|span| span.0),
            unavailable_ns_max: shape.unavailable_max.map(|span| span.0),
            deliveries_min: shape.deliveries_min.unwrap_or(0),
            deliveries_max: shape.deliveries_max.unwrap_or(u64::MAX),
            view_changes_min: least,
            view_changes_max: shape.view_changes_max.map_or(u64::MAX, Spanned::into_inner),
            crashes_min: shape.crashes_min.unwrap_or(0),
            repeated_min: shape.repeated_min.unwrap_or(0),
            corruptions_min: shape.corruptions_min.unwrap_or(0),
            halts_min: shape.halts_min.unwrap_or(0),
            disk_bytes_max: shape.disk_bytes_max.unwrap_or(u64::MAX),
            entry_commands_min: shape.entry_commands_min.unwrap_or(0),
            stall: shape.stall.is_some_and(Spanned::into_inner),
            marks: shape.marks.iter().map(mark).collect::<Result<_, _>>()?,
            never: shape.never.iter().map(mark).collect::<Result<_, _>>()?,
            attempts_min: shape.attempts_min.into_iter().map(|(word, least)| (word.0, least)).collect(),
            checks_min: shape
                .checks_min
                .iter()
                .map(|(name, least)| Ok((invariant(name)?, *least)))
                .collect::<Result<_, Located>>()?,
            fates_min: shape.fates_min.into_iter().map(|(word, least)| (word.0, least)).collect(),
        })
    }

    /// Returns true if the table names a coverage mark of `protocol`.
    pub(super) fn names_marks_of(&self, protocol: Protocol) -> bool {
        self.marks.iter().chain(&self.never).any(|text| text.split(':').next() == Some(protocol.name()))
    }

    /// Returns true if the unmet expectation with this key limits or forbids something.
    pub(super) fn is_maximum(&self, key: &str) -> bool {
        key.ends_with("_max") || self.never.contains(&key)
    }

    /// Returns every unmet expectation with its key.
    ///
    /// The keys become the failure's `site`, which lists of known failures match on. So
    /// `corruptions_min` is reported under its former name.
    pub(super) fn unmet(&self, config: &Setup, report: &Report) -> Vec<Unmet> {
        let tally = &report.tally;
        let mut unmet = Vec::new();
        // That oracle checks each delivery and post once.
        let checks = report.counts.iter().find(|(invariant, _)| *invariant == "PayloadIntact");
        let deliveries = checks.map_or(0, |(_, count)| count);
        let mut note = |key: &str, what: String| unmet.push(Unmet { key: key.to_owned(), what });
        let missed = if self.all_faults { never_struck(config, report) } else { Vec::new() };
        if !missed.is_empty() {
            let remedy = "change the fault, or allow this with `all_faults = false` in [expect]";
            note("all_faults", format!("{}; {remedy}", missed.join("; ")));
        }
        if self.deliveries_max < u64::MAX
            && deliveries == 0
            && !config.broker.as_ref().is_some_and(has_receiver)
        {
            let what = "deliveries_max checks nothing, because no user receives events; add one to [broker], as \
                        in `fast = 1`";
            note("deliveries_max", what.to_owned());
        }
        for (key, what, found, least) in [
            ("committed_min", "committed operations", tally.committed, self.committed_min),
            ("deliveries_min", "deliveries", deliveries, self.deliveries_min),
            ("view_changes_min", "view changes", tally.view_changes, self.view_changes_min),
            ("crashes_min", "crashes", tally.crashes, self.crashes_min),
            ("repeated_min", "repeated operations", tally.repeated, self.repeated_min),
            ("rotted_min", "disk corruptions", tally.rotted, self.corruptions_min),
            ("halts_min", "halts after data loss", tally.halts, self.halts_min),
            (
                "entry_commands_min",
                "commands in the largest log entry",
                tally.entry_commands_max,
                self.entry_commands_min,
            ),
            ("stall", "stalls", tally.stalled, u64::from(self.stall)),
        ] {
            if found < least {
                note(key, format!("{found} {what} where the scenario expects at least {least}"));
            }
        }
        for (key, what, found, most) in [
            ("deliveries_max", "deliveries", deliveries, self.deliveries_max),
            ("view_changes_max", "view changes", tally.view_changes, self.view_changes_max),
            ("disk_bytes_max", "bytes in a data directory", tally.disk_bytes_max, self.disk_bytes_max),
        ] {
            if found > most {
                note(key, format!("{found} {what} where the scenario expects at most {most}"));
            }
        }
        for (key, what, found, most) in [
            ("latency_max", "an operation took", tally.latency_ns_max, self.latency_ns_max),
            (
                "unavailable_max",
                "a group answered no client for",
                tally.unavailable_ns_max,
                self.unavailable_ns_max,
            ),
        ] {
            if let Some(most) = most.filter(|most| found > *most) {
                note(
                    key,
                    format!(
                        "{what} {} where the scenario expects at most {}",
                        show_span(found),
                        show_span(most)
                    ),
                );
            }
        }
        for (verdict, least) in &self.attempts_min {
            let word = verdict.word();
            let found = tally.attempts.get(word).copied().unwrap_or_default();
            if found < *least {
                let what = format!(
                    "{found} side-effect attempts with outcome `{word}` where the scenario expects at \
                     least {least}"
                );
                note(&format!("attempts_min.{word}"), what);
            }
        }
        for (fate, least) in &self.fates_min {
            let word = fate.word();
            let found = tally.fates.get(word).copied().unwrap_or_default();
            if found < *least {
                let what = format!(
                    "{found} events or deliveries with outcome `{word}` where the scenario expects at \
                     least {least}"
                );
                note(&format!("fates_min.{word}"), what);
            }
        }
        for (name, least) in &self.checks_min {
            let found = report.counts.iter().find(|(of, _)| of == name).map_or(0, |(_, count)| count);
            if found < *least {
                let what = format!("{found} checks of {name} where the scenario expects at least {least}");
                note(&format!("checks_min.{name}"), what);
            }
        }
        let is_reached =
            |text: &&&str| AnyMark::named(text).is_some_and(|mark| report.marks.of_any(mark) > 0);
        for text in self.marks.iter().filter(|text| !is_reached(text)) {
            note(text, format!("no node reached the coverage mark `{text}`, which the scenario expects"));
        }
        for text in self.never.iter().filter(|text| is_reached(text)) {
            note(text, format!("a node reached the coverage mark `{text}`, which the scenario rules out"));
        }
        unmet
    }
}

/// Writes an `[expect]` table that parses to the same value, or nothing if all values are defaults.
impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The table follows a saved run, in which `all_faults` is off by default.
        let mut lines = Vec::from_iter(self.all_faults.then(|| "all_faults = true".to_owned()));
        for (key, value, usual) in [
            ("committed_min", self.committed_min, 1),
            ("deliveries_min", self.deliveries_min, 0),
            ("deliveries_max", self.deliveries_max, u64::MAX),
            ("view_changes_min", self.view_changes_min, 0),
            ("view_changes_max", self.view_changes_max, u64::MAX),
            ("crashes_min", self.crashes_min, 0),
            ("repeated_min", self.repeated_min, 0),
            ("corruptions_min", self.corruptions_min, 0),
            ("halts_min", self.halts_min, 0),
            ("disk_bytes_max", self.disk_bytes_max, u64::MAX),
            ("entry_commands_min", self.entry_commands_min, 0),
        ] {
            lines.extend((value != usual).then(|| format!("{key} = {value}")));
        }
        for (key, most) in
            [("latency_max", self.latency_ns_max), ("unavailable_max", self.unavailable_ns_max)]
        {
            lines.extend(most.map(|ns| format!("{key} = \"{}\"", show_span(ns))));
        }
        lines.extend(self.stall.then(|| "stall = true".to_owned()));
        for (key, marks) in [("marks", &self.marks), ("never", &self.never)] {
            let marks = toml::Value::from(marks.clone());
            lines.extend((marks != toml::Value::Array(Vec::new())).then(|| format!("{key} = {marks}")));
        }
        let attempts = self.attempts_min.iter().map(|(verdict, least)| (verdict.word(), *least));
        let fates = self.fates_min.iter().map(|(fate, least)| (fate.word(), *least));
        for (key, least) in [
            ("attempts_min", attempts.collect::<Vec<_>>()),
            ("fates_min", fates.collect()),
            ("checks_min", self.checks_min.clone()),
        ] {
            let words: Vec<String> = least.iter().map(|(word, least)| format!("{word} = {least}")).collect();
            lines.extend((!words.is_empty()).then(|| format!("{key} = {{ {} }}", words.join(", "))));
        }
        if lines.is_empty() { Ok(()) } else { write!(f, "\n[expect]\n{}\n", lines.join("\n")) }
    }
}

/// Returns true if a user of the brokers would see a delivery or a post.
fn has_receiver(setup: &BrokerSetup) -> bool {
    let consumers = setup.fast + setup.slow + setup.vanishing + setup.workers;
    consumers > 0
        || setup.filter
        || setup.forward
        || setup.webhook
        || setup.customer
        || !setup.schedules.is_empty()
}

/// Looks up a coverage mark by its text.
fn mark(text: &Spanned<String>) -> Result<&'static str, Located> {
    AnyMark::named(text.get_ref()).map(AnyMark::text).ok_or_else(|| {
        let what = format!("there is no mark `{}`; `chronon-sim list` shows all marks", text.get_ref());
        Located::at(text.span(), what)
    })
}

fn invariant(name: &str) -> Result<&'static str, Located> {
    OF_THE_WORLD.iter().copied().find(|known| *known == name).ok_or_else(|| {
        Located::nowhere(format!("checks_min: {name:?} is not an end-to-end invariant, such as OneOwner"))
    })
}
