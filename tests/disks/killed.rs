//! A real disk whose crash is a `SIGKILL`: what a script submits right before one is done by a child process, which dies in the middle
//! of it. The child is this program, and lays out the same script.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::Command;

use chronon::server::backend::Backend;
use chronon::server::disk::DataDirectory;
use chronon::server::wake::Wake;
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

use crate::script::{Step, script};
use crate::subjects::{Real, Subject};

/// The disk.
pub struct Killed {
    real: Real,
    seed: u64,
    /// Submitted, and kept back until it is known whether a crash follows.
    burst: Vec<DiskOp>,
}

/// What a child is to do.
#[derive(Deserialize, Serialize)]
struct Order {
    backend: String,
    directory: PathBuf,
    seed: u64,
    /// Which operations of the script.
    ids: Vec<u64>,
}

impl Killed {
    /// For the script of this seed.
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
        let (seed, ids) = (self.seed, self.burst.drain(..).map(|op| op.id().0).collect());
        let output = self.real.restart_after(|backend, directory| {
            let order = Order { backend: backend.to_string(), directory: directory.to_owned(), seed, ids };
            Command::new(std::env::current_exe().expect("a test has a file"))
                .args(["--exact", TEST, "--nocapture"])
                .env(ORDER, serde_json::to_string(&order).expect("its path is text"))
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

/// In a child: submits what it was ordered to, tells what is done, and is killed when some of it is.
pub fn die_if_ordered() {
    let Ok(order) = std::env::var(ORDER) else { return };
    let Order { backend, directory, seed, ids } = serde_json::from_str(&order).expect("it is an order");
    let (backend, wake): (Backend, _) =
        (backend.parse().expect("it is one"), Wake::new().expect("there are files left"));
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
    // Where in a script a burst begins is as good as drawn.
    let awaited = ids.first().map_or(0, |first| *first as usize % ids.len());
    let mut done = Vec::new();
    while done.len() < awaited {
        wake.wait().expect("it can be waited for");
        disk.poll(&mut done);
    }
    done.iter().filter(|done| done.outcome == DiskOutcome::Done).for_each(|done| eprintln!("{}", done.id.0));
    kill_process(getpid(), Signal::KILL).expect("a process may kill itself");
}

/// The test that begins with [`die_if_ordered`].
const TEST: &str = "what_a_killed_process_leaves_conforms_on_either_disk";
/// The variable that holds the order of a child.
const ORDER: &str = "CHRONON_KILLED_DISK";
