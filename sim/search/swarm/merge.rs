//! Merges the results of several swarms of clusters, such as the shards of one.

use std::path::Path;

use chronon_testbed::commands::Merged;
use chronon_testbed::search::swarm;

use super::record::{is_custom, program};
use super::results::{Header, read};
use super::summary::Summary;
use crate::search::results_file::ResultsError;

/// Reads the results in each of `dirs`, and summarizes them.
pub(crate) fn merge(dirs: &[impl AsRef<Path>]) -> Result<Merged, ResultsError> {
    let mut summary = Summary::default();
    let merge = swarm::merge(dirs, read, Header::outline, &mut |record| summary.add_statistics(record))?;
    summary.verdicts = merge.verdicts.clone();
    let unreached = summary.marks().unreached().map(|mark| mark.text().to_owned());
    Ok(Merged {
        merge,
        program: program().to_owned(),
        json: summary.to_json(),
        brief: summary.brief().to_string(),
        details: summary.to_string(),
        work: format!("{:.0} simulated hours", summary.simulated_secs() / 3600.0),
        unreached: if is_custom() { Vec::new() } else { unreached.collect() },
    })
}
