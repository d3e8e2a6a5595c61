//! `DeadLetterService.RedriveMatching`, which redelivers selected dead letters at a limited rate.
//!
//! All letters are selected before the first is redriven. Letters that die during the redrive
//! therefore stay dead, however long it takes, and no clock is needed to exclude them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use chronon_core::events::{DeadLetter, EventsCommand, Stored};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::convert::{millis, signed};
use super::dead_letters::unknown;
use super::{Api, status};
use crate::grpc::timestamps::check_millis;
use chronon_gateway::clock::now_ms;
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::ext::{LetterName, RedriveProgress, RedriveRequest};

type Reports = mpsc::Sender<Result<RedriveProgress, Status>>;

/// The selected dead letters of a partition, each as its ready sequence number and its location in
/// the log.
struct Chosen {
    partition: Partition,
    letters: Vec<(u64, Stored)>,
}

impl Api {
    /// Redrives the matching letters and reports each step. If the client disconnects, stops after
    /// the step in progress.
    pub(super) async fn redrive_chosen(self, wanted: RedriveRequest, reports: Reports) {
        let done = async {
            let mut chosen = self.choose(&wanted).await?;
            if !wanted.filter.is_empty() {
                self.keep_with_meta(&mut chosen, &wanted.filter, &reports).await?;
            }
            self.redrive_in_steps(&chosen, &wanted, &reports).await
        };
        if let Err(error) = done.await {
            let _nobody_listens = reports.send(Err(status(&error))).await;
        }
    }

    /// Selects letters by every criterion that needs no log read.
    async fn choose(&self, wanted: &RedriveRequest) -> Result<Vec<Chosen>, Refused> {
        for (field, at) in [("died_from_ts", wanted.died_from_ts), ("died_before_ts", wanted.died_before_ts)]
        {
            check_millis(field, at.unwrap_or_default(), now_ms()).map_err(Refused::Invalid)?;
        }
        if let (Some(from), Some(before)) = (wanted.died_from_ts, wanted.died_before_ts)
            && from >= before
        {
            return Err(Refused::Invalid(format!(
                "died_from_ts is {from}: it must be less than died_before_ts, {before}"
            )));
        }
        let named: BTreeSet<(i32, i64)> =
            wanted.letters.iter().map(|letter| (letter.partition_id, letter.ready_seq)).collect();
        let known = self.0.topics.existing(&wanted.topic).await?;
        let (mut chosen, mut is_there) = (Vec::new(), false);
        for partition in self.0.topics.partitions(&known) {
            let is_named = |seq| {
                named.is_empty()
                    || [partition.id, partition.shown_id].iter().any(|id| named.contains(&(*id, signed(seq))))
            };
            let (mut letters, mut from) = (Vec::new(), 0);
            while let Some(dead) = self.dead(&partition, &wanted.consumer_group, from).await? {
                is_there = true;
                let Some(last) = dead.last() else { break };
                from = last.seq + 1;
                let rows = dead.iter().filter(|row| is_named(row.seq) && died_so(&row.letter, wanted));
                letters.extend(rows.map(|row| (row.seq, row.stored)));
            }
            chosen.push(Chosen { partition, letters });
        }
        if is_there { Ok(chosen) } else { Err(unknown(&wanted.consumer_group)) }
    }

    /// Keeps the letters whose meta matches `filter`. This is slow, because it reads each event
    /// from the log.
    async fn keep_with_meta(
        &self,
        chosen: &mut [Chosen],
        filter: &HashMap<String, String>,
        reports: &Reports,
    ) -> Result<(), Refused> {
        let filter: Vec<(String, String)> = filter.clone().into_iter().collect();
        let mut matched = 0;
        for Chosen { partition, letters } in chosen {
            for step in std::mem::take(letters).chunks(STEP_LETTERS_MAX) {
                for (seq, stored) in step {
                    let (_, event) = self.0.payloads.next(partition.group, *stored).await?;
                    if filter.iter().all(|pair| event.meta.contains(pair)) {
                        letters.push((*seq, *stored));
                        matched += 1;
                    }
                }
                report(reports, RedriveProgress { matched, ..RedriveProgress::default() }).await?;
            }
        }
        Ok(())
    }

    async fn redrive_in_steps(
        &self,
        chosen: &[Chosen],
        wanted: &RedriveRequest,
        reports: &Reports,
    ) -> Result<(), Refused> {
        let matched = chosen.iter().map(|chosen| chosen.letters.len() as u64).sum();
        report(reports, RedriveProgress { matched, ..RedriveProgress::default() }).await?;
        let (step_letters, a_letter) = pace(wanted.rate_per_s);
        let (mut redriven, mut next_at) = (0, Instant::now());
        for Chosen { partition, letters } in chosen {
            for step in letters.chunks(step_letters) {
                let places = step.iter().map(|(seq, _)| *seq);
                if !wanted.dry_run {
                    sleep_until(next_at).await;
                    if reports.is_closed() {
                        return Ok(());
                    }
                    // Count from now, so that no burst follows a delay such as a failover.
                    next_at = Instant::now() + a_letter.mul_f64(step.len() as f64);
                    let (topic, group) = (wanted.topic.clone(), wanted.consumer_group.clone());
                    let redrive = EventsCommand::Redrive { topic, group, letters: places.clone().collect() };
                    redriven += u64::from(self.revive_in(partition, &redrive).await?);
                }
                let name = |seq| LetterName { partition_id: partition.shown_id, ready_seq: signed(seq) };
                report(reports, RedriveProgress { matched, redriven, letters: places.map(name).collect() })
                    .await?;
            }
        }
        Ok(())
    }
}

fn died_so(letter: &DeadLetter, wanted: &RedriveRequest) -> bool {
    let at = millis(letter.at);
    letter.why.contains(&wanted.why_contains)
        && wanted.died_from_ts.is_none_or(|from| at >= from)
        && wanted.died_before_ts.is_none_or(|before| at < before)
}

/// Returns the number of letters per step, and the time per letter.
fn pace(rate_per_s: u32) -> (usize, Duration) {
    match rate_per_s {
        0 => (STEP_LETTERS_MAX, Duration::ZERO),
        rate => ((rate as usize / STEPS_PER_S).clamp(1, STEP_LETTERS_MAX), Duration::from_secs(1) / rate),
    }
}

async fn report(reports: &Reports, progress: RedriveProgress) -> Result<(), Refused> {
    reports.send(Ok(progress)).await.map_err(|_| {
        Refused::Unavailable("the client has disconnected, so the redrive of dead letters stops".to_owned())
    })
}

/// Maximum number of letters in one command and one report.
const STEP_LETTERS_MAX: usize = 1000;
/// Several steps per second give consumers a steady flow instead of bursts.
const STEPS_PER_S: usize = 10;
