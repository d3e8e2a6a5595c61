//! Chooses the protocols of a scenario, from its `consensus` keys or from what else it names.

use chronon_core::types::{GroupId, Protocol};
use chronon_testbed::dialect::{Form, text};
use serde_json::json;

use super::expect::Expect;
use crate::config::Setup;
use crate::env::net::MessageKind;
use crate::faults::plan::kind::FaultKind;

/// The value of a file's key `consensus`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Choice {
    Both,
    Only(Protocol),
}

pub(super) fn protocol<'a>() -> Form<'a, Protocol> {
    let read = |text: String| text.parse::<Protocol>().map_err(|error| error.to_string());
    text().map(read, Protocol::to_string).named("vsr or raft").with_schema(json!({ "enum": ["vsr", "raft"] }))
}

pub(super) fn choice<'a>() -> Form<'a, Choice> {
    let read = |text: String| match text.parse() {
        Ok(protocol) => Ok(Choice::Only(protocol)),
        Err(_) if text.trim().eq_ignore_ascii_case("both") => Ok(Choice::Both),
        Err(_) => Err(format!("{text:?} is not a consensus protocol; use vsr, raft or both")),
    };
    let write = |choice: &Choice| {
        if let Choice::Only(protocol) = choice { protocol.name() } else { "both" }.to_owned()
    };
    text().map(read, write).named("vsr, raft or both").with_schema(json!({ "enum": ["vsr", "raft", "both"] }))
}

/// Sets the protocols of `setup`, whose groups and faults are complete. `of_groups` has those that groups name.
/// Returns true if the scenario is meant for both protocols; `setup` then runs VSR.
pub(super) fn apply(
    choice: Option<Choice>,
    of_groups: &[(GroupId, Protocol)],
    expect: &Expect,
    setup: &mut Setup,
) -> Result<bool, String> {
    let common = match (choice, of_groups) {
        (Some(Choice::Only(protocol)), _) => protocol,
        (Some(Choice::Both), []) => return Ok(true),
        (Some(Choice::Both), _) => {
            let what = "a group cannot choose its protocol in a file with `consensus = \"both\"`; remove one of the keys";
            return Err(what.to_owned());
        }
        (None, []) if let Some(protocol) = implied(expect, setup) => protocol,
        (None, []) => return Ok(true),
        (None, _) => Protocol::Vsr,
    };
    setup.groups.iter().for_each(|init| setup.consensus.set(init.group, common));
    of_groups.iter().for_each(|(group, protocol)| setup.consensus.set(*group, *protocol));
    match raft_setting(setup) {
        Some(setting) if setup.consensus.are_all_vsr() => {
            Err(format!("`{setting}` only applies to Raft, but all groups run VSR; remove it or choose raft"))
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
