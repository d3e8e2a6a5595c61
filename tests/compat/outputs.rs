//! Records the JSON keys and exit statuses of commands, and runs the commands that need no cluster.

use std::fs;
use std::process::Output;

use serde_json::Value;

use crate::common::folder::Folder;
use crate::interfaces::Lines;
use crate::programs::{Programs, Release, json_lines, stderr};

/// Lines such as `topic describe: .partitions[].ready` and `topic describe: exit 0`.
#[derive(Default)]
pub struct Shapes(pub Lines);

impl Shapes {
    /// Records the exit status and the keys of everything printed. Returns the last value.
    pub fn note(&mut self, label: &str, output: &Output) -> Value {
        eprint!("{}", stderr(output));
        self.0.insert(format!("{label}: exit {}", output.status.code().unwrap()));
        let mut values = json_lines(output);
        for value in &values {
            // The simulator prints several types of line.
            self.note_keys(&format!("{label}: {}", value["type"].as_str().unwrap_or_default()), value);
        }
        values.pop().unwrap_or_default()
    }

    pub fn note_keys(&mut self, path: &str, value: &Value) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.note_keys(&format!("{path}[]"), item)),
            Value::Object(fields) if !COUNTS.iter().any(|counts| path.ends_with(counts)) => {
                // Keys with spaces are coverage marks, which are data.
                for (key, value) in fields.iter().filter(|(key, _)| !key.contains(' ')) {
                    let path = format!("{path}.{key}");
                    self.note_keys(&path, value);
                    self.0.insert(path);
                }
            }
            _ => {}
        }
    }
}

pub fn of_simulator(programs: &Programs, releases: &[Release]) -> Lines {
    let folder = Folder::new("compat-simulator");
    let history = |read| {
        format!(
            "{{\"process\":1,\"type\":\"invoke\",\"f\":\"read\"}}\n\
             {{\"process\":1,\"type\":\"ok\",\"f\":\"read\",\"value\":{read}}}\n"
        )
    };
    for (name, text) in
        [("stalls.toml", STALLS), ("good.jsonl", &history("null")), ("bad.jsonl", &history("7"))]
    {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let commands = [
        "list",
        "list --keys",
        "run stalls.toml",
        "run missing.toml",
        "replay 5",
        "explain stalls.toml",
        "shrink stalls.toml --out shrunk.toml",
        "swarm --start 5 --seeds 1",
        "example",
        "exhaust --requests 1 --crashes 1",
        "check good.jsonl --model cas-register",
        "check bad.jsonl --model cas-register",
    ];
    let mut lines = shapes(programs, &folder, "chronon-sim --json", &commands);
    for release in releases {
        let merges = ["merge swarm/1", "merge swarm/failed --known sim/known.toml"];
        lines.extend(shapes(programs, &release.unpack("simulator", "keys"), "chronon-sim --json", &merges));
    }
    lines
}

pub fn of_benchmarks(programs: &Programs) -> Lines {
    let commands = [
        "bench cluster --seconds 1 --windows 1",
        "bench effects --seconds 1 --window 4",
        "bench failover --kills 1",
        "bench publish --seconds 1 --window 4 --batch 4 --batches 2",
        "bench snapshot --accounts 1000 --transfers 1000",
        "bench timers --timers 1000 --seconds 1 --rate 100 --burst 100 --publishes 10",
        "crash-test test --rounds 1 --disk sync",
    ];
    shapes(programs, &Folder::new("compat-bench"), "chronon -o json", &commands)
}

fn shapes(programs: &Programs, folder: &Folder, program: &str, commands: &[&str]) -> Lines {
    let mut shapes = Shapes::default();
    for command in commands {
        // The record of 0.3.0 lists the keys of `shrink` under the flag that it was run with.
        let label = command.replace("--out shrunk", "-o shrunk");
        shapes.note(&label, &programs.run(&format!("{program} {command}"), folder));
    }
    shapes.0
}

/// Objects whose keys depend on what happened in a simulated run.
const COUNTS: [&str; 7] =
    [".attempts", ".compared", ".compared_share", ".fates", ".spared", "summary.faults", "tally.faults"];

/// A scenario that fails because it leaves the cluster no time to recover.
const STALLS: &str = r#"
name = "no time to heal"
length = "20ms"
heal = "1ms"
cluster = { nodes = 1 }
group = [{ kind = "register" }]
"#;
