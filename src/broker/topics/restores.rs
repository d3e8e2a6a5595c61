//! Creates the topics of a restore, and changes the mark that they have until it ends.

use chronon_core::types::Protocol;
use chronon_db::catalog::{ChangeAnswer, LayoutError, RestoreMark, TopicChange};

use super::catalog::{changed_entry, check_new, remember, submit};
use crate::task::{Context, Step, refused};

/// Creates a topic whose fencing tokens count from `token_base`. It shares consensus groups if the cluster cannot
/// found dedicated ones.
pub(crate) fn create_restored(
    cx: &mut Context<'_>,
    name: &str,
    partitions: u32,
    token_base: u64,
    dedicated: Option<Protocol>,
    mark: Option<RestoreMark>,
) -> Step<()> {
    let partitions = check_new(cx, name, partitions)?;
    let create = TopicChange::create_restored(name.to_owned(), partitions, dedicated, token_base, mark);
    let (op, answer) = submit(cx, &create)?.map_err(|failure| refused(&failure))?;
    if dedicated.is_some() && matches!(answer, ChangeAnswer::Refused(LayoutError::Placement(_))) {
        return create_restored(cx, name, partitions, token_base, None, mark);
    }
    remember(cx, op, changed_entry(name, answer)?).map(drop)
}

/// Takes a topic over from an unfinished restore of the same backup. Returns false if it belongs to none.
pub(crate) fn resume_restore(cx: &mut Context<'_>, name: &str, mark: RestoreMark) -> Step<bool> {
    let resume = TopicChange::resume_restore(name.to_owned(), mark);
    let (_, answer) = submit(cx, &resume)?.map_err(|failure| refused(&failure))?;
    Ok(matches!(answer, ChangeAnswer::Changed(_)))
}

/// Removes a mark from its topics.
pub(crate) fn end_restore(cx: &mut Context<'_>, mark: RestoreMark) -> Step<()> {
    submit(cx, &TopicChange::end_restore(mark))?.map_err(|failure| refused(&failure))?;
    Ok(())
}
