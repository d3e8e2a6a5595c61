//! Reads a stream as a member of a consumer group.
//!
//! A consumer first reads its own pending entries, which an earlier run has left. It then alternates
//! between new entries and those that any consumer has held for too long.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use redis::Value;

use super::connection::{Connection, checked};
use super::entry::{Entry, items, text};

#[derive(Clone, Copy)]
pub(super) struct Consumer<'a> {
    pub key: &'a str,
    pub group: &'a str,
    pub name: &'a str,
    /// The most entries of one read.
    pub count: u16,
    pub claim_after: Duration,
}

pub(super) struct Stream<'a> {
    connection: Connection,
    consumer: Consumer<'a>,
    phase: Phase,
}

enum Phase {
    /// Reads this consumer's pending entries after an id.
    Own(String),
    /// Claims idle entries from an id on.
    Claim(String),
    /// Reads new entries, and claims again after a time.
    New(Instant),
}

impl<'a> Stream<'a> {
    /// Creates the stream and the group, unless they exist.
    pub(super) fn join(mut connection: Connection, consumer: Consumer<'a>) -> anyhow::Result<Self> {
        let create = ["CREATE", consumer.key, consumer.group, "0", "MKSTREAM"];
        match connection.exchange(redis::cmd("XGROUP").arg(&create))? {
            Value::ServerError(error) if error.code() == "BUSYGROUP" => {}
            reply => drop(checked(reply)?),
        }
        Ok(Self { connection, consumer, phase: Phase::Own(START.to_owned()) })
    }

    /// Returns the next entries, or `None` if no new one has come. Only a consumer that `stays` waits
    /// for one, and claims more than once.
    pub(super) fn next(&mut self, stays: bool) -> anyhow::Result<Option<Vec<Entry>>> {
        match &self.phase {
            Phase::Own(after) => {
                let entries = self.read(&after.clone(), None)?;
                self.phase =
                    entries.last().map_or(Phase::Claim(START.to_owned()), |last| Phase::Own(last.id.clone()));
                Ok(Some(entries))
            }
            Phase::Claim(from) => self.claim(&from.clone()).map(Some),
            Phase::New(until) => {
                let is_claim_due = stays && Instant::now() >= *until;
                let entries = self.read(">", stays.then_some(BLOCK_MS))?;
                if is_claim_due {
                    self.phase = Phase::Claim(START.to_owned());
                }
                Ok(Some(entries).filter(|entries| !entries.is_empty()))
            }
        }
    }

    pub(super) fn acknowledge(&mut self, ids: &[String]) -> anyhow::Result<()> {
        if !ids.is_empty() {
            self.connection
                .call(redis::cmd("XACK").arg(self.consumer.key).arg(self.consumer.group).arg(ids))?;
        }
        Ok(())
    }

    fn read(&mut self, after: &str, block_ms: Option<u32>) -> anyhow::Result<Vec<Entry>> {
        let Consumer { key, group, name, count, .. } = self.consumer;
        let mut command = redis::cmd("XREADGROUP");
        command.arg(&["GROUP", group, name, "COUNT"]).arg(count).arg(block_ms.map(|ms| ("BLOCK", ms)));
        let streams = items(self.connection.call(command.arg(&["STREAMS", key, after]))?)?;
        let Some(stream) = streams.into_iter().next() else { return Ok(Vec::new()) };
        Entry::list(items(stream)?.pop().context("Redis sent a stream without entries")?)
    }

    fn claim(&mut self, from: &str) -> anyhow::Result<Vec<Entry>> {
        let Consumer { key, group, name, count, claim_after } = self.consumer;
        let idle_ms = claim_after.as_millis().to_string();
        let reply = self
            .connection
            .call(redis::cmd("XAUTOCLAIM").arg(&[key, group, name, &idle_ms, from, "COUNT"]).arg(count))?;
        let mut parts = items(reply)?.into_iter();
        let mut part = || parts.next().unwrap_or(Value::Nil);
        let (cursor, mut entries) = (text(part())?, Entry::list(part())?);
        // Redis 7 also names the entries that were deleted.
        for id in items(part())? {
            entries.push(Entry::deleted(text(id)?));
        }
        self.phase =
            if cursor == START { Phase::New(Instant::now() + claim_after / 2) } else { Phase::Claim(cursor) };
        Ok(entries)
    }
}

const START: &str = "0-0";
/// The wait for a new entry, and so for the reaction to a signal.
const BLOCK_MS: u32 = 500;
