//! One test for each decision of a connection.

use std::time::Duration;

use chronon_db::coordinator::{CoordinatorError, Link};
use chronon_db::events::{AppendError, MarkedRecord, ProducerSequence, RECORDS_MAX, RecordBatch, Refusal};

use super::{Code, ConnectionState, Family, Flight, Lane, QueuedBatch, Reaction, TransactionApi};
use crate::api::{LogError, Refused};
use crate::records::{BATCH_BYTES_MAX, EXPANDED_BYTES_MAX, ProducedBatch};

type Reply = Result<Vec<Result<Option<u64>, LogError>>, Refused>;

fn batch(ticket: usize) -> QueuedBatch<usize> {
    let batch = RecordBatch {
        bytes: vec![0_u8].into(),
        producer: None,
        timestamp_max: 0,
        records: vec![(0, 1)],
        marked: Vec::new(),
    };
    let produced = ProducedBatch { batch, is_transactional: false, has_null_key: false };
    QueuedBatch { produced, transactional_id: None, is_acknowledged: true, ticket }
}

/// Queues the batches, and starts a call if the lane allows it.
fn send(lane: &mut Lane<usize>, batches: &[QueuedBatch<usize>]) -> Option<Flight<usize>> {
    for batch in batches {
        assert!(lane.push(batch.clone()).is_none());
    }
    let (call, flight) = lane.next_call(&("orders".to_owned(), 0))?;
    assert_eq!(call.batches.len(), flight.tickets.len());
    Some(flight)
}

/// Returns the answered tickets with their errors.
fn finish(lane: &mut Lane<usize>, flight: Flight<usize>, reply: Reply) -> Vec<(usize, Option<Code>)> {
    let mut answers = Vec::new();
    lane.finish(flight, reply, &mut |ticket, outcome| {
        answers.push((ticket, outcome.err().map(|failure| failure.code)))
    });
    answers
}

#[test]
fn batches_wait_for_the_call_in_flight_and_share_the_next() {
    let lane = &mut Lane::default();
    let flight = send(lane, &[batch(0)]).unwrap();
    assert!(send(lane, &[batch(1), batch(2)]).is_none());
    assert_eq!(finish(lane, flight, Ok(vec![Ok(Some(7))])), [(0, None)]);
    assert_eq!(send(lane, &[]).unwrap().tickets, [1, 2]);
}

#[test]
fn a_batch_that_is_large_or_of_another_transaction_gets_its_own_call() {
    let mut loners = vec![batch(1); 6];
    loners[5].produced.batch.marked = vec![MarkedRecord { index: 0, due: None, message_id: None }];
    loners[0].transactional_id = Some("other".into());
    loners[1].produced.is_transactional = true;
    loners[2].produced.batch.bytes = vec![0_u8; BATCH_BYTES_MAX].into();
    loners[3].produced.batch.records = vec![(0, u32::try_from(EXPANDED_BYTES_MAX).unwrap())];
    loners[4].produced.batch.records = vec![(0, 1); RECORDS_MAX];
    for loner in loners {
        let lane = &mut Lane::default();
        let flight = send(lane, &[batch(0), loner, batch(2)]).unwrap();
        assert_eq!(finish(lane, flight, Ok(vec![Ok(None)])), [(0, None)]);
        assert_eq!(send(lane, &[]).unwrap().tickets, [1]);
    }
}

#[test]
fn an_obstacle_answers_the_gaps_and_the_queue_behind_it_but_not_the_retry() {
    for gap in [AppendError::OutOfOrder, AppendError::UnknownProducer] {
        let lane = &mut Lane::default();
        let flight = send(lane, &[batch(0), batch(1), batch(2)]).unwrap();
        assert!(lane.push(batch(3)).is_none());
        let reply =
            vec![Err(AppendError::Refused(Refusal::IdInTransaction).into()), Err(gap.into()), Ok(None)];
        let retry = Some(Code::NotEnoughReplicas);
        assert_eq!(finish(lane, flight, Ok(reply)), [(0, retry), (1, retry), (2, None), (3, retry)]);
        assert_eq!(send(lane, &[batch(4)]).unwrap().tickets, [4]);
    }
}

#[test]
fn a_late_batch_waits_for_the_retry_of_its_predecessor_or_a_new_epoch() {
    let numbered = |epoch, first: i32| {
        let mut numbered = batch(0);
        numbered.produced.batch.producer = Some(ProducerSequence { id: 1, epoch, first });
        numbered
    };
    let cases = [(vec![(0, 8), (0, 7), (0, 8)], 1), (vec![(0, 8), (1, 0)], 1), (vec![(0, 8); 6], 4)];
    for (later, refused_count) in cases {
        let lane = &mut Lane::default();
        let flight = send(lane, &[numbered(0, 7)]).unwrap();
        finish(lane, flight, Err(Refused::Overloaded(String::new())));
        let answers =
            Vec::from_iter(later.into_iter().map(|(epoch, first)| lane.push(numbered(epoch, first))));
        let (refused, queued) = answers.split_at(refused_count);
        assert!(
            refused
                .iter()
                .all(|answer| answer.as_ref().is_some_and(|(_, failure)| failure.code.is_retriable()))
        );
        assert!(queued.iter().all(Option::is_none) && !lane.has_obstacle());
    }
}

#[test]
fn a_final_error_stops_no_other_batch() {
    let lane = &mut Lane::default();
    let flight = send(lane, &[batch(0)]).unwrap();
    assert!(lane.push(batch(1)).is_none());
    let reply = vec![Err(AppendError::OutOfOrder.into())];
    assert_eq!(finish(lane, flight, Ok(reply)), [(0, Some(Code::OutOfOrderSequenceNumber))]);
    assert_eq!(send(lane, &[]).unwrap().tickets, [1]);
}

#[test]
fn only_a_call_with_an_unacknowledged_batch_outlives_its_client() {
    for is_acknowledged in [false, true] {
        let batches = [batch(0), QueuedBatch { is_acknowledged, ..batch(1) }];
        assert_eq!(send(&mut Lane::default(), &batches).unwrap().ends_with_client, is_acknowledged);
    }
}

#[test]
fn a_call_waits_ten_seconds_for_its_quota() {
    let mut state = ConnectionState::new(1);
    let over_quota = |ms| Refused::OverQuota { why: String::new(), retry_after: Duration::from_millis(ms) };
    for (asked_ms, waited_ms, pause_ms) in [(0, 0, 1), (300, 0, 300), (300, 9900, 100)] {
        let reaction = state.react(&over_quota(asked_ms), Duration::from_millis(waited_ms));
        assert_eq!(reaction, Reaction::RetryAfter(Duration::from_millis(pause_ms)));
    }
    assert_eq!(state.react(&over_quota(1), Duration::from_secs(10)), Reaction::Answer);
    assert_eq!(state.require_open(), Ok(()));
}

#[test]
fn no_call_follows_an_unknown_outcome_or_a_refused_credential() {
    for refused in [Refused::Unavailable("cause".to_owned()), Refused::Unauthenticated("cause".to_owned())] {
        let mut state = ConnectionState::new(1);
        assert_eq!(state.react(&refused, Duration::ZERO), Reaction::AnswerAndClose);
        assert_eq!(state.require_open(), Err(Refused::Unavailable("cause".to_owned())));
    }
}

#[test]
fn a_link_has_the_transaction_of_its_own_id_and_the_oldest_is_forgotten() {
    let mut state = ConnectionState::new(1);
    let link = Link { connection: 2, handshake: Some(0), added: 0 };
    state.note_handshake(link);
    for transaction in 1..=129_u64 {
        state.note_added(&transaction.to_string(), transaction);
    }
    assert_eq!(state.link("1"), link);
    assert_eq!(state.link("2"), Link { added: 2, ..link });
}

#[test]
fn unknown_outcomes_and_passing_obstacles_are_retriable() {
    use Family::{Admin, Group, Metadata, Produce, Read, Transaction};
    for family in [Produce, Read, Metadata, Admin, Group, Transaction] {
        assert!(family.failure(Refused::Unavailable(String::new())).code.is_retriable());
        assert!(family.failure(Refused::Overloaded(String::new())).code.is_retriable());
    }
    assert_eq!(Produce.failure(Refused::Unavailable(String::new())).code, Code::RequestTimedOut);
}

#[test]
fn a_transaction_gets_the_codes_that_its_api_and_version_know() {
    use CoordinatorError::{Concurrent, Fenced, StaleLink, TooLarge};
    use TransactionApi::{AddOffsets, AddPartitions, End, InitProducer, StageOffsets};
    let denied = || LogError::Refused(Refused::Denied(String::new()));
    for (api, version, error, code) in [
        (InitProducer { is_transactional: false }, 0, denied(), Some(Code::ClusterAuthorizationFailed)),
        (InitProducer { is_transactional: true }, 3, Fenced.into(), Some(Code::InvalidProducerEpoch)),
        (InitProducer { is_transactional: true }, 4, Fenced.into(), Some(Code::ProducerFenced)),
        (AddPartitions, 0, denied(), Some(Code::TopicAuthorizationFailed)),
        (AddPartitions, 0, Concurrent.into(), Some(Code::ConcurrentTransactions)),
        (AddOffsets, 0, denied(), Some(Code::TransactionalIdAuthorizationFailed)),
        (StageOffsets, 3, Fenced.into(), Some(Code::InvalidProducerEpoch)),
        (StageOffsets, 3, TooLarge.into(), Some(Code::InvalidCommitOffsetSize)),
        (StageOffsets, 3, StaleLink.into(), None),
        (End, 1, Fenced.into(), Some(Code::InvalidProducerEpoch)),
        (End, 2, Fenced.into(), Some(Code::ProducerFenced)),
        (End, 2, StaleLink.into(), None),
    ] {
        assert_eq!(api.code(version, error), code, "{api:?} version {version}");
    }
}
