//! The script for `chronon-sim`.
//!
//! Cargo does not build another package's binary for these tests, so this test binary starts itself
//! and runs the simulator's command line in [`as_the_simulator`].

use std::ffi::OsString;
use std::fs;
use std::process::{Command, ExitCode};

use super::coverage::assert_complete;
use super::script::{Format, Program, Runner, Step, refused, run};
use crate::common::folder::Folder;

/// The steps depend on their order and on [`FILES`]. The default `bench` and a real mutant need a release
/// build, so they are steps of `./check --full`.
#[rustfmt::skip]
const STEPS: &[Step] = &[
    run("list", "/faults/0", "power_loss"),
    run("list --keys", "", "operations_min"),
    run("example", "/scenario", "view_change"),
    run("run holds.toml", "/trace", "a quiet second"),
    run("replay holds.toml --check-determinism --save saved.toml", "/trace", "a quiet second"),
    run("replay saved.toml --html run.html", "/trace", "a quiet second"),
    run("replay holds.toml --fork-at 10 --forks 2", "/type", ""),
    run("shrink fails.toml --out small.toml --jobs 1", "/file", "small.toml").exits(11),
    run("explain small.toml --jobs 1", "/story", "Heals").exits(11),
    run("exhaust --requests 1 --crashes 1 --jobs 1", "/states", "states"),
    run("check history.jsonl --model cas-register", "/verdict", "linearizable"),
    run("man pages", "/files/0", "chronon-sim.1"),

    // A run of `exec` starts its own executable for each node, which here is the test binary. So
    // sim/testbed/exec/tests/programs has the runs.
    run("exec init python", "/file", "node.py"),
    refused("exec -w echo", 2, "the program is missing"),
    refused("exec swarm -w echo", 2, "the program is missing"),
    refused("exec replay 1 -w echo", 2, "the program is missing"),
    refused("exec shrink 1 --out exec.toml -w echo", 2, "the program is missing"),
    refused("exec explain 1 -w echo", 2, "the program is missing"),
    refused("exec merge volume/lost+found", 2, "no results"),

    // `volume` is like the root of a fresh ext4 volume, and `merge volume/*` names its lost+found.
    refused("merge volume/lost+found", 2, "no results"),
    run("swarm --start 4 --seeds 1 --jobs 1 --out volume", "/trace", ""),
    run("merge volume volume/lost+found", "/covered/0", "results.jsonl"),

    run("bench --seconds 1", "/core_share_of_seeds", "steps").long(),
    // Without --row the bench starts its own executable for each row, which here is the test
    // binary.
    run("bench checker --histories 1 --row 0", "/linearizable", "cas-register"),

    // The only mutant of this tree has no `exhaust` key, so nothing is built or compared.
    run("mutants --root tree --exhaust", "/type", "0 of 0").exits(14),
];

const FILES: &[(&str, &str)] = &[
    ("holds.toml", "name = 'a quiet second'\nlength = '1s'\n[cluster]\nnodes = 3\n"),
    (
        "fails.toml",
        "name = 'too few operations'\nlength = '1s'\nheal = '2s'\noperations_min = 100000\n[cluster]\nnodes = 1\n",
    ),
    (
        "history.jsonl",
        "{\"process\":1,\"type\":\"invoke\",\"f\":\"write\",\"value\":1}\n\
         {\"process\":1,\"type\":\"ok\",\"f\":\"write\",\"value\":1}\n\
         {\"process\":1,\"type\":\"invoke\",\"f\":\"read\",\"value\":null}\n\
         {\"process\":1,\"type\":\"ok\",\"f\":\"read\",\"value\":1}\n",
    ),
    ("volume/lost+found/#12", ""),
    ("tree/src/core/lib.rs", "const QUORUM: u32 = 2;\n"),
    (
        "tree/sim/mutants/short.toml",
        "name = 'short'\nseen = 'nowhere'\nfault = 'none'\nwhat = 'The quorum is too small.'\n\
         [[edit]]\nfile = 'src/core/lib.rs'\nfind = '= 2'\nreplace = '= 1'\n",
    ),
];

#[test]
fn every_subcommand_has_a_test() {
    assert_complete(&Simulator, &Folder::new("smoke-sim-help"), STEPS, &[]);
}

#[test]
fn commands_answer_in_text() {
    run_steps(&Folder::new("smoke-sim-text"), Format::Text);
}

#[test]
fn commands_answer_in_json() {
    run_steps(&Folder::new("smoke-sim-json"), Format::Json);
}

fn run_steps(folder: &Folder, format: Format) {
    for (name, text) in FILES {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    Runner::new(&Simulator, folder.path()).run(STEPS, format);
}

/// Runs `chronon-sim`. Returns its exit status, its output and its error output.
pub fn run_simulator(arguments: &[&str]) -> (i32, String, String) {
    let arguments = Vec::from_iter(arguments.iter().map(ToString::to_string));
    let output = Simulator.command(&arguments, Format::Text).output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), Simulator.own_output(&stdout).to_owned(), stderr)
}

struct Simulator;

impl Program for Simulator {
    fn command(&self, arguments: &[String], format: Format) -> Command {
        let mut all = vec!["chronon-sim"];
        all.extend((format == Format::Json).then_some("--json"));
        all.extend(arguments.iter().map(String::as_str));
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--ignored", "--exact", "cli::smoke::simulator::as_the_simulator", "--nocapture"]);
        // With more threads the harness reports a slow test in the middle of the output.
        command.arg("--test-threads=1");
        command.env(ARGUMENTS, all.join("\n"));
        command
    }

    fn own_output<'a>(&self, stdout: &'a str) -> &'a str {
        stdout.split_once(MARKER).expect("the simulator has started").1
    }
}

#[test]
#[ignore = "not a test: the other tests of this module run it as `chronon-sim`"]
fn as_the_simulator() {
    let arguments = std::env::var(ARGUMENTS).expect("another test gives the arguments");
    print!("{MARKER}");
    let code = chronon_sim::cli::main_with(arguments.lines().map(OsString::from));
    let status = (0..=u8::MAX).find(|status| ExitCode::from(*status) == code).unwrap();
    std::process::exit(status.into());
}

/// The variable that carries the simulator's arguments, one a line.
const ARGUMENTS: &str = "CHRONON_SMOKE_SIMULATOR";
/// Separates the output of the test harness from that of the simulator.
const MARKER: &str = "-- chronon-sim --\n";
