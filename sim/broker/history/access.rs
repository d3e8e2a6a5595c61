//! Checks access control from the calls and replies of the officer and the tenants. It has its own
//! table of rights, and shares no decision with the broker.
//!
//! A change takes effect at some moment between the officer's first attempt and its confirmation.
//! After that, a broker may use its older copy for the stated time.

use chronon_broker::api::{CallId, Credential, Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Hash;
use chronon_db::catalog::access::{Action, Right, TokenId};

use super::super::names::{self, TENANT_TOPICS};
use super::super::tuning::{ACCESS_AGE_MAX, ACCESS_REFRESH};
use super::Findings;
use crate::config::BrokerSetup;
use crate::time::MILLISECOND;

/// The tokens of a run, and the open calls of tenants. Times are true ones, in milliseconds.
#[derive(Clone, Default)]
pub(crate) struct Access {
    is_wanted: bool,
    /// The time at which the officer's `EnableAccess` was confirmed.
    enabled_ms: Option<i64>,
    grants: SortedMap<Hash, Grant>,
    /// The start and the token of each open call.
    calls: SortedMap<CallId, (i64, Option<Hash>)>,
    /// The topic of each partition that has delivered an event.
    partitions: SortedMap<i32, String>,
    /// The largest error of a broker's wall clock so far.
    skew_ms: i64,
}

/// A token that the officer has begun to create.
#[derive(Clone, Default)]
struct Grant {
    identity: String,
    rights: Vec<Right>,
    confirmed_ms: Option<i64>,
    expires_ms: Option<i64>,
    /// True once the officer has begun to take the token or its rights away.
    is_ending: bool,
    /// The confirmed end of its rights.
    rights_ended_ms: Option<i64>,
    /// The confirmed end of the token itself.
    revoked_ms: Option<i64>,
}

/// An action on a topic, or on one of its consumer groups.
type Needed<'a> = (Action, &'a str, Option<&'a str>);

impl Access {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { is_wanted: setup.access, ..Self::default() }
    }

    /// Access control can be enabled only if every node is up.
    pub(super) fn owed(&self, can_be_enabled: bool, findings: &mut Findings) {
        if self.is_wanted && can_be_enabled {
            findings.check("UsersServed", self.enabled_ms.is_some(), || {
                "expected the officer to enable access control, but the call keeps failing".to_owned()
            });
        } else if self.is_wanted && self.enabled_ms.is_none() {
            findings.waive("UsersServed: a lost disk keeps access control off");
        }
    }

    pub(crate) fn clock_read(&mut self, error_ms: i64) {
        self.skew_ms = self.skew_ms.max(error_ms.abs());
    }

    pub(crate) fn asked(&mut self, now_ms: i64, call: CallId, credential: &Credential, request: &Request) {
        let token = if let Credential::Token(hash) = credential { Some(*hash) } else { None };
        self.calls.insert(call, (now_ms, token));
        if let Request::CreateToken(create) = request {
            let rights = create.identity.iter().flat_map(|identity| identity.rights.clone()).collect();
            self.grants.entry(create.hash).or_insert(Grant {
                identity: create.name.clone(),
                rights,
                ..Grant::default()
            });
        } else if let Some(grant) = self.ended_by(request) {
            grant.is_ending = true;
        }
    }

    /// Checks an item of a stream.
    pub(crate) fn streamed(
        &mut self,
        now_ms: i64,
        (call, request): (CallId, &Request),
        findings: &mut Findings,
    ) {
        let (_, token) = self.calls[&call];
        self.waive_for_skew(now_ms, token, findings);
        findings.check("RightsNeeded", self.may_succeed(now_ms, token, request), || {
            format!(
                "expected a stream to end with the right of {}, but it goes on: {request:?}",
                self.name(token)
            )
        });
    }

    /// Reports an admission to the requests port. No tenant has the right, even while checking is off.
    pub(crate) fn admitted(&self, (call, request): (CallId, &Request), findings: &mut Findings) {
        findings.check("RightsNeeded", false, || {
            format!(
                "expected {} to be refused, but it was admitted: {request:?}",
                self.name(self.calls[&call].1)
            )
        });
    }

    pub(crate) fn delivered_from(&mut self, partition: i32, topic: &str) {
        self.partitions.insert(partition, topic.to_owned());
    }

    pub(crate) fn answered(
        &mut self,
        now_ms: i64,
        (call, request): (CallId, &Request),
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        let (started_ms, token) = self.calls.remove(&call).expect("a call is asked before it is answered");
        self.waive_for_skew(now_ms, token, findings);
        match result {
            Ok(_) => findings.check("RightsNeeded", self.may_succeed(started_ms, token, request), || {
                format!(
                    "expected {} to be refused for lack of a right, but it succeeded: {request:?}",
                    self.name(token)
                )
            }),
            Err(error @ (Refused::Unauthenticated(_) | Refused::Denied(_))) => {
                findings.check(
                    "RightsSuffice",
                    !self.must_pass((started_ms, now_ms), token, request),
                    || {
                        format!(
                            "expected {} to have the right for {}, but got: {error}",
                            self.name(token),
                            request.name()
                        )
                    },
                );
            }
            Err(_) => {}
        }
        match (request, result) {
            (_, Ok(Response::ListTopics(topics))) if self.is_enforced(started_ms) => {
                let rights =
                    token.and_then(|hash| self.grants.get(&hash)).map_or(&[][..], |grant| &grant.rights);
                for name in topics.iter().map(|known| &known.name) {
                    findings.check(
                        "RightsNeeded",
                        rights.iter().any(|right| covers(&right.topics.0, name)),
                        || format!("expected {} not to see topic {name}, but it is listed", self.name(token)),
                    );
                }
            }
            (_, Ok(Response::EnableAccess(_))) => self.enabled_ms = Some(now_ms),
            (Request::CreateToken(create), Ok(Response::CreateToken(token))) => {
                let grant = self.grants.get_mut(&create.hash).expect("it was asked for");
                let expires = create.lifetime.map(|lifetime| token.created.after(lifetime));
                grant.confirmed_ms = Some(now_ms);
                grant.expires_ms = expires.map(|at| (at.as_nanos() / MILLISECOND) as i64);
            }
            (_, Ok(_) | Err(Refused::NotFound(_))) => {
                if let Some(grant) = self.ended_by(request) {
                    grant.rights_ended_ms = Some(now_ms);
                    grant.revoked_ms = (!matches!(request, Request::SetIdentity(_))).then_some(now_ms);
                }
            }
            (_, Err(_)) => {}
        }
    }

    /// Counts a check that leaves open whether a token has expired, because some clock has been wrong.
    fn waive_for_skew(&self, at_ms: i64, token: Option<Hash>, findings: &mut Findings) {
        let expires_ms = token.and_then(|hash| self.grants.get(&hash)?.expires_ms);
        if expires_ms.is_some_and(|expires_ms| (at_ms - expires_ms).abs() < self.skew_ms) {
            findings.waive("expiry of a token: within the largest error of a clock");
        }
    }

    fn is_enforced(&self, at_ms: i64) -> bool {
        self.enabled_ms.is_some_and(|enabled_ms| at_ms > enabled_ms + LAG_MS)
    }

    /// Returns false if every broker must refuse the request at `at_ms` or later.
    fn may_succeed(&self, at_ms: i64, token: Option<Hash>, request: &Request) -> bool {
        if !self.is_enforced(at_ms) || token == Some(names::admin_token()) {
            return true;
        }
        let Some(grant) = token.and_then(|hash| self.grants.get(&hash)) else { return false };
        let has_passed = |end_ms: Option<i64>, lag_ms| end_ms.is_some_and(|end_ms| at_ms > end_ms + lag_ms);
        let rights = if has_passed(grant.rights_ended_ms, LAG_MS) { &[][..] } else { &grant.rights };
        !has_passed(grant.revoked_ms, LAG_MS)
            && !has_passed(grant.expires_ms, self.skew_ms + REVIEW_MS)
            && self.allow(rights, request)
    }

    /// Returns true if the caller had the right throughout the call.
    fn must_pass(&self, (from_ms, to_ms): (i64, i64), token: Option<Hash>, request: &Request) -> bool {
        token == Some(names::admin_token())
            || token.and_then(|hash| self.grants.get(&hash)).is_some_and(|grant| {
                grant.confirmed_ms.is_some_and(|confirmed_ms| confirmed_ms < from_ms)
                    && !grant.is_ending
                    && grant.expires_ms.is_none_or(|expires_ms| to_ms + self.skew_ms + 1 < expires_ms)
                    && self.allow(&grant.rights, request)
            })
    }

    fn allow(&self, rights: &[Right], request: &Request) -> bool {
        let is_held = |(action, topic, group): Needed<'_>| {
            rights.iter().any(|right| {
                [action, Action::Manage].contains(&right.action)
                    && covers(&right.topics.0, topic)
                    && (right.groups.0 == "*" || group == Some(&right.groups.0))
            })
        };
        match request {
            Request::Authorize(_) | Request::ListTopics(_) => true,
            Request::Publish(call) => is_held((Action::Publish, &call.topic, None)),
            Request::PublishBatch(call) => {
                call.events.listed().iter().all(|(topic, _)| is_held((Action::Publish, topic, None)))
            }
            Request::Subscribe(call) => is_held((Action::Consume, &call.topic, Some(&call.group))),
            Request::Claim(call) => is_held((Action::Consume, &call.topic, Some(&call.group))),
            Request::Settle(call) => is_held((
                Action::Consume,
                &self.partitions[&call.membership.partition],
                Some(&call.membership.group),
            )),
            Request::ListScheduled(call) => is_held((Action::Read, &call.topic, None)),
            Request::ListDead(call) => is_held((Action::Read, &call.topic, Some(&call.group))),
            Request::AlterTopic(call) => is_held((Action::Manage, &call.topic, None)),
            Request::SetEndpoint(call) => {
                is_held((Action::Manage, &call.topic, None))
                    && is_held((Action::Publish, TENANT_TOPICS[1], None))
            }
            _ => false,
        }
    }

    /// Returns the token that a call of the officer takes away.
    fn ended_by(&mut self, request: &Request) -> Option<&mut Grant> {
        let is_named = |(hash, grant): &(&Hash, &mut Grant)| match request {
            Request::RevokeToken(call) => call.id == TokenId::of(hash),
            Request::DeleteIdentity(call) => call.name == grant.identity,
            Request::SetIdentity(call) => call.name == grant.identity,
            _ => false,
        };
        self.grants.iter_mut().find(is_named).map(|(_, grant)| grant)
    }

    fn name(&self, token: Option<Hash>) -> &str {
        match token {
            None => "a caller without a token",
            Some(hash) if hash == names::admin_token() => "the administrator",
            Some(hash) => self.grants.get(&hash).map_or("an unknown token", |grant| &grant.identity),
        }
    }
}

fn covers(pattern: &str, topic: &str) -> bool {
    pattern == topic || pattern == "tenant-*" && TENANT_TOPICS.contains(&topic)
}

/// The time until a broker has checked its streams again, with room for the drift of its clock.
const REVIEW_MS: i64 = ACCESS_REFRESH.as_millis() as i64 + 100;
/// The time for which a broker may act on a change's predecessor.
const LAG_MS: i64 = ACCESS_AGE_MAX.as_millis() as i64 + REVIEW_MS;
