//! Checks commands, flags, their possible values, and environment variables.
//!
//! Help pages are read only to record a release. The tests of a release check that a spelling is
//! accepted. No probe gets as far as starting a node or opening a
//! connection.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use crate::common::folder::Folder;
use crate::interfaces::Lines;
use crate::programs::Programs;

/// The short help page of each command.
type Helps = BTreeMap<String, String>;

pub const TESTS: [(&str, fn()); 1] = [("help_pages_can_be_recorded", help_pages_can_be_recorded)];

/// Checks the help parser against this build, so that it works when this build is released.
fn help_pages_can_be_recorded() {
    let helps = helps(&Programs::current());
    for command in
        ["chronon publish", "chronon kv set", "chronon schedule pause", "chronon-sim bench checker"]
    {
        assert!(helps.contains_key(command), "`{command}` is not among {:?}", helps.keys());
    }
    let publish = &helps["chronon publish"];
    assert!(arguments(publish)[0].starts_with("<TOPIC>"), "{publish}");
    for flag in ["--cron ", "--file ", "--jitter ", "--server "] {
        assert!(options(publish).iter().any(|entry| entry.contains(flag)), "no {flag}in {publish}");
    }
}

/// Returns the lines, each `COMMAND` or `COMMAND --FLAG[=VALUE]`, that the parser accepts.
pub fn accepted(programs: &Programs, lines: &Lines) -> Lines {
    // One process takes the first value of every flag of a command, the next one the second value.
    let mut batches: BTreeMap<(&str, usize), Vec<&String>> = BTreeMap::new();
    let mut uses: BTreeMap<&str, usize> = BTreeMap::new();
    for line in lines {
        let (command, flag) = split(line);
        let count = uses.entry(line.split('=').next().unwrap()).or_default();
        *count += 1;
        // A short flag may be the same argument as a long one, and --version ends the parsing.
        let round = match flag {
            "--version" | "-V" => {
                batches.insert((line, 0), vec![line]);
                continue;
            }
            _ if flag.starts_with("--") || flag.is_empty() => 2 * *count,
            _ => 2 * *count + 1,
        };
        batches.entry((command, round)).or_default().push(line);
    }
    let mut accepted = Lines::new();
    for batch in batches.into_values() {
        let flags: Vec<&str> = batch.iter().map(|line| split(line).1).collect();
        let all_parse = parses(programs, &format!("{} {}", split(batch[0]).0, flags.join(" ")));
        accepted.extend(batch.into_iter().filter(|line| all_parse || parses(programs, line)).cloned());
    }
    accepted
}

/// Returns the lines, each `VARIABLE COMMAND`, whose command reacts to a bad value of the variable.
pub fn variables_read(programs: &Programs, lines: &Lines) -> Lines {
    let folder = Folder::new("compat-variables");
    let is_read = |line: &&String| {
        let (variable, command) = line.split_once(' ').unwrap();
        let without = programs.run(command, &folder);
        assert!(!without.status.success(), "`{command}` has to fail for lack of arguments");
        // A text value must be UTF-8, and a path cannot be empty.
        [&b"\xff"[..], b"", b"?"].into_iter().any(|value| {
            let mut with = programs.command(command);
            with.env(variable, OsStr::from_bytes(value)).current_dir(folder.path());
            with.output().unwrap().stderr != without.stderr
        })
    };
    lines.iter().filter(is_read).cloned().collect()
}

/// Walks the commands of both programs.
pub fn helps(programs: &Programs) -> Helps {
    let mut helps = Helps::new();
    let mut commands = vec!["chronon".to_owned(), "chronon-sim".to_owned()];
    while let Some(command) = commands.pop() {
        let output = programs.command(&format!("{command} -h")).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        let help = String::from_utf8(output.stdout).unwrap();
        for entry in subcommands(&help).iter().filter(|entry| !entry.starts_with("help ")) {
            commands.extend(entry.split(' ').next().map(|name| format!("{command} {name}")));
        }
        helps.insert(command, help);
    }
    helps
}

/// Lists each command, and each flag with its possible values or else with one value that it takes.
pub fn list(programs: &Programs, helps: &Helps) -> Lines {
    let mut lines = Lines::new();
    for (command, help) in helps {
        lines.insert(command.clone());
        for entry in arguments(help) {
            lines.extend(
                bracketed(&entry, "possible values").iter().map(|value| format!("{command} {value}")),
            );
        }
        for entry in options(help).iter().filter(|entry| !entry.starts_with("-h,")) {
            let flags: Vec<&str> = entry.split(' ').take_while(|word| word.starts_with('-')).collect();
            let takes_value = entry.split(' ').nth(flags.len()).is_some_and(|word| word.starts_with('<'));
            let values = bracketed(entry, "possible values");
            for flag in flags.iter().map(|flag| format!("{command} {}", flag.trim_end_matches(','))) {
                if !takes_value {
                    lines.insert(flag);
                } else if values.is_empty() {
                    let samples = bracketed(entry, "default").into_iter().chain(SAMPLE_VALUES);
                    let found =
                        samples.map(|value| format!("{flag}={value}")).find(|line| parses(programs, line));
                    lines
                        .insert(found.unwrap_or_else(|| panic!("add a value for `{flag}` to SAMPLE_VALUES")));
                } else {
                    lines.extend(values.iter().map(|value| format!("{flag}={value}")));
                }
            }
        }
    }
    assert_eq!(accepted(programs, &lines), lines, "a help page was misread");
    lines
}

pub fn list_variables(programs: &Programs, helps: &Helps) -> Lines {
    let named = |help: &str| -> Vec<String> {
        let entries = [arguments(help), options(help)].concat();
        let names = entries.iter().flat_map(|entry| bracketed(entry, "env"));
        names.map(|name| name.trim_end_matches('=').to_owned()).collect()
    };
    // No help page names these two.
    let mut lines =
        Lines::from(["CHRONON_LOG", "CHRONON_LOG_FORMAT"].map(|name| format!("{name} chronon serve")));
    for command in VARIABLE_PROBES {
        lines.extend(named(&helps[command]).iter().map(|name| format!("{name} {command}")));
    }
    for name in helps.values().flat_map(|help| named(help)) {
        let is_probed = lines.iter().any(|line| line.starts_with(&format!("{name} ")));
        assert!(is_probed, "add a command that reads {name} to VARIABLE_PROBES");
    }
    assert_eq!(variables_read(programs, &lines), lines, "a probe does not react to its variable");
    lines
}

/// Returns the subcommands of a help page. They may be grouped under any headings.
fn subcommands(help: &str) -> Vec<String> {
    let from_usage = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    let after_usage = from_usage.skip_while(|line| !line.is_empty());
    entries(after_usage.take_while(|line| !["Arguments:", "Options:"].contains(line)))
}

fn arguments(help: &str) -> Vec<String> {
    sections(help, |heading| heading == "Arguments:")
}

/// Returns the options of a help page, also those under headings such as `Import:`.
pub fn options(help: &str) -> Vec<String> {
    let mut entries = sections(help, |heading| heading.ends_with(':') && !heading.starts_with("Example"));
    entries.retain(|entry| entry.starts_with('-'));
    entries
}

/// Returns the entries under every heading that `is_wanted` accepts.
fn sections(help: &str, is_wanted: fn(&str) -> bool) -> Vec<String> {
    let sections = help.split("\n\n").filter_map(|paragraph| paragraph.split_once('\n'));
    let wanted = sections.filter(|(heading, _)| is_wanted(heading));
    entries(wanted.flat_map(|(_, body)| body.lines()))
}

/// Returns the indented entries among `lines`. An entry that wraps is joined into one line.
fn entries<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in lines.filter(|line| line.starts_with("  ")) {
        let words = line.split_whitespace().collect::<Vec<_>>().join(" ");
        match entries.last_mut() {
            Some(entry) if line.starts_with("       ") => *entry += &format!(" {words}"),
            _ => entries.push(words),
        }
    }
    entries
}

/// Returns the items of `[label: a, b]`.
fn bracketed<'a>(entry: &'a str, label: &str) -> Vec<&'a str> {
    let list = entry.split_once(&format!("[{label}: ")).and_then(|(_, rest)| rest.split_once(']'));
    list.map(|(list, _)| list.split(", ").collect()).unwrap_or_default()
}

/// The parser reads from left to right, so it reaches `--help` only past valid flags and values.
fn parses(programs: &Programs, line: &str) -> bool {
    programs.command(&format!("{line} --help")).output().unwrap().status.success()
}

fn split(line: &str) -> (&str, &str) {
    line.find(" -").map_or((line, ""), |at| (&line[..at], &line[at + 1..]))
}

/// Values to try on a flag that has no usable default.
const SAMPLE_VALUES: [&str; 17] = [
    "1",
    "1s",
    "2125-01-01T00:00:00Z",
    "a=b",
    "127.0.0.1:1",
    "0:bank",
    "4096:8",
    "1/2",
    "1:all:0",
    "1d",
    "1=a",
    "raft",
    "a",
    "1/s",
    "skip",
    "public",
    "1GiB",
];
/// Commands that lack a required argument, and together read every variable.
const VARIABLE_PROBES: [&str; 8] = [
    "chronon endpoint set",
    "chronon format",
    "chronon kv set",
    "chronon log verify",
    "chronon publish",
    "chronon serve",
    "chronon source redis",
    "chronon webhook",
];
