//! The causes of record batches, of staged work, and of the decisions about transactions.

use chronon_broker::api::{Acknowledgement, CallId, Request, TransactionEnd};
use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::{Disposition, Published, RecordBatch, Settled, Settlement, StagedAck, StagedPart};

use super::super::intents::events_of;
use super::super::ledger::{AppendVerdict, Author, Transaction};
use super::super::logs::{Place, record_values};
use super::Effects;

impl Effects<'_> {
    pub(super) fn appended(
        &mut self,
        place: &Place,
        transaction: Option<u64>,
        batch: &RecordBatch,
        result: &AppendVerdict,
    ) {
        let verdicts = self.ledger.appends.entry(batch.bytes.as_slice().to_vec()).or_default();
        // A partition confirms a repeated batch without staging it, even after its transaction.
        let is_repeated = verdicts.iter().any(|(id, verdict)| *id == place.id && verdict.is_ok());
        verdicts.push((place.id, result.clone()));
        if result.is_err() {
            return;
        }
        for value in record_values(&batch.bytes) {
            self.ledger.events.entry(value).or_default().push((place.topic.clone(), None));
        }
        let partition = (place.topic.clone(), place.position());
        let sender = self.intents.requests().find_map(|request| {
            let Request::Produce(call) = request else { return None };
            let sent = call.batches.iter().find(|sent| sent.batch == *batch)?;
            let is_it = call.partition == partition && sent.is_transactional == transaction.is_some();
            is_it.then(|| call.transactional_id.clone())
        });
        self.require(sender.is_some(), || format!("partition {} has appended {batch:?}", place.id));
        if let Some(number) = transaction
            && let Some(Some(id)) = sender
            && !is_repeated
        {
            self.enrol(number, Author::Kafka(id), Vec::new());
        }
    }

    pub(super) fn staged(
        &mut self,
        transaction: Option<u64>,
        parts: &[StagedPart],
        results: &[(Vec<Published>, Vec<Settled>)],
    ) {
        let is_refused = results.iter().any(|(events, acks)| {
            events.iter().any(|result| matches!(result, Published::KeyMoved | Published::Refused(_)))
                || acks.iter().any(|result| *result != Settled::Done)
        });
        // Without a transaction, one refusal voids the whole command.
        let is_void = is_refused && transaction.is_none();
        for (part, (event_results, ack_results)) in parts.iter().zip(results) {
            let Some(place) = self.place(&part.log.topic) else { continue };
            for (event, result) in part.events.iter().zip(event_results) {
                self.note_verdict(&place, event, result);
                self.check_options(event);
                let is_sent = self.intents.has_event(&place.topic, event);
                self.require(is_sent, || format!("partition {} has staged {event:?}", place.id));
                if is_void || !matches!(result, Published::Accepted { .. }) {
                    continue;
                }
                let author = match self.intents.charge(&place.topic, event) {
                    Some((call, Request::Transact(_))) => Some(Author::Call(call)),
                    Some((_, Request::Stage(call))) => Some(Author::Named(call.id.clone())),
                    _ => None,
                };
                self.require(author.is_some(), || {
                    format!("partition {} has staged {event:?} again", place.id)
                });
                if let Some(number) = transaction
                    && let Some(author) = author
                {
                    self.enrol(number, author, self.intents.carriers(&place.topic, event));
                }
            }
            for (ack, _) in part.acks.iter().zip(ack_results).filter(|(_, result)| **result == Settled::Done)
            {
                self.acknowledged(&place, ack);
            }
        }
    }

    pub(super) fn resolved(&mut self, number: u64, commits: bool) {
        let Some(transaction) = self.ledger.transactions.get_mut(&number) else { return };
        transaction.undecided.remove(&self.group);
        let Transaction { author, carriers, .. } = transaction.clone();
        if let Some(earlier) = transaction.is_committed.replace(commits) {
            return self
                .require(earlier == commits, || format!("two groups have decided {author:?} differently"));
        }
        if commits {
            let is_caused = self.is_commit_asked(&author, &carriers);
            self.require(is_caused, || format!("the transaction of {author:?} has committed"));
        }
    }

    fn acknowledged(&mut self, place: &Place, ack: &StagedAck) {
        let is_it = |sent: &Acknowledgement| {
            let membership = &sent.membership;
            (membership.partition, &membership.group, membership.member) == (place.id, &ack.group, ack.member)
                && (sent.grant, sent.attempt) == (ack.grant, ack.attempt)
        };
        let is_caused = self.intents.any(|request| match request {
            Request::Transact(call) => call.acks.iter().any(is_it),
            Request::Stage(call) => call.work.acks.iter().any(is_it),
            _ => false,
        });
        let reserved = self.ledger.reserved.get(&(place.id, ack.member, ack.grant.seq)).cloned();
        self.require(is_caused || reserved.is_some(), || {
            format!("partition {} has staged {ack:?}", place.id)
        });
        self.ledger.restored_acks.extend(reserved.map(|payload| (ack.group.clone(), payload)));
        let settlement = Settlement {
            seq: ack.grant.seq,
            attempt: ack.attempt,
            granted: ack.grant.op,
            disposition: Disposition::Ack,
        };
        self.ledger.settlements.entry((place.id, ack.member)).or_default().push(settlement);
    }

    fn enrol(&mut self, number: u64, author: Author, carriers: Vec<CallId>) {
        let new = || Transaction { author, carriers, undecided: SortedSet::new(), is_committed: None };
        self.ledger.transactions.entry(number).or_insert_with(new).undecided.insert(self.group);
    }

    fn is_commit_asked(&self, author: &Author, carriers: &[CallId]) -> bool {
        match author {
            Author::Named(id) => self.intents.any(|request| {
                matches!(request, Request::EndTransaction(call) if call.id == *id && call.end == TransactionEnd::Commit)
            }),
            Author::Kafka(id) => self.intents.any(|request| {
                matches!(request, Request::EndKafkaTransaction(call) if call.transactional_id == *id && call.commits)
            }),
            // All of its events must have been staged, or be duplicates.
            Author::Call(_) => carriers.iter().filter_map(|call| self.intents.request(*call)).any(|request| {
                events_of(request).into_iter().all(|(_, event)| {
                    let mut verdicts = self.ledger.verdicts.get(event.payload.as_slice()).into_iter().flatten();
                    verdicts.any(|(_, result)| !matches!(result, Published::KeyMoved | Published::Refused(_)))
                })
            }),
        }
    }
}
