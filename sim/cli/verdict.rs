//! Prints the verdict of one run of the cluster.

use chronon_testbed::terminal::print;

use crate::record::chronicle::{BROKER_DELIVERIES, BROKER_PUBLISHES, BROKER_TRANSACTIONS};
use crate::record::tally::Tally;
use crate::search::swarm::Record;
use crate::time::WorldTime;
use crate::units::plural;

/// Prints the verdict of one run and, if it failed, its replay command.
pub(super) fn print_record(record: &Record, json: bool) {
    if json {
        println!("{}", record.to_line());
        return;
    }
    let Record { seed, steps, tally, nodes, groups, trace, wall_us, .. } = record;
    let name = record.name.clone().unwrap_or_else(|| format!("seed {seed}"));
    let simulated = WorldTime::from_nanos(record.simulated_ns);
    let wall = *wall_us as f64 / 1e6;
    let verdict = match (&record.cause, &record.stall) {
        (Some(_), _) => "FAILED",
        (None, Some(_)) => "held, stalled",
        (None, None) if !record.waived.is_empty() => "held, without [expect]",
        (None, None) => "held",
    };
    let name = chronon_text::escape_line(&name);
    let protocol = record.consensus.map_or_else(String::new, |protocol| format!("{protocol}, "));
    let waits = if record.name.is_some() { format!(", {}", tally.waits_text()) } else { String::new() };
    print::verdicts(&format!(
        "{verdict} {name}: {protocol}{}, {}, {:.1} s simulated in {wall:.3} s, {}, {}{}, {}{waits}, trace {trace:.8}",
        plural(nodes, "node"),
        plural(groups, "group"),
        simulated.as_secs_f64(),
        plural(steps, "step"),
        plural(tally.committed, "operation"),
        traffic_text(tally),
        plural(tally.view_changes, "view change"),
    ));
    if let Some(cause) = &record.cause {
        println!("  {simulated}: {cause}");
        println!("  replay: {}", record.replay);
    }
    if let Some(stall) = &record.stall {
        println!("  the cluster stalled, which beyond_budget allows: {stall}");
    }
    record.waived.iter().for_each(|waived| println!("  {waived}"));
    record.deviations.iter().take(DEVIATIONS_SHOWN).for_each(|deviation| println!("  {deviation}"));
    let more = record.deviations.len().saturating_sub(DEVIATIONS_SHOWN);
    if more > 0 {
        println!("  and {} that did not run as planned; --json lists all", plural(more, "more fault"));
    }
    record.spared_staged().for_each(|spared| println!("  {spared}"));
    record.idle_changes.iter().for_each(|idle| println!("  {idle}"));
}

/// Returns the verdict's counts of the brokers' traffic, each after a comma. Empty without brokers.
fn traffic_text(tally: &Tally) -> String {
    let nouns = [
        (BROKER_PUBLISHES, "publish", "publishes"),
        (BROKER_DELIVERIES, "delivery", "deliveries"),
        (BROKER_TRANSACTIONS, "transaction", "transactions"),
    ];
    let counts = nouns.iter().filter_map(|(word, one, several)| {
        let count = *tally.fates.get(*word)?;
        Some(format!(", {count} {}", if count == 1 { one } else { several }))
    });
    counts.collect()
}

/// Maximum number of skipped or altered faults that a verdict lists.
const DEVIATIONS_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    #[test]
    fn a_verdict_counts_the_traffic_that_brokers_had() {
        let mut tally = super::Tally::default();
        assert_eq!(super::traffic_text(&tally), "");
        tally.fate(super::BROKER_PUBLISHES, 1);
        tally.fate(super::BROKER_DELIVERIES, 2);
        assert_eq!(super::traffic_text(&tally), ", 1 publish, 2 deliveries");
    }
}
