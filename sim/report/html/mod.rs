//! The HTML report of a run: one self-contained file that needs no network or server.
//!
//! ```text
//! run -> recorder -> tape, bands --.
//!    '-> narrator, chronicle ------+-> facts (JSON), packed columns and texts -> page.html
//! ```
//!
//! Runs without a report pay nothing for it. A run with a report executes twice: the report keeps only
//! the last steps, and the first pass counts them. That pass also yields the steps of the events that
//! the brokers' users saw.

mod abridged;
mod facts;
mod recorder;
pub(crate) mod sketch;
mod states;

use std::sync::mpsc;
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::page::render::{STEPS_MAX, columns_of, rendered};

use crate::broker::history::Journeys;
use crate::config::Setup;
use crate::record::chronicle::Chronicle;
use crate::report::explain::{Narrator, NoReturn, Told, story_of};
use crate::run::{Report, Simulation};
use crate::words::Words;
use crate::workload::Workload;
use facts::Facts;
use recorder::Recorder;

/// The recording of a run, from which [`Picture::page`] renders the HTML report.
#[derive(Debug)]
pub struct Picture {
    config: Setup,
    recorder: Recorder,
    told: mpsc::Receiver<Told>,
    left_out: u64,
    journeys: Journeys,
    chronicle: Chronicle,
}

/// Runs `config` to its end and records it for an HTML report.
pub(crate) fn watch_run<A, W>(simulation: &Simulation<A, W>, config: Setup) -> (Report, Picture)
where
    A: ChrApplication,
    W: Workload<A>,
{
    watch_last(simulation, config, STEPS_MAX)
}

/// Like [`watch_run`], but keeps only the last `steps_max` steps.
fn watch_last<A, W>(simulation: &Simulation<A, W>, config: Setup, steps_max: u64) -> (Report, Picture)
where
    A: ChrApplication,
    W: Workload<A>,
{
    let (steps, journeys) = match simulation.begin(config.clone(), Vec::new(), false) {
        Ok(mut world) => (world.run_while(Instant::now(), &mut None, |_| true).steps, world.journeys()),
        Err(report) => (report.steps, Journeys::default()),
    };
    let left_out = steps.saturating_sub(steps_max);
    let (listener, told) = mpsc::channel();
    let words = Words::new(W::describe, &config.groups);
    let recorder = Recorder::new(&config, left_out, words.clone());
    let watchers = vec![Box::new(recorder.clone()) as _, Box::new(Narrator::new(listener, words)) as _];
    let (report, chronicle) = simulation.execute_for_report(config.clone(), watchers);
    (report, Picture { config, recorder, told, left_out, journeys, chronicle })
}

impl Picture {
    /// Renders the HTML report. `name` is its title, `replay` the command that repeats the run, and
    /// `no_return` the point of no return, if known.
    pub fn page(self, name: &str, replay: &str, report: &Report, no_return: Option<&NoReturn>) -> String {
        let Self { config, recorder, told, left_out, journeys, chronicle } = self;
        let mut record = recorder.record();
        record.bands.finish(report.simulated.as_nanos());
        let story = story_of(&config, told, &chronicle, report);
        let (columns, numbers) = columns_of(&record.tape, &record.bands.over).packed();
        let facts = Facts {
            name,
            replay,
            config: &config,
            report,
            no_return,
            record: &record,
            left_out,
            story: &story,
            journeys: &journeys,
            chronicle: &chronicle,
            columns,
        };
        rendered(&facts.to_json(), &numbers, &record.tape)
    }
}

#[cfg(test)]
mod tests;
