//! `chronon-sim replay --html`: writes the HTML report of a run.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use chronon_core::kernel::ChrApplication;

use super::print_record;
use super::subject::Subject;
use crate::report::explain::find_no_return;
use crate::report::html::watch_run;
use crate::run::Simulation;
use crate::workload::Workload;

/// Replays `subject`, writes its report to `path`, and returns the exit status of the run.
pub(super) fn replay<A, W>(
    simulation: &Simulation<A, W>,
    subject: Subject,
    path: &Path,
    jobs: usize,
    json: bool,
) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let unwritable = |error: std::io::Error| format!("--html {}: {error}", path.display());
    // Open the file first, so that a bad path fails before the run.
    let mut file =
        OpenOptions::new().create(true).write(true).truncate(true).open(path).map_err(unwritable)?;
    let (report, picture) = watch_run(simulation, subject.config.clone());
    let report = subject.judge(report);
    let record = subject.record(&report);
    let no_return = find_no_return(simulation, &subject.config, &report, jobs);
    let page = picture.page(&subject.name, &record.replay, &report, no_return.as_ref());
    file.write_all(page.as_bytes()).map_err(unwritable)?;
    print_record(&record, json);
    if !json {
        println!("  HTML report: {}", path.display());
    }
    Ok(record.exit)
}
