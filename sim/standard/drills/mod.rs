//! Drills of disasters, each in a small world that it drives by hand.
//!
//! A rebuild loses commits on purpose, which the oracles of a whole run must never allow. A held clock jump needs
//! clocks whose every move is known, and the limit of webhook origins needs more topics than a whole run can afford.

mod backlog;
mod clocks;
mod cluster;
mod dev_clock;
mod fan_out;
mod full_topic;
mod jitter;
mod kafka_habits;
mod late_group;
mod limits;
mod lost_majority;
mod overlaps;
mod partial_outage;
mod races;
mod rebuild;
mod site;
mod webhook_outage;
mod webhook_owners;
mod whole_topic;
mod wrong_boot;

use self::cluster::Cluster;
use crate::workload::DrillOutcome;

pub(super) fn run(seed: u64) -> Vec<DrillOutcome> {
    let limits = seed.is_multiple_of(LIMITS_EVERY).then(|| ("LimitsExact", limits::run(seed)));
    [disaster(seed)].into_iter().chain(limits).chain([short(seed)]).collect()
}

fn disaster(seed: u64) -> DrillOutcome {
    match seed % 5 {
        0 => ("RebuildKeeps", rebuild::run(seed)),
        1 if seed.is_multiple_of(2) => ("WebhooksApart", webhook_owners::run(seed)),
        1 => ("JumpWaits", clocks::run(&mut Cluster::new(seed, &[1, 3]))),
        2 if seed % 20 == 2 => ("CancelWins", backlog::cancel(seed)),
        2 if seed % 20 == 7 => ("GroupLimitsHold", backlog::rewind(seed)),
        2 if seed % 20 == 17 => ("NoticeOnce", backlog::restore_notices(seed)),
        2 => ("JumpWaits", wrong_boot::run(seed)),
        3 if seed % 20 == 3 => ("OutageNamed", webhook_outage::run(seed)),
        3 if seed % 20 == 8 => ("CronOnce", jitter::run(seed)),
        3 if seed % 20 == 13 => ("ReplyTrue", late_group::run(seed)),
        3 if seed % 20 == 18 => ("KafkaHabitsHold", kafka_habits::run(seed)),
        4 if seed % 2 == 1 => ("OutageNamed", partial_outage::run(seed)),
        _ => ("RebuildServes", lost_majority::run(seed)),
    }
}

/// Runs the drill that follows the disaster.
fn short(seed: u64) -> DrillOutcome {
    match seed % 20 {
        0 | 6 | 13 => ("GroupLimitsHold", whole_topic::keep_limits(seed)),
        2 | 8 | 15 => ("DedupHolds", whole_topic::keep_ids(seed)),
        5 | 18 => ("ReplyTrue", whole_topic::add_endpoints(seed)),
        1 | 7 | 12 | 19 => ("StepsWait", fan_out::run(seed)),
        3 | 9 | 10 | 14 | 17 => ("ReplyTrue", races::run(seed)),
        11 => ("AdvanceWaits", dev_clock::run(seed)),
        16 => ("CronOnce", full_topic::run(seed)),
        _ => ("RetryAfterRests", overlaps::run(seed)),
    }
}

/// The drill of limits makes the same calls in each seed, so few seeds need it.
const LIMITS_EVERY: u64 = 7;

#[cfg(test)]
mod tests {
    #[test]
    fn the_drills_hold() {
        let count = if std::env::var_os("CHRONON_FULL").is_some() { 2000 } else { 30 };
        let outcomes =
            (0..count).flat_map(|seed| super::run(seed).into_iter().map(move |(_, result)| (seed, result)));
        assert_eq!(Vec::from_iter(outcomes.filter(|(_, result)| result.is_err()).take(8)), []);
    }

    #[test]
    fn fan_outs_and_their_limits_hold() {
        let count = if std::env::var_os("CHRONON_FULL").is_some() { 400 } else { 8 };
        let failures = (100..100 + count).filter_map(|seed| Some((seed, super::fan_out::run(seed).err()?)));
        assert_eq!(Vec::from_iter(failures.take(8)), []);
    }

    /// In this seed, the outage begins 14 s after the reset of the time.
    #[test]
    fn ids_of_schedules_are_copied_within_seconds() {
        assert_eq!(super::wrong_boot::run(21_532), Ok(()));
    }
}
