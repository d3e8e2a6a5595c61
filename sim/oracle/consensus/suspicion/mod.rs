//! Checks the failure detectors in both directions (`SuspicionTimely`).
//!
//! A backup asks for a view change only after its primary was silent for `primary_silence`, and it
//! does ask soon after that. A primary steps down, and a replica gives up a view change, only after
//! their own timeouts. Only recent requests add up to a quorum. A detector that fires early breaks
//! no safety rule, but it interrupts a healthy group. A closed connection shortens the silence: see
//! `closes.rs`.
//!
//! All times are read from the monotonic clock of the replica in question.

mod closes;
mod raft;

use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::engine::DiskOutcome;
use chronon_core::node::{GroupStatus, Heartbeat, NodeEffect, NodeInput, PeerMessage, Phase, Role, Timeouts};
use chronon_core::types::{BootId, GroupId, Incarnation, Monotonic, NodeId, Op, Protocol, Protocols, View};

use crate::oracle::decode::messages::Act;
use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks when backups suspect their primary, and when primaries step down.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct Suspicion {
    timeouts: Timeouts,
    protocols: Protocols,
    nodes: SmallMap<NodeId, Process>,
    /// The latest boot of each node that any peer has heard of.
    latest: SmallMap<NodeId, Incarnation>,
    /// The voters of each epoch.
    voters: SmallMap<GroupId, Vec<Vec<NodeId>>>,
    /// The view that the current step's StartViewChange asks for, if it handles one.
    requested: Option<(GroupId, View)>,
    /// True if the current step handles a timeout.
    is_timeout: bool,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Process {
    now: u64,
    is_running: bool,
    disk: Disk,
    peers: SmallMap<NodeId, Peer>,
    replicas: SmallMap<GroupId, Replica>,
    /// The last StartViewChange for a later view from each peer, with its time of arrival.
    requests: SmallMap<(GroupId, NodeId), (View, u64)>,
    closes: closes::Closes,
    raft: raft::Evidence,
}

/// The signs that a process may have waited for its disk. One flush takes several operations, so no
/// single one has to last for the whole timeout.
#[derive(Clone, Copy, Debug, Default)]
struct Disk {
    pending: usize,
    /// The time since which some operation has always been pending.
    busy_since: Option<u64>,
    /// The last time at which the disk was full, or had been busy for a quarter of the timeout.
    troubled_at: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    /// The boot and the sequence number of its newest heartbeat.
    beat: (BootId, u64),
    /// The time of its last message of any kind.
    heard_at: u64,
    /// The boot of it that this process has announced as recorded, and therefore trusts.
    recorded: BootId,
    /// The time of the last heartbeat from that boot.
    trusted_at: Option<u64>,
}

/// A replica in one view.
#[derive(Clone, Copy, Debug)]
struct Replica {
    status: GroupStatus,
    /// The primary, once this backup has acknowledged an entry to it.
    acknowledged: Option<NodeId>,
    /// The node whose heartbeats say that it leads the view.
    led_by: Option<NodeId>,
    /// The time of the primary's last message about this group.
    told_at: Option<u64>,
    /// The sender of that message.
    told_by: Option<NodeId>,
    /// The time by which it must ask for a view change, because the connection to `led_by` has closed.
    suspects_by: Option<u64>,
    /// The time of the last heartbeat from `led_by`. It stops counting once that node no longer leads.
    beat_at: Option<u64>,
    /// The time at which this process entered the view, and its applied op at that time.
    entered: Option<(u64, Op)>,
    /// The time of the last change of role, or of the last StartViewChange that it sent.
    acted_at: u64,
    /// The last time at which it entered the view, committed, or had nothing to commit.
    progressed_at: u64,
    /// The last time at which it entered the view, applied an entry, or had none to apply.
    applied_at: u64,
    /// The time for which it has been running as a Raft leader that hears no quorum.
    isolated_for: u64,
}

impl Oracle for Suspicion {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, timeouts, .. } => {
                self.timeouts = **timeouts;
                groups.iter().for_each(|init| self.voters.insert(init.group, vec![init.voters.clone()]));
            }
            Observed::Epoch { group, membership, .. } => {
                self.voters.or_default(*group).push(membership.voters.clone())
            }
            Observed::Start { node, .. } => self.nodes.insert(*node, Process::default()),
            Observed::Input { node, now, input, .. } => {
                self.is_timeout = matches!(input, NodeInput::Timeout);
                let process = self.nodes.or_default(*node);
                process.now = now.monotonic.as_nanos();
                process.disk.input(process.now, input, self.timeouts.disk_patience.as_nanos());
                self.requested = None;
                if !self.protocols.are_all_vsr() {
                    process.raft.input(input);
                }
                if let NodeInput::Message { from, message } = input {
                    if let PeerMessage::Group {
                        group,
                        body: GroupMessage::Vsr(VsrMessage::StartViewChange { view }),
                    } = message
                    {
                        self.requested = Some((*group, *view));
                    }
                    process.message(*from, message, self.latest.or_default(*from));
                }
            }
            Observed::Step { node, effects, status, changed } => {
                let process = self.nodes.or_default(*node);
                process.disk.step(process.now, effects, status.full);
                process.is_running = status.phase == Phase::Running;
                if !process.is_running {
                    return;
                }
                if process.replicas.values().count() > status.groups.len() {
                    process.replicas.retain(|group| status.groups.iter().any(|own| own.group == group));
                }
                let judged = self
                    .check_raft(*node, effects, changed)
                    .and_then(|()| self.step(*node, effects, changed));
                found.extend(judged.err().map(|broken| broken.at(*node)));
            }
            _ => {}
        }
    }

    fn observe_protocols(&mut self, protocols: &Protocols) {
        self.protocols = protocols.clone();
    }

    fn observe_close(&mut self, node: NodeId, peer: NodeId, now: Monotonic) {
        self.close(node, peer, now.as_nanos());
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Disk | Kind::Lost)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["SuspicionTimely"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("SuspicionTimely", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl Suspicion {
    fn step(
        &mut self,
        node: NodeId,
        effects: &[NodeEffect],
        changed: &[GroupStatus],
    ) -> Result<(), Violation> {
        let process = self.nodes.or_default(node);
        let now = process.now;
        let silence = self.timeouts.primary_silence.as_nanos();
        for effect in effects {
            let NodeEffect::Send { to, message: PeerMessage::Group { group, body } } = effect else {
                continue;
            };
            let Some(replica) = process.replicas.get_mut(*group) else { continue };
            match Act::of(body) {
                // A backup asks for nothing until its view is durable, which this shows.
                Act::Acknowledged { view, .. } if replica.follows(view) && replica.acknowledged.is_none() => {
                    (replica.acknowledged, replica.acted_at) = (Some(*to), now);
                }
                Act::Suspected { view } if view > replica.status.view => {
                    (replica.acted_at, replica.suspects_by) = (now, None);
                    if self.is_timeout {
                        replica.check_view_change_lasted(now, &self.timeouts)?;
                    }
                    let may_be_early = self.is_timeout && replica.status.role == Role::Backup;
                    let Some(at) = replica.told_at.max(replica.beat_at).filter(|_| may_be_early) else {
                        continue;
                    };
                    self.compared += 1;
                    if now - at < silence && !process.closes.excuse(replica, now, &self.timeouts) {
                        let what = format!(
                            "expected a backup to ask for a view change only after {silence} ns without its \
                             primary, or after a closed connection and two missed heartbeats, but it asked {} ns \
                             after hearing from it",
                            now - at
                        );
                        return Err(Violation::new("SuspicionTimely", what).of(*group));
                    }
                }
                _ => {}
            }
        }
        for status in changed {
            let is_raft = self.protocols.of(status.group) == Protocol::Raft;
            let voters = self.voters.or_default(status.group).get(status.view.epoch().get() as usize);
            let earlier = process.replicas.get(status.group);
            let before = earlier.filter(|before| before.status.view == status.view);
            let has_entered = earlier.is_some() && before.is_none();
            // A primary may also enter a view by a leadership transfer.
            let is_by_requests = |earlier: &Replica| {
                earlier.status.role != Role::Primary
                    && earlier.status.view.epoch() == status.view.epoch()
                    && (self.is_timeout || self.requested == Some((status.group, status.view)))
            };
            if !is_raft && has_entered && earlier.is_some_and(is_by_requests) {
                self.compared += 1;
                process.check_requests_recent(status, voters.map_or(0, Vec::len), &self.timeouts)?;
            }
            if let Some(before) = before.filter(|before| self.is_timeout && before.steps_down(status)) {
                self.compared += 1;
                let hears_quorum = |voters: &Vec<NodeId>| {
                    process.hears_quorum(node, voters, silence, |peer| peer.trusted_at)
                };
                if !is_raft || voters.is_some_and(hears_quorum) {
                    before.check_step_down(status, process, &self.timeouts)?;
                }
            }
            let mut replica = Replica::after(before.copied(), status, now);
            if has_entered {
                replica.entered = Some((now, status.applied));
            }
            process.replicas.insert(status.group, replica);
        }
        if !self.is_timeout {
            return Ok(());
        }
        process.check_closes_heeded()?;
        process.check_none_oblivious(silence)
    }
}

impl Disk {
    fn input(&mut self, now: u64, input: &NodeInput, timeout: u64) {
        let mut is_troubled = self.busy_since.is_some_and(|since| now - since >= timeout / 4);
        if let NodeInput::Disk(done) = input {
            self.pending = self.pending.saturating_sub(1);
            is_troubled |= matches!(done.outcome, DiskOutcome::Full);
        }
        self.troubled_at = self.troubled_at.max(is_troubled.then_some(now));
    }

    fn step(&mut self, now: u64, effects: &[NodeEffect], is_full: bool) {
        self.pending += effects.iter().filter(|effect| matches!(effect, NodeEffect::Disk(_))).count();
        self.busy_since = (self.pending > 0).then(|| self.busy_since.unwrap_or(now));
        self.troubled_at = self.troubled_at.max(is_full.then_some(now));
    }
}

impl Process {
    /// Records a message. `latest` is the sender's latest boot that any node has heard of.
    fn message(&mut self, from: NodeId, message: &PeerMessage, latest: &mut Incarnation) {
        if !self.is_running {
            return;
        }
        self.peers.or_default(from).heard_at = self.now;
        self.hear_after_close(from);
        match message {
            PeerMessage::Heartbeat(beat) if beat.boot.is_known() => {
                *latest = beat.boot.incarnation.max(*latest);
                self.heartbeat(from, beat, beat.boot.incarnation == *latest);
            }
            PeerMessage::Group { group, body } if let Act::Proposed { view, .. } = Act::of(body) => {
                if let Some(replica) = self.replicas.get_mut(*group).filter(|own| own.follows(view)) {
                    (replica.told_at, replica.told_by) = (Some(self.now), Some(from));
                }
            }
            PeerMessage::Group { group, body: GroupMessage::Vsr(VsrMessage::StartViewChange { view }) }
                if self.replicas.get(*group).is_some_and(|own| own.status.view < *view) =>
            {
                // The replica may have discarded this one, and still count a higher one.
                let request = self.requests.or_default((*group, from));
                *request = (request.0.max(*view), self.now);
            }
            _ => {}
        }
    }

    /// A heartbeat repeats no group state, so a primary leads until its node says otherwise or
    /// restarts. The receiver may know that a boot is over unless it `is_latest`.
    fn heartbeat(&mut self, from: NodeId, beat: &Heartbeat, is_latest: bool) {
        let (boot, sequence) = self.peers.or_default(from).beat;
        let has_restarted = beat.boot.incarnation > boot.incarnation;
        if !has_restarted && (beat.boot != boot || beat.sequence <= sequence) {
            return;
        }
        let peer = self.peers.or_default(from);
        peer.beat = (beat.boot, beat.sequence);
        peer.trusted_at = (is_latest && beat.boot == peer.recorded).then_some(self.now);
        for (group, replica) in self.replicas.iter_mut() {
            let said = beat.groups.iter().find(|said| said.group == group);
            if said.is_some_and(|said| said.leads && replica.follows(said.view)) {
                (replica.led_by, replica.told_by, replica.told_at) = (Some(from), Some(from), Some(self.now));
            } else if replica.led_by == Some(from) && (said.is_some() || has_restarted) {
                (replica.led_by, replica.beat_at) = (None, None);
            } else if replica.led_by == Some(from) && is_latest {
                replica.beat_at = Some(self.now);
            }
        }
    }

    /// Checks that a majority has recently asked for the view that a replica has entered. The replica
    /// counts itself. One of two voters may also enter a view by a forced reconfiguration.
    fn check_requests_recent(
        &self,
        status: &GroupStatus,
        voters: usize,
        timeouts: &Timeouts,
    ) -> Result<(), Violation> {
        let lifetime = REQUEST_LIFETIME_RESENDS * timeouts.resend.as_nanos();
        let counts = |((group, _), (view, at)): &((GroupId, NodeId), &(View, u64))| {
            *group == status.group && *view >= status.view && self.now - at <= lifetime
        };
        let recent = self.requests.iter().filter(counts).count() + 1;
        if voters <= 2 || recent > voters / 2 {
            return Ok(());
        }
        let what = format!(
            "expected a majority to ask for view {} within {lifetime} ns, but the replica entered it with recent \
             requests of {recent} of {voters} voters",
            status.view
        );
        Err(Violation::new("SuspicionTimely", what).of(status.group))
    }

    /// Checks that no backup has ignored a silent primary for much longer than the timeout.
    fn check_none_oblivious(&self, silence: u64) -> Result<(), Violation> {
        for (group, replica) in
            self.replicas.iter().filter(|(_, replica)| replica.status.role == Role::Backup)
        {
            let Some(primary) = replica.acknowledged.and_then(|primary| self.peers.get(primary)) else {
                continue;
            };
            let waited = self.now - primary.heard_at.max(replica.acted_at);
            if waited > SILENCES_MAX * silence {
                let what = format!(
                    "expected a backup to ask for a view change soon after {silence} ns without its primary, but \
                     it has not asked after {waited} ns"
                );
                return Err(Violation::new("SuspicionTimely", what).of(group));
            }
        }
        Ok(())
    }
}

impl Replica {
    /// Returns the replica after a change to `status`. `before` is its state in the same view.
    fn after(before: Option<Self>, status: &GroupStatus, now: u64) -> Self {
        let Some(before) = before else {
            return Self {
                status: *status,
                acknowledged: None,
                led_by: None,
                told_at: None,
                told_by: None,
                suspects_by: None,
                beat_at: None,
                entered: None,
                acted_at: now,
                progressed_at: now,
                applied_at: now,
                isolated_for: 0,
            };
        };
        let has_progressed =
            status.commit != before.status.commit || before.status.commit.covers(before.status.head);
        let has_applied = status.applied != before.status.applied || !before.has_unapplied();
        Self {
            status: *status,
            applied_at: if has_applied { now } else { before.applied_at },
            acted_at: if status.role == before.status.role { before.acted_at } else { now },
            suspects_by: before.suspects_by.filter(|_| status.role == Role::Backup),
            progressed_at: if has_progressed { now } else { before.progressed_at },
            ..before
        }
    }

    fn has_unapplied(&self) -> bool {
        self.status.commit.covers(self.status.applied.next())
    }

    fn follows(&self, view: View) -> bool {
        self.status.role == Role::Backup && self.status.view == view
    }

    fn steps_down(&self, status: &GroupStatus) -> bool {
        self.status.role == Role::Primary && status.role == Role::ViewChange
    }

    /// Checks that a replica that asks for the next view has given the current view change its time.
    /// One that has installed a snapshot may give up at once.
    fn check_view_change_lasted(&self, now: u64, timeouts: &Timeouts) -> Result<(), Violation> {
        let GroupStatus { group, view, log_view, applied, halted, .. } = self.status;
        let least = timeouts.view_change.as_nanos();
        match self.entered {
            Some((at, then))
                if log_view < view && applied == then && halted.is_none() && now - at < least =>
            {
                let what = format!(
                    "expected a replica to give up a view change only after {least} ns, but it did after {} ns",
                    now - at
                );
                Err(Violation::new("SuspicionTimely", what).of(group))
            }
            _ => Ok(()),
        }
    }

    fn check_step_down(
        &self,
        status: &GroupStatus,
        process: &Process,
        timeouts: &Timeouts,
    ) -> Result<(), Violation> {
        let waited = if status.commit.covers(status.head) { 0 } else { process.now - self.progressed_at };
        let is_recent = |at| process.now - at <= timeouts.disk_patience.as_nanos();
        let is_stalled = process.disk.troubled_at.is_some_and(is_recent);
        let is_impaired = status.lacks_clock || status.missing.is_some() || self.status.halted.is_some();
        // Its next entry needs rows from a corrupt or missing chunk, which no peer has supplied.
        let lacks_rows =
            self.has_unapplied() && process.now - self.applied_at >= timeouts.abdicate.as_nanos();
        if waited >= timeouts.abdicate.as_nanos() || is_stalled || is_impaired || lacks_rows {
            return Ok(());
        }
        let what = format!(
            "expected the primary to step down only after {} ns without a commit, but it did after {waited} ns, \
             with a working disk and agreeing clocks",
            timeouts.abdicate.as_nanos()
        );
        Err(Violation::new("SuspicionTimely", what).of(status.group))
    }
}

/// The longest wait before a request for a view change, in multiples of `primary_silence`. The
/// timer may be armed twice, each time with a jitter of half its length.
const SILENCES_MAX: u64 = 3;
/// The documented lifetime of a StartViewChange, in multiples of `resend`.
const REQUEST_LIFETIME_RESENDS: u64 = 5;
