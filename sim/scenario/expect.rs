//! The `[expect]` table of a scenario: conditions that a run must meet in addition to the
//! invariants.

use chronon_core::types::Protocol;
use chronon_testbed::dialect::{self, Form, Table, flag, text, word};
use serde_json::json;

use super::aliases::RENAMED;
use super::forms::{large_count, span};
use super::strikes::never_struck;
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
    pub all_faults: Option<bool>,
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

impl Default for Expect {
    fn default() -> Self {
        Self {
            all_faults: None,
            committed_min: 1,
            latency_ns_max: None,
            unavailable_ns_max: None,
            deliveries_min: 0,
            deliveries_max: u64::MAX,
            view_changes_min: 0,
            view_changes_max: u64::MAX,
            crashes_min: 0,
            repeated_min: 0,
            corruptions_min: 0,
            halts_min: 0,
            disk_bytes_max: u64::MAX,
            entry_commands_min: 0,
            stall: false,
            marks: Vec::new(),
            never: Vec::new(),
            attempts_min: Vec::new(),
            fates_min: Vec::new(),
            checks_min: Vec::new(),
        }
    }
}

pub(super) fn table(file: &mut Table<'_>, expect: &mut Expect, is_beyond_budget: bool) {
    file.table("expect", "conditions that the run must meet in addition to the invariants", |table| {
        keys(table, expect);
        if expect.stall && !is_beyond_budget {
            let what = "stall = true requires `beyond_budget = true`; within the fault budget a stall is always a failure";
            table.refuse("stall", what);
        }
        let Expect { view_changes_min: least, view_changes_max: most, .. } = expect;
        if most < least {
            let what = format!("view_changes_max is {most}, but must be at least view_changes_min, which is {least}");
            table.refuse("view_changes_max", what);
        }
    });
}

fn keys(table: &mut Table<'_>, expect: &mut Expect) {
    table
        .key("all_faults", flag().optional(), &mut expect.all_faults, "each fault must strike at least once")
        .usually("true, unless the seed is in quotes as in a saved file");
    for (name, least, meaning) in [
        ("committed_min", &mut expect.committed_min, "minimum acknowledged operations"),
        (
            "deliveries_min",
            &mut expect.deliveries_min,
            "minimum deliveries and webhook posts to the users of brokers",
        ),
        (
            "view_changes_min",
            &mut expect.view_changes_min,
            "minimum elections; membership changes do not count",
        ),
        ("crashes_min", &mut expect.crashes_min, "minimum process crashes"),
        ("repeated_min", &mut expect.repeated_min, "minimum operations that are sent again and answered"),
        ("corruptions_min", &mut expect.corruptions_min, "minimum disk corruptions"),
        ("halts_min", &mut expect.halts_min, "minimum nodes that halt after data loss"),
        ("entry_commands_min", &mut expect.entry_commands_min, "minimum commands in the largest log entry"),
    ] {
        table.key(name, large_count(), least, meaning);
    }
    for (name, most, meaning) in [
        ("deliveries_max", &mut expect.deliveries_max, "maximum deliveries and webhook posts"),
        ("view_changes_max", &mut expect.view_changes_max, "maximum elections"),
        ("disk_bytes_max", &mut expect.disk_bytes_max, "no node's data directory may grow beyond this size"),
    ] {
        table.key(name, large_count().or(u64::MAX), most, meaning).usually("no limit");
    }
    for (name, most, meaning) in [
        (
            "latency_max",
            &mut expect.latency_ns_max,
            "maximum time from a client's first attempt until its reply",
        ),
        (
            "unavailable_max",
            &mut expect.unavailable_ns_max,
            "maximum time in which a group answers no waiting client",
        ),
    ] {
        table.key(name, span().optional(), most, meaning).usually("no limit");
    }
    table.key(
        "stall",
        flag(),
        &mut expect.stall,
        "the cluster must end without progress; requires `beyond_budget`",
    );
    table.key(
        "marks",
        marks(),
        &mut expect.marks,
        "coverage marks that some node must reach; see `chronon-sim list`",
    );
    table.key("never", marks(), &mut expect.never, "coverage marks that no node may reach");
    let verdicts = word("outcome", Verdict::WORDS).counts("{ refused = 1 }");
    table.key("attempts_min", verdicts, &mut expect.attempts_min, "minimum side-effect attempts, by outcome");
    let fates = word("outcome", EventFate::WORDS).counts("{ duplicate = 1 }");
    table.key("fates_min", fates, &mut expect.fates_min, "minimum events and deliveries, by outcome");
    let invariants = word("end-to-end invariant", OF_THE_WORLD.iter().map(|name| (*name, *name)));
    table.key(
        "checks_min",
        invariants.counts("{ OneOwner = 1 }"),
        &mut expect.checks_min,
        "minimum checks of each",
    );
}

fn marks<'a>() -> Form<'a, Vec<&'static str>> {
    let read = |text: String| {
        let mark = AnyMark::named(&text).map(AnyMark::text);
        mark.ok_or_else(|| format!("there is no mark `{text}`; `chronon-sim list` shows all marks"))
    };
    let schema = json!({ "type": "string", "examples": Vec::from_iter(AnyMark::all().map(AnyMark::text)) });
    text().map(read, |mark| (*mark).to_owned()).with_schema(schema).list("[text]")
}

impl Expect {
    /// Returns the table as it follows a saved run, or nothing if all values are defaults.
    pub(super) fn text(&self) -> String {
        let describe = |mut expect| dialect::describe(RENAMED, |file| table(file, &mut expect, true));
        describe(self.clone()).text(&describe(Self::default()))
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
        let missed = if self.all_faults == Some(true) { never_struck(config, report) } else { Vec::new() };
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
