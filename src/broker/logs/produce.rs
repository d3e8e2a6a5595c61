//! Appends a producer's batches to a partition.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorError, CoordinatorQuery, ProducerEpoch};
use chronon_db::events::{AppendError, RecordBatch, RecordChange, answer, command};

use super::changes::change_elsewhere;
use crate::access::Viewer;
use crate::api::{LogError, LogSettings, Partition, Produce, Refused, Verdict};
use crate::coordination::producers::open_in;
use crate::records::{BatchError, ProducedBatch};
use crate::report::Report;
use crate::router::stall_reason;
use crate::task::{Catch, Context, Step};
use crate::units::{u32_of, u64_of};
use crate::{coordination, topics};

/// The verdict of a partition on one batch.
type Appended = Result<Option<u64>, AppendError>;

/// A valid batch.
struct Checked {
    /// Its place in the call.
    index: usize,
    transaction: Option<u64>,
    /// The batch for the log, if that differs from the producer's.
    stamped: Option<RecordBatch>,
    changes: Vec<RecordChange>,
}

/// A batch for the log, with its changes.
type Outgoing<'a> = (&'a RecordBatch, &'a [RecordChange]);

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
    let append_time = settings.has_append_time().then(|| cx.wall_ms()).transpose()?;
    let checks: Arc<[Result<Checked, LogError>]> = cx.once(|_| {
        let checks = call.batches.iter().enumerate().map(|(index, produced)| {
            let transaction = check(produced, &settings, open.clone())?;
            let stamped = append_time.map(|time| produced.stamped(time)).transpose()?;
            if partition.topic.topic.partitions > 1 {
                produced.require_keys_for_ids()?;
            }
            let changes = produced.changes()?;
            produced.check_command_size(&changes)?;
            Ok(Checked { index, transaction, stamped, changes })
        });
        checks.collect()
    })?;
    let mut answers = Vec::new();
    if let Some(&Checked { transaction, .. }) = checks.iter().flatten().next() {
        let batches = Vec::from_iter(checks.iter().flatten().map(|checked| {
            (checked.stamped.as_ref().unwrap_or(&call.batches[checked.index].batch), &checked.changes[..])
        }));
        answers = append(cx, &partition, transaction, &batches)?;
        // Other batches of the call may be stored by now, so no failure from here on may say that none is.
        readmit_producers(cx, &partition, transaction, &batches, &mut answers)
            .and_then(|()| finish_changes(cx, &partition, &batches, &answers))
            .catch()?
            .map_err(|error| Refused::Unavailable(error.to_string()))?;
    }
    let mut answers = answers.into_iter();
    Ok(checks
        .iter()
        .map(|check| {
            check
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|_| Ok(answers.next().expect("the count was checked")?))
        })
        .collect())
}

fn append(
    cx: &mut Context<'_>,
    partition: &Partition,
    transaction: Option<u64>,
    batches: &[Outgoing<'_>],
) -> Step<Vec<Appended>> {
    let mut changes = Vec::new();
    let mut first_item = 0;
    for (batch, own) in batches {
        changes.extend(
            own.iter().map(|change| RecordChange { item: first_item + change.item, ..change.clone() }),
        );
        first_item += u32_of(batch.records.len());
    }
    let command = || command::Append {
        changes: changes.clone(),
        log: topics::log_id(partition),
        transaction,
        batches: batches.iter().map(|(batch, _)| RecordBatch::clone(batch)).collect(),
    };
    let partitions = std::slice::from_ref(partition);
    match topics::log_command(cx, partitions, command)? {
        answer::Appended { results, misses } if results.len() == batches.len() && misses.is_empty() => {
            Ok(results)
        }
        answer::Appended { results: answers, misses: missed } if answers.len() == batches.len() => {
            let first = changes.into_iter().find(|change| Some(&change.item) == missed.first());
            let first_id = first.map(|change| change.event.message_id).unwrap_or_default();
            cx.report(Report::ChangesMissed {
                topic: partition.topic.name.clone(),
                count: missed.len(),
                first_id,
            })?;
            Ok(answers)
        }
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Passes on the changes of the accepted batches. The answer to a retry names no misses, so it takes them all.
fn finish_changes(
    cx: &mut Context<'_>,
    partition: &Partition,
    batches: &[Outgoing<'_>],
    answers: &[Appended],
) -> Step<()> {
    let accepted = batches.iter().zip(answers).filter(|(_, answer)| answer.is_ok());
    let changes = Vec::from_iter(accepted.flat_map(|((_, changes), _)| *changes));
    change_elsewhere(cx, partition, &changes)
}

/// Appends the batches again whose producers go on from a deleted topic of the same name.
///
/// Any other producer that the partition does not know must begin at 0, or a batch could overtake its first one.
fn readmit_producers(
    cx: &mut Context<'_>,
    partition: &Partition,
    transaction: Option<u64>,
    batches: &[Outgoing<'_>],
    answers: &mut [Appended],
) -> Step<()> {
    if !answers.contains(&Err(AppendError::UnknownProducer)) {
        return Ok(());
    }
    let query = CoordinatorQuery::ProducerAtDeletion(partition.topic.name.clone());
    let Ok(CoordinatorAnswer::ProducerAtDeletion(Some(producer_max))) =
        coordination::ask(cx, Freshness::Linearizable, &query)?
    else {
        return Ok(());
    };
    let is_readmitted = |index: &usize| {
        answers[*index] == Err(AppendError::UnknownProducer)
            && batches[*index].0.producer.is_some_and(|producer| producer.id <= producer_max)
    };
    let indexes = Vec::from_iter((0..batches.len()).filter(is_readmitted));
    if indexes.is_empty() {
        return Ok(());
    }
    let readmit = || command::Readmit { log: topics::log_id(partition), producer_max };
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
    let bytes = u64_of(produced.batch.bytes.0.len());
    let max = settings.number("max.message.bytes");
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
