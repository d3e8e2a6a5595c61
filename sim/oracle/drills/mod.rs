//! Drills of disasters, each on a small cluster of its own with a lossy network and restarts.
//!
//! A rebuild loses commits on purpose, which the oracles of a whole run must never allow. A held clock jump needs
//! clocks whose every move is known.

mod clocks;
mod cluster;
mod rebuild;

use self::cluster::Cluster;
use super::Violation;

/// Runs one of the drills, and returns the invariant that it has checked.
pub(crate) fn run(seed: u64) -> Result<&'static str, Violation> {
    let (invariant, result) = if seed.is_multiple_of(2) {
        ("RebuildKeeps", rebuild::run(&mut Cluster::new(seed, &[3, 3, 4, 5])))
    } else {
        ("JumpWaits", clocks::run(&mut Cluster::new(seed, &[1, 3])))
    };
    result
        .map(|()| invariant)
        .map_err(|what| Violation::new(invariant, format!("in a drill, expected {what}")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_drills_hold() {
        let count = if std::env::var_os("CHRONON_FULL").is_some() { 3000 } else { 60 };
        let failures =
            Vec::from_iter((0..count).filter_map(|seed| Some((seed, super::run(seed).err()?.what))).take(8));
        assert_eq!(failures, []);
    }
}
