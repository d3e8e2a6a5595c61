//! Derives the coverage marks, the features and the calls of a run from the effects of its brokers. It
//! knows no user, so the calls of a new one count by themselves.

use std::borrow::Cow;

use chronon_broker::api::{
    ClaimedRecords, Delivered, Item, LogError, Receipt, Refused, Request, Response, TransactionEnd,
};
use chronon_broker::io::{Effect, ObjectRequest};
use chronon_broker::report::{EndpointChange, Report, ScheduleNotice};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::GroupId;
use chronon_db::coordinator::CoordinatorError;
use chronon_db::events::{HistoryCommand, Published};
use chronon_db::placement::PlacementCommand;

use super::Brokers;
use crate::config::Feature;
use crate::record::marks::BrokerMark;
use crate::workload::Workload;
use crate::world::Stage;
use crate::world::World;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn is_under_faults(&self) -> bool {
        self.stage == Stage::Faults && !self.tally.faults.is_empty()
    }

    /// Counts a new epoch of `group` as the work of the feature that asked for it. The call itself may
    /// be interrupted, and succeed only after the faults.
    pub(in crate::world) fn note_change_of_members(&mut self, group: GroupId) {
        if !self.is_under_faults() || !self.is_moved_by_brokers(group) {
            return;
        }
        let feature = if self.is_placed(group) { Feature::Placement } else { Feature::NodeChanges };
        if let Some(brokers) = &mut self.brokers {
            brokers.users.history.findings.counts.usage.features.insert(feature);
        }
    }
}

impl Brokers {
    pub(super) fn note_coverage(&mut self, effect: &Effect, is_under_faults: bool) {
        if let Some(mark) = mark_of(effect) {
            self.users.history.marks.hit_broker(mark);
        }
        if !is_under_faults {
            return;
        }
        let request = match effect {
            Effect::Item { call, .. } | Effect::Respond { call, result: Ok(_), .. } => {
                self.users.request_of(*call)
            }
            // Its only result is the refusal that ends it.
            Effect::Respond { call, result: Err(Refused::Unauthenticated(_)), .. } => {
                self.users.request_of(*call).filter(|request| matches!(request, Request::WatchCredential(_)))
            }
            _ => None,
        };
        let name = request.map(Request::name);
        let feature = feature_of(effect, request);
        let usage = &mut self.users.history.findings.counts.usage;
        usage.calls.extend(name.map(Cow::Borrowed));
        usage.features.extend(feature);
    }
}

/// Returns the feature that has done work, if the effect shows one.
fn feature_of(effect: &Effect, request: Option<&Request>) -> Option<Feature> {
    match effect {
        Effect::Respond { result: Ok(response), .. } => feature_of_reply(request?, response),
        Effect::Item { item: Item::Deliveries(deliveries), .. } => feature_of_deliveries(deliveries),
        Effect::Post { .. } => Some(Feature::Webhooks),
        Effect::Report(Report::Placement(_)) => Some(Feature::Placement),
        Effect::Report(Report::History { .. }) => Some(Feature::History),
        _ => None,
    }
}

fn feature_of_reply(request: &Request, response: &Response) -> Option<Feature> {
    match (request, response) {
        (_, Response::Produce(results)) => results.iter().any(Result::is_ok).then_some(Feature::Kafka),
        (_, Response::Transact(staged)) => staged.is_accepted().then_some(Feature::Transactions),
        (Request::EndTransaction(call), _) => {
            (call.end == TransactionEnd::Commit).then_some(Feature::Transactions)
        }
        (Request::EndKafkaTransaction(call), Response::EndKafkaTransaction(Ok(()))) => {
            call.commits.then_some(Feature::Transactions)
        }
        (_, Response::ChangePlacement(_)) => Some(Feature::Placement),
        (_, Response::ChangeNodes(())) => Some(Feature::NodeChanges),
        (_, Response::EnableAccess(_) | Response::CreateToken(_) | Response::RevokeToken(_)) => {
            Some(Feature::Access)
        }
        (_, Response::SetGroupLimits(()) | Response::CancelUnfinished(_)) => Some(Feature::Jobs),
        (_, Response::Backup(())) => Some(Feature::Backup),
        (_, Response::Restore(_)) => Some(Feature::Restore),
        (_, Response::SplitTopic(_) | Response::GrowLog(Ok(()))) => Some(Feature::Splits),
        (
            _,
            Response::Claim(claimed)
            | Response::ClaimTopics(claimed)
            | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
        ) => feature_of_deliveries(&claimed.deliveries),
        _ => None,
    }
}

/// An occurrence of a schedule has the message id `NAME@INSTANT`.
fn feature_of_deliveries(deliveries: &[Delivered]) -> Option<Feature> {
    let mut ids = deliveries.iter().filter_map(|delivered| delivered.event.name.message_id.rsplit_once('@'));
    ids.any(|(_, instant)| instant.parse::<jiff::Timestamp>().is_ok()).then_some(Feature::Cron)
}

fn mark_of(effect: &Effect) -> Option<BrokerMark> {
    match effect {
        Effect::Report(report) => mark_of_report(report),
        // Any other read begins with the index.
        Effect::Object { request: ObjectRequest::Get { start: 1.., .. }, .. } => {
            Some(BrokerMark::HistoryRead)
        }
        Effect::Respond { result: Ok(response), .. } => mark_of_reply(response),
        Effect::Respond { result: Err(Refused::Overloaded(_)), .. } => Some(BrokerMark::Overloaded),
        _ => None,
    }
}

fn mark_of_report(report: &Report) -> Option<BrokerMark> {
    Some(match report {
        Report::Endpoint { change: EndpointChange::BreakerOpened(_), .. } => BrokerMark::BreakerOpened,
        Report::Endpoint { change: EndpointChange::BreakerClosed, .. } => BrokerMark::BreakerClosed,
        Report::Endpoint { change: EndpointChange::Resting(_), .. } => BrokerMark::EndpointRests,
        Report::Endpoint { change: EndpointChange::Paused { .. }, .. } => BrokerMark::EndpointGone,
        Report::SlowConsumer { .. } => BrokerMark::ConsumerSlowed,
        Report::PartitionReconciled { .. } => BrokerMark::PartitionReconciled,
        Report::LeaderMoved { .. } => BrokerMark::LeaderMoved,
        Report::AccessRefused { reason: "stale" } => BrokerMark::AccessStale,
        Report::Delivered { attempt: 2.., .. } => BrokerMark::Redelivered,
        Report::Compacted { events: 1.., .. } => BrokerMark::Compacted,
        Report::History { command: HistoryCommand::Release { .. }, .. } => BrokerMark::HistoryReleased,
        Report::History { command: HistoryCommand::Forget(_), .. } => BrokerMark::HistoryDeleted,
        Report::Schedule { notice: ScheduleNotice::Missed(_), .. } => BrokerMark::OccurrencesMissed,
        Report::Placement(PlacementCommand::Grow) => BrokerMark::GroupsFounded,
        Report::Placement(PlacementCommand::Shrink) => BrokerMark::GroupsRetired,
        Report::Placement(PlacementCommand::Finish(_)) => BrokerMark::MoveFinished,
        Report::Placement(PlacementCommand::Fail(_)) => BrokerMark::NodeFailed,
        Report::Placement(PlacementCommand::Revive(_)) => BrokerMark::NodeRevived,
        Report::Placement(PlacementCommand::Forget(_)) => BrokerMark::NodeForgotten,
        _ => return None,
    })
}

fn mark_of_reply(response: &Response) -> Option<BrokerMark> {
    match response {
        Response::Publish(Receipt { published: Published::Duplicate { .. }, .. }) => {
            Some(BrokerMark::DuplicateKnown)
        }
        Response::ListScheduled(page) => (!page.next.is_empty()).then_some(BrokerMark::PageContinued),
        Response::Fetch(results) => {
            let is_outside = results.iter().any(|result| matches!(result, Err(LogError::OutOfRange { .. })));
            is_outside.then_some(BrokerMark::OffsetOutOfRange)
        }
        Response::JoinKafkaGroup(Err(error))
        | Response::SyncKafkaGroup(Err(error))
        | Response::KafkaHeartbeat(Err(error))
        | Response::CommitOffsets(Err(error))
        | Response::InitProducer(Err(error))
        | Response::AddToTransaction(Err(error))
        | Response::StageOffsets(Err(error))
        | Response::EndKafkaTransaction(Err(error)) => mark_of_refusal(error),
        _ => None,
    }
}

fn mark_of_refusal(error: &CoordinatorError) -> Option<BrokerMark> {
    Some(match error {
        CoordinatorError::Rebalancing => BrokerMark::Rebalancing,
        CoordinatorError::UnknownMember => BrokerMark::MemberUnknown,
        CoordinatorError::IllegalGeneration => BrokerMark::GenerationOld,
        CoordinatorError::FencedInstance => BrokerMark::InstanceFenced,
        CoordinatorError::Fenced => BrokerMark::ProducerFenced,
        CoordinatorError::Concurrent => BrokerMark::TransactionBusy,
        CoordinatorError::StaleLink => BrokerMark::LinkStale,
        CoordinatorError::WrongPhase(_) => BrokerMark::WrongPhase,
        _ => return None,
    })
}
