//! Scripts of command lines with their expected results, and the runner for them.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::wait::wait_for;

/// One command line. Spaces separate its words, and `{name}` stands for a variable.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub line: &'static str,
    expected: Expected,
    status: i32,
    is_long: bool,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    Answer { pointer: &'static str, text: &'static str },
    Variable { name: &'static str, pointer: &'static str },
    Plain { text: &'static str },
    Refusal { text: &'static str },
}

/// Expects a value at the JSON `pointer` in some line of JSON output, and `text` in text output.
/// Prefer a name from the command line as `text`, since wording changes. Empty `text` accepts any
/// output that is not blank.
pub const fn run(line: &'static str, pointer: &'static str, text: &'static str) -> Step {
    Step { line, expected: Expected::Answer { pointer, text }, status: 0, is_long: false }
}

/// Repeats `line` until its JSON output has a string at `pointer`, and stores that in a variable.
/// Such a step does not count as coverage, because it never runs with text output.
pub const fn set(name: &'static str, line: &'static str, pointer: &'static str) -> Step {
    Step { line, expected: Expected::Variable { name, pointer }, status: 0, is_long: false }
}

/// Expects `text` from a command that has no JSON form.
pub const fn plain(line: &'static str, text: &'static str) -> Step {
    Step { line, expected: Expected::Plain { text }, status: 0, is_long: false }
}

/// Expects exit `status` and an error that contains `text`.
pub const fn refused(line: &'static str, status: i32, text: &'static str) -> Step {
    Step { line, expected: Expected::Refusal { text }, status, is_long: false }
}

impl Step {
    /// Expects this exit status instead of 0.
    pub const fn exits(self, status: i32) -> Self {
        Self { status, ..self }
    }

    /// Runs the step only with `CHRONON_FULL=1`.
    pub const fn long(self) -> Self {
        Self { is_long: true, ..self }
    }

    pub fn covers_its_command(&self) -> bool {
        !matches!(self.expected, Expected::Variable { .. })
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Format {
    Text,
    Json,
}

/// A program under test.
pub trait Program {
    /// Returns the command that runs the program with these arguments and this output format.
    fn command(&self, arguments: &[String], format: Format) -> Command;

    /// Returns the part of a process's standard output that the program itself wrote.
    fn own_output<'a>(&self, stdout: &'a str) -> &'a str {
        stdout
    }
}

/// Runs steps in a working directory.
pub struct Runner<'a> {
    program: &'a dyn Program,
    dir: &'a Path,
    variables: Vec<(&'static str, String)>,
}

#[derive(Debug)]
pub struct Finished {
    pub status: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl<'a> Runner<'a> {
    pub fn new(program: &'a dyn Program, dir: &'a Path) -> Self {
        Self { program, dir, variables: Vec::new() }
    }

    pub fn define(&mut self, name: &'static str, value: String) {
        self.variables.retain(|(known, _)| *known != name);
        self.variables.push((name, value));
    }

    /// Runs the steps in order and panics at the first unexpected result.
    pub fn run(&mut self, steps: &[Step], format: Format) {
        let is_full = std::env::var_os("CHRONON_FULL").is_some_and(|value| value == "1");
        for step in steps.iter().filter(|step| is_full || !step.is_long) {
            let began = Instant::now();
            self.check(step, format);
            eprintln!("{:6.2} s  {}", began.elapsed().as_secs_f64(), step.line);
        }
    }

    fn check(&mut self, step: &Step, format: Format) {
        let line = step.line;
        match step.expected {
            Expected::Answer { pointer, .. } if format == Format::Json => {
                let done = self.finish(step, format);
                assert!(find(line, &done, pointer).is_some(), "`{line}` has no {pointer}: {done:#?}");
            }
            Expected::Answer { text, .. } | Expected::Plain { text } => {
                let done = self.finish(step, format);
                assert!(!done.stdout.trim().is_empty(), "`{line}` prints nothing: {done:#?}");
                assert!(done.stdout.contains(text), "`{line}` does not print `{text}`: {done:#?}");
            }
            Expected::Refusal { text } => {
                let done = self.finish(step, format);
                assert!(done.stderr.contains(text), "the error of `{line}` lacks `{text}`: {done:#?}");
            }
            Expected::Variable { name, pointer } => {
                let value = self.poll(step, pointer);
                self.define(name, value);
            }
        }
    }

    fn poll(&self, step: &Step, pointer: &str) -> String {
        wait_for(&format!("`{}` prints {pointer}", step.line), || {
            let done = self.finish(step, Format::Json);
            find(step.line, &done, pointer)?.as_str().map(str::to_owned)
        })
    }

    /// Runs a step and checks its exit status.
    fn finish(&self, step: &Step, format: Format) -> Finished {
        let deadline = if step.is_long { DEADLINE_LONG } else { DEADLINE };
        let done = self.execute(step.line, format, deadline);
        assert!(!done.stderr.contains("panicked at"), "`{}` panics: {done:#?}", step.line);
        assert_eq!(done.status, Some(step.status), "`{}` as {format:?}: {done:#?}", step.line);
        done
    }

    /// Runs a command line to its end, and kills it after `deadline`.
    pub fn execute(&self, line: &str, format: Format, deadline: Duration) -> Finished {
        let expand = |word: &str| {
            let variables = self.variables.iter();
            variables.fold(word.to_owned(), |word, (name, value)| word.replace(&format!("{{{name}}}"), value))
        };
        let arguments: Vec<String> = line.split_whitespace().map(expand).collect();
        // Files, unlike pipes, never block a child whose output nobody reads yet.
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| self.dir.join(name));
        let mut command = self.program.command(&arguments, format);
        command.current_dir(self.dir).stdin(Stdio::null());
        command.stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());
        let mut child = command.spawn().unwrap();
        let began = Instant::now();
        while child.try_wait().unwrap().is_none() && began.elapsed() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        let is_overdue = child.try_wait().unwrap().is_none();
        if is_overdue {
            child.kill().unwrap();
        }
        let status = child.wait().unwrap().code();
        let [stdout, stderr] = [stdout, stderr].map(|path| fs::read_to_string(path).unwrap());
        assert!(!is_overdue, "`{line}` did not end within {deadline:?}:\n{stdout}\n{stderr}");
        Finished { status, stdout: self.program.own_output(&stdout).to_owned(), stderr }
    }
}

/// Returns the first value other than null at `pointer`. Panics unless every line is JSON.
fn find(line: &str, done: &Finished, pointer: &str) -> Option<Value> {
    let parse = |text| {
        serde_json::from_str(text).unwrap_or_else(|error| panic!("`{line}` prints no JSON: {error}: {text}"))
    };
    let values: Vec<Value> = done.stdout.lines().map(parse).collect();
    values.iter().filter_map(|value| value.pointer(pointer)).find(|value| !value.is_null()).cloned()
}

/// The limit for one command, generous enough for a loaded machine.
pub const DEADLINE: Duration = Duration::from_secs(300);
const DEADLINE_LONG: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
