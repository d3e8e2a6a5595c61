//! Describes and counts the calls, deliveries and webhook posts of the brokers.
//!
//! It sees only the broker's API, and so covers every simulated user. A call without wording of its
//! own is listed by its name.

use chronon_broker::api::{
    CallId, ClaimedRecords, Delivered, Item, Membership, Receipt, Refused, Request, Response, Transact,
    TransactionEnd,
};
use chronon_broker::io::{Post, PostOutcome};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::NodeId;
use chronon_db::events::{Disposition, EventName, Published, Settled};

use crate::record::tally::Tally;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::units::{plural, show_span};

/// The timeline of the brokers' users. A call gets its lines when it ends, one for each of its events.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallLog {
    lines: Vec<(WorldTime, String)>,
    open: SortedMap<CallId, OpenCall>,
    /// The message id of each delivery, by partition, consumer group and position in the ready sequence.
    delivered: SortedMap<(i32, String, u64), String>,
}

#[derive(Clone, Debug)]
struct OpenCall {
    began: WorldTime,
    node: NodeId,
    request: Request,
}

impl CallLog {
    pub(crate) fn begin(&mut self, now: WorldTime, call: CallId, node: NodeId, request: &Request) {
        self.open.insert(call, OpenCall { began: now, node, request: request.clone() });
    }

    pub(crate) fn item(&mut self, now: WorldTime, call: CallId, item: &Item) {
        let Some(open) = self.open.get(&call) else { return };
        let node = open.node;
        match item {
            Item::Opened => {
                let subjects = self.subjects(&open.request).join(", ");
                self.lines.push((now, format!("{subjects} via node {node}: open")));
            }
            Item::Deliveries(deliveries) => self.deliver(now, node, deliveries),
            _ => {}
        }
    }

    pub(crate) fn reply(&mut self, now: WorldTime, call: CallId, result: &Result<Response, Refused>) {
        let response = match result {
            Ok(response) => response,
            Err(refused) => return self.fail(now, call, &format!("failed: {refused}")),
        };
        let Some(open) = self.open.remove(&call) else { return };
        if let Response::Claim(claimed)
        | Response::ClaimTopics(claimed)
        | Response::ClaimRecords(ClaimedRecords { claimed, .. }) = response
        {
            return self.deliver(now, open.node, &claimed.deliveries);
        }
        for (index, subject) in self.subjects(&open.request).iter().enumerate() {
            if let Some(outcome) = outcome(response, index) {
                self.lines.push((now, open.line(now, subject, &outcome)));
            }
        }
    }

    /// Ends a call that has no response.
    pub(crate) fn fail(&mut self, now: WorldTime, call: CallId, outcome: &str) {
        let Some(open) = self.open.remove(&call) else { return };
        for subject in self.subjects(&open.request) {
            self.lines.push((now, open.line(now, &subject, outcome)));
        }
    }

    /// Ends the calls to a node whose broker is gone.
    pub(crate) fn lose_connections(&mut self, now: WorldTime, node: NodeId) {
        let broken = self.open.iter().filter(|(_, open)| open.node == node).map(|(call, _)| *call);
        for call in broken.collect::<Vec<_>>() {
            self.fail(now, call, "no answer, its broker is down");
        }
    }

    pub(crate) fn post(&mut self, now: WorldTime, node: NodeId, post: &Post, outcome: &PostOutcome) {
        let id = post.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("chronon-message-id"));
        let id = abridged(id.map_or(&post.key, |(_, id)| id));
        let answer = match outcome {
            PostOutcome::Accepted { status } => format!("status {status}"),
            PostOutcome::Failed { why, .. } => format!("failed: {why}"),
            PostOutcome::Rejected { why, .. } => format!("rejected: {why}"),
        };
        self.lines.push((now, format!("webhook post of {id} to {} via node {node}: {answer}", post.target)));
    }

    pub(crate) fn drained(&mut self, now: WorldTime, node: NodeId) {
        self.lines.push((now, format!("the broker of node {node} has drained, and restarts")));
    }

    /// Returns the lines in order. With `end`, the time of a failure, they include the calls that had
    /// long been waiting for an answer then.
    pub(crate) fn lines(&self, end: Option<WorldTime>) -> Vec<(WorldTime, String)> {
        let mut lines = self.lines.clone();
        let Some(end) = end else { return lines };
        for open in self.open.values().filter(|open| end.since(open.began) >= SLOW_NS) {
            if matches!(open.request, Request::Subscribe(_) | Request::SubscribeTopics(_)) {
                continue;
            }
            let subjects = self.subjects(&open.request);
            lines.extend(subjects.iter().map(|subject| (end, open.line(end, subject, "still open"))));
        }
        lines
    }

    fn deliver(&mut self, now: WorldTime, node: NodeId, deliveries: &[Delivered]) {
        for Delivered { partition, membership, delivery, event, .. } in deliveries {
            let id = name(&event.name);
            let line = format!(
                "delivery of {id} from {} to consumer group {} via node {node}: attempt {}, op {} of group {}",
                partition.topic.name, membership.group, delivery.attempt, delivery.grant.op, partition.group
            );
            self.lines.push((now, line));
            self.delivered.insert(slot(membership, delivery.grant.seq), id);
        }
    }

    /// Describes a call: each of its events, batches or settlements, or else the call as a whole.
    fn subjects(&self, request: &Request) -> Vec<String> {
        match request {
            Request::PublishBatch(call) => {
                call.events.listed().iter().map(|(topic, event)| publish(topic, &event.name)).collect()
            }
            Request::Produce(call) => {
                let (topic, partition) = &call.partition;
                let within = call.transactional_id.as_ref();
                let within = within.map_or_else(String::new, |id| format!(" in the transaction of {id}"));
                let sizes =
                    call.batches.iter().map(|produced| plural(produced.batch.records.len(), "record"));
                sizes.map(|records| format!("produce of {records} to {topic}/{partition}{within}")).collect()
            }
            Request::Fetch(call) => {
                let sources = call.partitions.iter().map(|from| (&from.partition, from.offset));
                sources
                    .map(|((topic, partition), offset)| format!("fetch of {topic}/{partition} from {offset}"))
                    .collect()
            }
            Request::Settle(call) => {
                let group = &call.membership.group;
                let subjects = call.settlements.iter().map(|settlement| {
                    let id = self.delivered.get(&slot(&call.membership, settlement.seq));
                    let id = id.cloned().unwrap_or_else(|| format!("position {}", settlement.seq));
                    format!("{} of {id} by consumer group {group}", noun(&settlement.disposition))
                });
                subjects.collect()
            }
            _ => vec![subject(request)],
        }
    }
}

impl OpenCall {
    fn line(&self, now: WorldTime, subject: &str, outcome: &str) -> String {
        let waited_ns = now.since(self.began);
        let line = format!("{subject} via node {}: {outcome}", self.node);
        if waited_ns < SLOW_NS {
            return line;
        }
        format!("{line}, after {}", show_span(waited_ns / MILLISECOND * MILLISECOND))
    }
}

/// Counts the deliveries in an item of a stream.
pub(crate) fn count_item(tally: &mut Tally, item: &Item) {
    if let Item::Deliveries(deliveries) = item {
        tally.fate(BROKER_DELIVERIES, deliveries.len() as u64);
    }
}

/// Counts the publishes, deliveries and commits that a response confirms.
pub(crate) fn count_reply(tally: &mut Tally, request: &Request, response: &Response) {
    let is_new = |receipt: &&Receipt| matches!(receipt.published, Published::Accepted { .. });
    let (word, count) = match (request, response) {
        (_, Response::Publish(receipt)) => (BROKER_PUBLISHES, usize::from(is_new(&receipt))),
        (_, Response::PublishBatch(receipts)) => {
            (BROKER_PUBLISHES, receipts.iter().flatten().filter(is_new).count())
        }
        (Request::Produce(call), Response::Produce(results)) => {
            let stored = call.batches.iter().zip(results).filter(|(_, result)| result.is_ok());
            (BROKER_PUBLISHES, stored.map(|(produced, _)| produced.batch.records.len()).sum())
        }
        (
            _,
            Response::Claim(claimed)
            | Response::ClaimTopics(claimed)
            | Response::ClaimRecords(ClaimedRecords { claimed, .. }),
        ) => (BROKER_DELIVERIES, claimed.deliveries.len()),
        (_, Response::Transact(staged)) => (BROKER_TRANSACTIONS, usize::from(staged.is_accepted())),
        (Request::EndTransaction(call), _) if call.end == TransactionEnd::Commit => (BROKER_TRANSACTIONS, 1),
        (Request::EndKafkaTransaction(call), Response::EndKafkaTransaction(Ok(()))) if call.commits => {
            (BROKER_TRANSACTIONS, 1)
        }
        _ => return,
    };
    if count > 0 {
        tally.fate(word, count as u64);
    }
}

/// Describes a call that has one outcome.
fn subject(request: &Request) -> String {
    let topic = match request {
        Request::Publish(call) => return publish(&call.topic, &call.event.name),
        Request::ReplaceEvent(call) => {
            return format!("replacement of {} in {}", name(&call.event.name), call.topic);
        }
        Request::CancelEvents(call) => return format!("cancel of {} in {}", name(&call.event), call.topic),
        Request::RescheduleEvents(call) => {
            return format!("reschedule of {} in {}", name(&call.event), call.topic);
        }
        Request::Subscribe(call) => {
            return format!("subscription of consumer group {} to {}", call.group, call.topic);
        }
        Request::Claim(call) => return format!("claim of consumer group {} on {}", call.group, call.topic),
        Request::Transact(work) => return format!("transaction with {}", contents(work)),
        Request::BeginTransaction(call) => return format!("start of transaction {}", call.id),
        Request::Stage(call) => {
            return format!("staging of {} in transaction {}", contents(&call.work), call.id);
        }
        Request::EndTransaction(call) => {
            let end = match call.end {
                TransactionEnd::Prepare => "prepare",
                TransactionEnd::Commit => "commit",
                TransactionEnd::Abort => "abort",
            };
            return format!("{end} of transaction {}", call.id);
        }
        Request::EndKafkaTransaction(call) => {
            let end = if call.commits { "commit" } else { "abort" };
            return format!("{end} of the transaction of {}", call.transactional_id);
        }
        Request::AddToTransaction(call) => &call.transactional_id,
        Request::StageOffsets(call) => &call.transactional_id,
        Request::AlterTopic(call) => &call.topic,
        Request::PauseTopic(call) => &call.topic,
        Request::CreateGroup(call) => &call.topic,
        Request::PauseGroup(call) => &call.topic,
        Request::SetEndpoint(call) => &call.topic,
        Request::SetSchedule(call) => &call.topic,
        _ => return request.name().to_owned(),
    };
    format!("{} for {topic}", request.name())
}

/// Describes the result for the call's subject at `index`. Returns `None` for a routine poll.
fn outcome(response: &Response, index: usize) -> Option<String> {
    let refused = |error: &dyn std::fmt::Display| format!("refused: {error}");
    Some(match response {
        Response::Publish(receipt) => receipt_text(receipt),
        Response::ReplaceEvent(replaced) => receipt_text(&replaced.receipt),
        Response::PublishBatch(receipts) => {
            receipts.get(index)?.as_ref().map_or_else(|error| refused(error), receipt_text)
        }
        Response::Produce(results) => match results.get(index)? {
            Ok(Some(offset)) => format!("accepted at offset {offset}"),
            Ok(None) => "accepted".to_owned(),
            Err(error) => refused(error),
        },
        Response::Fetch(results) => match results.get(index)? {
            Ok(fetched) if fetched.batches.as_slice().is_empty() => return None,
            Ok(fetched) => {
                format!(
                    "{}, the log ends at {}",
                    plural(fetched.batches.as_slice().len(), "byte"),
                    fetched.end
                )
            }
            Err(error) => refused(error),
        },
        Response::Settle(settled) => match settled.results.get(index)? {
            Settled::Done => "done".to_owned(),
            Settled::Stale { why } => format!("ignored: {why}"),
        },
        Response::Transact(staged) if staged.is_accepted() => "committed".to_owned(),
        Response::Transact(staged) | Response::Stage(staged) if !staged.is_accepted() => {
            "refused, for a stale acknowledgement or a refused event".to_owned()
        }
        Response::InitProducer(Err(error))
        | Response::AddToTransaction(Err(error))
        | Response::StageOffsets(Err(error))
        | Response::EndKafkaTransaction(Err(error))
        | Response::JoinKafkaGroup(Err(error))
        | Response::SyncKafkaGroup(Err(error))
        | Response::KafkaHeartbeat(Err(error))
        | Response::LeaveKafkaGroup(Err(error))
        | Response::DeleteKafkaGroup(Err(error))
        | Response::DeleteOffsets(Err(error))
        | Response::CommitOffsets(Err(error)) => refused(error),
        Response::CreateLog(Err(error))
        | Response::ConfigureLog(Err(error))
        | Response::ConfigureKafka(Err(error))
        | Response::GrowLog(Err(error))
        | Response::TruncateLog(Err(error)) => refused(error),
        Response::KafkaHeartbeat(_)
        | Response::SetCredits(_)
        | Response::DescribeTopics(_)
        | Response::DescribePlacement(_)
        | Response::ListOffset(_) => return None,
        _ => "done".to_owned(),
    })
}

fn receipt_text(receipt: &Receipt) -> String {
    let partition = receipt.partition_id;
    match &receipt.published {
        Published::Accepted { offset, .. } => format!("accepted at offset {offset} of partition {partition}"),
        Published::Duplicate { offset } => format!("a duplicate of offset {offset} of partition {partition}"),
        Published::KeyMoved => format!("a key that has left partition {partition}"),
        Published::Refused(refusal) => format!("refused: {refusal}"),
    }
}

fn publish(topic: &str, event: &EventName) -> String {
    format!("publish of {} to {topic}", name(event))
}

fn contents(work: &Transact) -> String {
    let acknowledgements = plural(work.acks.len(), "acknowledgement");
    let topics: SortedSet<&str> = work.events.iter().map(|(topic, _)| topic.as_str()).collect();
    if topics.is_empty() {
        return acknowledgements;
    }
    let topics: Vec<&str> = topics.iter().copied().collect();
    format!("{acknowledgements} and {} for {}", plural(work.events.len(), "event"), topics.join(", "))
}

fn noun(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "acknowledgement",
        Disposition::Nack { .. } => "failure",
        Disposition::Term { .. } => "dead-lettering",
        Disposition::InProgress => "renewal",
        Disposition::Release => "release",
        Disposition::Postpone { .. } => "postponement",
    }
}

fn name(event: &EventName) -> String {
    if event.message_id.is_empty() {
        "an event without an id".to_owned()
    } else {
        abridged(&event.message_id)
    }
}

fn abridged(id: &str) -> String {
    match id.char_indices().nth(ID_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &id[..end]),
        None => id.to_owned(),
    }
}

fn slot(membership: &Membership, seq: u64) -> (i32, String, u64) {
    (membership.partition, membership.group.clone(), seq)
}

/// The outcome in a tally of the events and Kafka records that brokers accepted from their publishers.
pub(crate) const BROKER_PUBLISHES: &str = "broker_publishes";
/// Likewise for the deliveries to consumers and the webhook posts, repeats included.
pub(crate) const BROKER_DELIVERIES: &str = "broker_deliveries";
/// Likewise for the commits of transactions that brokers confirmed.
pub(crate) const BROKER_TRANSACTIONS: &str = "broker_transactions";

/// A line gives the duration of a call that took at least this long.
const SLOW_NS: u64 = SECOND;
/// Maximum number of characters shown of a message id.
const ID_CHARS_MAX: usize = 48;
