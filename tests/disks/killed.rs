//! A real disk that is crashed by `SIGKILL`.
//!
//! A child process runs the operations that a script submits right before a crash, and dies while
//! they are in flight. The child is this test binary, and generates the same script from the seed.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::Command;

use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::wake::Wake;
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

use crate::script::{Step, script};
use crate::subjects::{Real, Subject};

/// A real disk whose last operations before each crash run in a child process.
pub struct Killed {
    real: Real,
    seed: u64,
    /// Submitted operations, held back until it is known whether a crash follows.
    burst: Vec<DiskOp>,
}

/// The instructions for a child process.
#[derive(Deserialize, Serialize)]
struct ChildTask {
    backend: String,
    directory: PathBuf,
    seed: u64,
    /// The script operations to run.
    ids: Vec<u64>,
}

impl Killed {
    /// Creates a disk for the script of `seed`.
    pub fn new(backend: Backend, seed: u64) -> Self {
        Self { real: Real::new(backend), seed, burst: Vec::new() }
    }
}

impl Subject for Killed {
    fn submit(&mut self, op: DiskOp) {
        self.burst.push(op);
    }

    fn poll(&mut self) -> Vec<DiskDone> {
        self.burst.drain(..).for_each(|op| self.real.submit(op));
        self.real.poll()
    }

    fn crash(&mut self) -> Vec<DiskDone> {
        let seed = self.seed;
        let ids = self.burst.drain(..).map(|op| op.id().0).collect();
        let output = self.real.restart_after(|backend, directory| {
            let task = ChildTask { backend: backend.to_string(), directory: directory.to_owned(), seed, ids };
            Command::new(std::env::current_exe().expect("a test has a file"))
                .env(TASK_VARIABLE, serde_json::to_string(&task).expect("its path is text"))
                .output()
                .expect("it can be run")
        });
        assert_eq!(output.status.signal(), Some(Signal::KILL.as_raw()), "{output:?}");
        let done = |id: &str| DiskDone {
            id: DiskOpId(id.parse().expect("it tells ids")),
            outcome: DiskOutcome::Done,
        };
        String::from_utf8_lossy(&output.stderr).lines().map(done).collect()
    }
}

/// In a child process, submits the task's operations, prints the ids of those that completed, and
/// kills itself partway through. Does nothing in any other process.
pub fn run_if_child() {
    let Ok(task) = std::env::var(TASK_VARIABLE) else { return };
    let ChildTask { backend, directory, seed, ids } = serde_json::from_str(&task).expect("it is an order");
    let backend: Backend = backend.parse().expect("it is one");
    let wake = Wake::new().expect("there are files left");
    let directory = DataDirectory::open(&directory).expect("it is there");
    let mut disk = backend.start(directory, wake.clone()).expect("it starts");
    for step in script(seed) {
        if let Step::Submit(op) = step
            && ids.contains(&op.id().0)
        {
            disk.submit(op);
        }
    }
    disk.kick();
    // The id of a burst's first operation is effectively random.
    let awaited = ids.first().map_or(0, |first| *first as usize % ids.len());
    let mut done = Vec::new();
    while done.len() < awaited {
        wake.wait().expect("it can be waited for");
        disk.poll(&mut done);
    }
    done.iter().filter(|done| done.outcome == DiskOutcome::Done).for_each(|done| eprintln!("{}", done.id.0));
    kill_process(getpid(), Signal::KILL).expect("a process may kill itself");
}

/// The environment variable that passes the task to a child.
const TASK_VARIABLE: &str = "CHRONON_KILLED_DISK";
