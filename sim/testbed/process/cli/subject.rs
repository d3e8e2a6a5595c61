//! The arguments that select a run, and the printing of its verdict.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use crate::process::scenario::{FILE_BYTES_MAX, Scenario};
use crate::process::testbed::Testbed;
use crate::process::verdict::Report;
use crate::terminal::print;
use crate::units::{as_file, parse_seed, plural, quoted};

/// Changes to every scenario of a command.
#[derive(Debug, Args)]
pub(super) struct Overrides {
    /// Turn this option of the process on. May be repeated.
    #[arg(long, value_name = "OPTION")]
    with: Vec<String>,
    /// Turn this option of the process off. May be repeated.
    #[arg(long, value_name = "OPTION")]
    without: Vec<String>,
    /// Do not check this invariant of the process. May be repeated.
    #[arg(long, value_name = "INVARIANT")]
    ignore: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct SubjectArgs {
    /// A seed, in decimal or 0x hex, or a scenario file.
    #[arg(value_name = "SEED|FILE")]
    subject: PathBuf,
    #[command(flatten)]
    overrides: Overrides,
}

/// The context of one command.
pub(super) struct Session<'a> {
    pub(super) testbed: Testbed,
    pub(super) program: &'a str,
    /// The overrides, as the flags that a printed command needs.
    pub(super) flags: String,
    pub(super) json: bool,
}

/// A selected run.
pub(super) struct Subject {
    pub(super) name: String,
    /// The command that repeats the run.
    pub(super) replay: String,
    pub(super) scenario: Scenario,
}

impl Session<'_> {
    pub(super) fn with(mut self, overrides: &Overrides) -> Result<Self, String> {
        for (flag, names) in
            [("with", &overrides.with), ("without", &overrides.without), ("ignore", &overrides.ignore)]
        {
            for name in names {
                let testbed = match flag {
                    "ignore" => self.testbed.ignoring(name),
                    _ => self.testbed.with_option(name, flag == "with"),
                };
                self.testbed = testbed.map_err(|error| format!("--{flag}: {error}"))?;
                self.flags += &format!(" --{flag} {}", quoted(name));
            }
        }
        Ok(self)
    }

    /// Applies the overrides, and draws or reads the scenario.
    pub(super) fn select(self, args: &SubjectArgs) -> Result<(Self, Subject), String> {
        let session = self.with(&args.overrides)?;
        let word = args.subject.to_string_lossy();
        let subject = match parse_seed(&word) {
            Ok(seed) => session.seed(seed)?,
            Err(_) => {
                let text = read(&args.subject)
                    .map_err(|error| format!("{word} is no seed and no readable file: {error}"))?;
                let scenario = session.testbed.parse(&text).map_err(|error| format!("{word}: {error}"))?;
                let name = chronon_text::escape_line(&word).into_owned();
                Subject { name, replay: session.command("replay", &word) + &session.flags, scenario }
            }
        };
        Ok((session, subject))
    }

    pub(super) fn seed(&self, seed: u64) -> Result<Subject, String> {
        let scenario = self.testbed.draw(seed).map_err(|error| error.to_string())?;
        let replay = self.command("replay", &seed.to_string()) + &self.flags;
        Ok(Subject { name: format!("seed {seed}"), replay, scenario })
    }

    pub(super) fn command(&self, command: &str, subject: &str) -> String {
        format!("{} {command} {}", self.program, quoted(&as_file(subject)))
    }
}

impl SubjectArgs {
    /// Checks that no output file is the scenario file or another output.
    pub(super) fn check_outputs(&self, outputs: &[(&str, Option<&Path>)]) -> Result<(), String> {
        let resolved = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
        let mut taken = vec![resolved(&self.subject).filter(|path| path.exists())];
        for (flag, path) in outputs.iter().filter_map(|(flag, path)| Some((flag, (*path)?))) {
            if resolved(path).is_some() && taken.contains(&resolved(path)) {
                return Err(format!(
                    "{flag} {}: the command already uses this file; choose another",
                    path.display()
                ));
            }
            taken.push(resolved(path));
        }
        Ok(())
    }
}

impl Subject {
    /// Describes the verdict, and the failure if there is one.
    pub(super) fn verdict(&self, report: &Report) -> String {
        let head = format!(
            "{}: {}, {:.1} s simulated, {}, {} answered, trace {:08x}",
            self.name,
            self.scenario.size(),
            report.end_ns() as f64 / 1e9,
            plural(report.steps.len(), "step"),
            report.answered,
            report.hash() >> 32,
        );
        let Some(failure) = &report.failure else { return format!("held {head}") };
        let promise =
            failure.promise.map_or_else(String::new, |promise| format!("  the invariant: {promise}\n"));
        format!("FAILED {head}\n  {failure}\n{promise}{}  replay: {}", failure.diagram, self.replay)
    }

    pub(super) fn to_json(&self, report: &Report) -> Value {
        let failure = report.failure.as_ref();
        json!({
            "type": "run",
            "name": self.name,
            "seed": self.scenario.seed.to_string(),
            "exit": report.exit_code(),
            "kind": failure.map(|failure| failure.kind),
            "node": failure.and_then(|failure| failure.node),
            "cause": failure.map(|failure| &failure.what),
            "promise": failure.and_then(|failure| failure.promise),
            "simulated_ns": report.end_ns(),
            "steps": report.steps.len(),
            "answered": report.answered,
            "trace": format!("{:016x}", report.hash()),
            "replay": self.replay,
        })
    }
}

/// Prints a line, with its control characters escaped.
pub(super) fn say(text: impl std::fmt::Display) {
    print::line(&mut std::io::stdout(), format_args!("{text}"));
}

/// Reads at most one byte more than a scenario may have.
fn read(path: &Path) -> std::io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
    Ok(text)
}
