//! The results of earlier calls that later ones need as arguments, and the calls that they suggest.

use std::collections::VecDeque;

use chronon_broker::api::internal::{BackupRecord, CallId, Claimed, Delivered, Item, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::coordinator::{Link, MemberRef, ProducerEpoch, TopicPartition};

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
    /// The records of the last backup of one topic.
    pub backup: Vec<BackupRecord>,
    /// The id of the last named transaction.
    pub transaction: Option<String>,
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

    /// Learns from a call that has succeeded.
    pub(super) fn learn(
        &mut self,
        request: &Request,
        items: Vec<Item>,
        response: &Response,
        draw: &mut Draw,
    ) {
        let follow_ups: &[&str] = match (request, response) {
            (
                _,
                Response::Claim(Claimed { deliveries, .. })
                | Response::ClaimTopics(Claimed { deliveries, .. }),
            ) => {
                return self.hold(deliveries, draw);
            }
            (_, Response::DeleteTopic(_)) => {
                draw.pick::<&[&str]>(&[&["CreateTopic"], &["CreateLog"], &["Restore"], &[]])
            }
            (Request::Backup(call), _) if call.topics.len() == 1 => {
                let record = |item| if let Item::Record(record) = item { Some(*record) } else { None };
                self.backup = items.into_iter().filter_map(record).collect();
                draw.pick::<&[&str]>(&[&["DeleteTopic"], &[]])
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
