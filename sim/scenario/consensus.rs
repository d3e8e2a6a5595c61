//! Chooses the protocols of a scenario, from its `consensus` keys or from what else it names.

use std::num::NonZeroU64;

use chronon_core::types::Protocol;

use super::error::Located;
use super::expect::Expect;
use super::shape::File;
use crate::config::Setup;
use crate::env::net::MessageKind;
use crate::faults::plan::kind::FaultKind;

/// Sets the protocols and the snapshot threshold of `setup`, whose groups and faults are complete.
/// Returns true if the scenario is meant for both protocols; `setup` then runs VSR.
pub(super) fn apply(file: &File, expect: &Expect, setup: &mut Setup) -> Result<bool, Located> {
    setup.snapshot_threshold =
        file.cluster.snapshot_threshold.and_then(|entries| NonZeroU64::new(entries.get().into()));
    let first_of_group = file.group.iter().find_map(|group| group.consensus.as_ref());
    let common = match (&file.consensus, first_of_group) {
        (Some(word), _) if word.get_ref().trim().eq_ignore_ascii_case("both") => None,
        (Some(word), _) => Some(word.get_ref().parse().map_err(|_| {
            let what = format!("{:?} is not a consensus protocol; use vsr, raft or both", word.get_ref());
            Located::at(word.span(), what)
        })?),
        (None, Some(_)) => Some(Protocol::Vsr),
        (None, None) => implied(expect, setup),
    };
    let Some(common) = common else {
        let what = "a group cannot choose its protocol in a file with `consensus = \"both\"`; remove one of the keys";
        return first_of_group.map_or(Ok(true), |word| Err(Located::at(word.span(), what.to_owned())));
    };
    for (place, init) in setup.groups.iter().enumerate() {
        let protocol = match file.group.get(place).and_then(|group| group.consensus.as_ref()) {
            Some(word) => word
                .get_ref()
                .parse::<Protocol>()
                .map_err(|error| Located::at(word.span(), error.to_string()))?,
            None => common,
        };
        setup.consensus.set(init.group, protocol);
    }
    match (raft_setting(setup), file.consensus.as_ref().or(first_of_group)) {
        (Some(setting), Some(word)) if setup.consensus.are_all_vsr() => {
            let what =
                format!("`{setting}` only applies to Raft, but all groups run VSR; remove it or choose raft");
            Err(Located::at(word.span(), what))
        }
        _ => Ok(false),
    }
}

/// Returns the protocol whose messages, marks or settings the scenario names, if any.
fn implied(expect: &Expect, setup: &Setup) -> Option<Protocol> {
    if raft_setting(setup).is_some() || expect.names_marks_of(Protocol::Raft) {
        return Some(Protocol::Raft);
    }
    let drops_vsr = setup.plan.iter().any(|fault| match &fault.what {
        FaultKind::Drop { rule, .. } => rule.kind.is_some_and(MessageKind::is_vsr_only),
        _ => false,
    });
    (drops_vsr || expect.names_marks_of(Protocol::Vsr)).then_some(Protocol::Vsr)
}

/// Returns the name of a setting or dropped message that has no effect without a Raft group.
fn raft_setting(setup: &Setup) -> Option<&'static str> {
    let dropped = setup.plan.iter().find_map(|fault| match fault.what {
        FaultKind::DropRaft { kind, .. } => Some(kind.word()),
        _ => None,
    });
    dropped.or(setup.snapshot_threshold.map(|_| "snapshot_threshold"))
}
