//! Reads and changes a consensus group's list of objects, and deletes objects.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{
    Encoding, ExtendedAnswer, ExtendedCommand, FateQuery, FateView, HistoryCommand, HistoryObject,
    UnusedObjects,
};
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};

use crate::api::Refused;
use crate::io::ObjectRequest;
use crate::report::Report;
use crate::task::{Context, Next, Step, refused};

/// Examines the next objects that end after an op. The group must have schema 3.
pub(crate) fn unused(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    after: Op,
) -> Step<Arc<UnusedObjects>> {
    let query = || BuiltinQuery::fates(&FateQuery::UnusedObjects(after));
    let (_, page) = cx.query((group, freshness), query, |view| match view.fates() {
        Some(FateView::UnusedObjects(page)) => Ok(Arc::new(page)),
        _ => Err(Refused::unexpected(&view)),
    })?;
    Ok(page)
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
    let answer =
        cx.execute(group, || Encoding::default().encode(ExtendedCommand::History(command.clone())))?;
    match answer.map_err(|failure| refused(&failure))?.1 {
        ExtendedAnswer::History(true) => cx.report(Report::History { group, command }).map(|()| true),
        ExtendedAnswer::History(false) => Ok(false),
        other => Err(Refused::unexpected(&other).into()),
    }
}
