//! Lists the references of events to the log.
//!
//! It scans the state. An index by position would cost 40 bytes an event, while a reference count for each span of
//! ops costs almost nothing.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};
use chronon_db::events::{Held, HeldPlace, query};

use crate::task::{Context, Step};
use crate::topics;

/// Returns one page of references.
pub(super) fn held(
    cx: &mut Context<'_>,
    group: GroupId,
    below: Op,
    after: Option<HeldPlace>,
) -> Step<(Arc<Vec<Held>>, Option<HeldPlace>)> {
    let page = topics::ask_group(cx, group, Freshness::Stale, query::Held { below, after })?;
    Ok((Arc::new(page.held.clone()), page.next))
}
