use std::fs;
use std::time::Duration;

use bytes::Bytes;
use chronon_core::types::Prng;

use super::config;
use crate::{
    ENTRY_BYTES_MAX, MemoryLogStorage, PartitionReplica, RaftEntry, RaftLogStorage, RaftSnapshot,
    WalLogStorage,
};

fn entry(term: u64, index: u64) -> RaftEntry {
    RaftEntry::new(0, term, index, format!("entry {index} of term {term}"))
}

fn open(folder: &tempfile::TempDir) -> WalLogStorage {
    WalLogStorage::open(folder, "orders", 0, &config(1, 1)).unwrap()
}

fn exercise(storage: &mut impl RaftLogStorage) {
    assert_eq!((storage.first_index(), storage.last_index()), (1, 0));
    storage.append((1..=5).map(|index| entry(1, index)).collect()).unwrap();
    let gap = storage.append(vec![entry(1, 6), entry(1, 8)]).unwrap_err();
    assert_eq!(gap.to_string(), "cannot append index 8: the log takes 1 to 7");
    assert_eq!(storage.get(6).unwrap(), None, "a refused batch stores nothing");
    assert_eq!(storage.range(2, 4).unwrap(), [entry(1, 2), entry(1, 3)]);
    assert_eq!(storage.range(4, 2).unwrap(), []);
    storage.truncate_after(u64::MAX).unwrap();
    storage.truncate_after(2).unwrap();
    storage.append(vec![entry(2, 3)]).unwrap();
    storage.sync().unwrap();
    assert_eq!(storage.range(0, u64::MAX).unwrap(), [entry(1, 1), entry(1, 2), entry(2, 3)]);
}

#[test]
fn both_storages_append_and_truncate_and_the_journal_reopens() {
    let mut memory = MemoryLogStorage::new();
    let folder = tempfile::tempdir().unwrap();
    exercise(&mut memory);
    exercise(&mut open(&folder));
    assert_eq!(open(&folder).range(1, 9).unwrap(), memory.range(1, 9).unwrap());
}

#[test]
fn the_journal_refuses_another_replica_and_entries_that_it_could_not_recover() {
    let folder = tempfile::tempdir().unwrap();
    let mut wal = open(&folder);
    for bad in [
        RaftEntry::new(1, 1, 1, "x"),
        entry(u64::MAX, 1),
        RaftEntry::new(0, 1, 1, vec![0; ENTRY_BYTES_MAX + 1]),
    ] {
        assert_eq!(wal.append(vec![bad]).unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
    }
    drop(wal);
    for (topic, partition, config) in
        [("other", 0, config(1, 1)), ("orders", 1, config(1, 1)), ("orders", 0, config(2, 1))]
    {
        let error = WalLogStorage::open(&folder, topic, partition, &config).err().unwrap().to_string();
        assert!(error.contains("belongs to node 1"), "{error}");
    }
}

#[test]
fn a_corrupt_last_entry_keeps_its_place_in_the_journal() {
    let folder = tempfile::tempdir().unwrap();
    let mut wal = open(&folder);
    for index in 1..=3 {
        wal.append(vec![entry(1, index)]).unwrap();
        wal.sync().unwrap();
    }
    drop(wal);
    let mut folders = vec![folder.path().to_owned()];
    while let Some(path) = folders.pop() {
        if path.is_dir() {
            folders.extend(fs::read_dir(path).unwrap().map(|file| file.unwrap().path()));
            continue;
        }
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(7).take(1 << 16).position(|window| window == b"entry 3") {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    let intact: Vec<bool> =
        open(&folder).range(1, 9).unwrap().iter().map(|entry| entry.data().is_some()).collect();
    assert_eq!(intact, [true, true, false]);
}

#[test]
fn a_replica_recovers_its_snapshot_and_log_after_the_journal_has_rolled() {
    let folder = tempfile::tempdir().unwrap();
    let start = || PartitionReplica::with_storage("orders", 0, config(1, 1), open(&folder)).unwrap();
    let mut replica = start();
    for count in 1..=26 {
        replica.propose(vec![count; ENTRY_BYTES_MAX]).unwrap();
        if replica.ready().unwrap().wants_snapshot {
            replica.compact(&[count]).unwrap();
        }
    }
    let term = replica.info().term;
    drop(replica);
    let mut replica = start();
    replica.tick(Duration::ZERO);
    let ready = replica.ready().unwrap();
    assert_eq!(ready.snapshot.unwrap().data()[..], [24]);
    assert_eq!(ready.committed.iter().map(|entry| entry.data[0]).collect::<Vec<_>>(), [25, 26]);
    assert_eq!((replica.storage().first_index(), replica.info().term), (25, term + 1));
}

#[test]
fn damaged_encodings_never_decode_as_other_data() {
    let mut replica = PartitionReplica::new("orders", 0, config(1, 1)).unwrap();
    replica.propose("a").unwrap();
    assert_eq!(replica.ready().unwrap().committed.len(), 1);
    replica.compact(b"state").unwrap();
    let snapshot = replica.storage().snapshot().unwrap().unwrap();
    let entry = entry(3, 4);
    assert_eq!(RaftSnapshot::from_bytes(snapshot.as_bytes().clone()).unwrap(), snapshot);
    assert_eq!(RaftEntry::from_bytes(&entry.to_bytes().into()).unwrap(), entry);
    let mut prng = Prng::from_key([1; 32]);
    let mut damage = |mut bytes: Vec<u8>| {
        let at = prng.below(bytes.len() as u64) as usize;
        if prng.chance(1, 2) {
            bytes.truncate(at)
        } else {
            bytes[at] ^= 1 << prng.below(8)
        }
        Bytes::from(bytes)
    };
    for _ in 0..2000 {
        assert!(RaftSnapshot::from_bytes(damage(snapshot.as_bytes().to_vec())).is_err());
        assert!(!RaftEntry::from_bytes(&damage(entry.to_bytes())).is_ok_and(|entry| entry.data().is_some()));
    }
}
