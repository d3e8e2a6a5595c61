//! The layout of `--help`: its width, the headings of the command list, and the examples.

use clap::Command;

/// Adds the grouped command list and the examples. `program` is the name that starts the program.
pub(super) fn decorate(root: Command, program: &str) -> Command {
    let commands = command_list(&root);
    add_examples(root, "", program).max_term_width(WIDTH_MAX).before_help(commands).help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{before-help}}{}\n{{options}}{{after-help}}",
        heading("Options:")
    ))
}

/// Lists the subcommands under their headings, which clap cannot do.
fn command_list(root: &Command) -> String {
    let literal = *root.get_styles().get_literal();
    let groups = GROUPS.iter().filter_map(|(title, names)| {
        let rows: Vec<String> = names
            .iter()
            .filter_map(|name| Some((name, root.find_subcommand(name)?.get_about()?)))
            .map(|(name, about)| format!("  {literal}{name:<9}{literal:#}{about}"))
            .collect();
        (!rows.is_empty()).then(|| format!("{}\n{}", heading(&format!("{title}:")), rows.join("\n")))
    });
    groups.collect::<Vec<_>>().join("\n\n")
}

fn add_examples(command: Command, path: &str, program: &str) -> Command {
    let mut examples = heading("Examples:");
    for (_, purpose, arguments) in EXAMPLES.iter().filter(|(of, ..)| *of == path) {
        examples += &format!("\n  # {purpose}\n  {program} {arguments}");
    }
    let long = command.get_after_long_help().map(|text| format!("{text}\n\n{examples}"));
    let command = match long {
        Some(long) => command.after_long_help(long),
        None => command,
    };
    command.after_help(examples).mut_subcommands(|child| {
        let path = format!("{path} {}", child.get_name());
        add_examples(child, path.trim_start(), program)
    })
}

fn heading(text: &str) -> String {
    let style = anstyle::Style::new().bold().underline();
    format!("{style}{text}{style:#}")
}

const WIDTH_MAX: usize = 100;

const GROUPS: [(&str, &[&str]); 5] = [
    ("Find failures", &["swarm", "run", "exhaust", "merge"]),
    ("Debug a failure", &["replay", "shrink", "explain", "example"]),
    ("Check other systems", &["exec", "check"]),
    ("Test the simulator", &["mutants", "bench"]),
    ("Reference", &["list", "man"]),
];

/// The command, the purpose and the arguments of each example.
const EXAMPLES: &[(&str, &str, &str)] = &[
    ("", "Run 100 seeds with random faults", "swarm"),
    ("", "Reduce a failing seed to a small scenario file", "shrink 4711 --out small.toml"),
    ("", "Show the help of one command", "help replay"),
    ("swarm", "Run seeds 1 to 20 and print all statistics", "swarm --seeds 20 --verbose"),
    ("swarm", "Test only consensus and storage", "swarm --search consensus"),
    ("swarm", "Run for 10 minutes, continuing earlier results", "swarm --for 10m --out results --resume"),
    ("swarm", "Run the second of eight shards", "swarm --seeds 10000 --shard 2/8 --out results-2"),
    ("swarm", "Run one scenario under seeds 1 to 50", "swarm mine.toml --seeds 50"),
    ("run", "Run every scenario in a directory", "run scenarios"),
    ("run", "Run one scenario and print JSON", "run small.toml -o json"),
    ("exhaust", "Try every crash of a single node", "exhaust"),
    ("exhaust", "Corrupt each part of each disk in turn", "exhaust --nodes 3 --crashes 1 --corruption"),
    ("exhaust", "Try every crash in a scenario after its first 3 seconds", "exhaust small.toml --from 3s"),
    ("merge", "Combine two shards", "merge results-1 results-2"),
    ("merge", "Fail only on new failures", "merge results-1 results-2 --known known.toml"),
    ("replay", "Print every step of seed 4711", "replay 4711 --trace"),
    ("replay", "Write an HTML report of a scenario", "replay small.toml --html run.html"),
    ("replay", "Count the failures in 50 forks from step 9000", "replay 4711 --fork-at 9000 --forks 50"),
    ("shrink", "Shrink a failing seed for at most 5 minutes", "shrink 4711 --out small.toml --for 5m"),
    ("explain", "Explain a scenario that `shrink` wrote", "explain small.toml"),
    ("example", "Save the scenario, whose first lines say what to try", "example > bad-timeout.toml"),
    ("exec", "Write a Python library and an example node", "exec init python"),
    ("exec", "Test a key-value store", "exec --workload lin-kv -- python3 node.py"),
    ("exec init", "Write a Python library and an example node", "exec init python"),
    ("exec swarm", "Run 20 seeds", "exec swarm --seeds 20 -w lin-kv -- python3 node.py"),
    ("exec replay", "Draw seed 1", "exec replay 1 --html run.html -w lin-kv -- python3 node.py"),
    ("exec shrink", "Shrink a failing seed", "exec shrink 1 --out small.toml -w lin-kv -- python3 node.py"),
    ("exec explain", "Explain a shrunk scenario", "exec explain small.toml -w lin-kv -- python3 node.py"),
    ("exec merge", "Combine two shards", "exec merge results-1 results-2"),
    ("check", "Check a history of reads, writes and compare-and-sets", "check h.jsonl --model cas-register"),
    ("check", "Check Maelstrom's lin-kv workload", "check store/latest/history.edn --model cas-register"),
    (
        "check",
        "Check transactions and draw their anomalies",
        "check h.edn --model list-append --consistency serializable --html cycles.html",
    ),
    ("mutants", "Test every mutant, from the root of the repository", "mutants"),
    ("mutants", "Try at most 50 seeds per mutant and keep the verdicts", "mutants --seeds 50 --out verdicts"),
    ("bench", "Take a quick measurement", "bench --seconds 10"),
    ("bench checker", "Measure the checker on queue histories", "bench checker --model queue"),
    ("list", "List faults, oracles, coverage marks and scenarios", "list"),
    ("list", "List the keys of scenario files", "list --keys"),
    ("list", "Print the schema of scenario files", "list --schema"),
    ("man", "Install the man pages for the current user", "man ~/.local/share/man/man1"),
];
