//! Serde types for the tables of a scenario file. `descriptions.rs` lists and documents each key.

use std::collections::BTreeMap;

use chronon_core::kernel::COMMAND_OVERHEAD_BYTES;

use super::brokers::BrokerShape;
use super::changes::ChangeShape;
use super::error::Located;
use super::fault_shape::FaultShape;
use super::links::DistanceShape;
use super::placement::PlacementShape;
use super::value::{
    CommandBytes, Count, Credits, Drift, EventsAtOnce, NodesShape, Ns, Number, PayloadBytes, Share, Spanned,
    Timer, Word, seed,
};
use super::within;
use crate::config::{Build, ClientModel, EventsModel, Habits, OperatorModel, Setup, TopicModel};
use crate::env::sink::{SinkModel, Verdict};
use crate::oracle::EventFate;

/// The top level of a file.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) name: String,
    #[serde(default, deserialize_with = "seed")]
    pub(super) seed: Option<u64>,
    pub(super) length: Ns,
    pub(super) consensus: Option<Spanned<String>>,
    pub(super) heal: Option<Ns>,
    pub(super) operations_min: Option<u64>,
    #[serde(default)]
    pub(super) beyond_budget: bool,
    pub(super) disks_lost_max: Option<Count>,
    pub(super) mixes: Option<Number<0, 10_000>>,
    pub(super) drills: Option<Number<0, 10_000>>,
    pub(super) cluster: ClusterShape,
    #[serde(default)]
    pub(super) link: Vec<DistanceShape>,
    #[serde(default)]
    pub(super) group: Vec<GroupShape>,
    #[serde(default)]
    pub(super) clients: ClientsShape,
    pub(super) sinks: Option<Spanned<SinksShape>>,
    #[serde(default)]
    pub(super) operator: OperatorShape,
    pub(super) events: Option<Spanned<EventsShape>>,
    pub(super) broker: Option<BrokerShape>,
    pub(super) placement: Option<PlacementShape>,
    pub(super) topics: Option<Spanned<TopicsShape>>,
    #[serde(default)]
    pub(super) habits: HabitsShape,
    #[serde(default)]
    pub(super) fault: Vec<Spanned<FaultShape>>,
    #[serde(default)]
    pub(super) change: Vec<Spanned<ChangeShape>>,
    #[serde(default)]
    pub(super) fork: Vec<ForkShape>,
    #[serde(default)]
    pub(super) expect: ExpectShape,
}

/// A fork: draws after `at` come from another branch of the seed.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ForkShape {
    pub(super) at: Spanned<Ns>,
    pub(super) branch: u64,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ClusterShape {
    pub(super) nodes: Spanned<NodesShape>,
    #[serde(default, deserialize_with = "seed")]
    pub(super) id: Option<u64>,
    bytes_on_the_wire: Option<bool>,
    build: Option<Word<Build>>,
    pub(super) protocol: Option<u16>,
    atomic_unit: Option<Spanned<i64>>,
    disk_write: Option<Ns>,
    disk_read: Option<Ns>,
    disk_barrier: Option<Ns>,
    /// Defaults to `disk_barrier`.
    disk_allocate: Option<Ns>,
    pub(super) disk_writes_max: Option<Count>,
    pub(super) flush_gap: Option<Ns>,
    pub(super) hot_rows: Option<Count>,
    delay: Option<Ns>,
    loss: Option<Share>,
    duplicate: Option<Share>,
    #[serde(default)]
    pub(super) close_on_kill: bool,
    pub(super) reset_every: Option<Timer>,
    drift_ppm: Option<Drift>,
    wall_offset: Option<Ns>,
    segment_bytes: Option<u64>,
    #[serde(alias = "hurried_within")]
    large_segments_within: Option<Ns>,
    #[serde(alias = "calm_after")]
    normal_segments_after: Option<Ns>,
    flush_bytes_max: Option<u32>,
    flushes_in_flight: Option<Count>,
    long_flush_bytes: Option<u32>,
    sealed_segments: Option<u32>,
    sealed_segments_max: Option<u32>,
    snapshot_chunk_bytes: Option<u32>,
    pub(super) snapshot_threshold: Option<Count>,
    idle_mark: Option<Ns>,
    scrub_every: Option<Ns>,
    scrub_bytes: Option<u64>,
    pipeline_entries: Option<Count>,
    batch_commands: Option<Count>,
    batch_bytes: Option<Spanned<i64>>,
    command_bytes: Option<CommandBytes>,
    queue_requests: Option<Count>,
    repair_entries: Option<Count>,
    repair_bytes: Option<u32>,
    side_effects: Option<Count>,
    outbox: Option<Count>,
    outbox_bytes: Option<Count>,
    heartbeat: Option<Timer>,
    primary_silence: Option<Timer>,
    view_change: Option<Timer>,
    resend: Option<Timer>,
    abdicate: Option<Timer>,
    #[serde(alias = "disk_patience")]
    disk_timeout: Option<Ns>,
    clock_tolerance: Option<Timer>,
    clock_leap: Option<Ns>,
    attempt: Option<Timer>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupShape {
    pub(super) id: Option<Spanned<i64>>,
    pub(super) kind: Spanned<String>,
    pub(super) consensus: Option<Spanned<String>>,
    pub(super) voters: Option<Vec<Spanned<i64>>>,
    pub(super) sessions_max: Option<u32>,
    pub(super) archive: Option<ArchiveShape>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ArchiveShape {
    pub(super) chunk_bytes: u32,
    pub(super) chunks_max: u32,
}

#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ClientsShape {
    pub(super) count: Option<Spanned<i64>>,
    pub(super) asking: Option<Vec<Spanned<AsksShape>>>,
    requests_max: Option<u64>,
    think: Option<Ns>,
    resend: Option<Timer>,
    give_up: Option<Ns>,
    repeat: Option<Share>,
}

/// Behaviour of side-effect sinks during the fault phase.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SinksShape {
    delay: Option<Ns>,
    fail: Option<Share>,
    silent: Option<Share>,
    lie: Option<Share>,
    down: Option<Share>,
    refuse: Option<Share>,
}

/// The simulated operator's handling of dead-lettered side effects.
#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct OperatorShape {
    every: Option<Timer>,
    redrive: Option<Share>,
    discard: Option<Share>,
}

/// Behaviour of the clients of event partitions.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct EventsShape {
    publish: Option<Share>,
    batch: Option<EventsAtOnce>,
    delay: Option<Ns>,
    again: Option<Share>,
    poison: Option<Share>,
    expires: Option<Share>,
    change: Option<Share>,
    past: Option<Share>,
    leave: Option<Share>,
    administer: Option<Share>,
    forward: Option<Share>,
    attach_after: Option<u64>,
    credits_after: Option<u64>,
    together: Option<Ns>,
    ack_timeout: Option<Ns>,
}

/// Configuration of the topics and consumer groups of event partitions.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicsShape {
    payload_bytes: Option<PayloadBytes>,
    pending_max: Option<u64>,
    dedup_window: Option<Ns>,
    dedup_ids_max: Option<u64>,
    strict: Option<bool>,
    kept_max: Option<u64>,
    dead_max: Option<u32>,
    retain_age: Option<Ns>,
    retain_bytes: Option<u64>,
    expire_unsettled: Option<bool>,
    attempts_max: Option<u32>,
    backoff: Option<Ns>,
    backoff_max: Option<Ns>,
    credits: Option<Credits>,
}

/// Inconvenient behaviour of clients, workers and sinks.
#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct HabitsShape {
    restart: Option<Share>,
    stray: Option<Share>,
    pooled_ids: Option<bool>,
    roam: Option<Share>,
    long_reply: Option<Share>,
    unusual: Option<Share>,
}

/// A client and the groups that it uses. Defaults to all groups.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AsksShape {
    pub(super) client: Spanned<i64>,
    pub(super) groups: Option<Vec<Spanned<i64>>>,
}

#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectShape {
    pub(super) all_faults: Option<bool>,
    pub(super) committed_min: Option<u64>,
    pub(super) latency_max: Option<Ns>,
    pub(super) unavailable_max: Option<Ns>,
    pub(super) deliveries_min: Option<u64>,
    pub(super) deliveries_max: Option<u64>,
    pub(super) view_changes_min: Option<u64>,
    pub(super) view_changes_max: Option<Spanned<u64>>,
    pub(super) crashes_min: Option<u64>,
    pub(super) repeated_min: Option<u64>,
    #[serde(alias = "rotted_min")]
    pub(super) corruptions_min: Option<u64>,
    pub(super) halts_min: Option<u64>,
    pub(super) disk_bytes_max: Option<u64>,
    pub(super) entry_commands_min: Option<u64>,
    pub(super) stall: Option<Spanned<bool>>,
    #[serde(default)]
    pub(super) marks: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) never: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) attempts_min: BTreeMap<Word<Verdict>, u64>,
    #[serde(default)]
    pub(super) fates_min: BTreeMap<Word<EventFate>, u64>,
    #[serde(default)]
    pub(super) checks_min: BTreeMap<String, u64>,
}

impl ClusterShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, config: &mut Setup) -> Result<(), Located> {
        if let Some(unit) = &self.atomic_unit {
            config.disk.atomic_unit = match unit.get_ref() {
                512 => 512,
                4096 => 4096,
                other => {
                    return Err(Located::at(
                        unit.span(),
                        format!("atomic_unit {other}: 512 or 4096 are allowed"),
                    ));
                }
            };
        }
        put(&mut config.bytes_on_the_wire, self.bytes_on_the_wire);
        put(&mut config.build, self.build.map(|build| build.0));
        put(&mut config.disk.write_ns, self.disk_write.map(|ns| ns.0));
        put(&mut config.disk.read_ns, self.disk_read.map(|ns| ns.0));
        put(&mut config.disk.barrier_ns, self.disk_barrier.map(|ns| ns.0));
        put(&mut config.disk.allocate_ns, self.disk_allocate.or(self.disk_barrier).map(|ns| ns.0));
        put(&mut config.net.delay_ns, self.delay.map(|ns| ns.0));
        put(&mut config.net.loss_ppm, self.loss.map(Share::ppm));
        put(&mut config.net.duplicate_ppm, self.duplicate.map(Share::ppm));
        put(&mut config.clocks.drift_ppm, self.drift_ppm.map(Drift::get));
        put(&mut config.clocks.offset_ns, self.wall_offset.map(|ns| ns.0));
        put(&mut config.engine.segment_bytes, self.segment_bytes);
        put(&mut config.engine.segment_hurried_within, self.large_segments_within.map(Ns::nanos));
        put(&mut config.engine.segment_calm_after, self.normal_segments_after.map(Ns::nanos));
        put(&mut config.engine.long_flush_bytes, self.long_flush_bytes);
        put(&mut config.engine.flush_bytes_max, self.flush_bytes_max);
        put(&mut config.engine.flushes_in_flight_max, self.flushes_in_flight.map(Count::get));
        put(&mut config.engine.sealed_segments_target, self.sealed_segments);
        put(&mut config.engine.sealed_segments_max, self.sealed_segments_max);
        put(&mut config.engine.snapshot_chunk_bytes, self.snapshot_chunk_bytes);
        put(&mut config.engine.idle_mark_after, self.idle_mark.map(Ns::nanos));
        put(&mut config.engine.scrub_every, self.scrub_every.map(Ns::nanos));
        put(&mut config.engine.scrub_bytes_per_second, self.scrub_bytes);
        put(&mut config.limits.pipeline_entries_max, self.pipeline_entries.map(Count::get));
        put(&mut config.limits.batch_commands_max, self.batch_commands.map(Count::get));
        put(&mut config.limits.command_bytes_max, self.command_bytes.map(CommandBytes::get));
        // A batch is one entry, and the largest command must fit in it.
        let least = config.limits.command_bytes_max.saturating_add(COMMAND_OVERHEAD_BYTES as u32);
        let batch = self.batch_bytes.as_ref().map(|bytes| within(bytes, least, u32::MAX, "batch_bytes"));
        put(&mut config.limits.batch_bytes_max, batch.transpose()?);
        put(&mut config.limits.queue_requests_max, self.queue_requests.map(Count::get));
        put(&mut config.limits.repair_entries_max, self.repair_entries.map(Count::get));
        put(&mut config.limits.repair_bytes_max, self.repair_bytes);
        put(&mut config.limits.side_effects_max, self.side_effects.map(Count::get));
        put(&mut config.limits.outbox_max, self.outbox.map(Count::get));
        put(&mut config.limits.outbox_bytes_max, self.outbox_bytes.map(Count::get));
        put(&mut config.timeouts.heartbeat, self.heartbeat.map(Timer::nanos));
        put(&mut config.timeouts.primary_silence, self.primary_silence.map(Timer::nanos));
        put(&mut config.timeouts.view_change, self.view_change.map(Timer::nanos));
        put(&mut config.timeouts.resend, self.resend.map(Timer::nanos));
        put(&mut config.timeouts.abdicate, self.abdicate.map(Timer::nanos));
        put(&mut config.timeouts.disk_patience, self.disk_timeout.map(Ns::nanos));
        put(&mut config.timeouts.clock_tolerance, self.clock_tolerance.map(Timer::nanos));
        put(&mut config.timeouts.clock_leap, self.clock_leap.map(Ns::nanos));
        put(&mut config.timeouts.attempt, self.attempt.map(Timer::nanos));
        Ok(())
    }
}

impl SinksShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, sinks: &mut SinkModel) {
        put(&mut sinks.delay_ns, self.delay.map(|ns| ns.0));
        put(&mut sinks.fail_ppm, self.fail.map(Share::ppm));
        put(&mut sinks.silent_ppm, self.silent.map(Share::ppm));
        put(&mut sinks.lie_ppm, self.lie.map(Share::ppm));
        put(&mut sinks.down_ppm, self.down.map(Share::ppm));
        put(&mut sinks.refuse_ppm, self.refuse.map(Share::ppm));
    }
}

impl OperatorShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, operator: &mut OperatorModel) {
        put(&mut operator.every_ns, self.every.map(|ns| ns.0));
        put(&mut operator.redrive_ppm, self.redrive.map(Share::ppm));
        put(&mut operator.discard_ppm, self.discard.map(Share::ppm));
    }
}

impl EventsShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, events: &mut EventsModel) {
        put(&mut events.publish_ppm, self.publish.map(Share::ppm));
        put(&mut events.batch, self.batch.map(EventsAtOnce::get));
        put(&mut events.delay_ns, self.delay.map(|ns| ns.0));
        put(&mut events.again_ppm, self.again.map(Share::ppm));
        put(&mut events.poison_ppm, self.poison.map(Share::ppm));
        put(&mut events.expires_ppm, self.expires.map(Share::ppm));
        put(&mut events.change_ppm, self.change.map(Share::ppm));
        put(&mut events.past_ppm, self.past.map(Share::ppm));
        put(&mut events.leave_ppm, self.leave.map(Share::ppm));
        put(&mut events.administer_ppm, self.administer.map(Share::ppm));
        put(&mut events.forward_ppm, self.forward.map(Share::ppm));
        put(&mut events.attach_after, self.attach_after);
        put(&mut events.credits_after, self.credits_after);
        put(&mut events.together_ns, self.together.map(|ns| ns.0));
        put(&mut events.ack_timeout_ns, self.ack_timeout.map(|ns| ns.0));
    }
}

impl TopicsShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, topics: &mut TopicModel) {
        put(&mut topics.payload_bytes_max, self.payload_bytes.map(PayloadBytes::get));
        put(&mut topics.pending_max, self.pending_max);
        put(&mut topics.dedup_window_ns, self.dedup_window.map(|ns| ns.0));
        put(&mut topics.dedup_ids_max, self.dedup_ids_max);
        put(&mut topics.strict, self.strict);
        put(&mut topics.kept_max, self.kept_max);
        put(&mut topics.dead_max, self.dead_max);
        put(&mut topics.retain_age_ns, self.retain_age.map(|ns| ns.0));
        put(&mut topics.retain_bytes, self.retain_bytes);
        put(&mut topics.expires_unsettled, self.expire_unsettled);
        put(&mut topics.attempts_max, self.attempts_max);
        put(&mut topics.backoff_ns, self.backoff.map(|ns| ns.0));
        put(&mut topics.backoff_max_ns, self.backoff_max.map(|ns| ns.0));
        put(&mut topics.credits, self.credits.map(Credits::get));
    }
}

impl HabitsShape {
    /// Overrides the defaults with the values in the file.
    pub(super) fn apply(&self, habits: &mut Habits) {
        put(&mut habits.restart_ppm, self.restart.map(Share::ppm));
        put(&mut habits.stray_ppm, self.stray.map(Share::ppm));
        put(&mut habits.pooled_ids, self.pooled_ids);
        put(&mut habits.roam_ppm, self.roam.map(Share::ppm));
        put(&mut habits.long_reply_ppm, self.long_reply.map(Share::ppm));
        put(&mut habits.unusual_ppm, self.unusual.map(Share::ppm));
    }
}

impl ClientsShape {
    /// Overrides the defaults with the values in the file. The caller handles `count` and `asking`.
    pub(super) fn apply(&self, clients: &mut ClientModel) {
        put(&mut clients.think_ns, self.think.map(|ns| ns.0));
        put(&mut clients.resend_ns, self.resend.map(|ns| ns.0));
        put(&mut clients.give_up_ns, self.give_up.map(|ns| ns.0));
        put(&mut clients.repeat_ppm, self.repeat.map(Share::ppm));
        put(&mut clients.requests_max, self.requests_max);
    }
}

fn put<T>(place: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *place = value;
    }
}
