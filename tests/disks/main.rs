//! One suite for every disk: the same operations, with crashes, on the simulated disk and on the real ones. What a disk
//! shows must be what the model allows, so that what the simulator proves holds of what runs in production.
//!
//! A crash of a real disk here is a disk that is dropped, or a process that is killed with operations in flight; power cuts are not this suite's.

mod image;
mod killed;
mod model;
mod recording;
mod replay;
mod script;
mod subjects;

use chronon::server::backend::Backend;

use killed::Killed;
use model::Model;
use script::{Step, script};
use subjects::{Lying, Real, Simulated, Subject};

/// Runs a script; what the subject showed that the model does not allow.
fn judge(subject: &mut dyn Subject, steps: &[Step]) -> Result<Model, String> {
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
    let mut patience = 20_000;
    while model.in_flight() > 0 {
        for done in subject.poll() {
            model.complete(&done)?;
        }
        patience -= 1;
        if patience == 0 {
            return Err(format!("{} operations never complete", model.in_flight()));
        }
    }
    Ok(())
}

/// Says so where a disk cannot be tested.
fn is_granted(backend: Backend) -> bool {
    Backend::granted(&[backend]).inspect_err(|refused| eprintln!("skipped: {refused}")).is_ok()
}

fn conforms(make: impl Fn(u64) -> Box<dyn Subject>) {
    let (mut reads, mut survived, mut lost, mut replaced) = (0, 0, 0, 0);
    for seed in 1..=SEEDS {
        match judge(&mut *make(seed), &script(seed)) {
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
    assert!(reads > 1_000 * SEEDS, "too little was compared: {reads} sectors");
}

#[test]
fn the_simulated_disk_conforms() {
    conforms(|seed| Box::new(Simulated::new(seed)));
}

#[test]
fn the_synchronous_disk_conforms() {
    conforms(|_| Box::new(Real::new(Backend::Sync)));
}

#[test]
fn the_disk_on_io_uring_conforms() {
    if is_granted(Backend::IoUring) {
        conforms(|_| Box::new(Real::new(Backend::IoUring)));
    }
}

#[test]
fn what_a_killed_process_leaves_conforms_on_either_disk() {
    killed::die_if_ordered();
    for backend in [Backend::IoUring, Backend::Sync].into_iter().filter(|backend| is_granted(*backend)) {
        let (mut survived, mut lost) = (0, 0);
        for seed in 1..=KILLED_SEEDS {
            let judged = judge(&mut Killed::new(backend, seed), &script(seed));
            let model = judged.unwrap_or_else(|what| panic!("{backend}, script {seed}: {what}"));
            survived += model.survived;
            lost += model.lost;
        }
        eprintln!("{backend}: after kills {survived} speculative sectors were there, {lost} were not");
        assert!(survived > 0 && lost > 0, "{backend} was never killed in the middle of writes");
    }
}

#[test]
fn a_disk_that_forgets_a_write_is_told() {
    let told = |seed| judge(&mut Lying::about_writes(seed), &script(seed)).is_err();
    assert!((1..=SEEDS).all(told));
}

#[test]
fn a_disk_that_answers_a_barrier_before_its_writes_is_told() {
    let told = |seed| judge(&mut Lying::about_barriers(seed), &script(seed)).is_err();
    assert!((1..=SEEDS).all(told));
}

const SEEDS: u64 = 12;
const KILLED_SEEDS: u64 = 4;
