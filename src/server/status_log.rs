//! Logs the differences between two status reports of a node.

use chronon_wire::status::{AHEAD_TOLD, LeftBehindReport, StatusReport, WaitingReport};

/// Logs the changes since `before` that matter to an operator.
pub(crate) fn log_changes(before: &StatusReport, now: &StatusReport) {
    if now.phase != before.phase {
        tracing::info!(phase = now.phase, incarnation = now.incarnation, "the node's phase changed");
    }
    if now.full != before.full && now.full {
        tracing::warn!(
            "no space is left on the disk: new commands are rejected until space is freed; accepted ones are still processed"
        );
    } else if now.full != before.full {
        tracing::info!("there is space on the disk again");
    }
    if let (Some(amnesia), None) = (&now.amnesia, &before.amnesia) {
        tracing::error!("{amnesia}");
    }
    for WaitingReport { group, at_least } in &now.waiting {
        if !before.waiting.iter().any(|other| other.group == *group) {
            tracing::warn!(group, at_least, "the group's local snapshot is lost; fetching one from a peer");
        }
    }
    for WaitingReport { group, .. } in &before.waiting {
        if !now.waiting.iter().any(|other| other.group == *group) {
            tracing::info!(group, "the group has a snapshot again and has rejoined replication");
        }
    }
    for left_behind @ LeftBehindReport { group, node } in &now.left_behind {
        if !before.left_behind.contains(left_behind) {
            tracing::warn!(
                group,
                node,
                "the journal reached its size limit and dropped entries that this voter lacks; the voter will fetch a snapshot"
            );
        }
    }
    match (before.cut_off(), now.cut_off()) {
        (None, Some(why)) => {
            tracing::warn!("this node is cut off from its cluster, so clients should use another node: {why}")
        }
        (Some(_), None) => tracing::info!("this node is no longer cut off from its cluster"),
        _ => {}
    }
    match (before.is_outvoted(), now.is_outvoted()) {
        (false, true) => tracing::warn!(
            "this node's clock is off: it disagrees with a majority of the other nodes; check time synchronization (NTP)"
        ),
        (true, false) => tracing::info!("this node's clock agrees with the others' again"),
        _ => {}
    }
    if now.clock_leaps && !before.clock_leaps {
        tracing::warn!("this node's wall clock has jumped; the node keeps its earlier time for now");
    }
    let is_ahead = |report: &StatusReport| report.ahead() >= AHEAD_TOLD;
    match (is_ahead(before), is_ahead(now)) {
        (false, true) => tracing::warn!(
            ahead_s = now.ahead().as_secs(),
            "the log's time is ahead of the clocks, and stands still until they catch up; if the clocks are right, run `chronon cluster clock --accept`"
        ),
        (true, false) => tracing::info!("the clocks have caught up with the log's time"),
        _ => {}
    }
    for group in &now.groups {
        let seen = before.groups.iter().find(|other| other.group == group.group);
        if seen.is_none_or(|seen| (&seen.role, seen.view) != (&group.role, group.view)) {
            tracing::info!(
                group = group.group,
                role = group.role,
                view = group.view,
                "the replica's role or view changed"
            );
        }
        let was_halted = seen.and_then(|seen| seen.halted.as_ref());
        match &group.halted {
            Some(halt) if was_halted != Some(halt) => tracing::error!(
                group = group.group,
                op = halt.op,
                event = halt.index,
                "the group is halted on this node and applies no more log entries: {}",
                halt.what
            ),
            None if was_halted.is_some() => {
                tracing::info!(group = group.group, "the group has resumed applying its log after a halt")
            }
            Some(_) | None => {}
        }
        if let Some(op) = group.differs_at.filter(|_| seen.is_none_or(|seen| seen.differs_at.is_none())) {
            tracing::error!(
                group = group.group,
                op,
                "replicas have diverged: another voter computed a different state from the same log; \
                     check that all nodes run the same build"
            );
        }
        if group.keeps_too_much && seen.is_none_or(|seen| !seen.keeps_too_much) {
            tracing::warn!(
                group = group.group,
                "the group has reached its journal limit and rejects new commands until it retains \
                     less of the journal; see docs/operations/recovery.md"
            );
        }
        let loses_clock = group.lacks_clock && seen.is_some_and(|seen| !seen.lacks_clock);
        // A node that is cut off receives no clock samples, and has already logged the cause.
        if loses_clock && now.cut_off().is_none() {
            tracing::warn!(
                group = group.group,
                "no majority of the voters' clocks agrees, or too few voters are reachable: the group rejects new commands"
            );
        }
        if let Some(rot) = &group.archive_rot
            && seen.is_none_or(|seen| seen.archive_rot != group.archive_rot)
        {
            tracing::warn!(group = group.group, "{rot} of the archive is corrupt; fetching it from a peer");
        }
        if let Some(op) = group.missing.filter(|op| seen.is_none_or(|seen| seen.missing != Some(*op))) {
            tracing::warn!(
                group = group.group,
                op,
                "a log entry is missing locally; fetching it from the other voters"
            );
        }
    }
}

/// Logs the start and the end of a clock jump that waits for an operator.
pub(crate) fn log_held_jump(was_held: bool, jump: Option<std::time::Duration>) {
    match (was_held, jump) {
        (false, Some(jump)) => tracing::error!(
            jump_s = jump.as_secs(),
            "this node's wall clock has jumped far ahead, and the node does not follow it; correct the clock, or if it is right, run `chronon cluster clock --accept`"
        ),
        (true, None) => tracing::info!("the node follows its wall clock again"),
        _ => {}
    }
}
