//! How a journal is written is a matter of each start, and not of its directory.

use std::time::Duration;

use chronon::cli::local_cluster::LocalCluster;
use chronon::client::{Client, ClientConfig};
use chronon_core::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::{Blob, GroupId};

use crate::folder::{CHRONON, Folder};
use crate::support::program_after;

#[test]
fn a_directory_goes_on_with_segments_of_another_length() {
    let folder = Folder::new("segments");
    LocalCluster::format(CHRONON.as_ref(), folder.path(), 1).unwrap();
    let key = |number: u8| Blob::from(vec![number]);
    let value = |number: u8| Blob::from(vec![number; 60 << 10]);
    for (written, mib, flushes) in [(0, 32, 1), (1, 40, 4), (2, 33, 2)] {
        let keys = format!("export CHRONON_SEGMENT_MIB={mib} CHRONON_FLUSHES_IN_FLIGHT={flushes}");
        let mut node = LocalCluster::at(&program_after(&folder, &keys), folder.path(), 1).unwrap();
        node.start(0).unwrap();
        node.wait_ready(Duration::from_secs(30)).unwrap();
        let mut client = Client::new(ClientConfig::new(node.addresses()));
        let mut ask = |command| client.register(GroupId::new(1), &command).unwrap();
        for number in 0..written {
            assert_eq!(
                ask(RegisterCommand::Read { key: key(number) }),
                RegisterAnswer::Value(Some(value(number)))
            );
        }
        // More than the file has room for in which the start went on.
        for _ in 0..700 {
            ask(RegisterCommand::Write { key: key(written), value: value(written) });
        }
        let files = std::fs::read_dir(node.data_dir(0).join("journal")).unwrap();
        let mut files = files.filter_map(|file| file.ok()?.metadata().ok());
        assert!(files.any(|file| file.len() == mib << 20), "no segment has {mib} MiB");
    }
}
