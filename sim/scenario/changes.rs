//! The `[[change]]` tables of a scenario: membership changes and leadership transfers.

use chronon_core::types::{GroupId, GroupInit, MembershipChange};

use super::error::Located;
use super::fault_scope::FaultScope;
use super::value::{Ns, Spanned};
use super::within;
use crate::config::GROUPS_MAX;
use crate::faults::changes::{Change, Wanted};

/// A change that the simulated operator requests for a group.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub(super) enum ChangeShape {
    /// Adds the node as a learner.
    Add(MemberShape),
    /// Promotes a learner to voter.
    Promote(MemberShape),
    /// Removes a member.
    Remove(MemberShape),
    /// Removes a voter and promotes a learner in the same change.
    Replace(MemberShape),
    /// Forced reconfiguration: declares one of two voters lost, so the other continues alone.
    #[serde(alias = "outlive")]
    ForceRemove(MemberShape),
    /// Transfers leadership to a voter.
    Lead(MemberShape),
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MemberShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<i64>,
    /// The learner that replaces `node`.
    pub(super) by: Option<Spanned<i64>>,
    /// Defaults to the first group.
    pub(super) group: Option<Spanned<i64>>,
}

/// Validates the changes and returns them in file order, which must also be time order.
pub(super) fn changes(
    shapes: &[Spanned<ChangeShape>],
    scope: &FaultScope,
    groups: &[GroupInit],
) -> Result<Vec<Change>, Located> {
    let mut changes: Vec<Change> = Vec::new();
    for shape in shapes {
        let (ChangeShape::Add(of)
        | ChangeShape::Promote(of)
        | ChangeShape::Remove(of)
        | ChangeShape::Replace(of)
        | ChangeShape::ForceRemove(of)
        | ChangeShape::Lead(of)) = shape.get_ref();
        let node = scope.node(&of.node)?;
        let by = of.by.as_ref().map(|by| scope.node(by)).transpose()?;
        let what = match (shape.get_ref(), by) {
            (ChangeShape::Replace(_), Some(by)) => Wanted::Members(MembershipChange::Replace { node, by }),
            (ChangeShape::Replace(_), None) => {
                return Err(Located::at(
                    shape.span(),
                    "`replace` needs `by`, the learner that becomes a voter".to_owned(),
                ));
            }
            (_, Some(_)) => {
                return Err(Located::at(shape.span(), "`by` is only allowed in `replace`".to_owned()));
            }
            (ChangeShape::Add(_), None) => {
                Wanted::Members(MembershipChange::AddLearner { node, address: String::new() })
            }
            (ChangeShape::Promote(_), None) => Wanted::Members(MembershipChange::Promote { node }),
            (ChangeShape::Remove(_), None) => Wanted::Members(MembershipChange::Remove { node }),
            (ChangeShape::ForceRemove(_), None) => Wanted::Members(MembershipChange::Outlive { node }),
            (ChangeShape::Lead(_), None) => Wanted::Lead(node),
        };
        let group = match &of.group {
            Some(group) => GroupId::new(within(group, 1, GROUPS_MAX, "group")?),
            None => groups[0].group,
        };
        if !groups.iter().any(|init| init.group == group) {
            return Err(Located::at(
                shape.span(),
                format!("there is no group {group}; use the id of a [[group]]"),
            ));
        }
        let at = scope.moment(&of.at)?;
        if changes.last().is_some_and(|last| last.at > at) {
            return Err(Located::at(
                of.at.span(),
                "this change is earlier than the previous one; list changes in time order".to_owned(),
            ));
        }
        changes.push(Change { at, group, what });
    }
    Ok(changes)
}
