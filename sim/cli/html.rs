//! `chronon-sim replay --html`.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use chronon_core::kernel::ChrApplication;

use super::subject::Subject;
use super::tell_record;
use crate::report::explain::point_of_no_return;
use crate::report::html::watch;
use crate::run::Simulation;
use crate::workload::Workload;

/// Runs it, and writes the page of it to `path`; the exit status is that of the run.
pub(super) fn replay<A, W>(
    simulation: &Simulation<A, W>,
    subject: Subject,
    path: &Path,
    json: bool,
) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let unwritable = |error: std::io::Error| format!("--html {}: {error}", path.display());
    // Before the run, not after it.
    let mut file =
        OpenOptions::new().create(true).write(true).truncate(true).open(path).map_err(unwritable)?;
    let (report, picture) = watch(simulation, subject.config.clone());
    let report = subject.judge(report);
    let record = subject.record(&report);
    let no_return = point_of_no_return(simulation, &subject.config, &report, super::jobs(None));
    let page = picture.page(&subject.name, &record.replay, &report, no_return.as_ref());
    file.write_all(page.as_bytes()).map_err(unwritable)?;
    tell_record(&record, json);
    if !json {
        println!("  picture: {}", path.display());
    }
    Ok(record.exit)
}
