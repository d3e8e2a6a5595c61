//! `chronon publish --file`, and `chronon source`: publish events that come from elsewhere.
//!
//! ```text
//! encoding -> lines -> csv or json_lines -> row -> batch -> the cluster
//!                               source --^
//! ```
//!
//! An import holds one row and one batch at a time, and hashes of earlier rows. Every event has an id from its input, so the
//! cluster stores it once however often the import runs. `docs/guides/import.md` is the manual.

mod batch;
mod csv;
mod dates;
mod encoding;
mod json_lines;
mod lines;
mod past;
mod repeats;
mod row;
mod rows;
mod schedules;
mod source;
mod summary;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context as _;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use super::pairs::check_meta;
use super::{ServerArgs, block_on, connect};
use crate::output::{Answer, Format, note, print_and_exit, progress, warn};
use crate::times::ZoneArgs;
use batch::{Batch, Stored};
use chronon_client::events::Events;
use chronon_wire::proto::cronos_db::JobOptions;
use dates::DateOrder;
use encoding::Encoding;
use lines::Lines;
use past::Past;
use repeats::Repeats;
use row::{Immediate, Reading, Row, quoted};
use rows::Rows;
use schedules::Declarations;
pub(crate) use source::{SourceVerb, source};
use summary::Summary;

/// The options of `publish` that import a file.
#[derive(Args, Debug)]
pub(super) struct ImportArgs {
    /// Import the events of a CSV or JSON Lines file with the columns id, at and payload; `-` is
    /// standard input. Running it again adds nothing twice, while the topic remembers the ids. With the column
    /// cron or every, each row declares a recurring schedule.
    #[arg(long, value_name = "FILE", conflicts_with_all = OF_ONE_EVENT, help_heading = HEADING)]
    file: Option<PathBuf>,
    /// Check the file and show its first events, without contacting a node.
    #[arg(long, requires = "file", conflicts_with_all = OF_ONE_EVENT, help_heading = HEADING)]
    dry_run: bool,
    /// The order of day and month in dates such as 01/02/2027 [default: refuse ambiguous dates].
    #[arg(long, value_name = "ORDER", requires = "file", conflicts_with_all = OF_ONE_EVENT, help_heading = HEADING)]
    date_order: Option<DateOrder>,
    /// The rows whose time has passed or is empty, and so are due at once [default: refuse].
    #[arg(long, value_name = "ACTION", requires = "file", conflicts_with_all = OF_ONE_EVENT, help_heading = HEADING)]
    past: Option<Past>,
    /// The encoding of a file that has no byte order mark [default: utf-8].
    #[arg(long, ignore_case = true, requires = "file", conflicts_with_all = OF_ONE_EVENT, help_heading = HEADING)]
    encoding: Option<Encoding>,
}

/// The other options of `publish` that apply to an import.
pub(super) struct Target<'a> {
    pub topic: &'a str,
    pub zone: &'a ZoneArgs,
    pub meta: &'a [(String, String)],
    pub job: Option<JobOptions>,
    pub server: &'a ServerArgs,
}

/// An import in progress.
struct Import<'a> {
    name: String,
    reading: Reading<'a>,
    summary: Summary,
    bar: ProgressBar,
    repeats: Repeats,
    batch: Batch<'a, u64>,
    declarations: Declarations,
    /// The value of `--past`.
    past: Option<Past>,
}

/// Imports the file. If a row is refused, prints the summary and ends the process with status 1.
pub(super) fn import(args: &ImportArgs, target: &Target<'_>, output: Format) -> anyhow::Result<Answer> {
    let path = args.file.as_deref().context("give a payload or --file")?;
    let name = if path == STDIN { "standard input".to_owned() } else { path.display().to_string() };
    check_meta(target.meta)?;
    if args.dry_run && !(target.server.server.is_empty() && target.server.context.is_none()) {
        warn(format_args!("--dry-run contacts no server, so it checks neither rights nor known ids"));
    }
    let mut reading =
        Reading::new(target.topic, target.zone.find(true)?, args.date_order, target.meta, SystemTime::now());
    reading.job.clone_from(&target.job);
    let (input, bar) = open(path).with_context(|| format!("cannot read {name}"))?;
    let lines = Lines::new(Box::new(bar.wrap_read(input)), args.encoding);
    let mut rows = lines.and_then(Rows::new).with_context(|| name.clone())?;
    bar.suspend(|| rows.notes().iter().for_each(|line| warn(format_args!("{name}: {line}"))));
    let summary = Summary::new(args.dry_run);
    let mut import = Import {
        name,
        reading,
        summary,
        bar,
        repeats: Repeats::default(),
        batch: Batch::new(target.topic),
        declarations: Declarations::default(),
        past: args.past,
    };
    import.summary.skipped = (args.past == Some(Past::Skip)).then_some(0);
    let result = block_on(async {
        let events = if args.dry_run { None } else { Some(connect(target.server).await?) };
        import.run(&mut rows, events.as_ref()).await
    });
    let Import { name, reading, summary, bar, .. } = import;
    bar.finish_and_clear();
    if result.is_err() && summary.stored() > 0 {
        note(format_args!(
            "{} events are stored; run the command again to import the rest",
            summary.stored()
        ));
    }
    result?;
    if summary.is_empty() {
        warn(format_args!("{name} has no rows"));
    }
    for flag in reading.unused_flags().filter(|_| summary.refused == 0) {
        warn(format_args!("{flag} had no effect: no row depends on it"));
    }
    if summary.refused > 0 {
        print_and_exit(output, &summary.answer(), 1);
    }
    Ok(summary.answer())
}

impl Import<'_> {
    /// Reads all rows, and publishes them unless `events` is `None`.
    async fn run(&mut self, rows: &mut Rows, events: Option<&Events>) -> anyhow::Result<()> {
        loop {
            let next = rows.next();
            let is_last = !matches!(next, Ok(Some(_)));
            let mut failure = None;
            match next {
                Ok(Some((line, Ok(row)))) => self.take(line, row, events).await?,
                Ok(Some((line, Err(why)))) => self.refuse(line, &why),
                Ok(None) => {}
                Err(error) => failure = Some(error.context(self.name.clone())),
            }
            // The next read of a pipe may block for long, so the rows before it must not wait.
            if let Some(events) = events.filter(|_| is_last || self.batch.is_full() || rows.is_drained()) {
                for (line, result) in self.batch.publish(events).await? {
                    match result {
                        Ok(published) => self.summary.published(published),
                        Err(why) => self.refuse(line, &why),
                    }
                }
                self.declare(events).await?;
            }
            if is_last {
                return failure.map_or(Ok(()), Err);
            }
        }
    }

    async fn declare(&mut self, events: &Events) -> anyhow::Result<()> {
        for (line, result) in self.declarations.send(events).await? {
            match result {
                Ok(()) => self.summary.declared += 1,
                Err(why) => self.refuse(line, &why),
            }
        }
        Ok(())
    }

    /// Queues a row for the cluster, or counts it as skipped, refused or stored before.
    async fn take(&mut self, line: u64, mut row: Row, events: Option<&Events>) -> anyhow::Result<()> {
        let print = self.repeats.print(&mut row);
        if let Some(earlier) = self.repeats.rival(print) {
            let id = quoted(&row.id);
            self.refuse(
                line,
                &format!("line {earlier} has the id {id} too, and differs; give each row its own id"),
            );
            return Ok(());
        }
        let mut event = match self.reading.event(row) {
            Ok(event) => event,
            Err(why) => {
                self.refuse(line, &why);
                return Ok(());
            }
        };
        if let Some(cause) = event.immediate {
            match (past::treatment(self.past, cause), events) {
                (Past::Publish, _) => {}
                (Past::Skip, _) => {
                    *self.summary.skipped.get_or_insert(0) += 1;
                    return Ok(());
                }
                // An import that runs again meets the rows that have fallen due since.
                (Past::Refuse, Some(events))
                    if self.past.is_none()
                        && matches!(cause, Immediate::Passed(_))
                        && past::is_stored(events, &event).await? =>
                {
                    self.repeats.record(line, print);
                    self.summary.read(line, &event);
                    self.summary.published(Stored::Before);
                    return Ok(());
                }
                (Past::Refuse, _) => {
                    self.refuse(
                        line,
                        &format!("{cause}; give the row a future time, or use --past publish or skip"),
                    );
                    return Ok(());
                }
            }
        }
        self.repeats.record(line, print);
        if let Some(rule) = event.rule.take() {
            self.summary.read_schedule(line, &event.message, &rule);
            if let Some(events) = events {
                if self.declarations.must_precede(&event.message.message_id) {
                    self.declare(events).await?;
                }
                self.declarations.push(line, event.message, rule);
            }
        } else {
            self.summary.read(line, &event);
            if events.is_some() {
                self.batch.push(line, event);
            }
        }
        Ok(())
    }

    fn refuse(&mut self, line: u64, why: &str) {
        self.summary.refused += 1;
        self.bar.suspend(|| note(format_args!("error: {}: line {line}: {why}", self.name)));
    }
}

/// Opens the input, with a progress bar if its length is known, and a counter otherwise.
fn open(path: &Path) -> std::io::Result<(Box<dyn Read>, ProgressBar)> {
    if path == STDIN {
        return Ok((Box::new(std::io::stdin()), progress("bytes read")));
    }
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let style = ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} ({eta} left)");
    let bar = if metadata.is_file() {
        ProgressBar::new(metadata.len()).with_style(style.expect("the template is valid"))
    } else {
        progress("bytes read")
    };
    Ok((Box::new(file), bar))
}

/// The arguments of `publish` that describe a single event. Each option of an import must name
/// them, because clap waives `requires` for an argument that conflicts with a given one.
const OF_ONE_EVENT: [&str; 19] = [
    "payload", "after", "at", "cron", "every", "ttl", "id", "replace", "rearm", "key", "start", "end",
    "count", "jitter", "catch_up", "grace", "max_wait", "overlap", "partial",
];
const HEADING: &str = "Import";
const STDIN: &str = "-";
