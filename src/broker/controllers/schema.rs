//! Brings the catalog and the events groups to the newest schema as soon as the nodes support it, so
//! that a feature's first use does not need every node up.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::kernel::Schema;
use chronon_core::node::{About, Answer, Freshness, Query, QueryAnswer};
use chronon_core::types::{GroupId, NodeId};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::events::{EventsView, query};
use chronon_db::model::Feature;

use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::task::{Context, Next, Step, encoded};
use crate::topics;

/// Activates schemas in an events group while this node leads it. Ends at the newest schema.
pub(super) fn upgrade_group(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat((), |cx, ()| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        if topics::local_schema(cx, group)?.is_some_and(is_newest) {
            return Ok(Next::Done);
        }
        if cx.leads(group)? {
            cx.attempt(ACTION, |cx| committed(topics::request_activation(cx, group)?))?;
        }
        Ok(Next::Again)
    })
}

/// Like [`upgrade_group`] for the catalog, whose schema every broker has to learn.
pub(super) fn upgrade_catalog(cx: &mut Context<'_>) -> Step<()> {
    let catalog = cx.placement().catalog;
    cx.repeat((), |cx, ()| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        if let Some(schema) = cx.attempt("read the catalog's schema", topics::catalog_schema)?.flatten() {
            topics::note_catalog_schema(cx, schema)?;
            if is_newest(schema) {
                return Ok(Next::Done);
            }
        }
        if cx.leads(catalog)? {
            cx.attempt(ACTION, |cx| {
                if !cx.once(|shared| shared.is_placed())? {
                    return committed(topics::request_activation(cx, catalog)?);
                }
                require_upgraded_nodes(cx)?;
                committed(topics::request_schema(cx, catalog, Feature::NEWEST.first_schema())?)
            })?;
        }
        Ok(Next::Again)
    })
}

fn is_newest(schema: Schema) -> bool {
    schema.has(Feature::NEWEST)
}

/// Fails unless each node says that it supports the newest schema. Heartbeats cannot
/// tell, because nodes that share no group exchange none.
fn require_upgraded_nodes(cx: &mut Context<'_>) -> Step<()> {
    let replicas: Option<Arc<[(NodeId, GroupId)]>> = cx.once(|shared| {
        let map = &shared.placed.map;
        let replica = |node: &NodeId| {
            Some((*node, map.event_groups().find(|group| map.groups[group].holders.contains_key(node))?))
        };
        map.nodes.keys().map(replica).collect()
    })?;
    let unknown = || Refused::Unavailable("a node that holds no events cannot show its version".to_owned());
    let replicas = replicas.filter(|replicas| !replicas.is_empty()).ok_or_else(unknown)?;
    cx.each(&replicas, |cx, &(node, group)| {
        let body = encoded(&BuiltinQuery::events(query::SupportedSchema));
        let query = Query { number: 0, group, about: About::State, body, freshness: Freshness::Stale };
        if let NodeReply::Query(QueryAnswer::State { body, .. }) = cx.ask(node, NodeRequest::Query(query))?
            && let Ok(view) = codec::decode::<BuiltinView>(body.as_slice())
            && matches!(view.events(), Some(EventsView::Schema(number)) if is_newest(Schema(number)))
        {
            return Ok(());
        }
        Err(Refused::Unavailable(format!("node {node} has not shown that it supports the schema")).into())
    })?;
    Ok(())
}

fn committed(answer: Result<Answer, String>) -> Step<()> {
    match answer {
        Ok(Answer::Committed { .. }) => Ok(()),
        Ok(Answer::Declined { why }) | Err(why) => Err(Refused::Unavailable(why).into()),
        Ok(other) => Err(Refused::unexpected(&other).into()),
    }
}

const ACTION: &str = "activate the newest schema";
