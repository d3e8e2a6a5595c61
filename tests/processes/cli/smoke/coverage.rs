//! Compares a program's `--help` tree with the subcommands that tests run.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::script::{DEADLINE, Format, Program, Runner, Step};
use crate::common::folder::Folder;

/// A subcommand that another test runs, and that test as `folder::module::function` in this test
/// binary, or as `folder/file.py::function` under `tests/`.
pub type Elsewhere = (&'static str, &'static str);

/// Panics unless every subcommand has a step or a named test, and all of those name a subcommand.
pub fn assert_complete(program: &dyn Program, folder: &Folder, steps: &[Step], elsewhere: &[Elsewhere]) {
    let mut commands = BTreeSet::new();
    walk(&Runner::new(program, folder.path()), "", &mut commands);
    elsewhere.iter().for_each(|(_, test)| assert_exists(test));
    let lines = steps.iter().filter(|step| step.covers_its_command()).map(|step| step.line);
    let mut missing = commands.clone();
    for line in lines.chain(elsewhere.iter().map(|(command, _)| *command)) {
        let command = command_of(line, &commands);
        missing.remove(command.unwrap_or_else(|| panic!("`--help` lists no subcommand for `{line}`")));
    }
    assert!(missing.is_empty(), "add a step to tests/processes/cli/smoke/ for each of {missing:?}");
}

/// Collects the runnable subcommands at and below `path`.
fn walk(runner: &Runner<'_>, path: &str, commands: &mut BTreeSet<String>) {
    let done = runner.execute(&format!("{path} --help"), Format::Text, DEADLINE);
    assert!(done.status == Some(0) && done.stdout.contains("Usage:"), "`{path} --help`: {done:#?}");
    let children = subcommands(&done.stdout);
    // A usage line with `[COMMAND]` belongs to a command that also runs without a subcommand.
    let usage = done.stdout.lines().find(|line| line.starts_with("Usage:"));
    if children.is_empty() || usage.is_some_and(|usage| usage.contains("[COMMAND]")) {
        commands.insert(path.to_owned());
    }
    for child in children {
        walk(runner, format!("{path} {child}").trim_start(), commands);
    }
}

/// Returns the subcommands of a help page, without `help`. They are listed under one or more
/// headings, between the usage and the first of `Arguments:` and `Options:`.
fn subcommands(help: &str) -> Vec<&str> {
    let after_usage = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    let rows = after_usage.take_while(|line| !["Arguments:", "Options:"].contains(line));
    // A description that wraps continues with a deeper indent.
    let names = rows.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name)).collect()
}

/// Returns the longest of `commands` that `line` starts with.
fn command_of<'a>(line: &str, commands: &'a BTreeSet<String>) -> Option<&'a str> {
    let is_prefix = |command: &&String| format!("{line} ").starts_with(&format!("{command} "));
    commands.iter().filter(is_prefix).max_by_key(|command| command.len()).map(String::as_str)
}

fn assert_exists(test: &str) {
    let (module, function) = test.rsplit_once("::").unwrap();
    let (file, definition) = if module.ends_with(".py") {
        (module.to_owned(), format!("def {function}("))
    } else {
        (format!("processes/{}.rs", module.replace("::", "/")), format!("#[test]\nfn {function}("))
    };
    let source = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(file)).unwrap();
    assert!(source.contains(&definition), "there is no test {test}");
}

#[test]
fn wrapped_descriptions_and_options_are_not_subcommands() {
    let help = "Usage: x <COMMAND>\n\nCommands:\n  one   First\n        line\n  two\n  help  Help\n\n\
                Options:\n  -h  Help\n";
    assert_eq!(subcommands(help), ["one", "two"]);
}

#[test]
fn subcommands_are_found_under_every_heading_but_not_in_examples() {
    let help = "About\n\n  0  healthy\n\nUsage: x <COMMAND>\n       x --list\n\nEvents:\n  one  First\n\n\
                Webhooks and workers:\n  two  Second\n\nOptions:\n  -h  Help\n\nExamples:\n  x one\n";
    assert_eq!(subcommands(help), ["one", "two"]);
}

#[test]
fn a_step_covers_only_the_longest_command_that_it_starts_with() {
    let commands = BTreeSet::from(["bench", "bench checker", "run"].map(str::to_owned));
    assert_eq!(command_of("bench checker --row 0", &commands), Some("bench checker"));
    assert_eq!(command_of("bench --seconds 1", &commands), Some("bench"));
    assert_eq!(command_of("run-now x", &commands), None);
}
