//! `chronon log`: verifies and dumps the data directory of a stopped node, without modifying it.

use std::fmt::Write as _;
use std::path::PathBuf;

use chronon_core::engine::{
    InspectedChunk, InspectedFlush, InspectedRecord, InspectedRun, Inspection, RecordName, RecoveredEntry,
    RecoveredLog,
};
use chronon_core::types::{GroupId, Protocol, Protocols};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::entry::{self, EntryArgs};
use crate::output::Answer;
use crate::output::counted;
use chronon_server::disk::{DataDirectory, inspect};

/// Verify or dump a stopped node's data directory; show a committed log entry.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon log verify /var/lib/chronon\n\
    chronon log entry --consensus-group 4 --op 17")]
pub(super) enum LogVerb {
    /// Check a stopped node's data directory for torn, corrupt or missing data.
    ///
    /// Reads the directory as a restart would, and changes nothing. Exits with 1 if durable data is
    /// lost.
    #[command(after_help = "chronon log verify /var/lib/chronon")]
    Verify(LogArgs),
    /// List every journal flush, record and archive chunk in a stopped node's data directory.
    #[command(after_help = "chronon log dump /var/lib/chronon | less")]
    Dump(LogArgs),
    Entry(Box<EntryArgs>),
}

#[derive(Args, Debug)]
pub(super) struct LogArgs {
    /// The data directory.
    #[arg(env = "CHRONON_DATA_DIR")]
    dir: PathBuf,
}

/// Returns the answer, and false if `verify` found that durable data is lost.
pub(super) fn run(verb: &LogVerb) -> anyhow::Result<(Answer, bool)> {
    match verb {
        LogVerb::Verify(args) => {
            let inspection = inspect(&args.dir)?;
            let is_sound = is_sound(&inspection);
            let protocols = DataDirectory::open(&args.dir)?.protocols()?;
            Ok((verify(&inspection, &protocols, is_sound), is_sound))
        }
        LogVerb::Dump(args) => Ok((dump(&inspect(&args.dir)?), true)),
        LogVerb::Entry(args) => Ok((entry::run(args)?, true)),
    }
}

fn verify(inspection: &Inspection, protocols: &Protocols, is_sound: bool) -> Answer {
    let mut text = summary(inspection);
    let copy = |offset| {
        format!("manifest offset {offset}: this copy is torn or corrupt; the next start rewrites it")
    };
    let copies = inspection.damaged_copies.iter().map(copy);
    let findings: Vec<String> = copies.chain(inspection.findings.iter().map(ToString::to_string)).collect();
    for finding in &findings {
        let _ = write!(text, "\n{finding}");
    }
    for segment in inspection.segments.iter().filter(|segment| !segment.is_there) {
        let _ = write!(text, "\nsegment {}: the file is missing or has the wrong length", segment.slot);
    }
    for snapshot in inspection.snapshots.iter().filter(|snapshot| !snapshot.is_whole) {
        let slot = snapshot.slot;
        let group = snapshot.group;
        let op = snapshot.op;
        let _ = write!(text, "\nsnapshot {slot} of group {group} at op {op} is corrupt");
    }
    for chunk in inspection.chunks.iter().filter(|chunk| chunk.holds.is_none()) {
        let InspectedChunk { group, number, .. } = chunk;
        let _ = write!(
            text,
            "\nchunk {number} of the archive of group {group} is corrupt, missing or unreferenced"
        );
    }
    let mut groups = Vec::new();
    match &inspection.logs {
        Ok(logs) => {
            for (group, log) in logs {
                let faulty = faulty(log);
                let protocol = protocols.of(*group);
                let _ = write!(text, "\ngroup {group}: {}", describe_log(protocol, log, &faulty));
                groups.push(group_json(*group, protocol, log, &faulty));
            }
        }
        Err(refusal) => {
            let _ = write!(text, "\nthe node would refuse to start: {refusal}");
        }
    }
    text.push_str(if is_sound { "\nno durable data is lost" } else { "\ndurable data is lost" });
    let refusal = inspection.logs.as_ref().err();
    let json = json!({ "sound": is_sound, "findings": findings, "groups": groups, "refusal": refusal });
    Answer { text, json }
}

/// Returns true if all durable data is readable.
fn is_sound(inspection: &Inspection) -> bool {
    let logs = inspection.logs.as_ref();
    logs.is_ok_and(|logs| logs.values().all(|log| faulty(log).is_empty()))
        && inspection.snapshots.iter().all(|snapshot| snapshot.is_whole)
        && inspection.chunks.iter().all(|chunk| chunk.holds.is_some())
        && inspection.segments.iter().all(|segment| segment.is_there)
}

fn summary(inspection: &Inspection) -> String {
    let identity = &inspection.identity;
    format!(
        "node {} of cluster {:032x}: {}, {}, {} {}, {}, {}",
        identity.node,
        identity.cluster.get(),
        counted(inspection.boot.incarnation.get(), "boot"),
        counted(inspection.segments.len(), "segment"),
        inspection.flushes.len(),
        if inspection.flushes.len() == 1 { "flush" } else { "flushes" },
        counted(inspection.snapshots.len(), "snapshot"),
        counted(inspection.chunks.len(), "archive chunk")
    )
}

/// Returns the ops whose newest record is corrupt.
fn faulty(log: &RecoveredLog) -> Vec<u64> {
    let faulty = log.entries.iter().filter(|(_, (_, entry))| matches!(entry, RecoveredEntry::Faulty(_)));
    faulty.map(|(op, _)| op.get()).collect()
}

fn describe_log(protocol: Protocol, log: &RecoveredLog, faulty: &[u64]) -> String {
    let ops = match (log.entries.first_key_value(), log.entries.last_key_value()) {
        (Some((first, _)), Some((last, _))) => format!("ops {first} to {last}"),
        _ => "no entries".to_owned(),
    };
    let hard_state = if log.hard_state.is_some() { "hard state" } else { "no hard state" };
    let mut text = format!("{ops}, {protocol}, {hard_state}, committed at least to {}", log.commit);
    if !faulty.is_empty() {
        let ops: Vec<String> = faulty.iter().map(ToString::to_string).collect();
        let _ = write!(text, "; corrupt, to be repaired from peers: op {}", ops.join(", "));
    }
    text
}

fn group_json(group: GroupId, protocol: Protocol, log: &RecoveredLog, faulty: &[u64]) -> Value {
    json!({
        "group": group.get(),
        "protocol": protocol.name(),
        "first": log.entries.keys().next().map(|op| op.get()),
        "last": log.entries.keys().next_back().map(|op| op.get()),
        "commit": log.commit.to_string(),
        "faulty": faulty,
    })
}

fn dump(inspection: &Inspection) -> Answer {
    let mut text = summary(inspection);
    for flush in &inspection.flushes {
        let InspectedFlush { slot, offset, number, barrier, .. } = flush;
        let _ = write!(text, "\nsegment {slot} offset {offset}: flush {number}, durable to {barrier}");
        for (group, commit) in &flush.commits {
            let _ = write!(text, "\n  group {group} committed to {commit}");
        }
        for record in &flush.records {
            let lost = if record.is_whole { "" } else { " LOST" };
            let noop = if is_noop(inspection, record) { " (no-op)" } else { "" };
            let _ = write!(text, "\n  {} {}{noop}{lost}", record.ordinal, record.what);
        }
    }
    for chunk in &inspection.chunks {
        let InspectedChunk { group, number, holds } = chunk;
        let _ = match holds {
            Some(InspectedRun { first, last, last_time, bytes }) => write!(
                text,
                "\nchunk {number} of group {group}: ops {first} to {last}, the last at {last_time}, {bytes} bytes"
            ),
            None => write!(text, "\nchunk {number} of group {group}: LOST"),
        };
    }
    let flushes: Vec<Value> = inspection.flushes.iter().map(|flush| flush_json(inspection, flush)).collect();
    let chunks: Vec<Value> = inspection.chunks.iter().map(chunk_json).collect();
    Answer { text, json: json!({ "flushes": flushes, "chunks": chunks }) }
}

fn chunk_json(chunk: &InspectedChunk) -> Value {
    json!({
        "group": chunk.group.get(),
        "chunk": chunk.number,
        "first": chunk.holds.map(|run| run.first.get()),
        "last": chunk.holds.map(|run| run.last.get()),
        "last_time": chunk.holds.map(|run| run.last_time.as_nanos()),
        "bytes": chunk.holds.map(|run| run.bytes),
    })
}

/// Returns true if the record is a no-op that is still in its group's log.
fn is_noop(inspection: &Inspection, record: &InspectedRecord) -> bool {
    let (RecordName::Entry(group, op), Ok(logs)) = (record.what, &inspection.logs) else { return false };
    let newest = logs.get(&group).and_then(|log| log.entries.get(&op));
    newest.is_some_and(|(ordinal, entry)| *ordinal == record.ordinal && entry.header().is_noop())
}

fn flush_json(inspection: &Inspection, flush: &InspectedFlush) -> Value {
    let record = |record: &InspectedRecord| {
        let (kind, group, op) = match record.what {
            RecordName::Entry(group, op) => ("entry", group, Some(op.get())),
            RecordName::Truncation(group, above) => ("truncation", group, Some(above.get())),
            RecordName::Promise(group) => ("promise", group, None),
        };
        json!({
            "ordinal": record.ordinal.get(), "kind": kind, "group": group.get(), "op": op, "whole": record.is_whole,
            "intact": record.is_whole, "noop": is_noop(inspection, record)
        })
    };
    json!({
        "segment": flush.slot,
        "offset": flush.offset,
        "flush": flush.number,
        "durable_to": flush.barrier,
        "records": flush.records.iter().map(record).collect::<Vec<_>>(),
    })
}
