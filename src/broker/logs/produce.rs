//! Appends a producer's batches to a partition.

use chronon_core::coordinator::{CoordinatorError, ProducerEpoch};
use chronon_core::events::{AppendError, LogAnswer, LogCommand};
use chronon_core::types::GroupId;

use crate::access::Viewer;
use crate::api::internal::{LogError, LogSettings, Produce, Refused, Verdict};
use crate::coordination::producers::open_in;
use crate::records::{BatchError, ProducedBatch};
use crate::router::stall_reason;
use crate::task::{Context, Step};
use crate::topics;
use crate::units::u64_of;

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
    let mut answers = Vec::new().into_iter();
    if let Some(&transaction) = checks.iter().flatten().next() {
        let command = || {
            let valid = call.batches.iter().zip(&checks).filter(|(_, check)| check.is_ok());
            LogCommand::Append {
                log: topics::log_id(&partition),
                transaction,
                batches: valid.map(|(of, _)| of.batch.clone()).collect(),
            }
        };
        answers = match topics::log_command(cx, std::slice::from_ref(&partition), command)? {
            LogAnswer::Appended(all) if all.len() == checks.iter().flatten().count() => all.into_iter(),
            other => return Err(Refused::unexpected(&other).into()),
        };
    }
    Ok(checks
        .into_iter()
        .map(|check| check.and_then(|_| Ok(answers.next().expect("the count was checked")?)))
        .collect())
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
