//! Recognizes a broker's requests for frozen states.

use chronon_core::codec;
use chronon_core::kernel::FreezeRequest;
use chronon_core::node::{About, Query};
use chronon_db::builtin::BuiltinQuery;

pub(in crate::oracle) fn freeze_request(query: &Query) -> Option<FreezeRequest> {
    if query.about != About::State {
        return None;
    }
    codec::decode::<BuiltinQuery>(query.body.as_slice()).ok()?.freeze_request()
}

/// Returns true for a query that reads events from the log.
pub(crate) fn asks_for_excerpts(query: &Query) -> bool {
    codec::decode::<BuiltinQuery>(query.body.as_slice()).is_ok_and(|query| query.excerpt_request().is_some())
}
