//! The flags that describe the program and its runs.

use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{ValueEnum, value_parser};

use super::cluster::{Cluster, Node};
use super::detect::detect;
use super::program::{Mode, Program};
use super::workload::Workload;
use crate::checker::anomalies::Consistency;
use crate::process::{Liveness, Settings, Testbed, USUAL_FAULTS};
use crate::time::{MICROSECOND, MILLISECOND, SECOND};
use crate::units::{parse_span, show_span};

#[derive(Debug, Default, Eq, PartialEq, clap::Args)]
pub(super) struct Options {
    /// The requests that clients send. Every run needs one.
    #[arg(long, short, global = true, value_name = "NAME")]
    workload: Option<Workload>,
    /// The control of time [default: the first mode in which the program starts].
    #[arg(long, global = true)]
    mode: Option<Mode>,
    /// The number of nodes in a seed's cluster, from 1 to 9 [default: 3].
    #[arg(long, global = true, value_name = "N", value_parser = value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// The faults that seeds draw from, with commas between them [default: all but corrupt if
    /// stepped; otherwise pause, partition, cut, delay and loss].
    #[arg(long, global = true, value_name = "KINDS", value_delimiter = ',',
          value_parser = PossibleValuesParser::new(fault_words()).map(fault_word))]
    faults: Vec<&'static str>,
    /// The length of a seed's fault phase, and the time to recover after it. A client waits a tenth
    /// of this for its reply [default: 10s].
    #[arg(long, global = true, value_name = "SPAN", value_parser = span_from::<SECOND>)]
    length: Option<u64>,
    /// The approximate number of requests of a seed, up to 9,000 [default: 40, 150 or 400].
    #[arg(long, global = true, value_name = "N", value_parser = value_parser!(u16).range(..=9000))]
    requests: Option<u16>,
    /// The level that txn-list-append must meet [default: strict-serializable].
    #[arg(long, global = true, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// The real time after which a start or a step counts as a hang [default: 10s].
    #[arg(long, global = true, value_name = "SPAN", value_parser = span_from::<MILLISECOND>)]
    step_timeout: Option<u64>,
    /// The resolution of a preloaded program's timers [default: 10ms].
    #[arg(long, global = true, value_name = "SPAN", value_parser = span_from::<MICROSECOND>)]
    tick: Option<u64>,
    /// Print the nodes' standard error.
    #[arg(long, global = true)]
    stderr: bool,
}

impl Options {
    /// Returns the simulator for the program `words`, and its mode.
    pub(super) fn testbed(&self, words: &[String]) -> Result<(Testbed, Mode), String> {
        let Some(workload) = self.workload else {
            let names: Vec<String> = Workload::value_variants().iter().copied().map(word_of).collect();
            return Err(format!("--workload is missing; choose one of {}", names.join(", ")));
        };
        if self.consistency.is_some() && workload != Workload::TxnListAppend {
            return Err("--consistency applies only to --workload txn-list-append; remove it".to_owned());
        }
        let nodes = self.nodes.unwrap_or(3);
        let program = Arc::new(self.program(words, nodes)?);
        let mode = program.mode;

        let mut settings = Settings::of::<Node>();
        settings.nodes = vec![nodes];
        settings.faults = self.faults(mode)?;
        settings.length = self.length.map_or(settings.length, Duration::from_nanos);
        settings.requests = self.requests.map_or(settings.requests, |count| vec![count.into()]);
        settings.call = Arc::new(move |id, draw| Some(workload.draw(id, draw)));
        settings.final_call = workload.final_call();
        settings.check = Some(workload.check(self.consistency.unwrap_or(Consistency::StrictSerializable)));
        settings.liveness = Liveness::EveryNodeAnswers;
        settings.is_repeatable = mode != Mode::RealTime;
        settings.new_host = Some(Arc::new(move || Box::new(Cluster::new(Arc::clone(&program), workload))));
        let testbed = Testbed::with_settings::<Node>(settings).map_err(|error| error.to_string())?;
        Ok((testbed, mode))
    }

    /// Returns the flags that a printed command needs, each after a space.
    pub(super) fn flags(&self, mode: Mode) -> String {
        let flags = [
            ("workload", self.workload.map(word_of)),
            ("mode", Some(word_of(mode))),
            ("consistency", self.consistency.map(word_of)),
            ("step-timeout", self.step_timeout.map(show_span)),
            ("tick", self.tick.map(show_span)),
        ];
        let flags = flags.into_iter().chain(self.flags_of_seeds());
        flags.filter_map(|(name, value)| Some(format!(" --{name} {}", value?))).collect()
    }

    /// Returns the flags that shape the scenario of a seed. The values of a scenario file override them.
    pub(super) fn flags_of_seeds(&self) -> [(&'static str, Option<String>); 4] {
        [
            ("nodes", self.nodes.map(|count| count.to_string())),
            ("faults", (!self.faults.is_empty()).then(|| self.faults.join(","))),
            ("length", self.length.map(show_span)),
            ("requests", self.requests.map(|count| count.to_string())),
        ]
    }

    fn program(&self, words: &[String], nodes: u64) -> Result<Program, String> {
        if words.is_empty() {
            return Err("the program is missing; put it last, as in `-- python3 node.py`".to_owned());
        }
        let program = Program {
            words: words.to_vec(),
            simulator: std::env::current_exe()
                .map_err(|error| format!("cannot find this executable: {error}"))?,
            mode: Mode::Stepped,
            library: None,
            step_timeout: Duration::from_nanos(self.step_timeout.unwrap_or(10 * SECOND)),
            tick: Duration::from_nanos(self.tick.unwrap_or(10 * MILLISECOND)),
            shows_stderr: self.stderr,
        };
        let mode = match self.mode {
            Some(mode) => mode,
            None => detect(&program, nodes, self.step_timeout.map(Duration::from_nanos))?,
        };
        if self.tick.is_some() && mode != Mode::Preloaded {
            return Err(format!("--tick has no effect in the {} mode; remove it", mode.name()));
        }
        program.in_mode(mode)
    }

    fn faults(&self, mode: Mode) -> Result<Vec<&'static str>, String> {
        match &self.faults[..] {
            [] if mode == Mode::Stepped => Ok(USUAL_FAULTS.to_vec()),
            // A program written for Maelstrom has no disk, and expects no message twice.
            [] => Ok(vec!["pause", "partition", "cut", "delay", "loss"]),
            [NO_FAULTS] => Ok(Vec::new()),
            faults if faults.contains(&NO_FAULTS) => {
                Err("--faults has `none` beside a fault; choose one".to_owned())
            }
            faults if mode == Mode::RealTime && faults.contains(&"clock_jump") => {
                Err("--faults: the real clock cannot jump; remove clock_jump".to_owned())
            }
            faults => Ok(fault_words().filter(|word| faults.contains(word)).collect()),
        }
    }
}

fn fault_words() -> impl Iterator<Item = &'static str> {
    USUAL_FAULTS.iter().copied().chain(["corrupt", NO_FAULTS])
}

fn fault_word(text: String) -> &'static str {
    fault_words().find(|word| *word == text).expect("the parser has checked the word")
}

fn span_from<const MIN_NS: u64>(text: &str) -> Result<u64, String> {
    match parse_span(text)? {
        ns if (MIN_NS..=3600 * SECOND).contains(&ns) => Ok(ns),
        _ => Err(format!("expected a span from {} to 1h", show_span(MIN_NS))),
    }
}

fn word_of(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is skipped").get_name().to_owned()
}

const NO_FAULTS: &str = "none";
