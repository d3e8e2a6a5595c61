//! The command `replay`.

use std::io::{BufWriter, Write};
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::selection::{RunArgs, Selection, write};
use super::system::{Replay, System};
use crate::exit::{ALL_HELD, NOT_DETERMINISTIC};
use crate::search::forks::print_forks;
use crate::search::swarm::RunRecord;
use crate::terminal::{jobs, print};

#[derive(Debug, Args)]
pub struct ReplayOptions {
    /// Run branches 1 to K from the fork point, and count their failures by cause.
    #[arg(long, value_name = "K", requires = "fork_at", group = "ways")]
    #[arg(conflicts_with_all = ["trace", "check_determinism", "save", "html"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    forks: Option<u64>,
    /// Print the trace, one line per step.
    #[arg(long)]
    pub trace: bool,
    /// Run twice and report the first difference.
    #[arg(long)]
    check_determinism: bool,
    /// Write the run to an editable scenario file first.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Write an HTML report with the nodes, faults, messages and failure of the run.
    ///
    /// The report is one self-contained file that opens at the failure. It has at most the last
    /// 200,000 steps.
    #[arg(long, value_name = "OUT.html")]
    pub html: Option<PathBuf>,
    /// Number of threads for --forks and --html [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

impl ReplayOptions {
    pub(super) fn run<S: System<Choices: Args>>(
        &self,
        system: S,
        what: &RunArgs<S::Choices>,
    ) -> Result<u8, String> {
        if self.check_determinism {
            system.require_repeatable("--check-determinism")?;
        }
        let Selection { system, run, fork_step } = what.select(system)?;
        let json = system.is_json();
        let jobs = jobs(self.jobs);
        if let Some(count) = self.forks {
            let step = fork_step.expect("--forks requires --fork-at");
            return Ok(print_forks(S::name(&run), step, &system.forks(&run, step, count, jobs)?, json));
        }
        what.check_outputs::<S>(&[("--save", self.save.as_deref()), ("--html", self.html.as_deref())])?;
        if let Some(path) = &self.save {
            write("--save", path, &S::to_toml(&run))?;
        }

        let mut out = BufWriter::new(std::io::stdout());
        let mut tell = |line: &str| match json {
            true => print::line(&mut out, format_args!("{}", json!({ "type": "step", "text": line }))),
            false => print::line(&mut out, format_args!("{line}")),
        };
        let trace = self.trace.then_some::<&mut dyn FnMut(&str)>(&mut tell);
        let replay = Replay { trace, twice: self.check_determinism, has_page: self.html.is_some(), jobs };
        let (record, page) = system.replay(&run, replay);
        print::exit_on_error(out.flush());
        if let Some(path) = &self.html {
            write("--html", path, &page.expect("the page was asked for"))?;
        }

        system.print(&record);
        let exit = record.failed().map_or(ALL_HELD, |failed| failed.key.exit);
        if json {
            return Ok(exit);
        }
        if self.check_determinism && exit != NOT_DETERMINISTIC {
            println!("  deterministic: two runs produced identical traces");
        }
        if let Some(path) = &self.html {
            println!("  HTML report: {}", path.display());
        }
        Ok(exit)
    }
}
