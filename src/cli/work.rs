//! `chronon effect work`: a worker that claims side effects and runs a shell command for each.

use std::io::{self, Read as _, Write as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use chronon_core::kernel::{Attempt, SIDE_EFFECT_ANSWER_BYTES_MAX};
use chronon_core::types::GroupId;
use clap::Args;
use serde_json::json;

use super::times::up_to_an_hour;
use crate::args::NodesArgs;
use crate::output::Answer;
use chronon_client::{ClientError, Worker};

/// Run a shell command for each side effect whose target is `worker:QUEUE`, one at a time.
#[derive(Args, Debug)]
#[command(after_help = "chronon effect work mail --exec ./send-mail.sh --lease 1m")]
pub(super) struct WorkArgs {
    /// The name of the queue.
    queue: String,
    /// The command, run by `sh` with the body on standard input.
    ///
    /// It also gets the variables CHRONON_IDEMPOTENCY_KEY, CHRONON_FENCING_TOKEN, CHRONON_TARGET
    /// and CHRONON_ATTEMPT. Exit status 0 completes the side effect, with the standard output as
    /// its result. Status 65 dead-letters it. Any other status causes a retry. The command is
    /// killed if the lease is lost.
    #[arg(long, value_name = "COMMAND")]
    exec: String,
    /// Other workers may take unfinished work after this time. The worker renews the lease while
    /// the command runs.
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = up_to_an_hour(Duration::from_secs(1)))]
    lease: Duration,
    /// Exit after this many side effects.
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// The number of attempts with each outcome.
#[derive(Debug, Default)]
struct Tally {
    done: u64,
    refused: u64,
    failed: u64,
    lost: u64,
}

pub(super) fn run(args: &WorkArgs, nodes: &NodesArgs, group: GroupId) -> anyhow::Result<Answer> {
    let mut worker =
        Worker::new(nodes.client(), group, args.queue.clone(), args.lease).over(nodes.connector().clone());
    let mut tally = Tally::default();
    let is_over = |tally: &Tally| args.count.is_some_and(|count| tally.total() >= count);
    while !is_over(&tally) {
        let granted = match worker.claim(1) {
            Ok(granted) => granted,
            // A worker keeps running through failovers and outages.
            Err(error @ ClientError::TimedOut { .. }) => {
                tracing::warn!("{error}");
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        for attempt in &granted {
            work(&mut worker, attempt, args, group, &mut tally)?;
        }
        if granted.is_empty() {
            thread::sleep(IDLE);
        }
    }
    let Tally { done, refused, failed, lost } = tally;
    Ok(Answer {
        text: format!("{done} done, {refused} refused, {failed} failed, {lost} lost to others"),
        json: json!({ "done": done, "refused": refused, "failed": failed, "lost": lost }),
    })
}

impl Tally {
    fn total(&self) -> u64 {
        self.done + self.refused + self.failed + self.lost
    }
}

/// Executes one side effect, and reports the outcome to the cluster.
fn work(
    worker: &mut Worker,
    attempt: &Attempt,
    args: &WorkArgs,
    group: GroupId,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let id = attempt.id;
    let number = attempt.number;
    let reported = match execute(worker, attempt, args, group)? {
        None => Err(ClientError::Stale { what: "its command was killed".to_owned() }),
        Some((status, answer)) if status.success() => {
            worker.complete(attempt, answer).map(|()| tally.done += 1)
        }
        Some((status, answer)) if status.code() == Some(REFUSED) => {
            worker.refuse(attempt, answer).map(|()| tally.refused += 1)
        }
        Some((status, answer)) => {
            let why = [status.to_string().as_bytes(), b": ", &answer].concat();
            worker.fail(attempt, why, Duration::ZERO).map(|()| tally.failed += 1)
        }
    };
    match reported {
        Ok(()) => Ok(()),
        Err(error @ (ClientError::Stale { .. } | ClientError::TimedOut { .. })) => {
            tally.lost += 1;
            tracing::warn!(%id, number, "the outcome of an attempt may not have been recorded, so the side effect may run again: \
                 {error}");
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Runs the command, and returns its exit status and output; `None` if the lease was lost.
fn execute(
    worker: &mut Worker,
    attempt: &Attempt,
    args: &WorkArgs,
    group: GroupId,
) -> anyhow::Result<Option<(ExitStatus, Vec<u8>)>> {
    let mut child = Command::new("sh")
        .args(["-c", &args.exec])
        .env("CHRONON_IDEMPOTENCY_KEY", attempt.id.to_string())
        .env("CHRONON_FENCING_TOKEN", format!("{group}:{}", attempt.token))
        .env("CHRONON_TARGET", attempt.side_effect.target())
        .env("CHRONON_ATTEMPT", attempt.number.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run sh")?;
    let input = child.stdin.take();
    let output = child.stdout.take();
    let body = attempt.side_effect.body().clone();
    // The pipes get their own threads, so that a command that neither reads nor exits cannot block
    // the lease renewal.
    thread::spawn(move || input.map(|mut input| input.write_all(body.as_slice())));
    let reading = thread::spawn(move || output.map_or(Ok(Vec::new()), read_answer));
    let mut renewed = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if renewed.elapsed() >= worker.lease() / 3 {
            match worker.renew(attempt) {
                Ok(()) => renewed = Instant::now(),
                Err(ClientError::Stale { what }) => {
                    tracing::warn!(id = %attempt.id, "lost the lease on a side effect, so its command is being killed: {what}");
                    end(&mut child);
                    return Ok(None);
                }
                Err(error) => {
                    tracing::warn!(id = %attempt.id, "cannot renew the lease on a side effect; if it expires, another worker may run it: \
                     {error}")
                }
            }
        }
        thread::sleep(POLL_INTERVAL);
    };
    let answer = reading.join().unwrap_or_else(|_| Ok(Vec::new()));
    Ok(Some((status, answer?)))
}

/// Returns the start of a command's output. Drains the rest, because a full pipe would block the
/// command.
fn read_answer(mut output: impl io::Read) -> io::Result<Vec<u8>> {
    let mut answer = Vec::new();
    output.by_ref().take(SIDE_EFFECT_ANSWER_BYTES_MAX as u64).read_to_end(&mut answer)?;
    io::copy(&mut output, &mut io::sink())?;
    Ok(answer)
}

fn end(child: &mut Child) {
    // The kill fails if the command has already exited.
    let _ = child.kill();
    let _ = child.wait();
}

/// The exit status with which a command reports a permanent failure (`EX_DATAERR`).
const REFUSED: i32 = 65;
/// The pause between claims while the queue is empty.
const IDLE: Duration = Duration::from_millis(200);
/// The interval at which the worker checks whether the command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
