//! Reads and changes a consensus group's list of objects, and deletes objects.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};
use chronon_db::events::{HistoryCommand, HistoryObject, UnusedObjects, command, query};

use super::partition::group_command;
use super::queries::ask_group;
use crate::api::Refused;
use crate::io::ObjectRequest;
use crate::report::Report;
use crate::task::{Context, Next, Step};

/// Examines the next objects that end after an op.
pub(crate) fn unused(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    after: Op,
) -> Step<Arc<UnusedObjects>> {
    ask_group(cx, group, freshness, query::UnusedObjects(after))
}

/// Deletes unused objects, and removes them from the list.
pub(crate) fn delete(cx: &mut Context<'_>, group: GroupId, objects: &[HistoryObject]) -> Step<()> {
    cx.each(objects, |cx, object| {
        let key = cx.once(|shared| shared.router.object_key(group, object))?;
        cx.object(|| ObjectRequest::Delete { key })
    })?;
    execute(cx, group, HistoryCommand::Forget(objects.iter().map(|object| object.end).collect())).map(drop)
}

/// Deletes the objects of a group without partitions. It must not be retired before, because it has the only list of them.
pub(crate) fn delete_all(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    cx.repeat((), |cx, ()| {
        let page = unused(cx, group, Freshness::Linearizable, Op::GENESIS)?;
        if page.objects.is_empty() {
            return Ok(Next::Done);
        }
        if cx.now()? >= deadline {
            let why =
                "the deletion goes on, and frees the topic's name once its objects have left the bucket";
            return Err(Refused::Unavailable(why.to_owned()).into());
        }
        delete(cx, group, &page.objects).map(|()| Next::Again)
    })
}

/// Returns true if the command has had its effect.
pub(crate) fn execute(cx: &mut Context<'_>, group: GroupId, command: HistoryCommand) -> Step<bool> {
    let has_effect = group_command(cx, group, &command::History(command.clone()))?;
    if has_effect {
        cx.report(Report::History { group, command })?;
    }
    Ok(has_effect)
}
