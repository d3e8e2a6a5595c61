//! `chronon source redis`: moves the entries of a Redis stream into a topic.
//!
//! An entry is acknowledged to Redis only after its event is committed, and the event's id comes
//! from the entry's. After a crash between the two steps, the entry is read again and is a
//! duplicate.

mod connection;
mod entry;
mod ids;
mod losses;
mod stream;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use signal_hook::flag;

use super::batch::Batch;
use super::row::{Event, Immediate, Reading};
use super::summary::Summary;
use crate::events::{ServerArgs, block_on, connect};
use crate::output::{Answer, Format, counted, note, print_and_exit, warn};
use crate::secret::Secret;
use crate::signals;
use crate::times::up_to_an_hour;
use chronon_client::events::{Events, EventsError};
use connection::{Server, Transient};
use entry::{Entry, EntryId};
use ids::Prefix;
use stream::{Consumer, Stream};

/// Publish the events of another system as they arrive.
#[derive(Debug, Subcommand)]
#[command(after_help = "chronon source redis orders --stream orders")]
pub(crate) enum SourceVerb {
    Redis(RedisArgs),
}

/// Move the entries of a Redis stream into a topic, each once.
///
/// An entry is acknowledged to Redis after its event is committed. It needs Redis 6.2 or later.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon source redis orders --stream orders\n\
    chronon source redis orders --stream orders --url redis://cache:6379/2 --drain")]
pub(crate) struct RedisArgs {
    /// The topic.
    topic: String,
    /// The key of the stream. It is created if it does not exist.
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    stream: String,
    /// The Redis server, as redis://USER:PASSWORD@HOST:PORT/DB, or rediss:// for TLS. Other users of
    /// this machine can see a flag, but not the variable.
    #[arg(long, env = "CHRONON_REDIS_URL", hide_env_values = true, default_value = "redis://127.0.0.1:6379")]
    url: Secret,
    /// The CA of the Redis server's certificate (PEM), for rediss:// [default: the public CAs and the
    /// system's].
    #[arg(long, value_name = "FILE")]
    redis_ca: Option<PathBuf>,
    /// The consumer group in Redis. A new one starts at the stream's first entry.
    #[arg(long, value_name = "NAME", default_value = "chronon", value_parser = NonEmptyStringValueParser::new())]
    group: String,
    /// This process's name in that consumer group.
    #[arg(long, value_name = "NAME", default_value = "chronon", value_parser = NonEmptyStringValueParser::new())]
    consumer: String,
    /// Take over entries that a consumer has left unacknowledged for this long.
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = up_to_an_hour(Duration::from_millis(1)))]
    claim_after: Duration,
    /// The text before the entry's id in a message id [default: redis:KEY:IDENTITY:, with a random identity that
    /// is stored beside the stream].
    #[arg(long, value_name = "TEXT")]
    id_prefix: Option<String>,
    /// The start of an entry's delay `in`: the time in its id, or the time of its import.
    #[arg(long, value_name = "START", value_enum, default_value_t = DelayStart::Entry)]
    delay_from: DelayStart,
    /// The number of entries to read at a time.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
    batch: u16,
    /// Stop once the stream has no new entries, and at the first failure.
    #[arg(long)]
    drain: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DelayStart {
    Entry,
    Import,
}

/// A running source.
struct Source<'a> {
    args: &'a RedisArgs,
    prefix: Prefix,
    events: Events,
    summary: Summary,
    is_stopping: Arc<AtomicBool>,
}

/// Runs until a signal comes. The status is 1 if an entry was lost, and with `--drain` also if one was refused.
pub(crate) fn source(SourceVerb::Redis(args): &SourceVerb, output: Format) -> anyhow::Result<Answer> {
    let server = Server::new(args.url.expose(), args.redis_ca.as_deref())?;
    let prefix = Prefix::new(args.id_prefix.as_deref())?;
    let is_stopping = Arc::new(AtomicBool::new(false));
    signals::end_at_second_request().context("cannot listen for signals")?;
    for signal in signals::TERMINATION {
        flag::register(signal, Arc::clone(&is_stopping)).context("cannot listen for signals")?;
    }
    let summary = block_on(async {
        let events = connect(&args.server).await?;
        let mut source = Source { args, prefix, events, summary: Summary::new(false), is_stopping };
        source.run(&server).await.map(|()| source.summary)
    })?;
    if summary.lost > 0 || (args.drain && summary.refused > 0) {
        print_and_exit(output, &summary.answer(), 1);
    }
    Ok(summary.answer())
}

impl Source<'_> {
    /// Connects again after a transient failure. The first connection must succeed.
    async fn run(&mut self, server: &Server) -> anyhow::Result<()> {
        let RedisArgs { stream: key, group, consumer: name, batch, claim_after, .. } = self.args;
        let consumer = Consumer { key, group, name, count: *batch, claim_after: *claim_after };
        let mut connection = Ok(server.connect()?);
        let mut pause = PAUSE_MIN;
        loop {
            let started = Instant::now();
            let joined = connection.and_then(|open| Stream::join(server, open, consumer, &mut self.prefix));
            let result = match joined {
                Ok(stream) => self.consume(stream).await,
                Err(error) => Err(error),
            };
            match result {
                Err(error) if is_transient(&error) && !self.args.drain => {
                    warn(format_args!("{error:#}; retrying"))
                }
                result => return result,
            }
            pause = if started.elapsed() > PAUSE_MAX { PAUSE_MIN } else { PAUSE_MAX.min(pause * 2) };
            tokio::time::sleep(pause).await;
            if self.is_stopping.load(Ordering::Relaxed) {
                return Ok(());
            }
            connection = server.connect();
        }
    }

    async fn consume(&mut self, mut stream: Stream<'_>) -> anyhow::Result<()> {
        while !self.is_stopping.load(Ordering::Relaxed) {
            let lost = stream.count_lost()?;
            if lost > 0 {
                self.summary.lost += lost;
                warn(format_args!(
                    "Redis trimmed or deleted {} that the group had not read; raise the stream's MAXLEN",
                    counted(lost, "entry")
                ));
            }
            match stream.next(!self.args.drain)? {
                Some(entries) => {
                    let stored = self.publish(entries).await?;
                    stream.acknowledge(&stored)?;
                }
                None if self.args.drain => break,
                None => {}
            }
            // Redis is read with blocking calls, and the node's pings need an answer in between.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Returns the ids of the entries that need no further attempt.
    async fn publish(&mut self, entries: Vec<Entry>) -> anyhow::Result<Vec<EntryId>> {
        let topic = &self.args.topic;
        let mut reading = Reading::new(topic, None, None, &[], SystemTime::now());
        let mut batch = Batch::new(topic);
        let mut results = Vec::new();
        let mut done = Vec::new();
        let prefix = self.prefix.text(&self.args.stream);
        for entry in entries {
            let id = entry.id;
            let age = match self.args.delay_from {
                DelayStart::Entry => id.age(reading.now),
                DelayStart::Import => Duration::ZERO,
            };
            match entry.into_row(&prefix, age).map(|row| row.and_then(|row| reading.event(row))) {
                Some(Ok(Event {
                    immediate: Some(cause @ (Immediate::EmptyTime | Immediate::Placeholder)),
                    ..
                })) => {
                    results.push((id, Err(format!("{cause}; give a time, or leave the field out"))));
                }
                Some(Ok(event)) => batch.push(id, event),
                Some(Err(why)) => results.push((id, Err(why))),
                None => {
                    warn(format_args!("entry {id} was deleted from the stream while it was pending"));
                    self.summary.lost += 1;
                    done.push(id);
                }
            }
            if batch.is_full() {
                results.extend(batch.publish(&self.events).await?);
            }
        }
        results.extend(batch.publish(&self.events).await?);
        for (id, result) in results {
            match result {
                Ok(stored) => {
                    self.summary.published(stored);
                    done.push(id);
                }
                Err(why) => {
                    self.summary.refused += 1;
                    note(format_args!("error: entry {id} stays pending: {why}"));
                }
            }
        }
        Ok(done)
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    error.is::<Transient>()
        || matches!(
            error.downcast_ref(),
            Some(EventsError::Unreachable { .. } | EventsError::TimedOut { .. })
        )
}

/// The bounds of the pause before another connection.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
