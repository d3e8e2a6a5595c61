//! Checks the calls and answers of a Kafka connection against the batches and replies that it has had.
//!
//! The expected error codes are the protocol's numbers. Nothing here uses the broker's table of them.

use std::time::Duration;

use chronon_broker::api::{LogError, Refused, Request};
use chronon_db::coordinator::CoordinatorError;
use chronon_db::events::{AppendError, ProducerSequence, Refusal};

use super::super::findings::Findings;

pub(crate) type ProduceReply = Result<Vec<BatchResult>, Refused>;
type BatchResult = Result<Option<u64>, LogError>;

/// The history of one partition on one connection.
#[derive(Clone, Default)]
pub(crate) struct LaneHistory {
    is_acknowledged: bool,
    /// In the order of arrival. The first `answered` have answers, and the next `in_call` are in a call.
    batches: Vec<Batch>,
    answered: usize,
    in_call: usize,
    /// The number of batches that had arrived when the client was last told to retry, with the later ones of an
    /// idempotent producer.
    overtaking: usize,
    has_unknown_outcome: bool,
}

#[derive(Clone)]
struct Batch {
    sender: Option<ProducerSequence>,
    /// The broker's last reply.
    result: Option<BatchResult>,
    /// The sum of the pauses that quotas have asked for.
    throttled: Duration,
}

impl LaneHistory {
    pub(crate) fn new(is_acknowledged: bool) -> Self {
        Self { is_acknowledged, ..Self::default() }
    }

    /// Returns the broker's results for the batches that have reached it.
    pub(crate) fn results(&self) -> Vec<BatchResult> {
        self.batches.iter().filter_map(|batch| batch.result.clone()).collect()
    }

    pub(crate) fn arrived(&mut self, sender: Option<ProducerSequence>) {
        self.batches.push(Batch { sender, result: None, throttled: Duration::ZERO });
        // A simulated client repeats its batches on another connection, and has at most five in flight.
        if sender.is_some() && self.overtaking > 0 {
            self.overtaking = self.batches.len();
        }
    }

    pub(crate) fn called(&mut self, senders: &[Option<ProducerSequence>], findings: &mut Findings) {
        let waiting = &self.batches[self.answered..];
        let is_retry = waiting.first().is_some_and(|batch| batch.result.is_some());
        let expected = if is_retry { senders.len() } else { waiting.len() };
        // Simulated batches are small, so a first attempt has room for all that wait.
        let takes_oldest = waiting.iter().take(expected).map(|batch| &batch.sender).eq(senders);
        for (holds, expectation) in [
            (self.in_call == 0, "no call while another is in flight"),
            (!self.has_unknown_outcome, "no call after one with an unknown outcome"),
            (!self.is_behind_retry(), "no call of a batch behind one that the client must repeat"),
            (takes_oldest, "a call of the waiting batches in their order"),
        ] {
            findings
                .check("ConnectionOrder", holds, || format!("expected {expectation}, but got {senders:?}"));
        }
        self.in_call = senders.len();
    }

    pub(crate) fn replied(&mut self, reply: &ProduceReply) {
        self.has_unknown_outcome |= matches!(reply, Err(Refused::Unavailable(_)));
        for (index, batch) in self.batches[self.answered..].iter_mut().take(self.in_call).enumerate() {
            batch.result = match reply {
                Ok(results) => results.get(index).cloned(),
                Err(refused) => Some(Err(refused.clone().into())),
            };
            if let Err(Refused::OverQuota { retry_after, .. }) = reply {
                batch.throttled += *retry_after;
            }
        }
        self.in_call = 0;
    }

    /// The connection's other partitions must make no call either, although their lanes have seen no failure.
    pub(crate) fn check_closing(&self, is_closing: bool, findings: &mut Findings) {
        findings.check("ConnectionOrder", is_closing || !self.has_unknown_outcome, || {
            "expected a connection to close after a call with an unknown outcome, but it goes on".to_owned()
        });
    }

    pub(crate) fn client_left(&self, cancels_call: bool, findings: &mut Findings) {
        findings.check("ConnectionOrder", cancels_call == self.is_acknowledged, || {
            let fate = if cancels_call { "is cancelled" } else { "goes on" };
            let acks = if self.is_acknowledged { "all" } else { "0" };
            format!(
                "expected only calls with acks=0 to outlive their client, but one with acks={acks} {fate}"
            )
        });
    }

    /// Checks the offset or the error code that the client gets for the batch at `position`.
    pub(crate) fn answered(
        &mut self,
        position: usize,
        answer: Result<Option<u64>, i16>,
        findings: &mut Findings,
    ) {
        findings.check("ConnectionOrder", position == self.answered, || {
            format!("expected the answer to batch {}, but got that to batch {position}", self.answered)
        });
        let Batch { result, throttled, .. } = &self.batches[position];
        let asks_for_retry = matches!(answer, Err(UNKNOWN_PARTITION | TIMED_OUT | NOT_ENOUGH_REPLICAS));
        let is_right = match result {
            None => asks_for_retry && (self.is_behind_retry() || self.has_unknown_outcome),
            Some(Ok(offset)) => answer == Ok(*offset),
            Some(Err(error)) => match error {
                LogError::Refused(Refused::Unavailable(_)) => answer == Err(TIMED_OUT),
                LogError::Refused(Refused::OverQuota { .. }) => asks_for_retry && *throttled >= QUOTA_WAIT,
                _ if is_passing(error) => answer == Err(NOT_ENOUGH_REPLICAS),
                LogError::Append(AppendError::OutOfOrder | AppendError::UnknownProducer)
                    if self.is_behind_retry() =>
                {
                    asks_for_retry
                }
                LogError::Append(AppendError::OutOfOrder) => answer == Err(OUT_OF_ORDER),
                LogError::Append(AppendError::UnknownProducer) => answer == Err(UNKNOWN_PRODUCER),
                LogError::Append(AppendError::OldEpoch) => answer == Err(INVALID_EPOCH),
                LogError::Append(AppendError::TransactionOver) => answer == Err(INVALID_TXN_STATE),
                _ => answer.is_err(),
            },
        };
        findings.check("ErrorCodeTrue", is_right, || {
            format!("expected an answer to batch {position} that follows from the reply {result:?}, but got {answer:?}")
        });
        self.answered += 1;
        if asks_for_retry {
            self.overtaking = self.batches.len();
        }
    }

    /// Returns true if the oldest waiting batch arrived before the client was told to repeat an earlier one.
    fn is_behind_retry(&self) -> bool {
        self.answered < self.overtaking
    }
}

/// Checks the code for a failed request of a transactional producer. `None` is a close without an answer.
pub(crate) fn check_transaction_code(
    request: &Request,
    version: i16,
    error: &LogError,
    code: Option<i16>,
    findings: &mut Findings,
) {
    let is_right = match (error, request) {
        (
            LogError::Coordinator(CoordinatorError::StaleLink),
            Request::StageOffsets(_) | Request::EndKafkaTransaction(_),
        ) => code.is_none(),
        (LogError::Coordinator(CoordinatorError::Concurrent), Request::AddToTransaction(_)) => {
            code == Some(CONCURRENT_TRANSACTIONS)
        }
        (LogError::Coordinator(CoordinatorError::Fenced), _) => match (request, version) {
            (Request::InitProducer(_), 4..)
            | (Request::AddToTransaction(_) | Request::EndKafkaTransaction(_), 2..) => {
                code == Some(PRODUCER_FENCED)
            }
            _ => code == Some(INVALID_EPOCH),
        },
        _ if is_passing(error) => code == Some(NOT_COORDINATOR),
        _ => code.is_some(),
    };
    findings.check("ErrorCodeTrue", is_right, || {
        format!(
            "expected the code for {error:?} in version {version} of {}, but got {code:?}",
            request.name()
        )
    });
}

/// Returns true for a failure that a correct client may get, and overcomes by a retry.
pub(crate) fn is_passing(error: &LogError) -> bool {
    matches!(error, LogError::Refused(Refused::Unavailable(_) | Refused::Overloaded(_)))
        || *error == id_in_transaction()
}

pub(crate) fn id_in_transaction() -> LogError {
    LogError::Append(AppendError::Refused(Refusal::IdInTransaction))
}
const QUOTA_WAIT: Duration = Duration::from_secs(10);

const UNKNOWN_PARTITION: i16 = 3;
const TIMED_OUT: i16 = 7;
const NOT_COORDINATOR: i16 = 16;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;
const INVALID_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const CONCURRENT_TRANSACTIONS: i16 = 51;
const UNKNOWN_PRODUCER: i16 = 59;
const PRODUCER_FENCED: i16 = 90;
