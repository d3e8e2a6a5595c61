//! Finds topics by the ids that Metadata has given them.

use std::collections::{BTreeMap, BTreeSet};

use chronon_broker::api::{DescribeLogs, Refused};
use uuid::Uuid;

use crate::ids;
use crate::session::Session;

/// Lists the topics that the caller may see.
pub(super) async fn names_by_id(session: &Session) -> Result<BTreeMap<Uuid, String>, Refused> {
    look_up(session, None).await
}

/// Returns the name that each topic has had, if any. The connection remembers them, so a new topic may have it by now.
pub(super) async fn recent_names(session: &Session, wanted: &[Uuid]) -> Result<Vec<Option<String>>, Refused> {
    let mut names = session.topic_names.take();
    if !wanted.iter().all(|id| names.contains_key(id)) {
        let mut current = look_up(session, None).await?;
        names = wanted.iter().chain(names.keys()).filter_map(|id| current.remove_entry(id)).collect();
    }
    let found = wanted.iter().map(|id| names.get(id).cloned()).collect();
    session.topic_names.set(names);
    Ok(found)
}

/// Returns the ids that these names have now. An id is never reused, so a name that still has its id has had it all along.
pub(super) async fn current_ids(session: &Session, names: Vec<String>) -> Result<BTreeSet<Uuid>, Refused> {
    Ok(look_up(session, Some(names)).await?.into_keys().collect())
}

async fn look_up(session: &Session, names: Option<Vec<String>>) -> Result<BTreeMap<Uuid, String>, Refused> {
    let directory = session
        .call(DescribeLogs { listener: session.node.listener.clone(), topics: names, creates: false })
        .await?;
    let found = directory.topics.into_iter().filter_map(|(name, routes)| Some((name, routes.ok()?)));
    Ok(found.map(|(name, routes)| (ids::topic(session.node.cluster, &routes.topic), name)).collect())
}
