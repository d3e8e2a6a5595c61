//! Tests of runs, on a small key-value application.

mod formats;
mod pantry;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Space, Tuning};
use crate::codec;
use crate::testing::Twins;
use crate::types::Prng;
use pantry::{Order, Pantry};

fn put(key: u64, value: u64, lasts_ms: u64) -> Vec<u8> {
    codec::encode(&Order::Put { key, value, lasts_ms })
}

fn tuning_with(hot_rows: u64) -> Tuning {
    Tuning { hot_rows_max: Some(hot_rows), ..Tuning::default() }
}

#[test]
fn a_key_value_store_with_runs_answers_like_a_map() {
    for seed in 0..40 {
        let mut draw = Prng::from_key([seed; 32]);
        let mut twins = Twins::new(Pantry, "pantry", seed);
        // The value of each key, and the millisecond after which it expires.
        let mut model: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for value in 0..300 {
            let key = draw.below(60);
            if draw.chance(1, 5) {
                twins.execute(&[codec::encode(&Order::Delete { key })]);
                model.remove(&key);
            } else {
                let lasts_ms = draw.between(1, 400);
                twins.execute(&[put(key, value, lasts_ms)]);
                model.insert(key, (value, twins.now_ms + lasts_ms));
            }
            twins.disturb();
            twins.pass(draw.below(4));
            model.retain(|_, (_, until_ms)| *until_ms > twins.now_ms);
            let key = draw.below(60);
            assert_eq!(twins.query(&key), model.get(&key).map(|(value, _)| *value), "seed {seed}, key {key}");
        }
        twins.assert_equal_states();
        assert!(twins.change_count > 20 && twins.read_count > 0, "seed {seed} used no runs");
    }
}

#[test]
fn merges_keep_the_runs_few_and_come_to_rest() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, tuning_with(50));
    for batch in 0..100 {
        twins.execute(&Vec::from_iter((0..60).map(|index| put(batch * 60 + index, index, 1000))));
        twins.build_all();
        assert!(twins.tiered.state().hot_rows() <= 50);
        assert!(twins.tiered.state().cold.runs.len() <= 15);
    }
    let change_count = twins.change_count;
    twins.build_all();
    assert_eq!(twins.change_count, change_count);

    twins.pass(2000);
    assert!(twins.tiered.state().cold.is_empty());
    twins.assert_equal_states();
}

#[test]
fn an_absent_key_costs_no_read_once_the_filters_are_cached() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, tuning_with(1000));
    for batch in 0..4 {
        twins.execute(&Vec::from_iter((0..2000).map(|index| put(batch * 2000 + index, index, 1000))));
        twins.build_all();
    }
    let read_count = twins.read_count;
    (10_000..12_000).for_each(|key| assert_eq!(twins.query(&key), None));
    // Each of the four runs has one page, and lets about two of these keys pass.
    assert!(twins.read_count - read_count < 40, "{} reads", twins.read_count - read_count);
}

#[test]
fn a_run_that_is_mostly_removed_is_written_again() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, tuning_with(100));
    twins.execute(&Vec::from_iter((0..400).map(|key| put(key, key, 1000))));
    twins.build_all();
    let bytes = twins.tiered.state().cold.runs[0].bytes();

    twins.execute(&Vec::from_iter((1..390).map(|key| codec::encode(&Order::Delete { key }))));
    twins.build_all();

    let [run] = &twins.tiered.state().cold.runs[..] else { panic!("one run is left") };
    assert!(run.bytes() < bytes / 4 && run.removed.is_empty());
    twins.assert_equal_states();
}

#[test]
fn an_executor_without_a_node_refuses_an_entry_that_needs_rows_on_disk() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, tuning_with(0));
    twins.execute(&[put(1, 1, 1000)]);
    twins.build_all();
    let entry = twins.commands_entry(&[put(1, 2, 1000)]);
    let halt = twins.tiered.apply(&entry, &mut Vec::new(), &mut crate::types::NoMarks).unwrap_err();
    assert!(halt.what.contains("on disk") && !halt.skippable);
}

#[test]
fn commands_get_turns_while_too_many_runs_wait_for_a_long_merge() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, Tuning { piece_bytes: 100, ..tuning_with(0) });
    let run_count = |twins: &Twins<Pantry>| twins.tiered.state().cold.runs.len();
    let mut keys = 0..;
    while run_count(&twins) <= 64 {
        if twins.tiered.state().hot_rows() == 0 {
            twins.execute(&Vec::from_iter(keys.by_ref().take(200).map(|key| put(key, key, 1000))));
        }
        twins.build();
    }
    for _ in 0..2 {
        twins.builder.note_commands();
        twins.build();
        twins.build();
        assert!(twins.builder.holds_commands());
        let change_count = twins.change_count;
        while twins.builder.holds_commands() || twins.change_count < change_count + 60 {
            twins.build();
        }
        assert!(run_count(&twins) > 64, "the merge has ended first");
    }
}

#[test]
fn only_a_full_disk_and_a_flood_of_rows_together_slow_the_timers() {
    let mut twins = Twins::with_tuning(Pantry, "pantry", 0, tuning_with(10));
    twins.execute(&Vec::from_iter((0..20).map(|key| put(key, key, 1000))));
    twins.build_all();
    for (batches, space, slows) in
        [(1..2, Space::Nothing, false), (2..20, Space::ForMoves, true), (0..0, Space::Enough, false)]
    {
        for batch in batches {
            twins.execute(&Vec::from_iter((0..1000).map(|index| put(batch * 1000 + index, index, 1000))));
        }
        twins.builder.space = space;
        twins.build();
        assert_eq!(twins.builder.slows_timers(), slows, "{space:?}");
    }
}
