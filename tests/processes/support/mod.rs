//! Helpers shared by the process tests.

pub(super) mod history;
pub(super) mod load;
pub(super) mod nemesis;
pub(super) mod peer_link;

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use chronon::client::{self, ClientConfig, Connector};
use chronon_core::demos::post::Letter;
use chronon_core::kernel::SideEffectId;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_lab::local_cluster::LocalCluster;
use chronon_wire::status::StatusReport;

use crate::common::folder::log_of;
use crate::common::node::http_get;
use crate::common::wait::WAIT_MAX;
use crate::support::nemesis::assert_runs;

/// Waits until all replicas of each group have the same applied op and digest. The load must have
/// stopped.
pub fn assert_replicas_converge(cluster: &mut LocalCluster) {
    let start = Instant::now();
    loop {
        for index in 0..cluster.size() {
            assert_runs(cluster, index);
        }
        let reports: Vec<StatusReport> = cluster
            .addresses()
            .iter()
            .map(|address| Connector::default().status(*address, WAIT_MAX).unwrap())
            .collect();
        let applied = |report: &StatusReport| -> Vec<(u32, u64, String)> {
            let groups = report.groups.iter();
            groups.map(|group| (group.group, group.applied, group.digest.clone())).collect()
        };
        let all: Vec<_> = reports.iter().map(applied).collect();
        if all.iter().all(|one| *one == all[0] && one.len() == 3) {
            assert!(all[0].iter().any(|(_, applied, _)| *applied > 0), "nothing was applied: {all:?}");
            return;
        }
        assert!(start.elapsed() < WAIT_MAX, "replicas differ for {WAIT_MAX:?}: {all:#?}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Checks that a letter of the post demo is delivered within a minute.
pub fn assert_delivered(addresses: &[SocketAddr], letter: SideEffectId) {
    let config = ClientConfig::new(addresses.to_vec());
    let start = Instant::now();
    loop {
        let question = BuiltinQuery::Letter { letter };
        match client::query(&config, GroupId::new(2), &question, Freshness::Linearizable).unwrap() {
            (_, BuiltinView::Letter(Some(Letter::Delivered { .. }))) => return,
            (_, BuiltinView::Letter(Some(Letter::UnderWay))) => {}
            (op, other) => panic!("letter {letter} as of op {op}: {other:?}"),
        }
        assert!(start.elapsed() < Duration::from_secs(60), "letter {letter} is under way for a minute");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the body of the response to a GET request.
pub fn http_body(address: SocketAddr, path: &str) -> String {
    http_get(address, path).split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// Returns the value of a series, or 0 if the node does not export it.
pub fn metric(cluster: &LocalCluster, index: usize, series: &str) -> u64 {
    let text = http_body(cluster.http_address(index), "/metrics");
    let name = format!("chronon_{series} ");
    text.lines().find_map(|line| line.strip_prefix(&name)).map_or(0, |value| value.parse().unwrap())
}

/// Waits until a node has logged `line`. Nodes log state changes periodically, not at once.
pub fn assert_logged(cluster: &LocalCluster, index: usize, line: &str) {
    let start = Instant::now();
    while !log_of(cluster, index).contains(line) {
        assert!(start.elapsed() < WAIT_MAX, "not logged: {line}: {}", log_of(cluster, index));
        thread::sleep(Duration::from_millis(50));
    }
}

/// Flips one bit of every snapshot in place, so that a second call undoes it. Returns the number of
/// snapshots.
pub fn flip_snapshots(data_dir: &Path) -> usize {
    const AT: u64 = 200;
    let mut flipped = 0;
    for file in fs::read_dir(data_dir.join("snapshots")).unwrap() {
        let file = File::options().read(true).write(true).open(file.unwrap().path()).unwrap();
        let mut byte = [0];
        if file.read_at(&mut byte, AT).unwrap() > 0 {
            file.write_all_at(&[byte[0] ^ 1], AT).unwrap();
            file.sync_data().unwrap();
            flipped += 1;
        }
    }
    flipped
}
