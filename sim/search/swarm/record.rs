//! The stored result of one run, which is one line of JSON.

use std::sync::OnceLock;
use std::time::Duration;

use chronon_core::types::Protocol;
use chronon_testbed::search::swarm::{Failed, RunRecord};
use serde::{Deserialize, Serialize};

use crate::config::{Focus, Search};
use crate::faults::plan::kind::STAGED_WORDS;
use crate::oracle::Counts;
use crate::record::marks::MarkCounts;
use crate::record::tally::Tally;
use crate::record::usage::Usage;
use crate::run::{ALL_HELD, Cause, CauseKey, Future, Report, Unmet};
use crate::search::consensus_text;
use crate::search::results_file::{LineError, read_json};
use crate::units::{as_file, plural, quoted};

/// The result of a run, as written to results files and JSON output.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    #[serde(rename = "type")]
    line: LineOfRun,
    /// The name of the scenario, or `None` for a seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The seed.
    pub seed: u64,
    /// The protocol that was selected for all groups, as by `--consensus`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "consensus_text")]
    pub consensus: Option<Protocol>,
    /// The search of a seed in a swarm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) search: Option<Search>,
    /// The exit status for this run alone.
    pub exit: u8,
    /// The kind of failure: see [`Cause::word`].
    pub kind: Option<String>,
    /// The place that detected the failure. Failures with equal kind and site count as one bug.
    pub site: Option<String>,
    /// The failure message.
    pub cause: Option<String>,
    /// The hash of the trace, in hex.
    pub trace: String,
    /// Number of node steps.
    pub steps: u64,
    /// Simulated time at the end.
    pub simulated_ns: u64,
    /// Wall-clock duration.
    pub wall_us: u64,
    /// The processor time of a seed in a swarm, with its repetition and its forks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cpu_us: Option<u64>,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of groups.
    pub groups: u64,
    /// The stall that the run ended in, which is allowed because the run exceeds its fault budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<String>,
    /// The faults of a scenario that did not run as written, with the reasons. A seed routinely
    /// draws faults over its budget, so those are only counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deviations: Vec<String>,
    /// The changes of a scenario that were due but had no effect, with the reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub idle_changes: Vec<String>,
    /// The expectations that the run missed, and that do not apply under its protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) waived: Vec<String>,
    /// The run's counters.
    pub tally: Tally,
    /// Number of oracle comparisons, by invariant.
    pub compared: Counts,
    /// Hit counts of the coverage marks.
    pub marks: MarkCounts,
    #[serde(default)]
    pub(crate) usage: Usage,
    /// The command that replays the run.
    pub replay: String,
}

/// The tag that distinguishes a result line from the header line.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
enum LineOfRun {
    #[serde(rename = "run")]
    Run,
}

impl Record {
    /// Builds the record of a seed's run.
    pub fn of_seed(report: &Report) -> Self {
        Self::new(report, &report.seed.to_string())
    }

    /// Builds the record of a scenario's run.
    pub fn of_scenario(report: &Report, name: &str, file: &str) -> Self {
        let deviations = report.deviations.iter().map(ToString::to_string).collect();
        let idle_changes = report.idle_changes.iter().map(ToString::to_string).collect();
        Self { name: Some(name.to_owned()), deviations, idle_changes, ..Self::new(report, &as_file(file)) }
    }

    /// Notes the protocol that was selected for the run, also in the replay command.
    #[must_use]
    pub fn under(self, consensus: Option<Protocol>) -> Self {
        Self { consensus, replay: self.replay + &consensus_text::option(consensus), ..self }
    }

    /// Notes the expectations that the run missed, but did not have to meet.
    pub(crate) fn waiving(self, unmet: &[Unmet]) -> Self {
        let text = |unmet: &Unmet| {
            format!("{}; [expect] applies to this run only with `consensus = \"both\"`", unmet.what)
        };
        Self { waived: unmet.iter().map(text).collect(), ..self }
    }

    /// Describes the staged faults that were spared, by kind.
    pub(crate) fn spared_staged(&self) -> impl Iterator<Item = String> {
        STAGED_WORDS.iter().filter_map(|(word, _)| {
            let faults = plural(self.tally.spared.get(*word)?, "fault");
            Some(format!("{word}: spared {faults}, whose moment did not come or whose target was down"))
        })
    }

    /// Notes the options that have narrowed the seed in the replay command.
    pub(crate) fn with_focus(self, focus: Focus) -> Self {
        Self { replay: format!("{}{focus}", self.replay), ..self }
    }

    pub(crate) fn of_search(self, search: Option<Search>) -> Self {
        Self { search, ..self }
    }

    /// Returns the processor time of the run. A replay has one thread, so its wall time stands for that.
    pub(crate) fn processor_us(&self) -> u64 {
        self.cpu_us.unwrap_or(self.wall_us)
    }

    /// Notes in the replay command that the run's seed replaced that of its scenario.
    pub(crate) fn reseeded(self) -> Self {
        Self { replay: format!("{} --seed {}", self.replay, self.seed), ..self }
    }

    fn new(report: &Report, what: &str) -> Self {
        let key = report.cause.as_ref().map(Cause::key);
        let (kind, site) = key.map(|key| (key.kind, key.site)).unzip();
        let mut compared = report.counts.clone();
        let usage = std::mem::take(&mut compared.usage);
        Self {
            line: LineOfRun::Run,
            name: None,
            seed: report.seed,
            consensus: None,
            search: None,
            exit: report.exit_code(),
            kind,
            site,
            cause: report.cause.as_ref().map(ToString::to_string),
            trace: report.hash.to_string(),
            steps: report.steps,
            simulated_ns: report.simulated.as_nanos(),
            wall_us: u64::try_from(report.wall.as_micros()).unwrap_or(u64::MAX),
            cpu_us: None,
            nodes: report.nodes,
            groups: report.groups as u64,
            stall: report.stall.clone(),
            deviations: Vec::new(),
            idle_changes: Vec::new(),
            waived: Vec::new(),
            tally: report.tally.clone(),
            compared,
            usage,
            marks: report.marks.clone(),
            replay: replay_of(what, report),
        }
    }

    /// Returns the key that groups failures of one bug, or `None` if the run passed.
    pub fn key(&self) -> Option<CauseKey> {
        let kind = self.kind.clone()?;
        let site = self.site.clone()?;
        Some(CauseKey { exit: self.exit, kind, site })
    }

    /// Returns the record as a JSON line, without the newline.
    pub fn to_line(&self) -> String {
        self.json_line()
    }

    /// Parses a line that [`Self::to_line`] wrote.
    ///
    /// # Errors
    /// [`LineError`] if the line is invalid.
    pub fn read(line: &[u8]) -> Result<Self, LineError> {
        let record: Self = read_json(line)?;
        let told = [&record.kind, &record.site, &record.cause].map(Option::is_some);
        if told != [record.exit != ALL_HELD; 3] {
            let what = format!(
                "invalid result with exit {}: a failure needs kind, site and cause, and a passing run \
                 has none of them",
                record.exit
            );
            return Err((1, what));
        }
        Ok(record)
    }
}

impl RunRecord for Record {
    fn seed(&self) -> u64 {
        self.seed
    }

    fn title(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("seed {}", self.seed))
            + &consensus_text::option(self.consensus)
    }

    fn trace(&self) -> Option<&str> {
        Some(&self.trace)
    }

    fn wall(&self) -> Duration {
        Duration::from_micros(self.wall_us)
    }

    fn failed(&self) -> Option<Failed> {
        Some(Failed {
            key: self.key()?,
            cause: self.cause.clone().unwrap_or_default(),
            replay: self.replay.clone(),
            verdict: None,
        })
    }

    fn notes(&self) -> Vec<String> {
        // A seed routinely draws faults that cannot strike.
        if self.name.is_none() {
            return Vec::new();
        }
        let listed = self.waived.iter().chain(&self.deviations).chain(&self.idle_changes);
        listed.cloned().chain(self.spared_staged()).collect()
    }

    fn replay_twice(&self, options: &str) -> String {
        match self.replay.rsplit_once(" --trace").filter(|_| self.name.is_some()) {
            Some((command, options)) => format!("{command} --check-determinism{options}"),
            None => format!("{} replay {} --check-determinism{options}", program(), self.seed),
        }
    }
}

fn replay_of(what: &str, report: &Report) -> String {
    let how = match (&report.cause, report.future) {
        (Some(Cause::NotDeterministic { .. }), _) => "--check-determinism".to_owned(),
        (_, Some(Future { step, branch })) => format!("--fork-at {step} --branch {branch} --trace"),
        _ => "--trace".to_owned(),
    };
    format!("{} replay {} {how}", program(), quoted(what))
}

/// Returns the command that starts this program.
pub(crate) fn program() -> &'static str {
    PROGRAM.get().copied().unwrap_or("chronon-sim")
}

/// Returns true if this process simulates a custom application. Its reports leave out the coverage
/// marks, which describe Chronon's own code.
pub(crate) fn is_custom() -> bool {
    PROGRAM.get().is_some()
}

/// The command of a custom application, for replay lines. Set once, before any run.
pub(crate) static PROGRAM: OnceLock<&str> = OnceLock::new();

#[cfg(test)]
mod tests {

    use super::Record;
    use crate::run::Cause;
    use crate::standard;

    #[test]
    fn a_line_that_is_written_is_read_back() {
        let simulation = standard::simulation();
        let mut config = simulation.config_of_seed(3);
        config.steps_max = 2_000;
        let report = simulation.run(config, None);
        assert!(report.cause.is_some(), "out of steps");
        for record in [
            Record::of_seed(&report),
            Record::of_scenario(&report, "two \"words\"\n", "a b.toml"),
            Record::of_seed(&crate::run::Report { cause: None, ..report.clone() }),
            Record::of_seed(&crate::run::Report { cause: Some(Cause::ComparedNothing), ..report }),
        ] {
            let line = record.to_line();
            assert!(!line.contains('\n'), "{line}");
            assert_eq!(Record::read(line.as_bytes()), Ok(record));
        }
    }

    #[test]
    fn a_line_with_a_mistake_is_refused_with_its_column() {
        let simulation = standard::simulation();
        let mut config = simulation.config_of_seed(3);
        config.steps_max = 100;
        let line = Record::of_seed(&simulation.run(config, None)).to_line();
        let refused = |from: &str, to: &str| {
            let changed = line.replacen(from, to, 1);
            assert_ne!(changed, line);
            Record::read(changed.as_bytes()).expect_err(to)
        };
        assert_eq!(refused("\"seed\":3", "\"seed\":\"x\"").1, "invalid type: string \"x\", expected u64");
        let (column, what) = refused("\"seed\"", "\"sed\"");
        assert!(column > 10 && what.starts_with("unknown field `sed`, expected one of"), "{column}: {what}");
        assert!(refused("\"run\"", "\"walk\"").1.contains("unknown variant `walk`, expected `run`"));
        assert!(refused("\"exit\":15", "\"exit\":0").1.contains("a failure needs kind"));
        let (column, what) = Record::read(&line.as_bytes()[..line.len() - 1]).expect_err("cut off");
        assert_eq!((column, what.as_str()), (line.len() - 1, "EOF while parsing an object"));
    }
}
