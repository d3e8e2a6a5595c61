//! The pull-worker methods of `EffectService`, implemented on top of consumer groups.

use std::time::Duration;

use tonic::{Response, Status};

use super::Api;
use crate::shared::convert::Wanted;
use crate::shared::fates::read_status;
use chronon_broker::api::{Claim, Refused};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext::{
    ClaimRequest, ListByStateRequest, ListByStateResponse, ListEffectsRequest, SettleResponse,
};

impl Api {
    /// Settles a worker's delivery as an ordinary acknowledgement.
    pub(super) async fn settle_for_worker(
        &self,
        disposition: pb::Disposition,
        mut ack: pb::AckRequest,
    ) -> Result<Response<SettleResponse>, Status> {
        ack.set_disposition(disposition);
        let (answer, ack_timeout) = self.settle_one(ack).await?;
        let pb::AckResponse { success, error, cancelled, .. } = answer;
        let mut response = Response::new(SettleResponse { success, error, cancelled, ..Default::default() });
        if let Some(lease) = ack_timeout.filter(|_| success && disposition == pb::Disposition::InProgress) {
            response.metadata_mut().insert("lease-ms", (lease.as_nanos() / 1_000_000).into());
        }
        Ok(response)
    }

    /// Lists one page of a group's unfinished deliveries, in one state or in each state in turn.
    pub(super) async fn list_unended(
        &self,
        wanted: ListEffectsRequest,
    ) -> Result<ListByStateResponse, Refused> {
        let ListEffectsRequest { topic, consumer_group, state, limit, page } = wanted;
        if consumer_group.is_empty() {
            return Err(Refused::invalid("consumer_group is required".to_owned()));
        }
        let states = states(&state)?;
        let (at, page) = read_page(&page, states)?;
        let request = ListByStateRequest { topic, state: states[at].to_owned(), consumer_group, limit, page };
        let mut listed = self.list_in_state(request, None).await?;
        listed.next_page = match states.get(at + 1) {
            _ if !listed.next_page.is_empty() => format!("{}:{}", states[at], listed.next_page),
            Some(next) => format!("{next}:"),
            None => String::new(),
        };
        Ok(listed)
    }
}

pub(super) fn claim_call(claim: ClaimRequest) -> Claim {
    let options = Wanted {
        mode: claim.mode(),
        start_offset: claim.start_offset,
        attempts_max: claim.max_deliver,
        has_no_attempt_limit: claim.no_attempt_limit,
        ack_timeout_ms: claim.lease_ms,
        rest_ms: claim.backoff_ms,
        rest_max_ms: claim.backoff_max_ms,
        filter: claim.filter,
    };
    let ClaimRequest { topic, consumer_group: group, worker, count, wait_ms, .. } = claim;
    let wait = Duration::from_millis(u64::from(wait_ms));
    Claim { topic, group, options: options.into(), worker, count, wait }
}

/// Returns the states to list, in order.
fn states(state: &str) -> Result<&'static [&'static str], Refused> {
    if state.is_empty() {
        return Ok(&UNENDED);
    }
    let place = UNENDED.iter().position(|known| read_status(known) == read_status(state));
    let unknown = || {
        Refused::invalid(format!("state is {state:?}: it must be {}, or empty for all", UNENDED.join(", ")))
    };
    place.map(|place| &UNENDED[place..=place]).ok_or_else(unknown)
}

/// Parses a page token into an index into `states` and the token within that state.
fn read_page(page: &str, states: &[&str]) -> Result<(usize, String), Refused> {
    if page.is_empty() {
        return Ok((0, String::new()));
    }
    let read = page
        .split_once(':')
        .and_then(|(state, rest)| Some((states.iter().position(|known| *known == state)?, rest.to_owned())));
    read.ok_or_else(|| {
        Refused::invalid(format!(
            "page {page:?} is not a valid token; pass next_page of the previous response"
        ))
    })
}

const UNENDED: [&str; 3] = ["PROCESSING", "FAILED_RETRYABLE", "DEAD"];

#[cfg(test)]
mod tests {
    use super::{UNENDED, read_page, states};

    #[test]
    fn a_page_token_keeps_its_state_and_an_invalid_one_is_reported() {
        let all = states("").expect("all of them");
        assert_eq!(all, UNENDED);
        assert_eq!(read_page("", all).ok(), Some((0, String::new())));
        assert_eq!(read_page("DEAD:1.0.7", all).ok(), Some((2, "1.0.7".to_owned())));
        let dead = states("DEAD").expect("one of them");
        assert_eq!(read_page("DEAD:", dead).ok(), Some((0, String::new())));
        for nonsense in ["DEAD", "PROCESSING:1", "x:1"] {
            let error = read_page(nonsense, dead).expect_err("no page").to_string();
            assert!(error.contains(nonsense), "{error}");
        }
        let error = states("PROCESSED").expect_err("it has ended").to_string();
        assert!(error.contains("PROCESSING, FAILED_RETRYABLE, DEAD"), "{error}");
    }
}
