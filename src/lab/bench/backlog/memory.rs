//! `bench publish --memory`: measures the resident memory of nodes that hold many events.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde::Serialize;
use serde_json::json;

use super::super::resident::Resident;
use super::super::{Folder, READY_WAIT, topics};
use super::{PAYLOAD_BYTES, State, TOPIC, build};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use crate::report::Report;

/// The resident memory of one node.
#[derive(Debug, Serialize)]
struct Memory {
    /// The size before the first publish.
    empty_bytes: u64,
    /// The size with all events, after the idle time.
    resident_bytes: u64,
    peak_bytes: u64,
    /// The growth from `empty_bytes` to `resident_bytes`, for each event.
    bytes_each: f64,
}

/// Measures one cluster with `events` pending events, and another with as many ready ones. Each is
/// left `idle` before its memory is read.
pub(in crate::bench) fn run(
    consensus: ConsensusArgs,
    dir: &Path,
    events: u64,
    idle: Duration,
) -> anyhow::Result<Report> {
    let in_new_cluster = |state: State| -> anyhow::Result<Memory> {
        let folder = Folder::create(dir)?;
        let mut cluster = consensus.cluster(&folder.0, 3)?.for_events();
        cluster.format_all()?;
        cluster.start_all()?;
        cluster.wait_ready(READY_WAIT)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(measure(&cluster, state, events, idle))
    };
    let pending = in_new_cluster(State::Pending)?;
    let ready = in_new_cluster(State::Ready)?;
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(["", "empty MB", "resident MB", "peak MB", "bytes/event"]);
    for (state, memory) in [(State::Pending, &pending), (State::Ready, &ready)] {
        let sizes = [memory.empty_bytes, memory.resident_bytes, memory.peak_bytes];
        let [empty, resident, peak] = sizes.map(|bytes| format!("{:.0}", bytes as f64 / 1e6));
        let what = format!("{events} {}", state.name());
        table.add_row([what, empty, resident, peak, format!("{:.0}", memory.bytes_each)]);
    }
    let text = format!(
        "Memory of the largest node of a new cluster, with events of {PAYLOAD_BYTES} bytes and no consumer:\n{table}\n\
         \"resident\": the size {:.1} s after the last publish. It includes the log in memory and all buffers.\n\
         \"bytes/event\": the growth from the empty node to that size, divided by the number of events.",
        idle.as_secs_f64()
    );
    let json = json!({ "events": events, "pending": pending, "ready": ready });
    Ok(Report { text, json })
}

/// Returns the memory of the node that ends up largest.
async fn measure(
    cluster: &LocalCluster,
    state: State,
    events: u64,
    idle: Duration,
) -> anyhow::Result<Memory> {
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], TOPIC, topics::SPREAD).await?;
    let mut before = Vec::new();
    for process in (0..cluster.size()).filter_map(|index| cluster.process(index)) {
        before.push((process, Resident::of(process)?));
    }
    build(&channels, state, events).await?;
    tokio::time::sleep(idle).await;
    let mut nodes = Vec::new();
    for (process, empty) in before {
        let resident = Resident::of(process)?;
        nodes.push(Memory {
            empty_bytes: empty.bytes(),
            resident_bytes: resident.bytes(),
            peak_bytes: Resident::peak_of(process)?.bytes(),
            bytes_each: resident.since(empty) as f64 / events as f64,
        });
    }
    nodes.into_iter().max_by_key(|node| node.resident_bytes).context("no node is running")
}
