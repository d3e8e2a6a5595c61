//! The `[[change]]` tables of a scenario: membership changes and leadership transfers.

use std::ops::Range;

use chronon_core::types::{MembershipChange, NodeId};
use chronon_testbed::dialect::{Kind, Table};

use super::forms::Scope;
use crate::faults::changes::{Change, Wanted};
use crate::time::WorldTime;

/// Returns the place of each change in the file.
pub(super) fn keys(table: &mut Table<'_>, changes: &mut Vec<Change>, scope: &Scope) -> Vec<Range<usize>> {
    let node = scope.nodes[0];
    let first_group = scope.groups[0];
    let kinds = [
        (Wanted::Members(MembershipChange::AddLearner { node, address: String::new() }), "adds a learner"),
        (Wanted::Members(MembershipChange::Promote { node }), "promotes a learner to voter"),
        (Wanted::Members(MembershipChange::Remove { node }), "removes a member"),
        (Wanted::Members(MembershipChange::Replace { node, by: node }), "replaces a voter with a learner"),
        (
            Wanted::Members(MembershipChange::Outlive { node }),
            "declares one of two voters lost; the other goes on",
        ),
        (Wanted::Lead(node), "transfers leadership to a voter"),
    ];
    let kinds = kinds.map(|(what, meaning)| {
        let blank = Change { at: WorldTime::ZERO, group: first_group, what };
        Kind { name: kind_of(&blank), meaning, blank }
    });
    let mut spans = Vec::new();
    let mut last_at = WorldTime::ZERO;
    let keys = |table: &mut Table<'_>, change: &mut Change| {
        table.required("at", scope.moment(), &mut change.at, "time of the change");
        table.required("node", scope.node(), node_of(&mut change.what), "the affected node");
        if let Wanted::Members(MembershipChange::Replace { by, .. }) = &mut change.what {
            table.required("by", scope.node(), by, "the learner that becomes a voter");
        }
        table
            .key("group", scope.group().or(first_group), &mut change.group, "the group id")
            .usually("the first");
        if table.is_sound() && std::mem::replace(&mut last_at, change.at) > change.at {
            table.refuse("at", "this change is earlier than the previous one; list changes in time order");
        }
        spans.push(table.span_of(""));
    };
    table.choices("change", "membership changes and leadership transfers", changes, &kinds, kind_of, keys);
    spans
}

fn kind_of(change: &Change) -> &'static str {
    match change.what {
        Wanted::Members(MembershipChange::AddLearner { .. }) => "add",
        Wanted::Members(MembershipChange::Promote { .. }) => "promote",
        Wanted::Members(MembershipChange::Remove { .. }) => "remove",
        Wanted::Members(MembershipChange::Replace { .. }) => "replace",
        Wanted::Members(MembershipChange::Outlive { .. }) => "force_remove",
        Wanted::Lead(_) => "lead",
    }
}

fn node_of(wanted: &mut Wanted) -> &mut NodeId {
    let (Wanted::Lead(node)
    | Wanted::Members(
        MembershipChange::AddLearner { node, .. }
        | MembershipChange::Promote { node }
        | MembershipChange::Remove { node }
        | MembershipChange::Replace { node, .. }
        | MembershipChange::Outlive { node },
    )) = wanted;
    node
}
