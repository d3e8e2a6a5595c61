//! Appends a producer's batches to a partition.

use chronon_core::coordinator::{CoordinatorAnswer, CoordinatorError, CoordinatorQuery, ProducerEpoch};
use chronon_core::events::{AppendError, LogAnswer, LogCommand, RecordBatch};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::access::Viewer;
use crate::api::internal::{LogError, LogSettings, Partition, Produce, Refused, Verdict};
use crate::coordination::producers::open_in;
use crate::records::{BatchError, ProducedBatch};
use crate::router::stall_reason;
use crate::task::{Catch, Context, Step};
use crate::units::u64_of;
use crate::{coordination, topics};

/// The verdict of a partition on one batch.
type Appended = Result<Option<u64>, AppendError>;

pub(crate) fn produce(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &Produce,
) -> Step<Vec<Result<Option<u64>, LogError>>> {
    let partition = topics::at_position(cx, &call.partition)?;
    require_not_down(cx, partition.group)?;
    let id =
        call.transactional_id.as_ref().filter(|_| call.batches.iter().any(|batch| batch.is_transactional));
    let open = id.map(|id| open_in(cx, viewer, id, partition.group)).transpose()?;
    let settings = LogSettings::of(&partition.topic);
    let checks: Vec<_> = call.batches.iter().map(|batch| check(batch, &settings, open.clone())).collect();
    let mut answers = Vec::new();
    if let Some(&transaction) = checks.iter().flatten().next() {
        let valid = call.batches.iter().zip(&checks).filter(|(_, check)| check.is_ok());
        let batches = Vec::from_iter(valid.map(|(produced, _)| &produced.batch));
        answers = append(cx, &partition, transaction, &batches)?;
        // Other batches of the call may be stored by now, so no failure from here on may say that none is.
        readmit_producers(cx, &partition, transaction, &batches, &mut answers)
            .catch()?
            .map_err(|error| Refused::Unavailable(error.to_string()))?;
    }
    let mut answers = answers.into_iter();
    Ok(checks
        .into_iter()
        .map(|check| check.and_then(|_| Ok(answers.next().expect("the count was checked")?)))
        .collect())
}

fn append(
    cx: &mut Context<'_>,
    partition: &Partition,
    transaction: Option<u64>,
    batches: &[&RecordBatch],
) -> Step<Vec<Appended>> {
    let command = || LogCommand::Append {
        log: topics::log_id(partition),
        transaction,
        batches: batches.iter().copied().cloned().collect(),
    };
    match topics::log_command(cx, std::slice::from_ref(partition), command)? {
        LogAnswer::Appended(answers) if answers.len() == batches.len() => Ok(answers),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Appends the batches again whose producers go on from a deleted topic of the same name.
///
/// Any other producer that the partition does not know must begin at 0, or a batch could overtake its first one.
fn readmit_producers(
    cx: &mut Context<'_>,
    partition: &Partition,
    transaction: Option<u64>,
    batches: &[&RecordBatch],
    answers: &mut [Appended],
) -> Step<()> {
    if !answers.contains(&Err(AppendError::UnknownProducer)) {
        return Ok(());
    }
    let query = CoordinatorQuery::ProducerAtDeletion(partition.topic.name.clone());
    let Some(CoordinatorAnswer::ProducerAtDeletion(Some(producer_max))) =
        coordination::ask_if_known(cx, Freshness::Linearizable, &query)?
    else {
        return Ok(());
    };
    let is_readmitted = |index: &usize| {
        answers[*index] == Err(AppendError::UnknownProducer)
            && batches[*index].producer.is_some_and(|producer| producer.id <= producer_max)
    };
    let indexes = Vec::from_iter((0..batches.len()).filter(is_readmitted));
    if indexes.is_empty() {
        return Ok(());
    }
    topics::require_jobs(cx, partition.group)?;
    let readmit = || LogCommand::Readmit { log: topics::log_id(partition), producer_max };
    topics::log_command(cx, std::slice::from_ref(partition), readmit)?;
    let again = Vec::from_iter(indexes.iter().map(|index| batches[*index]));
    for (index, answer) in indexes.into_iter().zip(append(cx, partition, transaction, &again)?) {
        answers[index] = answer;
    }
    Ok(())
}

/// Refuses at once while a partition's consensus group is down. A Kafka connection answers in order, so
/// a batch that waits would hold up those of all other partitions.
fn require_not_down(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let is_down = cx.once(|shared| {
        let is_down = shared.router.stalls.is_down(shared.now(), group);
        if is_down {
            shared.router.probe(&mut shared.scheduler, group);
        }
        is_down
    })?;
    if is_down { Err(Refused::Overloaded(stall_reason(group)).into()) } else { Ok(()) }
}

/// Returns the number of the transaction that stages a valid batch, if any.
fn check(
    produced: &ProducedBatch,
    settings: &LogSettings,
    open: Option<Verdict<(ProducerEpoch, Verdict<u64>)>>,
) -> Result<Option<u64>, LogError> {
    let (bytes, max) = (u64_of(produced.batch.bytes.0.len()), settings.number("max.message.bytes"));
    if bytes > max {
        return Err(BatchError::TooLarge(format!(
            "the batch has {bytes} bytes, and the topic's max.message.bytes is {max}"
        ))
        .into());
    }
    if produced.has_null_key && settings.is_compacted() {
        return Err(BatchError::NoKey.into());
    }
    match (open.transpose()?, produced.batch.producer.filter(|_| produced.is_transactional)) {
        (None, None) => Ok(None),
        (Some(((id, _), _)), Some(sender)) if id != sender.id => {
            Err(CoordinatorError::UnknownTransaction.into())
        }
        (Some(((_, epoch), _)), Some(sender)) if epoch != sender.epoch => Err(AppendError::OldEpoch.into()),
        (Some((_, number)), Some(_)) => Ok(Some(number?)),
        _ => Err(BatchError::Invalid(
            "a transactional batch and a transactional id need each other".to_owned(),
        )
        .into()),
    }
}
