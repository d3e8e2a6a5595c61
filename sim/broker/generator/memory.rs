//! The results of earlier calls that later ones need as arguments, and the calls that they suggest.

use std::collections::VecDeque;

use chronon_broker::api::{
    BackupRecord, CallId, Claimed, ClaimedRecords, Delivered, Item, Publish, Request, Response, Restore,
    SetGroupLimits, TransactionEnd, TransactionRecord,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::coordinator::{Link, MemberRef, ProducerEpoch, TopicPartition};
use chronon_db::events::{Disposition, Due, EventName, Published, Settlement};

use crate::random::Draw;

#[derive(Clone, Default)]
pub(super) struct Memory {
    /// The number of payloads, tokens and transactions so far. Each has its own number.
    pub serial: u64,
    /// The calls that come next, by name. They give sequences a chance that random draws would seldom complete.
    pub follow_ups: VecDeque<&'static str>,
    /// The deliveries that have not been settled, oldest first.
    pub held: VecDeque<Delivered>,
    /// The open subscriptions, each with its machine.
    pub subscriptions: Vec<(CallId, usize)>,
    /// Like `follow_ups`, for the calls that must concern the topic of an earlier one. They go first.
    pub sequels: VecDeque<(&'static str, &'static str)>,
    /// The records of the last backup of each topic.
    pub backups: SortedMap<&'static str, Vec<BackupRecord>>,
    /// A restore of which only the first records have been sent, and its topic.
    pub unfinished_restore: Option<(&'static str, Restore)>,
    /// Until a restore has succeeded, more sequels lead to one.
    pub has_restored: bool,
    /// The publish of an event whose name another partition may have too.
    pub namesake: Option<Publish>,
    /// The id of the last named transaction.
    pub transaction: Option<String>,
    /// True from a claim until the end of the transaction that acknowledges it, and is prepared for a backup.
    pub prepares: bool,
    /// True if the run draws such transactions, and the other features of jobs.
    pub has_jobs: bool,
    /// True if the run has backlogs and slow readers.
    pub has_habits: bool,
    /// True if the next batch is a backlog, which brings a new endpoint to its limits.
    pub wants_backlog: bool,
    /// The topic and the name of the last event whose settlement had a report.
    pub reported: Option<(String, EventName)>,
    /// The last consumer group that has got limits, unless it is an endpoint's.
    pub limited: Option<SetGroupLimits>,
    pub tokens: Vec<u64>,
    pub member: Option<MemberRef>,
    pub link: Link,
    pub idempotent: Option<Producer>,
    pub transactional: Option<Producer>,
    /// The partition that the open Kafka transaction has added last.
    pub added: Option<TopicPartition>,
}

/// One epoch of a Kafka producer.
#[derive(Clone)]
pub(super) struct Producer {
    pub epoch: ProducerEpoch,
    pub sequences: SortedMap<TopicPartition, i32>,
}

impl Memory {
    pub(super) fn hold(&mut self, deliveries: &[Delivered], draw: &mut Draw) {
        self.held.extend(deliveries.iter().cloned());
        if !deliveries.is_empty() {
            self.follow_ups.push_back(*draw.pick(&["Settle", "Settle", "Settle", "Transact"]));
        }
    }

    pub(super) fn seeks_restore(&self) -> bool {
        self.has_habits && !self.has_restored
    }

    pub(super) fn continue_with(&mut self, calls: &[&'static str], focus: &'static str) {
        self.sequels.extend(calls.iter().map(|call| (*call, focus)));
    }

    /// Learns from a call that has succeeded.
    pub(super) fn learn(
        &mut self,
        (request, focus): (&Request, &'static str),
        items: Vec<Item>,
        response: &Response,
        draw: &mut Draw,
    ) {
        let follow_ups: &[&str] = match (request, response) {
            (
                _,
                Response::Claim(Claimed { deliveries, .. })
                | Response::ClaimRecords(ClaimedRecords { claimed: Claimed { deliveries, .. }, .. })
                | Response::ClaimTopics(Claimed { deliveries, .. }),
            ) => {
                if self.has_jobs && !deliveries.is_empty() && draw.below(4) == 0 {
                    deliveries.iter().for_each(|delivered| self.held.push_front(delivered.clone()));
                    self.prepares = true;
                    return self.continue_with(&["BeginTransaction"], focus);
                }
                return self.hold(deliveries, draw);
            }
            (Request::Publish(call), Response::Publish(receipt))
                if call.event.due == Due::In(0)
                    && matches!(receipt.published, Published::Accepted { .. })
                    && draw.below(3) == 0 =>
            {
                self.namesake = Some(call.clone());
                &["ReplaceEvent"]
            }
            (_, Response::DeleteTopic(_)) => {
                let has_backup = self.backups.contains_key(focus);
                let next = if has_backup { "Restore" } else { *draw.pick(&["CreateTopic", "CreateLog"]) };
                return self.sequels.push_front((next, focus));
            }
            (Request::Restore(call), _) if !call.is_last => {
                return self.sequels.push_front(("Restore", focus));
            }
            // Other brokers may still know an earlier topic of the name, or fewer partitions.
            (_, Response::CreateTopic(_) | Response::SplitTopic(_) | Response::Restore(_)) => {
                self.backups.remove(focus);
                self.has_restored |= matches!(response, Response::Restore(_));
                self.continue_with(&["PublishBatch", "Publish", "Claim"], focus);
                let has_acks = matches!(request, Request::Restore(call) if call.records.iter().any(is_ack));
                if (!self.has_restored || has_acks) && draw.coin() {
                    self.continue_with(&["Backup"], focus);
                }
                return;
            }
            (_, Response::AlterTopic(_) | Response::SetSchedule(_) | Response::UpdateSchedule(_))
                if draw.below(3) == 0 =>
            {
                return self.continue_with(&["Backup"], focus);
            }
            (Request::SetEndpoint(_), _) if self.has_habits && draw.coin() => {
                self.wants_backlog = true;
                // A further change meets the deliveries that wait.
                let sequels = *draw.pick::<&[&str]>(&[&["PublishBatch"], &["PublishBatch", "SetEndpoint"]]);
                return self.continue_with(sequels, focus);
            }
            (_, Response::SetSchedule(_)) if self.has_habits => {
                return self.continue_with(&["Subscribe", "ListRuns"], focus);
            }
            (_, Response::CreateLog(Ok(_))) => {
                return self.continue_with(&["Produce", "Produce", "Claim"], focus);
            }
            (Request::Settle(call), _) if call.settlements.iter().any(gives_up) => {
                draw.pick::<&[&str]>(&[&["GetDead", "ResolveDead"], &["ListDead", "RedriveMatching"], &[]])
            }
            (Request::Backup(call), _)
                if call.topics == [focus]
                    && (!self.has_restored
                        || items
                            .iter()
                            .any(|item| matches!(item, Item::Record(record) if is_ack(record)))
                        || draw.coin()) =>
            {
                let record = |item| if let Item::Record(record) = item { Some(*record) } else { None };
                self.backups.insert(focus, items.into_iter().filter_map(record).collect());
                if self.has_habits {
                    return self.sequels.push_front(("DeleteTopic", focus));
                }
                return self.continue_with(&["DeleteTopic"], focus);
            }
            (_, Response::BeginTransaction(())) if self.prepares => {
                return self.continue_with(&["Stage"], focus);
            }
            (_, Response::Stage(_)) if self.prepares => {
                return self.continue_with(&["EndTransaction"], focus);
            }
            (Request::EndTransaction(call), _) if self.has_jobs && call.end == TransactionEnd::Prepare => {
                return self.continue_with(&["Backup"], focus);
            }
            (Request::SetGroupLimits(call), _) => {
                if !call.group.starts_with(ENDPOINT_GROUP_PREFIX) {
                    self.limited = Some(call.clone());
                }
                return self.continue_with(&["PublishBatch", *draw.pick(&["Claim", "Subscribe"])], focus);
            }
            (_, Response::BeginTransaction(())) => &["Stage", "Stage", "EndTransaction"],
            (_, Response::JoinKafkaGroup(Ok(generation))) => {
                self.member = Some(generation.member.clone());
                &["SyncKafkaGroup", "CommitOffsets"]
            }
            (_, Response::Handshake(link)) => {
                self.link = *link;
                &[]
            }
            (Request::InitProducer(call), Response::InitProducer(Ok(epoch))) => {
                let producer = Some(Producer { epoch: *epoch, sequences: SortedMap::new() });
                if call.transactional_id.is_none() {
                    self.idempotent = producer;
                    return;
                }
                self.transactional = producer;
                self.added = None;
                &["Handshake", "AddToTransaction"]
            }
            (Request::AddToTransaction(call), Response::AddToTransaction(Ok(number))) => {
                self.link.added = *number;
                self.added = call.partitions.first().cloned();
                &["Produce", "StageOffsets", "EndKafkaTransaction"]
            }
            (_, Response::AddToTransaction(Err(_))) => &["InitProducer"],
            (_, Response::EndKafkaTransaction(_)) => {
                self.added = None;
                &[]
            }
            (_, Response::Produce(results)) if results.iter().any(Result::is_err) => &["InitProducer"],
            _ => &[],
        };
        self.follow_ups.extend(follow_ups);
    }
}

fn gives_up(settlement: &Settlement) -> bool {
    matches!(settlement.disposition, Disposition::Term { .. })
}

fn is_ack(record: &BackupRecord) -> bool {
    matches!(record, BackupRecord::Transaction(TransactionRecord::Ack { .. }))
}
