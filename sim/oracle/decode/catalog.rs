//! Reads the state of a catalog whose log an oracle has executed again.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::{ChrApplication, QueryContext};
use chronon_core::types::{GroupId, Op};
use chronon_db::builtin::{Builtin, BuiltinQuery, BuiltinState, BuiltinView};
use chronon_db::catalog::{CatalogQuery, TopicEntry};
use chronon_db::placement::MapQuery;

pub(crate) fn ask(state: &BuiltinState, query: BuiltinQuery) -> BuiltinView {
    Builtin.query(state, query, &mut QueryContext { op: Op::GENESIS })
}

/// Returns all topics by name, including those that are being deleted.
pub(crate) fn read_topics(state: &BuiltinState) -> SortedMap<String, TopicEntry> {
    let mut topics = SortedMap::new();
    let mut after = String::new();
    loop {
        let query = BuiltinQuery::topic_entries(&CatalogQuery::TopicsAfter(after));
        let page = ask(state, query).topic_entries().expect("the catalog lists its topics");
        let Some(last) = page.last() else { return topics };
        after = last.name.clone();
        topics.extend(page.into_iter().map(|entry| (entry.name.clone(), entry)));
    }
}

/// Returns true if placement is on, and its map no longer has the group.
pub(crate) fn is_retired(state: &BuiltinState, group: GroupId) -> bool {
    let BuiltinState::Catalog(catalog) = state else { unreachable!("the group is the catalog") };
    let map = catalog.map_view(MapQuery::Full).map;
    map.is_enabled() && !map.groups.contains_key(&group)
}
