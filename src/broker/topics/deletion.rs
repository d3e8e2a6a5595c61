//! Finishes the deletion of a topic that the catalog has marked as deleted.

use std::sync::Arc;

use chronon_db::catalog::CatalogCommand;
use chronon_db::events::{Encoding, command};

use super::catalog::execute;
use super::objects;
use super::partition::answer_to;
use crate::api::{DeletedCounts, KnownTopic, Partition, Refused};
use crate::task::{Catch, Context, Step, refused};

/// Removes the partitions of a deleted topic, then frees its name. This is idempotent.
pub(crate) fn finish_deletion(cx: &mut Context<'_>, topic: &Arc<KnownTopic>) -> Step<DeletedCounts> {
    let deleted = close_partitions(cx, topic)?;
    // A query only names its topic, and a new topic of this name has other partitions. So the
    // other brokers get time to drop this one from their caches.
    if cx.once(|shared| shared.status.nodes.len() > 1)? {
        cx.sleep(cx.config().timeouts.reconcile * 2)?;
    }
    free_name(cx, topic).map(|()| deleted)
}

pub(crate) fn close_partitions(cx: &mut Context<'_>, topic: &Arc<KnownTopic>) -> Step<DeletedCounts> {
    let id = topic.topic.number;
    let mut deleted = DeletedCounts::default();
    let close =
        |partition: &Partition| Encoding::default().encode(command::Close { topic: partition.name(), id });
    for closed in
        cx.execute_each(&cx.placement().planned_partitions(topic), |partition| partition.group, close)?.iter()
    {
        let closed = answer_to::<command::Close>(closed.clone().map_err(|failure| refused(&failure))?)?;
        deleted.scheduled += closed.scheduled;
        deleted.ready += closed.ready;
        deleted.dead += closed.dead;
    }
    if topic.layout.dedicated.is_some() && cx.once(|shared| shared.router.objects.settings.is_some())? {
        cx.each(&cx.placement().planned_partitions(topic), |cx, partition| {
            if partition.is_first_in_group {
                objects::delete_all(cx, partition.group)?;
            }
            Ok(())
        })?;
    }
    Ok(deleted)
}

pub(crate) fn free_name(cx: &mut Context<'_>, topic: &KnownTopic) -> Step<()> {
    let removal = CatalogCommand::Remove { name: topic.name.clone(), number: topic.topic.number };
    match execute(cx, &topic.name, &removal).catch()? {
        // Another broker may have finished first.
        Ok(_) | Err(Refused::NotFound(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
