//! `chronon crash-test` finds every acknowledged write on each backend.

use std::process::Command;

use chronon_server::disk::backend::Backend;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::trials::granted_backends;

pub fn acknowledged_writes_survive_kills_on_either_disk() {
    let folder = Folder::new("crash-test");
    let words = ["-o", "json", "crash-test", "test", "--rounds", "3", "--dir"];
    let output = Command::new(CHRONON).args(words).arg(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let disks = report["disks"].as_array().unwrap();
    let tested: Vec<Backend> =
        disks.iter().map(|disk| disk["disk"].as_str().unwrap().parse().unwrap()).collect();
    assert_eq!(tested, granted_backends());
    for disk in disks {
        assert!(disk["acknowledged"].as_u64().unwrap() > 0, "{disk}");
        let in_flight = disk["survived"].as_u64().unwrap() + disk["gone"].as_u64().unwrap();
        assert!(in_flight > 0, "it was killed in the middle of writes: {disk}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "it tidies up");
}
