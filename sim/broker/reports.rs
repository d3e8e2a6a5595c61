//! Checks the reports from which a node derives its metrics and its audit trail, against the calls and effects
//! of the same broker.

use chronon_broker::api::{CallId, ClaimedRecords, Item, Refused, Request, Response};
use chronon_broker::io::{Effect, Input};
use chronon_broker::report::{AuditOutcome, Report};
use chronon_core::collections::sorted::SortedMap;

use super::history::Findings;

/// The sums of one broker's reports.
#[derive(Clone, Default)]
pub(super) struct Reports {
    pub members: i64,
    /// The deliveries that it has reported, less those that it has sent.
    spare_deliveries: i64,
    /// The same for the accepted calls of each name.
    spare_records: SortedMap<&'static str, i64>,
    /// The names of the open calls that change the access state.
    changes: SortedMap<CallId, &'static str>,
}

impl Reports {
    pub(super) fn see_input(&mut self, input: &Input) {
        use Request as R;
        if let Input::Call { call, request, .. } = input
            && matches!(
                request,
                R::EnableAccess(_)
                    | R::DisableAccess(_)
                    | R::SetIdentity(_)
                    | R::DeleteIdentity(_)
                    | R::CreateToken(_)
                    | R::RevokeToken(_)
                    | R::SetJwtIssuer(_)
            )
        {
            self.changes.insert(*call, request.name());
        }
    }

    /// Checks the effects of one step.
    pub(super) fn see_effects(&mut self, effects: &[Effect], findings: &mut Findings) {
        for effect in effects {
            match effect {
                Effect::Report(Report::Members(change)) => self.members += change,
                Effect::Report(Report::Delivered { count, .. }) => self.spare_deliveries += i64::from(*count),
                Effect::Report(Report::Audit(record)) if record.outcome == AuditOutcome::Accepted => {
                    *self.spare_records.entry(record.call).or_default() += 1;
                }
                _ => {}
            }
        }
        for effect in effects {
            match effect {
                Effect::Item { item: Item::Deliveries(deliveries), .. } => {
                    self.delivered(deliveries.len(), findings)
                }
                Effect::Respond {
                    result:
                        Ok(
                            Response::Claim(claimed)
                            | Response::ClaimTopics(claimed)
                            | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
                        ),
                    ..
                } => {
                    self.delivered(claimed.deliveries.len(), findings);
                }
                Effect::RespondInPart { call, .. } => self.answered(*call, None, effects, findings),
                Effect::Respond { call, result, .. } => {
                    self.answered(*call, result.as_ref().err(), effects, findings)
                }
                _ => {}
            }
        }
    }

    fn delivered(&mut self, count: usize, findings: &mut Findings) {
        self.spare_deliveries -= count as i64;
        findings.check("ReportsTrue", self.spare_deliveries >= 0, || {
            "expected a report of each delivery, but one is missing".to_owned()
        });
    }

    fn answered(
        &mut self,
        call: CallId,
        refusal: Option<&Refused>,
        effects: &[Effect],
        findings: &mut Findings,
    ) {
        let change = self.changes.remove(&call);
        let has_report = |is_it: &dyn Fn(&Report) -> bool| {
            effects.iter().any(|effect| matches!(effect, Effect::Report(report) if is_it(report)))
        };
        let counts = |wanted| {
            has_report(&|report| matches!(report, Report::AccessRefused { reason } if *reason == wanted))
        };
        let is_reported = match (refusal, change) {
            (Some(Refused::Unauthenticated(_)), _) => counts("unauthenticated"),
            (Some(Refused::OverQuota { .. }), _) => counts("quota"),
            (Some(Refused::Invalid(_) | Refused::NotFound(_)), Some(name)) => has_report(
                &|report| matches!(report, Report::Audit(record) if record.call == name && matches!(record.outcome, AuditOutcome::Failed(_))),
            ),
            (None, Some(name)) => {
                let spare = self.spare_records.entry(name).or_default();
                *spare -= 1;
                *spare >= 0
            }
            _ => return,
        };
        findings.check("ReportsTrue", is_reported, || {
            format!("expected a report of call {} ({change:?}, {refusal:?}), but there is none", call.0)
        });
    }
}
