//! A fault injector that kills, pauses and restarts nodes at random.

use std::thread;
use std::time::{Duration, Instant};

use chronon_core::types::Prng;
use chronon_lab::local_cluster::LocalCluster;
use rustix::process::{Pid, Signal, kill_process};

const OVERTIME_MAX: Duration = Duration::from_secs(60);

/// Counts of the injected faults.
#[derive(Debug, Default)]
pub struct FaultCounts {
    pub kills: usize,
    pub pauses: usize,
    /// The number of times that a majority was down.
    pub blackouts: usize,
}

/// Injects faults until `until`, and for up to a minute longer until `enough` returns true. All
/// nodes are running on return. A node that exits by itself fails the test.
pub fn inject_faults(
    cluster: &mut LocalCluster,
    random: &mut Prng,
    until: Instant,
    enough: impl Fn(&FaultCounts) -> bool,
) -> FaultCounts {
    let mut faults = FaultCounts::default();
    while Instant::now() < until || (!enough(&faults) && Instant::now() < until + OVERTIME_MAX) {
        thread::sleep(Duration::from_millis(random.between(200, 1500)));
        let victim = usize::try_from(random.below(3)).unwrap();
        match random.below(6) {
            0..=2 => {
                kill(cluster, &[victim], &mut faults);
                thread::sleep(Duration::from_millis(random.below(1500)));
            }
            3 => {
                kill(cluster, &[victim, (victim + 1) % 3], &mut faults);
                faults.blackouts += 1;
                thread::sleep(Duration::from_millis(random.below(800)));
            }
            4 => {
                kill(cluster, &[0, 1, 2], &mut faults);
                faults.blackouts += 1;
                thread::sleep(Duration::from_millis(random.below(400)));
            }
            _ => {
                signal(cluster, victim, Signal::STOP);
                thread::sleep(Duration::from_millis(random.between(200, 2500)));
                signal(cluster, victim, Signal::CONT);
                faults.pauses += 1;
            }
        }
        cluster.start_all().unwrap();
    }
    faults
}

fn kill(cluster: &mut LocalCluster, victims: &[usize], faults: &mut FaultCounts) {
    for victim in victims {
        assert_runs(cluster, *victim);
        cluster.kill(*victim);
        faults.kills += 1;
    }
}

pub fn signal(cluster: &mut LocalCluster, victim: usize, signal: Signal) {
    assert_runs(cluster, victim);
    let process = cluster.process(victim).unwrap();
    let process = Pid::from_raw(i32::try_from(process).unwrap()).unwrap();
    kill_process(process, signal).unwrap();
}

/// Fails if a node exited without being killed, which means that it halted or panicked.
pub fn assert_runs(cluster: &mut LocalCluster, index: usize) {
    let ended = cluster.ended(index);
    let log = std::fs::read_to_string(cluster.log(index)).unwrap();
    let last: Vec<&str> = log.lines().rev().take(5).collect();
    assert!(
        ended.is_none(),
        "node {} ended by itself ({ended:?}); its log ends, last line first: {last:#?}",
        index + 1
    );
}
