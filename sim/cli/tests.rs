//! Tests of argument parsing, help pages and man pages.

use std::ffi::OsString;
use std::path::Path;

use chronon_testbed::commands::{Selection, System};
use clap::Parser;
use clap::error::ErrorKind;

use super::subject::Subject;
use super::{
    Cli, Cluster, CustomCli, PROGRAM, RunCommand, SharedCommand, definition, man, standard, try_parse,
};
use crate::scenario::Scenario;
use crate::time::{MILLISECOND, SECOND, WorldTime};

fn refused(arguments: &[&str]) -> String {
    let all = ["chronon-sim"].iter().chain(arguments);
    match Cli::try_parse_from(all) {
        Ok(cli) => panic!("accepted: {cli:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn wrong_arguments_are_named_with_what_is_allowed() {
    let cases: [(&[&str], &str); 13] = [
        (&["swarm", "--consensus", "paxos"], "use vsr or raft"),
        (&["swarm", "--start", "0xzz"], "`0xzz` is not a seed"),
        (&["swarm", "--for", "10"], "`10` is not a span"),
        (&["swarm", "--shard", "3/2"], "`3/2` is not a shard"),
        (&["swarm", "--jobs", "0"], "1..=1024"),
        (&["swarm", "--seeds", "0"], "0 is not in 1.."),
        (&["swarm", "--resume"], "--out <DIR>"),
        (&["merge"], "<DIR>..."),
        (&["replay", "3", "--fork-at", "9"], "--branch <B>|--forks <K>"),
        (&["shrink", "3", "--fork-at", "9", "--out", "a.toml"], "--branch <B>"),
        (&["replay", "3", "--fork-at", "9", "--forks", "9", "--trace"], "cannot be used with"),
        (&["replay", "3", "--fork-at", "soon", "--forks", "2"], "a step is a number without a unit"),
        (&["run"], "<FILE|DIR>..."),
    ];
    for (arguments, expected) in cases {
        let error = refused(arguments);
        assert!(error.contains(expected), "{arguments:?} gives {error}");
    }
}

/// Selects the run of a `replay` command.
fn selection(line: &str) -> Result<Selection<impl System<Run = Subject> + use<>>, String> {
    let (cli, _) = parsed::<CustomCli>(line).expect(line);
    let SharedCommand::Runs(command) = cli.command else { panic!("a shared command") };
    let RunCommand::Replay { what, .. } = *command else { panic!("a replay") };
    what.select(Cluster { simulation: standard::simulation(), json: false })
}

#[test]
fn an_output_file_cannot_be_an_input_or_another_output() {
    let folder = tempfile::tempdir().expect("a folder");
    let read = crash_scenario(folder.path(), "a.toml", "");
    let [other_name, page] =
        ["./a.toml", "a.html"].map(|name| folder.path().join(name).display().to_string());
    let refused = |flags: String| status_of(&format!("replay {read} {flags}")).unwrap_err();
    assert!(refused(format!("--save {other_name}")).contains("this is the input file; choose another file"));
    assert!(refused(format!("--html {read}")).starts_with("--html "));
    assert!(refused(format!("--save {page} --html {page}")).contains("--save writes to the same file"));
    assert!(refused(format!("--html {page}/below.html")).starts_with("--html "));
    assert!(!Path::new(&page).exists());
}

#[test]
fn replay_takes_a_seed_or_a_file_and_says_what_it_could_not_read() {
    let replayed = |what| selection(&format!("chronon-sim replay {what}")).map(|selection| selection.run);
    assert_eq!(replayed("0x11").expect("a seed").config.seed, 17);
    let error = replayed("17x").expect_err("no seed and no file");
    assert!(error.contains("`17x` is not a seed") && error.contains("no such file"), "{error}");
    let error = replayed("no/such.toml").expect_err("no such file");
    assert!(error.starts_with("no/such.toml: "), "{error}");
}

/// Parses a command line that starts with the program's name.
fn parsed<C: Parser>(line: &str) -> Result<(C, bool), clap::Error> {
    let command = line.split_once(" > ").map_or(line, |(command, _)| command);
    let words = shlex::split(command).expect("shell words");
    try_parse(definition::<C>(PROGRAM), words.into_iter().map(OsString::from).collect())
}

/// Returns `prefix` and the command line of every visible command below it.
fn commands(command: &clap::Command, prefix: &str) -> Vec<String> {
    let below = command
        .get_subcommands()
        .filter(|child| !child.is_hide_set())
        .flat_map(|child| commands(child, &format!("{prefix} {}", child.get_name())));
    std::iter::once(prefix.to_owned()).chain(below).collect()
}

fn check_help<C: Parser>() {
    let help = |line: &str| match parsed::<C>(line) {
        Err(error) if error.kind() == ErrorKind::DisplayHelp => error.to_string(),
        _ => panic!("`{line}` prints no help"),
    };
    let root = definition::<C>(PROGRAM);
    let overview = help("chronon-sim -h");
    for name in root.get_subcommands().map(clap::Command::get_name) {
        assert!(overview.contains(&format!("\n  {name} ")), "{name} is under no heading:\n{overview}");
    }
    for command in commands(&root, PROGRAM) {
        for page in ["-h", "--help"].map(|flag| help(&format!("{command} {flag}"))) {
            assert_eq!(page.lines().find(|line| line.chars().count() > 100), None, "{command}");
            let (_, examples) = page.split_once("\nExamples:\n").unwrap_or_else(|| panic!("{page}"));
            // In a narrow terminal a comment wraps, so select the commands by their first word.
            let examples: Vec<&str> =
                examples.lines().map(str::trim).filter(|line| line.starts_with(PROGRAM)).collect();
            assert!(!examples.is_empty(), "{command} has no example");
            for example in examples {
                assert!(example.starts_with(&command), "`{example}` is no example of {command}");
                if let Err(error) = parsed::<C>(example) {
                    assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{example}: {error}");
                }
            }
        }
    }
    root.debug_assert();
}

#[test]
fn every_help_page_fits_100_columns_and_ends_with_examples_that_parse() {
    check_help::<Cli>();
    check_help::<CustomCli>();
}

#[test]
fn every_spelling_selects_the_format_before_and_after_the_command() {
    let is_json = |line: String| parsed::<Cli>(&line).unwrap_or_else(|error| panic!("{line}: {error}")).1;
    for command in ["swarm", "bench checker", "shrink 1 --out a.toml"] {
        for (option, json) in
            [("", false), ("-o text", false), ("-o json", true), ("--output json", true), ("--json", true)]
        {
            assert_eq!(is_json(format!("chronon-sim {option} {command}")), json, "{option} {command}");
            assert_eq!(is_json(format!("chronon-sim {command} {option}")), json, "{command} {option}");
        }
        let error = parsed::<Cli>(&format!("chronon-sim --json {command} -o text")).expect_err("two formats");
        assert!(error.to_string().contains("both text and json"), "{error}");
    }
}

#[test]
fn man_writes_one_page_per_command() {
    let folder = tempfile::tempdir().expect("a folder");
    let dir = folder.path().join("man1");
    let root = definition::<Cli>(PROGRAM);
    let commands = commands(&root, PROGRAM);
    assert_eq!(man::run(root.clone(), &dir, true), Ok(0));
    assert_eq!(std::fs::read_dir(&dir).expect("the pages").count(), commands.len());
    for command in commands {
        let page = std::fs::read_to_string(dir.join(command.replace(' ', "-") + ".1")).expect(&command);
        assert!(page.contains("Examples:") && !page.contains('\u{1b}'), "{page}");
    }
    let error = man::run(root, &dir.join("chronon-sim.1"), true).expect_err("not a directory");
    assert!(error.starts_with("cannot write man pages into"), "{error}");
}

#[test]
fn the_replay_command_of_a_swarm_with_a_profile_repeats_its_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().to_str().expect("a plain path");
    let simulation = standard::simulation();
    let seed =
        (1..).find(|seed| simulation.config_of_seed(*seed).nodes.len() == 1).expect("a seed").to_string();
    let swarm = |profile| {
        let words = [
            "sim",
            "swarm",
            "--start",
            &seed,
            "--seeds",
            "1",
            "--resume",
            "--out",
            out,
            "--profile",
            profile,
        ];
        super::run_one(
            &simulation,
            &REPLAYER,
            CustomCli::try_parse_from(words).expect("a swarm").command,
            false,
        )
    };
    assert_eq!(swarm("cron"), Ok(0));
    assert!(swarm("kafka").is_err_and(|error| error.contains("--profile cron, not")));
    let past = crate::search::swarm::read(folder.path()).expect("results").expect("a header");
    let [record] = &past.records[..] else { panic!("one run") };
    assert!(record.replay.ends_with(" --trace --profile cron"), "{}", record.replay);

    let subject = selection(&record.replay).expect("a seed").run;
    assert_eq!(simulation.run(subject.config, None).hash.to_string(), record.trace);
}

#[test]
fn a_swarm_keeps_its_search_in_results_and_replay_commands() {
    let folder = tempfile::tempdir().expect("a folder");
    let swarm = |more: &[&str]| {
        let out = folder.path().to_str().expect("a plain path");
        let words = ["sim", "swarm", "--seeds", "1", "--resume", "--out", out];
        let cli = CustomCli::try_parse_from(words.iter().chain(more)).expect("a swarm");
        super::run_one(&standard::simulation(), &REPLAYER, cli.command, false)
    };
    assert_eq!(swarm(&["--search", "state-machines"]), Ok(0));
    assert_eq!(swarm(&[]), Ok(0));
    assert!(
        swarm(&["--search", "drills"]).is_err_and(|error| error.contains("--search state-machines, not"))
    );
    let past = crate::search::swarm::read(folder.path()).expect("results").expect("a header");
    let [record] = &past.records[..] else { panic!("one run") };
    assert!(record.replay.ends_with("replay 1 --trace --search state-machines"), "{}", record.replay);
    assert!(record.compared.iter().any(|(invariant, count)| invariant == "RowsLeave" && count > 0));
}

#[test]
fn a_resumed_swarm_keeps_its_protocol_in_results_and_replay_commands() {
    let folder = tempfile::tempdir().expect("a folder");
    let swarm = |more: &[&str]| {
        let out = folder.path().to_str().expect("a plain path");
        let words =
            ["sim", "swarm", "--search=consensus", "--start", "10", "--seeds", "1", "--resume", "--out", out];
        let cli = CustomCli::try_parse_from(words.iter().chain(more)).expect("a swarm");
        super::run_one(&standard::simulation(), &REPLAYER, cli.command, false)
    };
    assert_eq!(swarm(&["--consensus", "raft"]), Ok(0));
    assert_eq!(swarm(&[]), Ok(0));
    assert!(
        swarm(&["--consensus", "vsr"])
            .is_err_and(|error| error.contains("--consensus raft --search consensus, not"))
    );
    let past = crate::search::swarm::read(folder.path()).expect("results").expect("a header");
    let [record] = &past.records[..] else { panic!("one run") };
    assert!(
        record.replay.ends_with("replay 10 --trace --consensus raft --search consensus"),
        "{}",
        record.replay
    );
    assert!(record.compared.iter().any(|(invariant, count)| invariant == "OwnTermCommit" && count > 0));
}

#[test]
fn a_swarm_runs_a_scenario_under_each_seed_and_its_replay_commands_repeat_the_runs() {
    let folder = tempfile::tempdir().expect("a folder");
    let [file, out, other] =
        ["a b.toml", "out", "other"].map(|name| folder.path().join(name).display().to_string());
    let scenario =
        "name = \"a\"\nlength = \"1s\"\ncluster = { nodes = 1 }\ngroup = [{ kind = \"register\" }]\n";
    std::fs::write(&file, format!("{scenario}expect = {{ crashes_min = 1 }}")).expect("a file");
    let simulation = standard::simulation();
    let run = |line: String| {
        let (cli, _) = parsed::<CustomCli>(&format!("chronon-sim {line}")).expect(&line);
        super::run_one(&simulation, &REPLAYER, cli.command, false)
    };
    assert_eq!(run(format!("swarm '{file}' --start 7 --seeds 2 --jobs 1 --out {out}")), Ok(14));
    let records = crate::search::swarm::read(out.as_ref()).expect("results").expect("a header").records;
    assert_eq!(records.iter().map(|record| record.seed).collect::<Vec<_>>(), [7, 8]);
    assert_ne!(records[0].trace, records[1].trace);
    for record in records {
        let setup = selection(&record.replay).expect("a scenario").run.config;
        assert_eq!(simulation.run(setup, None).hash.to_string(), record.trace);
    }
    std::fs::write(&file, scenario).expect("a file");
    for changed in [format!("'{file}'"), String::new()] {
        let resumed = run(format!("swarm {changed} --resume --out {out}"));
        assert!(resumed.is_err_and(|error| error.contains("needs that file, unchanged")));
    }
    // Equal seeds of different scenarios are different runs.
    assert_eq!(run(format!("swarm '{file}' --start 7 --seeds 2 --out {other}")), Ok(0));
    let merged = crate::search::swarm::merge(&[out, other]).expect("two swarms");
    assert_eq!((merged.merge.verdicts.runs(), merged.merge.verdicts.exit_code()), (4, 14));
    assert!(
        run("replay 5 --seed 6".to_owned()).is_err_and(|error| error.contains("only applies to a scenario"))
    );
}

fn status_of(line: &str) -> Result<u8, String> {
    let (cli, _) = parsed::<CustomCli>(&format!("chronon-sim {line}")).expect(line);
    super::run_one(&standard::simulation(), &REPLAYER, cli.command, false)
}

/// Writes a scenario with a crash and a harmless clock jump into `folder`, and returns its path.
fn crash_scenario(folder: &Path, name: &str, expect: &str) -> String {
    let path = folder.join(name);
    let text = format!(
        "name = 'a'\nlength = '1s'\ncluster = {{ nodes = 1 }}\ngroup = [{{ kind = 'register' }}]\n\
         clients = {{ count = 1, think = '10ms' }}\nexpect = {{ {expect} }}\nfault = [\n\
         {{ clock_jump = {{ at = '100ms', node = 1, by = '1ms' }} }},\n\
         {{ crash = {{ at = '200ms', node = 1, down = '790ms' }} }}]"
    );
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

#[test]
fn shrink_keeps_a_missed_expectation_and_the_workload_of_a_missed_minimum() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().join("small.toml");
    let simulation = standard::simulation();
    let shrunk = |expect: &str, key: &str| {
        let file = crash_scenario(folder.path(), "a.toml", expect);
        assert_eq!(status_of(&format!("shrink {file} --out {} --jobs 1", out.display())), Ok(14));
        let scenario = Scenario::load(&out, simulation.kinds()).expect("a scenario");
        let report = scenario.judge(simulation.run(scenario.run_config(), None));
        assert_eq!(report.cause.expect("a missed expectation").site(), key);
        scenario.run_config()
    };
    assert_eq!(shrunk("disk_bytes_max = 1", "disk_bytes_max").plan.len(), 0);
    let config = shrunk("committed_min = 15", "committed_min");
    assert_eq!(config.plan.iter().map(|fault| fault.what.word()).collect::<Vec<_>>(), ["crash"]);
    assert_eq!((config.faults_ns, config.clients.think_ns), (SECOND, 10 * MILLISECOND));
}

#[test]
fn run_has_the_same_status_on_several_threads() {
    let folder = tempfile::tempdir().expect("a folder");
    let passes = crash_scenario(folder.path(), "a.toml", "");
    let fails = crash_scenario(folder.path(), "b.toml", "crashes_min = 2");
    assert_eq!(status_of(&format!("run {passes} {passes} --jobs 3")), Ok(0));
    assert_eq!(status_of(&format!("run {passes} {fails} {passes} --jobs 3")), Ok(14));
}

#[test]
fn junit_tells_what_a_run_was_excused_from() {
    let folder = tempfile::tempdir().expect("a folder");
    let [out, known, junit] =
        ["out", "known", "junit"].map(|name| folder.path().join(name).display().to_string());
    let report = || std::fs::read_to_string(&junit).expect("a report");
    let file = crash_scenario(folder.path(), "a.toml", "crashes_min = 2");
    assert_eq!(status_of(&format!("run {file} --junit {junit}")), Ok(14));
    assert!(report().contains("<system-out>1 crashes where"), "{}", report());

    assert_eq!(status_of(&format!("swarm {file} --seeds 1 --out {out}")), Ok(14));
    std::fs::write(&known, "[[failure]]\nkind = 'unexpected'\nsite = 'crashes_min'\nreason = 'planted'")
        .expect("a file");
    let merge = format!("merge {out} --known {known} --junit {junit}");
    assert_eq!(status_of(&merge), Ok(0));
    assert!(report().contains("<skipped") && !report().contains("<failure"), "{}", report());
    assert_eq!(status_of(&format!("{merge} --all-marks")), Ok(14));
    assert!(report().contains("never reached"), "{}", report());
}

#[test]
fn a_fork_at_a_time_starts_at_the_last_step_before_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = crash_scenario(folder.path(), "a.toml", "");
    let simulation = standard::simulation();
    let subject =
        selection(&format!("chronon-sim replay {file} --fork-at 200ms --forks 2")).expect("a scenario");
    let mut world = simulation.new_world(subject.run.config, false).expect("a world");
    world.run_until(WorldTime::from_nanos(200 * MILLISECOND));
    assert_eq!(subject.fork_step, Some(world.steps()));
    assert_eq!(status_of(&format!("replay {file} --fork-at 200ms --forks 2 --jobs 1")), Ok(0));
    let late = status_of(&format!("replay {file} --fork-at 1h --forks 2"));
    assert!(late.is_err_and(|error| error.contains("choose an earlier time")));
}

const REPLAYER: super::Replayer<'_, standard::Standard> =
    super::Replayer { application: standard::Standard, is_custom: false, version: "test" };
