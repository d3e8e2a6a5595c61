//! A node whose disk was rolled back, or wiped and reformatted, stops taking part. The other nodes
//! keep serving.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use chronon::client::Connector;
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_lab::local_cluster::LocalCluster;

use crate::common::demos::Demos as _;
use crate::common::folder::{Folder, log_of};
use crate::common::launch::cluster_of_three;
use crate::common::wait::WAIT_MAX;
use crate::support::load;

#[test]
fn a_node_detects_that_its_disk_was_rolled_back() {
    let folder = Folder::new("put-back");
    let mut cluster = cluster_of_three(&folder);
    load::open_accounts(&mut load::client(cluster.addresses()));
    let disk = cluster.data_dir(2);
    let copy = folder.path().join("copy");
    cluster.kill(2);
    copy_dir(&disk, &copy);
    cluster.start(2).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();

    cluster.kill(2);
    std::fs::remove_dir_all(&disk).unwrap();
    std::fs::rename(&copy, &disk).unwrap();
    cluster.start(2).unwrap();
    assert_rollback_detected(&cluster, "was made on another copy of the disk");
    assert_others_serve(&cluster);

    // The node has recorded the rollback, so it needs no peer to detect it again.
    (0..3).for_each(|index| cluster.kill(index));
    cluster.start(2).unwrap();
    assert_rollback_detected(&cluster, "was made on another copy of the disk");
}

#[test]
fn a_node_detects_that_its_disk_was_wiped_and_formatted() {
    let folder = Folder::new("wiped");
    let mut cluster = cluster_of_three(&folder);
    load::open_accounts(&mut load::client(cluster.addresses()));
    cluster.kill(2);
    cluster.start(2).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();

    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.format_node(2).unwrap();
    cluster.start(2).unwrap();
    assert_rollback_detected(&cluster, "has heard start 2, and this is only start 1");
    assert_others_serve(&cluster);
}

/// Checks that the third node reports and logs a disk rollback with the reason `why`.
fn assert_rollback_detected(cluster: &LocalCluster, why: &str) {
    let address = cluster.addresses()[2];
    let start = Instant::now();
    loop {
        let report = Connector::default().status(address, Duration::from_secs(1));
        let amnesia = report.as_ref().ok().and_then(|report| report.amnesia.clone());
        if let (Ok(report), Some(amnesia)) = (&report, &amnesia) {
            assert!(amnesia.contains(why), "{amnesia}");
            assert!(!report.ready);
            break;
        }
        assert!(start.elapsed() < WAIT_MAX, "it is not mute: {report:?}");
        thread::sleep(Duration::from_millis(20));
    }
    while !log_of(cluster, 2).contains(why) {
        assert!(start.elapsed() < WAIT_MAX, "not logged: {}", log_of(cluster, 2));
        thread::sleep(Duration::from_millis(20));
    }
}

fn assert_others_serve(cluster: &LocalCluster) {
    // The client tries the rolled-back node first.
    let mut addresses = cluster.addresses();
    addresses.rotate_right(1);
    let mut client = load::client(addresses);
    let audit = client.bank(load::BANK, &BankCommand::Audit).unwrap();
    let total = load::ACCOUNTS * load::PAID_IN;
    assert_eq!(audit, BankAnswer::Audit { accounts: load::ACCOUNTS, total });
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        if path.is_dir() {
            copy_dir(&path, &to.join(name));
        } else {
            std::fs::copy(&path, to.join(name)).unwrap();
        }
    }
}
