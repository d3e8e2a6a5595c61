//! Reads the access state from the catalog into the broker's copy.
//!
//! A cluster without any access command pays one linearizable read for each start, because a restarted replica may
//! not have applied the entries that enabled access control. After that read, the broker only checks its local
//! replica.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::Op;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::catalog::access::{AccessPage, AccessQuery, AccessState};

use crate::api::Refused;
use crate::shared::AccessCopy;
use crate::task::{Context, Next, Step};

/// Returns a copy that has every change committed before the call.
pub(crate) fn refresh(cx: &mut Context<'_>) -> Step<AccessCopy> {
    let (started, known) = cx.once(|shared| (shared.now(), Arc::clone(&shared.access.state)))?;
    let first = read(cx, &AccessQuery::unless_at(known.revision()))?;
    let state = if first.revision == known.revision() { known } else { Arc::new(read_rest(cx, &first)?) };
    cx.once(|shared| {
        shared.access.note_read(started, &state, first.is_active);
        shared.access.clone()
    })
}

/// Reads the pages after the first, and starts again if the state changes meanwhile.
fn read_rest(cx: &mut Context<'_>, first: &Arc<AccessPage>) -> Step<AccessState> {
    let (state, _) = cx.repeat((AccessState::default(), Arc::clone(first)), |cx, (state, page)| {
        state.load(page);
        let Some(query) = page.next.clone() else { return Ok(Next::Done) };
        *page = read(cx, &query)?;
        if page.revision != state.revision() {
            (*state, *page) = (AccessState::default(), read(cx, &AccessQuery::default())?);
        }
        Ok(Next::Again)
    })?;
    Ok(state)
}

/// Looks for a first access command in the local replica, which needs no quorum.
pub(super) fn check_replica(cx: &mut Context<'_>) -> Step<()> {
    let started = cx.now()?;
    let (op, page) = read_as(cx, Freshness::Stale, &AccessQuery::unless_at(0))?;
    cx.once(|shared| shared.access.note_local_read(started, op.get(), page.revision))
}

fn read(cx: &mut Context<'_>, query: &AccessQuery) -> Step<Arc<AccessPage>> {
    Ok(read_as(cx, Freshness::Linearizable, query)?.1)
}

fn read_as(cx: &mut Context<'_>, freshness: Freshness, query: &AccessQuery) -> Step<(Op, Arc<AccessPage>)> {
    cx.query(
        (cx.placement().catalog, freshness),
        || BuiltinQuery::access(query),
        |view| view.access().map(Arc::new).ok_or_else(|| Refused::unexpected(&view)),
    )
}
