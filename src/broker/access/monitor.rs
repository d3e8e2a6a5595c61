//! Judges the readers of a node's metrics and status.
//!
//! Monitoring must go on while the catalog has no quorum, so the last copy of the access state decides,
//! however old it is.

use chronon_db::catalog::access::Action;

use super::check::{authenticate, authorize, stale};
use crate::api::{Credential, Need, OVERVIEW, Refused, Target};
use crate::shared::Shared;

pub(crate) fn check_monitor(shared: &Shared, credential: &Credential) -> Result<(), Refused> {
    if shared.access.current_at.is_none() {
        return Err(stale());
    }
    if !shared.access.state.is_enabled() {
        return Err(Refused::Denied(ACCESS_IS_OFF.to_owned()));
    }
    let caller = authenticate(shared, credential)?;
    authorize(shared, caller, OVERVIEW).or_else(|_| authorize(shared, caller, MONITORING))
}

const MONITORING: Need<'static> = Need::Right(Action::Monitor, Target::All, None);
const ACCESS_IS_OFF: &str = "this node's metrics and status need a token, but access control is off; run \
    `chronon auth enable`, or start the node without `metrics_auth`";
