//! The crash test's workload: writes during which the node is killed, and reads after its restart.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use chronon_core::codec;
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::{Blob, GroupId, Op};

use super::kill::Kill;
use super::notes::{KEYS, Notes, value};
use crate::local_cluster::LocalCluster;
use chronon_client::{ClientConfig, Completion, Connector, SessionPool};

/// The state of a node after its restart.
pub(super) enum Found {
    /// The value of each key.
    Values(Vec<Option<Vec<u8>>>),
    /// The node reports that it lost data.
    Reported(Loss),
}

/// A data loss that a node reports.
#[derive(Debug)]
pub(super) enum Loss {
    /// The node cannot start. Holds the last line of its log.
    Directory(String),
    /// A log entry is missing, and its group waits for it.
    Entry(GroupId, Op),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(words) => f.write_str(words),
            Self::Entry(group, op) => write!(f, "group {group} is missing op {op}, which no replica has"),
        }
    }
}

/// Writes, and kills all nodes `patience` after the first reply. Returns the number of acknowledged
/// writes.
pub(super) fn write(
    cluster: &mut LocalCluster,
    patience: Duration,
    kill: &Kill<'_>,
    notes: &mut Notes,
) -> anyhow::Result<u64> {
    let mut writers = Writers::start(cluster, notes)?;
    let counts = AtomicBool::new(true);
    // The first reply shows that the sessions are registered.
    while writers.acknowledged == 0 {
        writers.go_on(&counts)?;
    }
    thread::scope(|scope| {
        // Kill from another thread: between two polls of this one, no write is in flight.
        let killer = scope.spawn(|| {
            thread::sleep(patience);
            check_running(cluster)?;
            counts.store(kill.leaves_answers_true(), Ordering::SeqCst);
            kill.before()?;
            (0..cluster.size()).for_each(|index| cluster.kill(index));
            anyhow::Ok(())
        });
        while !killer.is_finished() {
            writers.go_on(&counts)?;
        }
        killer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    // Replies that were already sent count as acknowledgements.
    writers.go_on(&counts)?;
    Ok(writers.acknowledged)
}

/// Sessions that each write to their own key, one write at a time.
struct Writers<'a> {
    pool: SessionPool,
    notes: &'a mut Notes,
    acknowledged: u64,
    completions: Vec<Completion>,
}

impl<'a> Writers<'a> {
    fn start(cluster: &LocalCluster, notes: &'a mut Notes) -> anyhow::Result<Self> {
        let mut pool = pool(cluster, Duration::from_secs(30))?;
        for key in 0..KEYS {
            pool.submit(key, write_of(key, notes.ask(key)))?;
        }
        Ok(Self { pool, notes, acknowledged: 0, completions: Vec::new() })
    }

    /// Polls for replies, records them as acknowledged if `counts` is set, and sends the next
    /// writes.
    fn go_on(&mut self, counts: &AtomicBool) -> anyhow::Result<()> {
        self.pool.poll(Duration::from_millis(1), &mut self.completions);
        for Completion { session: key, result, .. } in self.completions.drain(..) {
            let (op, _) = result.context("a write failed")?;
            if counts.load(Ordering::SeqCst) {
                self.notes.acknowledge(key, op);
                self.acknowledged += 1;
            }
            self.pool.submit(key, write_of(key, self.notes.ask(key)))?;
        }
        Ok(())
    }
}

/// Reads every key.
pub(super) fn read(cluster: &mut LocalCluster, patience: Duration) -> anyhow::Result<Found> {
    let mut pool = pool(cluster, patience)?;
    for key in 0..KEYS {
        pool.submit(key, Blob::from(codec::encode(&RegisterCommand::Read { key: name(key) })))?;
    }
    let mut values = vec![None; KEYS];
    let mut left = KEYS;
    let mut completions = Vec::new();
    while left > 0 {
        pool.poll(Duration::from_millis(50), &mut completions);
        if let Some(reported_loss) = reported_loss(cluster)? {
            return Ok(Found::Reported(reported_loss));
        }
        for Completion { session, result, .. } in completions.drain(..) {
            let (_, answer) = result.context("a read failed")?;
            match codec::decode(answer.as_slice())? {
                RegisterAnswer::Value(value) => {
                    values[session] = value.map(|value| value.as_slice().to_vec())
                }
                other => {
                    anyhow::bail!("the node under test answered a read with an unexpected reply: {other:?}")
                }
            }
            left -= 1;
        }
    }
    Ok(Found::Values(values))
}

/// Returns the loss that the node reports, either in its last log line or in its status.
fn reported_loss(cluster: &mut LocalCluster) -> anyhow::Result<Option<Loss>> {
    if cluster.size() > 1 {
        // Replicas are not damaged, and fetch missing entries from each other.
        return check_running(cluster).map(|()| None);
    }
    if cluster.ended(0).is_some() {
        let log = cluster.log(0);
        let text = std::fs::read_to_string(&log).with_context(|| format!("cannot read {}", log.display()))?;
        let last = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("an empty log");
        // Any other exit is a crash, not a deliberate refusal.
        anyhow::ensure!(last.contains("the data directory cannot be used"), "the node ended with: {last}");
        return Ok(Some(Loss::Directory(last.to_owned())));
    }
    let Ok(report) = Connector::default().status(cluster.addresses()[0], Duration::from_secs(1)) else {
        return Ok(None);
    };
    let missing = report.groups.iter().find_map(|group| Some((group.group, group.missing?)));
    Ok(missing.map(|(group, op)| Loss::Entry(GroupId::new(group), Op::new(op))))
}

/// Fails if a node has exited by itself, which the other nodes would hide.
fn check_running(cluster: &mut LocalCluster) -> anyhow::Result<()> {
    for index in 0..cluster.size() {
        if let Some(status) = cluster.ended(index) {
            anyhow::bail!("node {} ended with {status}; see {}", index + 1, cluster.log(index).display());
        }
    }
    Ok(())
}

fn pool(cluster: &LocalCluster, patience: Duration) -> anyhow::Result<SessionPool> {
    let config = ClientConfig { request_timeout: patience, ..ClientConfig::new(cluster.addresses()) };
    Ok(SessionPool::new(config, REGISTERS, KEYS)?)
}

fn write_of(key: usize, number: u64) -> Blob {
    let value = Blob::from(value(key, number));
    Blob::from(codec::encode(&RegisterCommand::Write { key: name(key), value }))
}

fn name(key: usize) -> Blob {
    Blob::from(format!("key {key}").into_bytes())
}

/// The register group of a local cluster.
const REGISTERS: GroupId = GroupId::new(1);
