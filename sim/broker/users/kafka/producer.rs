//! An idempotent producer. After it has given up on a batch, it raises its epoch, as Kafka's clients do.

use chronon_broker::api::{InitProducer, Produce, Response};
use chronon_core::types::Nanos;

use super::super::super::history::kafka::Outcome;
use super::super::calls::Turn;
use super::batches::Sender;
use super::session::{Action, Answer, call};

#[derive(Clone)]
pub(super) struct Producer {
    topic: &'static str,
    sender: Option<Sender>,
    /// The write of each batch of the current request.
    writes: Vec<usize>,
    /// True if the batch before those was lost, so that they must be refused.
    has_gap: bool,
    /// True once it has written after the faults.
    is_done: bool,
}

impl Producer {
    pub(super) fn new(topic: &'static str) -> Self {
        Self { topic, sender: None, writes: Vec::new(), has_gap: false, is_done: false }
    }

    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        let Some(answer) = answer else { return self.produce(turn) };
        let outcome = match &answer.result {
            Some(Ok(Response::InitProducer(Ok(producer)))) => {
                self.sender = Some(Sender::new(*producer, false));
                return self.produce(turn);
            }
            Some(Ok(Response::Produce(results))) if results.iter().all(Result::is_ok) => Outcome::Committed,
            Some(Ok(Response::Produce(_))) if self.has_gap => Outcome::Failed,
            Some(_) => return answer.unexpected(turn),
            None if answer.is_in_doubt => Outcome::Unknown,
            None => Outcome::Failed,
        };
        self.writes.drain(..).for_each(|write| turn.history.conclude(write, outcome));
        if let Some(Sender { producer: (id, epoch), .. }) =
            self.sender.take_if(|_| outcome != Outcome::Committed)
        {
            self.sender = Some(Sender::new((id, epoch + 1), false));
        }
        if self.is_done { Action::Finish } else { Action::Rest(500) }
    }

    fn produce(&mut self, turn: &mut Turn<'_>) -> Action {
        let Some(sender) = &mut self.sender else {
            return call(InitProducer {
                transactional_id: None,
                timeout: Nanos::from_secs(1),
                current: None,
            });
        };
        let partition = turn.draw.pick(&turn.history.kafka.logs.partitions(self.topic)).clone();
        (self.is_done, self.has_gap) = (turn.is_healed, !turn.is_healed && turn.draw.below(20) == 0);
        let mut batches = Vec::new();
        for _ in 0..*turn.draw.pick(&[1, 1, 1, 1, 2, 4]) + usize::from(self.has_gap) {
            let write = turn.history.kafka.records.begin(false);
            let count = *turn.draw.pick(&[1, 1, 2, 3]);
            batches.push(sender.batch((write, &partition), &vec![None; count], turn));
            self.writes.push(write);
        }
        if self.has_gap {
            batches.remove(0);
            self.writes.iter().for_each(|write| turn.history.conclude(*write, Outcome::Failed));
        }
        call(Produce { partition, transactional_id: None, batches })
    }
}
