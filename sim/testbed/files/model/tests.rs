use std::collections::BTreeSet;
use std::io::ErrorKind;

use super::{CAPACITY_BYTES, Fate, FileSystem, Inode};
use crate::random::{Purpose, Randomness};

fn with_durable_file(path: &str, data: &[u8]) -> (FileSystem, Inode) {
    let mut files = FileSystem::default();
    let inode = files.open(path, true).unwrap();
    files.write(inode, 0, data).unwrap();
    files.sync(inode).unwrap();
    files.sync_dir("/").unwrap();
    (files, inode)
}

fn bytes_of(files: &mut FileSystem, path: &str) -> Option<Vec<u8>> {
    let inode = files.open(path, false).ok()?;
    let mut bytes = vec![9; files.len(inode).unwrap() as usize];
    assert_eq!(files.read(inode, 0, &mut bytes).unwrap(), bytes.len());
    Some(bytes)
}

/// Returns the texts of `paths` after every possible crash. A missing file is a dash.
fn outcomes(files: &FileSystem, paths: &[&str]) -> Vec<String> {
    let count = files.unsynced.len();
    let mut outcomes = BTreeSet::new();
    for subset in 0..1_usize << count {
        let mut files = files.clone();
        files.crash(
            &mut (0..count).map(|bit| [Fate::Lost, Fate::Kept][subset >> bit & 1]).collect::<Vec<_>>(),
        );
        let mut texts = Vec::new();
        for path in paths {
            let mut bytes = bytes_of(&mut files, path).unwrap_or(b"-".to_vec());
            bytes.dedup();
            texts.push(String::from_utf8(bytes).unwrap().replace('\0', "0"));
        }
        outcomes.insert(texts.join(" "));
    }
    outcomes.into_iter().collect()
}

#[test]
fn name_length_and_data_are_lost_independently_until_synced() {
    let mut files = FileSystem::default();
    let inode = files.open("a", true).unwrap();
    files.write(inode, 0, b"x").unwrap();
    files.kill();
    assert_eq!(outcomes(&files, &["a"]), ["", "-", "0", "x"]);
    let inode = files.open("./b/..//a", false).unwrap();
    files.sync(inode).unwrap();
    assert_eq!(outcomes(&files, &["a"]), ["-", "x"]);
    files.sync_dir(".").unwrap();
    assert_eq!(outcomes(&files, &["a"]), ["x"]);
}

#[test]
fn sectors_are_independent_and_each_changes_in_order() {
    let (mut files, inode) = with_durable_file("a", &[b'o'; 513]);
    files.write(inode, 511, b"xy").unwrap();
    files.write(inode, 0, b"z").unwrap();
    assert_eq!(outcomes(&files, &["a"]), ["o", "oxo", "oxy", "oy", "zoxo", "zoxy"]);
}

#[test]
fn a_rename_is_atomic_but_can_overtake_the_data() {
    let (mut files, _) = with_durable_file("a", b"old");
    let inode = files.open("b", true).unwrap();
    files.write(inode, 0, b"new").unwrap();
    files.rename("b", "a").unwrap();
    assert_eq!(outcomes(&files, &["a"]), ["", "0", "new", "old"]);
    files.sync(inode).unwrap();
    assert_eq!(outcomes(&files, &["a", "b"]), ["new -", "old -", "old new"]);
}

#[test]
fn reusing_a_name_never_loses_the_renamed_file() {
    let (mut files, _) = with_durable_file("a", b"old");
    files.rename("a", "b").unwrap();
    files.open("a", true).unwrap();
    assert_eq!(outcomes(&files, &["a", "b"]), [" old", "- old", "old -"]);
}

#[test]
fn a_lost_directory_takes_its_synced_entries() {
    let mut files = FileSystem::default();
    files.create_dir("d").unwrap();
    files.open("d/a", true).unwrap();
    files.sync_dir("d").unwrap();
    assert_eq!(files.list("d").unwrap(), ["a"]);
    assert_eq!(outcomes(&files, &["d/a"]), ["", "-"]);
}

#[test]
fn data_past_a_lost_length_does_not_return() {
    let (mut files, inode) = with_durable_file("a", b"o");
    files.write(inode, 1, b"x").unwrap();
    files.crash(&mut [Fate::Lost, Fate::Kept]);
    let inode = files.open("a", false).unwrap();
    files.set_len(inode, 2).unwrap();
    assert_eq!(outcomes(&files, &["a"]), ["o", "o0"]);
}

#[test]
fn a_tear_keeps_one_side_of_a_write_and_spares_its_neighbours() {
    for (choice, expected) in (0..).zip([b"aXcde", b"abYZe", b"aXYde", b"abcZe"]) {
        let (mut files, inode) = with_durable_file("a", b"abcde");
        files.write(inode, 1, b"XYZ").unwrap();
        files.crash(&mut [Fate::Torn(choice)]);
        assert_eq!(bytes_of(&mut files, "a").unwrap(), expected);
    }
}

#[test]
fn a_removed_file_takes_space_until_it_is_closed() {
    let (mut files, large) = with_durable_file("a", b"");
    files.set_len(large, CAPACITY_BYTES).unwrap();
    files.remove("a").unwrap();
    let small = files.open("b", true).unwrap();
    assert_eq!(files.write(small, 0, b"x").unwrap_err().kind(), ErrorKind::StorageFull);
    files.close(large);
    files.write(small, 0, b"x").unwrap();
    assert_eq!(files.write(small, u64::MAX, b"x").unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(files.read(small, u64::MAX, &mut [0]).unwrap(), 0);
}

#[test]
fn a_file_behaves_like_a_vector_and_survives_once_synced() {
    for seed in 0..100 {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Workload, 0, &[]);
        let (mut files, inode) = with_durable_file("a", b"");
        let mut expected = Vec::new();
        for fill in 1..12 {
            let start = draw.below(2000) as usize;
            let end = start + draw.between(1, 1200) as usize;
            if draw.coin() {
                expected.resize(expected.len().max(end), 0);
                expected[start..end].fill(fill);
                files.write(inode, start as u64, &expected[start..end]).unwrap();
            } else {
                expected.resize(start, 0);
                files.set_len(inode, start as u64).unwrap();
            }
            assert_eq!(bytes_of(&mut files, "a").unwrap(), expected, "seed {seed}");
        }
        files.sync(inode).unwrap();
        files.crash_randomly(&mut draw);
        assert_eq!(bytes_of(&mut files, "a").unwrap(), expected, "seed {seed}");
    }
}
