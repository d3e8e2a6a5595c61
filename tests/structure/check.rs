//! Tests of `./check` itself: its verdicts, its counts, and the workflows that run it in parts.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use crate::sources::root;

/// A table of steps with every kind of result, for the real runner.
const SCRIPT: &str = r#"
set -euo pipefail
STEPS='
counted  check  one  -       passes
absent   check  one  -       cannot run
broken   check  two  -       fails halfway
blocked  check  one  broken  never starts
'
step_counted() {
  printf '%s\n' 'Summary [ 1.2s] 4 tests run: 4 passed (1 slow), 2 skipped' 'Ran 5 tests in 1s' 'OK (skipped=2)' \
    '10 passed, 1 skipped in 1.20s' 'ℹ pass 20' 'test result: ok. 100 passed; 0 failed; 1 ignored; 0 measured'
}
step_absent() { skip "no such tool"; }
step_broken() { false; true; }
step_blocked() { true; }
source .ci/runner.sh
run_steps "$@"
"#;

/// Returns the exit code and the output.
fn run(steps: &[&str]) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().expect("a folder");
    symlink(root().join(".ci"), folder.path().join(".ci")).expect("a link");
    let mut bash = Command::new("bash");
    let output =
        bash.args(["-c", SCRIPT, "check"]).args(steps).current_dir(&folder).output().expect("bash runs");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn what_cannot_run_counts_as_skipped() {
    let (code, output) = run(&["counted", "absent"]);
    assert_eq!(code, Some(0), "{output}");
    assert!(output.contains("skipped: no such tool"), "{output}");
    assert!(output.ends_with("tests: 137 passed, 0 failed, 7 skipped\n"), "{output}");
}

#[test]
fn a_failed_or_unknown_step_fails_the_check() {
    let (code, output) = run(&["blocked"]);
    assert_eq!(code, Some(1), "{output}");
    assert!(output.ends_with("tests: 0 passed, 1 failed, 1 skipped\n"), "{output}");
    assert_eq!(run(&["counted", "misspelt"]), (Some(2), String::new()));
}

#[test]
fn the_workflows_run_every_step() {
    let read = |path: &str| fs::read_to_string(root().join(path)).expect("the file exists");
    let table = read("check");
    for (scope, workflow) in [("check", "check.yml"), ("full", "nightly.yml")] {
        let jobs = read(&format!(".github/workflows/{workflow}"));
        let lists = jobs.lines().filter_map(|line| line.split_once(", steps: "));
        let named: Vec<&str> = lists.flat_map(|(_, list)| list.split(' ')).collect();
        let rows = table.lines().filter(|line| line.split_whitespace().nth(1) == Some(scope));
        let steps: Vec<&str> = rows.filter_map(|row| row.split(' ').next()).collect();
        assert!(!steps.is_empty(), "./check has no step of scope {scope}");
        for step in steps {
            assert!(named.contains(&step), "no job of {workflow} runs the step {step}");
        }
    }
}

/// Cargo runs the tests of an example only if the manifest asks for it.
#[test]
fn the_tests_of_every_example_run() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("the manifest exists");
    for entry in fs::read_dir(root().join("examples")).expect("the folder exists") {
        let entry = entry.expect("an example");
        let has_tests = fs::read_to_string(entry.path()).expect("its source").contains("#[cfg(test)]");
        let setting = format!("examples/{}\"\ntest = true", entry.file_name().display());
        assert!(!has_tests || manifest.contains(&setting), "Cargo.toml lacks: {setting}");
    }
}
