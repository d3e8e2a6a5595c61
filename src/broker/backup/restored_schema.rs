//! Lets a restore wait for schema 3 in a new cluster.

use chronon_core::catalog::RestoreMark;
use chronon_core::node::Answer;
use chronon_core::types::GroupId;

use crate::api::RestoreProgress;
use crate::task::{Context, Next, Step};
use crate::topics;

/// Repeats a step that returns false while a group lacks schema 3. A new cluster or group activates that
/// within moments. One with an older node does not, so a restore waits only once.
pub(super) fn with_newest_schema(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    group: GroupId,
    step: &dyn Fn(&mut Context<'_>) -> Step<bool>,
) -> Step<bool> {
    let mut is_done = step(cx)?;
    if !is_done && !progress.has_old_schema {
        let deadline = cx.now()? + cx.config().timeouts.reconcile * SCHEMA_ROUNDS_MAX;
        is_done = cx.repeat(false, |cx, is_done| {
            if !matches!(topics::request_activation(cx, group)?, Ok(Answer::Committed { .. })) {
                cx.sleep(cx.config().timeouts.reconcile / 2)?;
            }
            *is_done = step(cx)?;
            Ok(Next::again_if(!*is_done && cx.now()? < deadline))
        })?;
    }
    progress.has_old_schema |= !is_done;
    Ok(is_done)
}

/// Returns true if the catalog has schema 3.
pub(super) fn await_catalog(cx: &mut Context<'_>, progress: &mut RestoreProgress) -> Step<bool> {
    if progress.mark.is_some() {
        return Ok(true);
    }
    // No topic has this mark, so the trial changes nothing.
    let unused = RestoreMark { backup: 0, attempt: 0 };
    with_newest_schema(cx, progress, cx.placement().catalog, &|cx| topics::end_restore(cx, unused))
}

/// The rounds of the schema controllers for which a restore waits.
const SCHEMA_ROUNDS_MAX: u32 = 6;
