//! Tests of interrupted, resumed, sharded and merged swarms.

use std::fs;
use std::path::{Path, PathBuf};

use chronon_testbed::commands::{Known, Merged, News};

use super::{Header, Record, Summary, merge, open, read};
use crate::search::results_file::ResultsError;
use crate::units::Shard;
use chronon_core::types::{Mark, Marks, Protocol, RaftMark};

/// Builds a fake record in which only the fields that the tests check vary.
fn record(seed: u64, trace: &str, fails_at: Option<&str>) -> Record {
    let (exit, rest) = match fails_at {
        Some(site) => (10, format!("\"kind\":\"StateSafety\",\"site\":\"{site}\",\"cause\":\"op {seed}\"")),
        None => (0, "\"kind\":null,\"site\":null,\"cause\":null".to_owned()),
    };
    let tally = serde_json::to_string(&crate::record::tally::Tally::default()).expect("plain data");
    let line = format!(
        "{{\"type\":\"run\",\"seed\":{seed},\"exit\":{exit},{rest},\"trace\":\"{trace}\",\"steps\":1,\
         \"simulated_ns\":2,\"wall_us\":{seed},\"nodes\":3,\"groups\":1,\"tally\":{tally},\
         \"compared\":{{\"StateSafety\":1}},\"marks\":{{}},\"replay\":\"chronon-sim replay {seed} --trace\"}}"
    );
    Record::read(line.as_bytes()).expect("a record")
}

fn header(seeds: Option<u64>, shard: Option<&str>) -> Header {
    let shard = shard.map(|text| Shard::parse(text).expect("a shard"));
    Header::new(1, seeds, shard, false).expect("a program")
}

fn write(dir: &Path, header: &Header, records: &[Record]) -> PathBuf {
    let (mut results, past) = open(dir).expect("a file");
    assert_eq!(past, None);
    results.begin(header).expect("a first line");
    records.iter().for_each(|record| results.add(record).expect("a line"));
    dir.join("results.jsonl")
}

fn summary(records: &[Record]) -> Summary {
    let mut summary = Summary::default();
    for record in records {
        summary.add(record);
    }
    summary
}

#[test]
fn a_truncated_file_resumes_after_its_last_complete_line() {
    let dir = tempfile::tempdir().expect("a folder");
    let header = header(Some(4), None);
    let records: Vec<Record> =
        (1..=2).map(|seed| record(seed, "aa", (seed == 2).then_some("a.rs:1"))).collect();
    let path = write(dir.path(), &header, &records);
    let whole = fs::read(&path).expect("the file");
    let first = whole.iter().position(|byte| *byte == b'\n').expect("a line") + 1;
    for end in 0..=whole.len() {
        fs::write(&path, &whole[..end]).expect("the file");
        let (mut results, past) = open(dir.path()).expect("a file that can be read");
        let Some(past) = past else {
            assert!(end < first, "cut at {end}");
            continue;
        };
        let lines = whole[first..end].iter().filter(|byte| **byte == b'\n').count();
        assert_eq!(past.header, header);
        assert_eq!(past.records, records[..lines]);
        assert_eq!(past.torn, whole[end - 1] != b'\n', "cut at {end}");
        results.go_on(&past).expect("a cut");
        records[lines..].iter().for_each(|record| results.add(record).expect("a line"));
        assert_eq!(fs::read(&path).expect("the file"), whole, "cut at {end}");
    }
}

#[test]
fn a_file_is_written_by_one_process_at_a_time() {
    let dir = tempfile::tempdir().expect("a folder");
    let first = open(dir.path()).expect("a file");
    assert!(matches!(open(dir.path()), Err(ResultsError::Busy { .. })));
    drop(first);
    assert!(open(dir.path()).is_ok());
}

#[test]
fn a_foreign_line_is_refused_with_its_position() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = write(dir.path(), &header(Some(4), None), &[record(1, "aa", None), record(2, "aa", None)]);
    let text = fs::read_to_string(&path).expect("the file");
    let refused = |from: &str, to: &str| {
        let changed = text.replacen(from, to, 1);
        assert_ne!(changed, text);
        fs::write(&path, changed).expect("the file");
        read(dir.path()).expect_err(to).to_string()
    };
    let at = |place: &str| format!("{}:{place}: ", path.display());
    let error = refused("\"type\":\"run\",\"seed\":2,", "\"type\":\"run\",\"seed\":-2,");
    assert!(error.starts_with(&at("3:23")) && error.contains("expected u64"), "{error}");
    let error = refused("\"type\":\"swarm\"", "\"type\":\"herd\"");
    assert!(error.starts_with(&at("1:14")) && error.contains("expected `swarm`"), "{error}");
    let error = refused("\"shard\":null", "\"shard\":\"3/2\"");
    assert!(error.starts_with(&at("1:49")) && error.contains("`3/2` is not a shard"), "{error}");
    let error = refused("\"seeds\":4", "\"seeds\":0");
    assert!(error.starts_with(&at("1:1")) && error.contains("at least one"), "{error}");
}

#[test]
fn shards_put_together_are_the_swarm() {
    let dir = tempfile::tempdir().expect("a folder");
    let all: Vec<Record> =
        (1..=9).map(|seed| record(seed, "aa", (seed % 4 == 0).then_some("a.rs:1"))).collect();
    let whole = dir.path().join("whole");
    write(&whole, &header(Some(9), None), &all);
    let shards: Vec<PathBuf> = (1..=3)
        .map(|index| {
            let header = header(Some(9), Some(&format!("{index}/3")));
            let seeds = header.seeds().expect("seeds");
            let mut records: Vec<Record> =
                all.iter().filter(|record| seeds.contains(record.seed)).cloned().collect();
            records.reverse();
            let shard = dir.path().join(index.to_string());
            write(&shard, &header, &records);
            shard
        })
        .collect();
    let merged = merge(&shards).expect("shards");
    assert_eq!(merged.json, merge(&[whole]).expect("one").json);
    assert_eq!(merged.json, summary(&all).to_json());
    assert_eq!((spans(&merged)), ["1-9", "none", "none"]);
    assert_eq!(merged.merge.verdicts.exit_code(), 10);
    let text = text_of(&merge(&shards[..2]).expect("two of three"));
    assert!(text.contains("seeds covered: 6 (1, 3-4, 6-7, 9)\ngaps: 3 (2, 5, 8)\n"), "{text}");
    assert!(text.contains("shards without results: 3/3"), "{text}");
    // Every run passed, but two of the three shards are missing.
    let part = merge(&shards[..1]).expect("one of three");
    assert_eq!(part.merge.verdicts.exit_code(), 14);
    assert_eq!(part.json["exit"], 14);
    assert!(part.details.ends_with(": INCOMPLETE, shards without results: 2/3, 3/3"), "{part:?}");
}

fn text_of(merged: &Merged) -> String {
    format!("{}{}", merged.merge.coverage, merged.details)
}

fn spans(merged: &Merged) -> [String; 3] {
    [&merged.merge.coverage.covered, &merged.merge.coverage.gaps, &merged.merge.coverage.overlaps]
        .map(ToString::to_string)
}

#[test]
fn a_seed_with_two_results_counts_once_and_fails_when_they_differ() {
    let dir = tempfile::tempdir().expect("a folder");
    let [one, same, other] = ["one", "same", "other"].map(|name| dir.path().join(name));
    write(&one, &header(Some(3), None), &[record(1, "aa", None), record(3, "bb", None)]);
    write(&same, &header(Some(3), None), &[record(3, "bb", None)]);
    write(&other, &header(None, None), &[record(3, "cc", None), record(7, "dd", None)]);
    let merged = merge(&[&one, &same]).expect("results");
    assert_eq!(spans(&merged), ["1, 3", "2", "3"]);
    assert_eq!((merged.merge.verdicts.runs(), merged.merge.verdicts.exit_code()), (2, 14));
    let merged = merge(&[&one, &other]).expect("results");
    assert_eq!(spans(&merged), ["1, 3, 7", "2, 4-6", "3"]);
    assert_eq!((merged.merge.verdicts.runs(), merged.merge.verdicts.exit_code()), (3, 13));
    let closer = dir.path().join("closer");
    write(&closer, &header(Some(3), None), &[record(3, "bb", Some("a.rs:1"))]);
    for both in [[&same, &closer], [&closer, &same]] {
        let merged = merge(&both).expect("results");
        assert_eq!(
            (merged.merge.verdicts.runs(), merged.merge.verdicts.exit_code()),
            (1, 10),
            "one of the two failed"
        );
    }
    let merged = merge(&[&one, &other]).expect("results");
    let text = text_of(&merged);
    assert!(
        text.contains("seed 3 has trace bb in") && text.contains("replay 3 --check-determinism"),
        "{text}"
    );
}

#[test]
fn results_that_do_not_belong_together_are_refused() {
    let dir = tempfile::tempdir().expect("a folder");
    let [one, other, none] = ["one", "other", "none"].map(|name| dir.path().join(name));
    write(&one, &header(Some(3), None), &[]);
    let mut another = header(Some(3), None);
    another.program = "another".to_owned();
    write(&other, &another, &[]);
    let error = merge(&[&one, &other]).expect_err("two programs").to_string();
    assert!(error.contains("different builds"), "{error}");
    let error = merge(&[&one, &none]).expect_err("nothing there").to_string();
    assert!(error.starts_with(&format!("{}: no results", none.display())), "{error}");
}

#[test]
fn failures_of_one_cause_are_one_line_whatever_their_order() {
    let mut records: Vec<Record> = (1..=20).map(|seed| record(seed, "aa", Some("a.rs:1"))).collect();
    records.push(record(30, "aa", Some("b.rs:2")));
    let text = summary(&records).to_string();
    assert!(text.contains(
        "FAILED 20 x StateSafety at a.rs:1 (exit 10): seeds 1, 2, 3, 4, 5, 6, 7, 8, ...\n  op 1\n"
    ));
    assert!(text.contains("FAILED 1 x StateSafety at b.rs:2 (exit 10): seeds 30\n"), "{text}");
    assert!(text.contains("  replay: chronon-sim replay 1 --trace\n"), "{text}");
    assert!(text.ends_with("21 seeds, 21 failed of 2 causes: FAILED"), "{text}");
    records.reverse();
    assert_eq!(summary(&records).to_string(), text);
}

#[test]
fn the_brief_summary_of_a_passing_swarm_has_five_lines_and_keeps_every_failure() {
    let text = summary(&[record(1, "aa", None)]).brief().to_string();
    assert_eq!(text.lines().count(), 5, "{text}");
    assert!(text.ends_with("\n1 seed, 0 failed: all held"), "{text}");
    let failed = summary(&[record(1, "aa", Some("a.rs:1")), record(2, "aa", Some("b.rs:2"))]);
    let failures = |text: String| text[text.find("FAILED").expect("a failure")..].to_owned();
    assert_eq!(failures(failed.brief().to_string()), failures(failed.to_string()));
}

#[test]
fn a_swarm_without_runs_compared_nothing() {
    assert_eq!(summary(&[]).exit_code(), 14);
    assert_eq!(summary(&[record(1, "aa", None)]).exit_code(), 0);
}

#[test]
fn only_new_failures_and_unreached_marks_fail_a_comparison_with_known_ones() {
    let dir = tempfile::tempdir().expect("a folder");
    let known = dir.path().join("known.toml");
    fs::write(&known, "[[failure]]\nkind = \"StateSafety\"\nsite = \"a.rs\"\nwhy = \"slow disks\"\n")
        .expect("a file");
    let known = Known::load(&known, &[]).expect("a list");
    let mut held = record(1, "aa", None);
    Mark::ALL.iter().for_each(|mark| held.marks.hit(*mark));
    RaftMark::ALL.iter().for_each(|mark| held.marks.hit_raft(*mark));
    crate::record::marks::BrokerMark::ALL.iter().for_each(|(mark, _)| held.marks.hit_broker(*mark));
    let results = |name: &str, records: &[Record]| {
        let dir = dir.path().join(name);
        write(&dir, &header(Some(records.len() as u64), None), records);
        merge(&[dir]).expect("results")
    };

    let old = results("old", &[held.clone(), record(2, "aa", Some("a.rs:7"))]);
    let news = News::new(&old, &known);
    assert_eq!((news.exit_code(), old.merge.verdicts.exit_code()), (0, 10));
    assert!(news.to_string().contains("known: StateSafety at a.rs:7, seeds 2: slow disks\n"), "{news}");
    assert!(news.markdown().starts_with("## Swarm: nothing new\n"), "{}", news.markdown());

    let fresh = results("fresh", &[held.clone(), record(2, "aa", Some("b.rs:7"))]);
    let news = News::new(&fresh, &known);
    assert_eq!(news.exit_code(), 10);
    let row = "| StateSafety at b.rs:7 | 2 | op 2 | `chronon-sim replay 2 --trace` |\n";
    assert!(news.markdown().contains(row), "{}", news.markdown());
    assert!(news.markdown().contains("* known, but did not occur: StateSafety at a.rs\n"));

    let blind = results("blind", &[record(1, "aa", None)]);
    let news = News::new(&blind, &known);
    assert_eq!(news.exit_code(), 14, "no mark was reached");
    assert!(news.markdown().contains(&format!("* never reached: {}\n", Mark::TailCut.text())));
}

#[test]
fn merge_skips_the_lost_and_found_of_a_volume_and_no_other_directory() {
    let volume = tempfile::tempdir().expect("a folder");
    let [shard, lost, empty] = ["0", "lost+found/", "1"].map(|name| volume.path().join(name));
    fs::create_dir(&lost).expect("a folder");
    fs::create_dir(&empty).expect("a folder");
    write(&shard, &header(Some(1), None), &[record(1, "a", None)]);
    assert_eq!(merge(&[&shard, &lost]).expect("results"), merge(&[&shard]).expect("results"));
    assert!(matches!(merge(&[&shard, &lost, &empty]), Err(ResultsError::Missing { dir }) if dir == empty));
    assert!(matches!(merge(&[&lost]), Err(ResultsError::Missing { .. })), "a fresh volume has no results");

    write(&lost, &header(Some(2), None), &[record(2, "b", None)]);
    assert_eq!(
        merge(&[&shard, &lost]).expect("results").merge.coverage.covered.count(),
        2,
        "results are never skipped"
    );
}

#[test]
fn the_summary_has_the_share_of_seeds_in_which_each_invariant_compared_something() {
    let mut records = [1, 2, 3, 4].map(|seed| record(seed, "aa", None));
    records[0].compared.add("KeyOrder", 9);
    records[1].compared.add("KeyOrder", 0);
    let text = summary(&records).to_string();
    assert!(text.contains("share of seeds that compared: KeyOrder 25% StateSafety 100%"), "{text}");
}

#[test]
fn results_of_another_swarm_fill_neither_a_shard_nor_a_gap() {
    let dir = tempfile::tempdir().expect("a folder");
    let results = |name: String, header: &Header, seeds: &[u64]| {
        let records: Vec<Record> =
            seeds.iter().map(|seed| record(*seed, "aa", None).under(header.consensus)).collect();
        write(&dir.path().join(&name), header, &records);
        dir.path().join(name)
    };
    let changes: [fn(&mut Header); 3] = [
        |header| header.consensus = Some(Protocol::Raft),
        |header| header.scenario = Some("abcdef".to_owned()),
        |header| header.start = 2,
    ];
    let mut second = header(None, Some("2/2"));
    let first = results("first".to_owned(), &header(None, Some("1/2")), &[2, 4]);
    for (place, change) in changes.iter().enumerate() {
        let mut other = second.clone();
        change(&mut other);
        let merged = merge(&[&first, &results(place.to_string(), &other, &[3])]).expect("results");
        assert_eq!(merged.merge.verdicts.exit_code(), 14, "{merged:?}");
        assert!(
            text_of(&merged).contains("without results: 2/2 of random clusters with --start 1; 1/2 of"),
            "{merged:?}"
        );
    }
    second.check_determinism = true;
    assert_eq!(
        merge(&[&first, &results("second".to_owned(), &second, &[1, 3])])
            .expect("results")
            .merge
            .verdicts
            .exit_code(),
        0
    );

    let mut whole = header(Some(2), None);
    let unfinished = results("unfinished".to_owned(), &whole, &[1]);
    whole.consensus = Some(Protocol::Raft);
    let merged = merge(&[unfinished, results("raft".to_owned(), &whole, &[1, 2])]).expect("results");
    assert_eq!(
        (merged.merge.coverage.gaps.to_string(), merged.merge.verdicts.exit_code()),
        ("2".to_owned(), 14)
    );
}

#[test]
fn the_heading_names_missing_results_first_and_marks_only_beside_known_failures() {
    let dir = tempfile::tempdir().expect("a folder");
    let [half, whole] = ["half", "whole"].map(|name| dir.path().join(name));
    write(&half, &header(Some(2), Some("2/2")), &[record(1, "aa", None)]);
    write(&whole, &header(Some(1), None), &[record(1, "aa", None)]);
    let [half, whole] = [half, whole].map(|dir| merge(&[dir]).expect("results"));
    let known = Known::default();
    for news in [News::new(&half, &known), News::without_known(&half)] {
        assert!(news.markdown().starts_with("## Swarm: incomplete results\n"), "{}", news.markdown());
        assert_eq!(news.exit_code(), 14);
    }
    let news = News::without_known(&whole);
    let text = news.markdown();
    assert!(text.starts_with("## Swarm: all held\n") && text.lines().count() < 25, "{text}");
    assert_eq!(news.exit_code(), 0);
}
