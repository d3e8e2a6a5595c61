//! A conformance suite for all disk implementations.
//!
//! The same operations and crashes run on the simulated disk and on the real backends. Every result
//! must be one that the model allows, so that the simulator's findings also apply to production.
//!
//! A real disk crashes here by being dropped, or by its process being killed with operations in
//! flight. Real power cuts are tested in `tests/real_faults/`.

mod backends;
#[path = "../common/mod.rs"]
mod common;
mod crash_test;
mod image;
mod killed;
mod model;
mod recording;
mod replay;
mod script;
mod subjects;

use std::process::ExitCode;
use std::time::Instant;

use chronon_server::disk::backend::Backend;
use libtest_mimic::Arguments;

use crate::common::trials::{granted_backends, on_granted_backends, on_io_uring, trial};
use crate::common::wait::WAIT_MAX;
use crate::killed::Killed;
use crate::model::Model;
use crate::script::{Step, script};
use crate::subjects::{Lying, Real, Simulated, Subject};

fn main() -> ExitCode {
    killed::run_if_child();
    let mut trials = vec![
        trial(the_simulated_disk_conforms),
        trial(the_synchronous_disk_conforms),
        on_io_uring(the_disk_on_io_uring_conforms),
        trial(a_disk_that_drops_a_write_is_rejected),
        trial(a_disk_that_completes_a_barrier_before_its_writes_is_rejected),
    ];
    trials.extend(on_granted_backends(both_backends_conform_after_a_kill));
    trials.extend(on_granted_backends(crash_test::acknowledged_writes_survive_kills_on_either_disk));
    trials.extend(backends::trials());
    trials.extend(replay::trials());
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

/// Runs a script. Fails with the first result that the model does not allow.
fn run_script(subject: &mut dyn Subject, steps: &[Step]) -> Result<Model, String> {
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Submit(op) => {
                model.submit(op);
                subject.submit(op.clone());
            }
            Step::Settle => settle(subject, &mut model)?,
            Step::Crash => {
                for done in subject.crash() {
                    model.complete(&done)?;
                }
                for op in model.crash() {
                    model.submit(&op);
                    subject.submit(op);
                }
                settle(subject, &mut model)?;
                model.recovered();
            }
        }
    }
    Ok(model)
}

/// Waits until nothing is in flight.
fn settle(subject: &mut dyn Subject, model: &mut Model) -> Result<(), String> {
    let start = Instant::now();
    while model.in_flight() > 0 {
        for done in subject.poll() {
            model.complete(&done)?;
        }
        if start.elapsed() > WAIT_MAX {
            return Err(format!("{} operations never complete", model.in_flight()));
        }
    }
    Ok(())
}

fn conforms(make: impl Fn(u64) -> Box<dyn Subject>) {
    let mut reads = 0;
    let mut survived = 0;
    let mut lost = 0;
    let mut replaced = 0;
    for seed in 1..=seeds() {
        match run_script(&mut *make(seed), &script(seed)) {
            Ok(model) => {
                reads += model.compared;
                survived += model.survived;
                lost += model.lost;
                replaced += model.replaced_whole;
            }
            Err(what) => panic!("script {seed}: {what}"),
        }
    }
    eprintln!(
        "{reads} sectors compared; after crashes {survived} speculative ones were there, {lost} were not, and {replaced} \
         files were replaced"
    );
    assert!(reads > 1_000 * seeds(), "too little was compared: {reads} sectors");
}

fn the_simulated_disk_conforms() {
    conforms(|seed| Box::new(Simulated::new(seed)));
}

fn the_synchronous_disk_conforms() {
    conforms(|_| Box::new(Real::new(Backend::Sync)));
}

fn the_disk_on_io_uring_conforms() {
    conforms(|_| Box::new(Real::new(Backend::IoUring)));
}

fn both_backends_conform_after_a_kill() {
    for backend in granted_backends() {
        let mut survived = 0;
        let mut lost = 0;
        for seed in 1..=KILLED_SEEDS {
            let judged = run_script(&mut Killed::new(backend, seed), &script(seed));
            let model = judged.unwrap_or_else(|what| panic!("{backend}, script {seed}: {what}"));
            survived += model.survived;
            lost += model.lost;
        }
        eprintln!("{backend}: after kills {survived} speculative sectors were there, {lost} were not");
        assert!(survived > 0 && lost > 0, "{backend} was never killed in the middle of writes");
    }
}

fn a_disk_that_drops_a_write_is_rejected() {
    let is_rejected = |seed| run_script(&mut Lying::about_writes(seed), &script(seed)).is_err();
    assert!((1..=seeds()).all(is_rejected));
}

fn a_disk_that_completes_a_barrier_before_its_writes_is_rejected() {
    let is_rejected = |seed| run_script(&mut Lying::about_barriers(seed), &script(seed)).is_err();
    assert!((1..=seeds()).all(is_rejected));
}

fn seeds() -> u64 {
    if std::env::var_os("CHRONON_FULL").is_some() { 12 } else { 3 }
}

const KILLED_SEEDS: u64 = 4;
