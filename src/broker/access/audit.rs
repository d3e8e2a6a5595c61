//! The audit trail: reports administrative calls, their failures, and refusals.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::catalog::access::{Action, TokenId};

use super::check::{Principal, authenticate};
use crate::api::{CallId, Credential, Need, Refused, Request};
use crate::io::Effect;
use crate::report::{AuditOutcome, AuditRecord, Holdings, Report};
use crate::scheduler::Scheduler;
use crate::shared::{Bucket, Shared};

/// The rate limits of the trail, and the calls whose failure it would record.
#[derive(Clone, Debug, Default)]
pub(super) struct Audit {
    refusals: Limiter,
    /// For callers other than administrators, whose records are never dropped.
    calls: Limiter,
    running: SortedMap<CallId, AuditRecord>,
}

#[derive(Clone, Debug, Default)]
struct Limiter {
    bucket: Bucket,
    dropped: u64,
}

impl Audit {
    /// Returns the record of an accepted call, if it is administrative. While checking is off, only
    /// the changes of the access state are.
    pub(super) fn accepted(
        &mut self,
        shared: &Shared,
        (call, credential, request): (CallId, &Credential, &Request),
        caller: Option<Principal<'_>>,
    ) -> Option<Report> {
        let changes = |need: &Need<'_>| {
            matches!(
                need,
                Need::Admin
                    | Need::Right(Action::Manage | Action::Schedule, ..)
                    | Need::Somewhere(Action::Manage, _)
            )
        };
        let dropped_before = match caller {
            None => access_change(request).map(|_| 0)?,
            Some(caller) => {
                request.find_need(changes)?;
                if caller.identity.is_admin { 0 } else { self.calls.pass(shared, CALLS_PER_S)? }
            }
        };
        let record = record(credential, request, caller, AuditOutcome::Accepted);
        self.running.insert(call, record.clone());
        Some(Report::Audit(Box::new(AuditRecord { dropped_before, ..record })))
    }

    /// Reports that the access rules have refused or ended a call.
    pub(super) fn refused(
        &mut self,
        shared: &mut Shared,
        credential: &Credential,
        request: &Request,
        error: &Refused,
    ) {
        let reason = match error {
            Refused::Unauthenticated(_) => "unauthenticated",
            Refused::OverQuota { .. } => "quota",
            Refused::Unavailable(_) => "stale",
            _ => "denied",
        };
        shared.scheduler.report(Report::AccessRefused { reason });
        // A node that cannot judge a call has learned nothing about its caller.
        if !matches!(error, Refused::Unavailable(_))
            && let Some(dropped_before) = self.refusals.pass(shared, REFUSALS_PER_S)
        {
            let caller = authenticate(shared, credential).ok();
            let record = record(credential, request, caller, AuditOutcome::Refused(text(error)));
            shared.scheduler.report(Report::Audit(Box::new(AuditRecord { dropped_before, ..record })));
        }
    }

    /// Reports the recorded calls that have failed in this step.
    pub(super) fn note_responses(&mut self, scheduler: &mut Scheduler) {
        if self.running.is_empty() {
            return;
        }
        let failure = |effect: &Effect| {
            if let Effect::RespondInPart { call, .. } = effect {
                self.running.remove(call);
            }
            let Effect::Respond { call, result, .. } = effect else { return None };
            let record = self.running.remove(call)?;
            Some(AuditRecord { outcome: AuditOutcome::Failed(text(result.as_ref().err()?)), ..record })
        };
        let failed: Vec<AuditRecord> = scheduler.effects.iter().filter_map(failure).collect();
        failed.into_iter().for_each(|record| scheduler.report(Report::Audit(Box::new(record))));
    }

    pub(super) fn cancel(&mut self, call: CallId) {
        self.running.remove(&call);
    }

    pub(super) fn holdings(&self) -> Holdings {
        vec![("audited calls", self.running.len())]
    }
}

impl Limiter {
    /// Returns the number of records dropped since the last one, or `None` to drop this one.
    fn pass(&mut self, shared: &Shared, per_s: u64) -> Option<u64> {
        if self.bucket.wait(shared.now()).is_some() {
            self.dropped += 1;
            return None;
        }
        self.bucket.charge(shared.now(), 1, per_s);
        Some(std::mem::take(&mut self.dropped))
    }
}

fn record(
    credential: &Credential,
    request: &Request,
    caller: Option<Principal<'_>>,
    outcome: AuditOutcome,
) -> AuditRecord {
    AuditRecord {
        call: request.name(),
        subject: text(&access_change(request).unwrap_or_else(|| subject(request))),
        identity: caller.map(|caller| caller.name.clone()),
        token: if let Credential::Token(hash) = credential { Some(TokenId::of(hash)) } else { None },
        outcome,
        dropped_before: 0,
    }
}

/// Describes a call that changes the access state.
fn access_change(request: &Request) -> Option<String> {
    Some(match request {
        Request::EnableAccess(call) => format!("token {}", TokenId::of(&call.hash)),
        Request::DisableAccess(_) => String::new(),
        Request::SetIdentity(call) => {
            format!("identity {}: {:?}, {:?}", call.name, call.identity, call.allotment)
        }
        Request::DeleteIdentity(call) => format!("identity {}", call.name),
        Request::CreateToken(call) => {
            let created = call
                .identity
                .as_ref()
                .map(|identity| format!(": {identity:?}, {:?}", call.allotment))
                .unwrap_or_default();
            format!("token {} of identity {}{created}", TokenId::of(&call.hash), call.name)
        }
        Request::RevokeToken(call) => format!("token {}", call.id),
        Request::SetJwtIssuer(call) => call.issuer.as_ref().map(|of| of.issuer.clone()).unwrap_or_default(),
        _ => return None,
    })
}

/// Names the thing that a call concerns. It quotes no payload, URL or signing secret.
fn subject(request: &Request) -> String {
    match (request, request.find_need(|_| true)) {
        (Request::Authorize(call), _) => call.method.clone(),
        (Request::Administer(call), _) => format!("the requests port, from {}", call.client),
        (Request::TransferLeader(call), _) => format!("group {} to node {}", call.group, call.to),
        (Request::ChangePlacement(call), _) => format!("{:.255}", format!("{:?}", call.change)),
        (Request::ChangeNodes(call), _) => format!("{:?}", call.change),
        (_, Some(Need::Right(_, target, Some(group)))) => format!("consumer group {group:.255} of {target}"),
        (_, Some(Need::AnyOf(_, topic, _))) => format!("topic {topic:.255}"),
        (_, Some(Need::Right(_, target, None) | Need::Sight(target))) => target.to_string(),
        (_, Some(Need::Somewhere(_, group))) => format!("Kafka group {group:.255}"),
        (_, Some(Need::Identity | Need::Worker | Need::Admin) | None) => String::new(),
    }
}

fn text(value: &impl ToString) -> String {
    value.to_string().chars().take(TEXT_CHARS_MAX).collect()
}

const REFUSALS_PER_S: u64 = 10;
const CALLS_PER_S: u64 = 100;
const TEXT_CHARS_MAX: usize = 1024;
