//! Lists the references of events to the log.
//!
//! It scans the state. An index by position would cost 40 bytes an event, while a reference count for each span of
//! ops costs almost nothing.

use std::sync::Arc;

use chronon_core::builtin::{BuiltinQuery, BuiltinView};
use chronon_core::events::{EventsQuery, EventsView, Held, HeldPlace};
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};

use crate::api::Refused;
use crate::task::{Context, Step};

/// Returns one page of references.
pub(super) fn held(
    cx: &mut Context<'_>,
    group: GroupId,
    below: Op,
    after: Option<HeldPlace>,
) -> Step<(Arc<Vec<Held>>, Option<HeldPlace>)> {
    let query = || BuiltinQuery::Events(EventsQuery::Held { below, after });
    let (_, page) = cx.query((group, Freshness::Stale), query, |view| match view {
        BuiltinView::Events(EventsView::Held { held, next }) => Ok((Arc::new(held), next)),
        other => Err(Refused::unexpected(&other)),
    })?;
    Ok(page)
}
