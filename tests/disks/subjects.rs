//! The disks under test, and deliberately broken ones that the suite must reject.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, VirtualDisk};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::wake::Wake;
use chronon_sim::env::disk::{DiskModel, SimDisk};
use chronon_sim::random::Randomness;
use chronon_sim::time::WorldTime;

/// A disk that can crash.
pub trait Subject {
    fn submit(&mut self, op: DiskOp);
    fn poll(&mut self) -> Vec<DiskDone>;
    /// Crashes the disk. Returns the operations that completed right before the crash.
    fn crash(&mut self) -> Vec<DiskDone>;
}

/// The simulated disk.
pub struct Simulated {
    disk: SimDisk,
    now: WorldTime,
    agenda: BTreeSet<(WorldTime, DiskOpId)>,
}

impl Simulated {
    pub fn new(seed: u64) -> Self {
        let model = DiskModel {
            atomic_unit: if seed.is_multiple_of(2) { 512 } else { 4096 },
            ..DiskModel::default()
        };
        let disk = SimDisk::new(1, model, Randomness::new(seed, 0));
        Self { disk, now: WorldTime::ZERO, agenda: BTreeSet::new() }
    }
}

impl Subject for Simulated {
    fn submit(&mut self, op: DiskOp) {
        let id = op.id();
        let due = self.disk.submit(self.now, op);
        self.agenda.insert((due, id));
    }

    fn poll(&mut self) -> Vec<DiskDone> {
        let Some((due, id)) = self.agenda.pop_first() else { return Vec::new() };
        self.now = due;
        self.disk.complete(id).into_iter().collect()
    }

    fn crash(&mut self) -> Vec<DiskDone> {
        self.agenda.clear();
        self.disk.crash();
        Vec::new()
    }
}

/// A real disk backend on a temporary directory.
pub struct Real {
    folder: tempfile::TempDir,
    backend: Backend,
    disk: Option<Box<dyn VirtualDisk>>,
}

impl Real {
    /// Creates the directory beside the test binary, because a tmpfs would not exercise `O_DIRECT`.
    pub fn new(backend: Backend) -> Self {
        let beside =
            std::env::current_exe().expect("a test has a file").parent().expect("in a folder").to_owned();
        let folder = tempfile::tempdir_in(beside).expect("it can be made");
        let directory = DataDirectory::create(&folder.path().join("node")).expect("it is new");
        let disk = backend.start(directory, Wake::new().expect("there are files left"));
        Self { folder, backend, disk: Some(disk.expect("it starts")) }
    }

    /// Drops the disk, which waits for the operations it has begun. Then runs `meanwhile` on the
    /// unlocked directory, and reopens the disk.
    pub fn restart_after<T>(&mut self, meanwhile: impl FnOnce(Backend, &Path) -> T) -> T {
        self.disk = None;
        let path = self.folder.path().join("node");
        let outcome = meanwhile(self.backend, &path);
        let directory = DataDirectory::open(&path).expect("it is there");
        let disk = self.backend.start(directory, Wake::new().expect("there are files left"));
        self.disk = Some(disk.expect("it starts"));
        outcome
    }
}

impl Subject for Real {
    fn submit(&mut self, op: DiskOp) {
        self.disk.as_mut().expect("it runs").submit(op);
    }

    fn poll(&mut self) -> Vec<DiskDone> {
        let disk = self.disk.as_mut().expect("it runs");
        let mut done = Vec::new();
        disk.kick();
        disk.poll(&mut done);
        if done.is_empty() {
            std::thread::sleep(Duration::from_micros(200));
        }
        done
    }

    fn crash(&mut self) -> Vec<DiskDone> {
        self.restart_after(|_, _| Vec::new())
    }
}

/// A disk that reports some operations as done without performing them.
pub struct Lying {
    disk: Simulated,
    swallows: Box<dyn FnMut(&DiskOp) -> bool>,
    swallowed: Vec<DiskDone>,
}

impl Lying {
    /// Drops one write in ten.
    pub fn about_writes(seed: u64) -> Self {
        let mut writes = 0;
        Self::new(seed, move |op| {
            writes += u64::from(matches!(op, DiskOp::Write { .. }));
            matches!(op, DiskOp::Write { .. }) && writes % 10 == 3
        })
    }

    /// Completes every barrier at once.
    pub fn about_barriers(seed: u64) -> Self {
        Self::new(seed, |op| matches!(op, DiskOp::Barrier { .. }))
    }

    fn new(seed: u64, swallows: impl FnMut(&DiskOp) -> bool + 'static) -> Self {
        Self { disk: Simulated::new(seed), swallows: Box::new(swallows), swallowed: Vec::new() }
    }
}

impl Subject for Lying {
    fn submit(&mut self, op: DiskOp) {
        if (self.swallows)(&op) {
            self.swallowed.push(DiskDone { id: op.id(), outcome: DiskOutcome::Done });
        } else {
            self.disk.submit(op);
        }
    }

    fn poll(&mut self) -> Vec<DiskDone> {
        let mut done = std::mem::take(&mut self.swallowed);
        done.extend(self.disk.poll());
        done
    }

    fn crash(&mut self) -> Vec<DiskDone> {
        self.swallowed.clear();
        self.disk.crash()
    }
}
