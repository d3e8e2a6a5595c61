//! The command `shrink`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use chronon_text::escape_line;
use clap::Args;
use serde_json::{Value, json};

use super::selection::{RunArgs, Selection, write};
use super::system::{ShrinkLimits, Shrunk, System};
use crate::terminal::progress::Progress;
use crate::terminal::{interrupt, jobs};
use crate::units::{parse_span, plural};

#[derive(Debug, Args)]
pub struct ShrinkOptions {
    /// The scenario file to write.
    #[arg(long, value_name = "OUT.toml")]
    out: PathBuf,
    /// Stop after this time and write the smallest run found so far.
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span, default_value = "1m")]
    time: u64,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

impl ShrinkOptions {
    pub(super) fn run<S: System<Choices: Args>>(
        &self,
        system: S,
        what: &RunArgs<S::Choices>,
    ) -> Result<u8, String> {
        what.check_outputs::<S>(&[("--out", Some(&self.out))])?;
        let stop = interrupt::flag()?;
        let Selection { system, run, .. } = what.select(system)?;
        let name = S::name(&run);
        let limits =
            ShrinkLimits { jobs: jobs(self.jobs), time: Duration::from_nanos(self.time), stop: &stop };
        let began = Instant::now();
        let mut progress = Progress::new("smaller runs", None);
        let shrunk = system.shrink(&run, limits, &mut |size, tried| {
            progress.advance(format!("{size}, {tried} runs tried"));
        });
        progress.finish();
        let Some(shrunk) = shrunk? else {
            eprintln!("interrupted before {name} failed; no file was written");
            return Ok(interrupt::INTERRUPTED);
        };
        write("--out", &self.out, &(heading(name, &shrunk) + &shrunk.scenario))?;

        let file = self.out.to_string_lossy();
        let secs = began.elapsed().as_secs_f64();
        let Shrunk { before, after, failure, .. } = &shrunk;
        if system.is_json() {
            println!("{}", to_json(name, &file, secs, &shrunk));
            return Ok(failure.exit);
        }
        println!("{name}: {before}");
        println!(
            "{file}: {after}, in {secs:.1} s and {}\n  {}",
            plural(shrunk.tried, "run"),
            failure.headline
        );
        if !shrunk.finished {
            println!("  stopped before all reductions were tried; shrink {file} again to continue");
        }
        println!("  replay: {}", system.command("replay", &file));
        println!("  explain: {}", system.command("explain", &file));
        shrunk.remark.iter().for_each(|remark| println!("  {remark}"));
        Ok(failure.exit)
    }
}

/// Returns the comment that describes the failure of a shrunk scenario.
fn heading(name: &str, Shrunk { before, failure, .. }: &Shrunk) -> String {
    let mut lines = vec![format!("Failed at {}", failure.headline)];
    lines.extend(failure.promise.map(|promise| format!("The invariant: {promise}.")));
    lines.push(format!("Shrunk from {name}, which has {before}."));
    lines.iter().map(|line| format!("# {}\n", escape_line(line))).collect()
}

fn to_json(name: &str, file: &str, secs: f64, shrunk: &Shrunk) -> Value {
    let mut line = json!({
        "type": "shrink",
        "name": name,
        "exit": shrunk.failure.exit,
        "kind": shrunk.failure.kind,
        "cause": shrunk.failure.what,
        "runs": shrunk.tried,
        "wall_secs": secs,
        "finished": shrunk.finished,
        "file": file,
    });
    for ((before, noun), (after, _)) in shrunk.before.counts.iter().zip(&shrunk.after.counts) {
        line[format!("{noun}s")] = json!({ "before": before, "after": after });
    }
    for (key, value) in &shrunk.extra {
        line[key] = value.clone();
    }
    line
}
