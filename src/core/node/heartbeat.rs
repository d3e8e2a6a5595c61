//! Heartbeats between nodes. One heartbeat per peer covers all groups that the two nodes share.
//!
//! # Group state
//!
//! A heartbeat carries only the group state that the receiver has not acknowledged, so an idle
//! group costs nothing. Earlier reports stay valid while heartbeats of the same boot arrive. A
//! heartbeat of a new boot cancels them all, because a restarted node leads no group.
//!
//! # Boot handshake
//!
//! Heartbeats also introduce a node to its peers after each boot. Here B has restarted:
//!
//! ```text
//! B -> A   a heartbeat without a boot id
//! A -> B   "I recorded your boot S, in which flush F was durable"
//! B        checks S and F against its disk, and goes mute if they do not match;
//!          otherwise writes to its manifest that its new boot S' is announced
//! B -> A   "my boot is S', and I have received your heartbeat"
//! A        writes S' to its manifest
//! A -> B   "I recorded your boot S'"
//! B        may now send A any message
//! ```
//!
//! A node whose disk was wiped or rolled back therefore never acknowledges or votes to a peer that
//! knew the disk's later state.
//!
//! # Clock samples
//!
//! Each heartbeat carries the sender's wall clock, echoes the send time of the last heartbeat
//! received, and says how long ago that arrived. From these the receiver derives the round-trip
//! time and bounds on the sender's clock.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedMap;
use crate::consensus::{ClockSample, ClusterClock, Trust};
use crate::engine::Witnessed;
use crate::kernel::Schema;
use crate::types::{
    BootId, CommitIndex, GroupId, Mark, Marks, Monotonic, Nanos, NodeId, Now, Op, View, Wall,
};

/// A heartbeat from one node to another.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Heartbeat {
    /// The sender's boot id, or the default until it is announced. A new id cancels everything that
    /// earlier boots reported.
    pub boot: BootId,
    /// Sequence number of the sender's heartbeats to this receiver, starting at 1.
    pub sequence: u64,
    /// The receiver's boot id, as last heard by the sender.
    pub heard_boot: BootId,
    /// The highest sequence number that the sender has received from that boot.
    pub heard_sequence: u64,
    /// The receiver's boot that the sender has durably recorded, with the last flush reported from
    /// that boot.
    pub witnessed: Witnessed,
    /// The number of the last flush with records that is durable on the sender's disk.
    pub flush: u64,
    /// True if the sender's disk is full.
    pub full: bool,
    /// The latest schema that the sender's build supports. A node always states it.
    pub schema: Option<Schema>,
    /// The sender's clock readings.
    pub clock: ClockBeat,
    /// The groups whose state changed since the last heartbeat that the receiver acknowledged.
    pub groups: Vec<GroupBeat>,
}

notation_struct!("beat" => Heartbeat {
    boot, sequence, heard_boot, heard_sequence, witnessed, flush, full, schema, clock, groups
});

/// The clock readings in a heartbeat, from which the receiver derives a clock sample.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ClockBeat {
    /// Send time on the sender's monotonic clock. The receiver echoes it unchanged in `returned`.
    pub sent: Monotonic,
    /// Send time on the sender's wall clock.
    pub wall: Wall,
    /// The `sent` value of the receiver's last heartbeat, from the boot in `heard_boot`.
    pub returned: Monotonic,
    /// Time since that heartbeat arrived, on the sender's clock.
    pub held: Nanos,
}

notation_struct!("clock-beat" => ClockBeat { sent, wall, returned, held });

/// One group's state in a heartbeat.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GroupBeat {
    /// The group.
    pub group: GroupId,
    /// The sender's view.
    pub view: View,
    /// True if the sender is that view's primary.
    pub leads: bool,
    /// The sender's commit index.
    pub commit: CommitIndex,
    /// The sender's highest op if it is the primary, otherwise its highest durable op.
    pub head: Op,
    /// The op up to which the sender's snapshot and archive cover the log.
    pub released: Op,
    /// The op up to which the sender's disk holds the group's entire retained history.
    pub complete_to: Op,
}

notation_struct!("group-beat" => GroupBeat { group, view, leads, commit, head, released, complete_to });

/// A node's heartbeat state for all its peers.
#[derive(Clone, Debug)]
pub(in crate::node) struct Heartbeats {
    boot: BootId,
    is_announced: bool,
    /// The highest sequence number sent to any removed peer. A peer that is added again would
    /// ignore lower numbers.
    removed_peers_sequence: u64,
    pairs: SortedMap<NodeId, Pair>,
    heard: BTreeMap<NodeId, Monotonic>,
    clock: ClusterClock,
}

#[derive(Clone, Debug, Default)]
struct Pair {
    /// Sequence number of the last heartbeat sent.
    sequence: u64,
    /// The group states in unacknowledged heartbeats, by sequence number, oldest first.
    unacknowledged: VecDeque<(u64, Vec<GroupBeat>)>,
    /// The group states that the peer has acknowledged.
    known: SortedMap<GroupId, GroupBeat>,
    /// The peer's latest boot heard, with the last durable flush that it reported.
    heard: Witnessed,
    heard_sequence: u64,
    /// Send time of that boot's last heartbeat, on the peer's clock. `heard_at` is its arrival time
    /// on this node's.
    heard_sent: Monotonic,
    heard_at: Monotonic,
    /// True if that boot is verified as a successor of the recorded one.
    is_verified: bool,
    /// The peer's durably recorded boot, with the last flush that it reported.
    recorded: Witnessed,
    /// Sequence number of the first heartbeat that reported this record to the peer.
    record_sent_from: u64,
    /// True if the peer has durably recorded this node's current boot.
    has_recorded_our_boot: bool,
    /// True if the peer's disk is full.
    peer_is_full: bool,
    /// The latest schema that the peer's build supports.
    peer_schema: Option<Schema>,
}

/// The node-wide state that every heartbeat reports.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct LocalState {
    /// The number of the last durable flush with records.
    pub flush: u64,
    pub full: bool,
    /// The latest schema that this build supports.
    pub schema: Schema,
}

/// The classification of a received heartbeat.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::node) enum Heard {
    /// It comes from an unknown node, or is not newer than one already received.
    Stale,
    /// The peer has not announced its boot yet.
    Unannounced,
    /// It is the peer's first heartbeat.
    First,
    /// It comes from the same boot as the previous one.
    SameBoot,
    /// The peer has restarted since its previous heartbeat.
    Restarted,
}

/// Two clocks that measure the same duration differ by at most one part in this many.
const HELD_OFF_ONE_IN: u64 = 1000;
/// Maximum number of unacknowledged heartbeats remembered per peer.
const UNACKNOWLEDGED_MAX: usize = 16;
/// Fewer heartbeats than a new backup waits for its primary.
const REPEATED_EVERY: u64 = 3;

impl Heartbeats {
    /// Creates the state for this `boot`, with the recorded boot of each peer.
    pub(in crate::node) fn new(boot: BootId, peers: impl Iterator<Item = (NodeId, Witnessed)>) -> Self {
        let pairs = peers.map(|(peer, recorded)| (peer, Pair::of(recorded))).collect();
        Self {
            boot,
            is_announced: false,
            removed_peers_sequence: 0,
            pairs,
            heard: BTreeMap::new(),
            clock: ClusterClock::default(),
        }
    }

    /// Adds `peer`, with its recorded boot, unless it is a peer already.
    pub(in crate::node) fn add_peer(&mut self, peer: NodeId, recorded: Witnessed) {
        let sequence = self.removed_peers_sequence;
        let pair = || Pair { sequence, record_sent_from: sequence + 1, ..Pair::of(recorded) };
        self.pairs.entry(peer).or_insert_with(pair);
    }

    /// Removes the peers for which `is_kept` returns false.
    pub(in crate::node) fn retain_peers(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        let left = self.pairs.iter().filter(|(peer, _)| !is_kept(**peer)).map(|(_, pair)| pair.sequence);
        self.removed_peers_sequence = left.max().unwrap_or_default().max(self.removed_peers_sequence);
        self.pairs.retain(|peer, _| is_kept(*peer));
        self.heard.retain(|peer, _| is_kept(*peer));
    }

    /// Returns this node's boot id.
    pub(in crate::node) fn boot(&self) -> BootId {
        self.boot
    }

    pub(in crate::node) fn peers(&self) -> Vec<NodeId> {
        self.pairs.keys().copied().collect()
    }

    /// Returns true if `peer`'s last heartbeat reported a full disk.
    pub(in crate::node) fn is_full(&self, peer: NodeId) -> bool {
        self.pairs.get(&peer).is_some_and(|pair| pair.peer_is_full)
    }

    /// Returns the latest schema that `peer`'s build supports, if its current boot has reported
    /// one.
    pub(in crate::node) fn schema(&self, peer: NodeId) -> Option<Schema> {
        self.pairs.get(&peer).and_then(|pair| pair.peer_schema)
    }

    /// Returns true if this boot has heard `peer`, or an earlier one has recorded it.
    pub(in crate::node) fn has_met(&self, peer: NodeId) -> bool {
        let none = Witnessed::default();
        self.pairs.get(&peer).is_some_and(|pair| pair.heard != none || pair.recorded != none)
    }

    /// Returns true if `peer` has recorded this node's boot, and so may receive more than
    /// heartbeats.
    pub(in crate::node) fn is_boot_recorded_by(&self, peer: NodeId) -> bool {
        self.pairs.get(&peer).is_some_and(|pair| pair.has_recorded_our_boot)
    }

    /// Returns true if `node` shares a group with this node.
    pub(in crate::node) fn is_peer(&self, node: NodeId) -> bool {
        self.pairs.contains_key(&node)
    }

    /// Returns the arrival time of each peer's last heartbeat from a verified boot.
    pub(in crate::node) fn heard(&self) -> &BTreeMap<NodeId, Monotonic> {
        &self.heard
    }

    /// Returns the samples of the peers' wall clocks.
    pub(in crate::node) fn clock(&self) -> &ClusterClock {
        &self.clock
    }

    /// Includes this node's boot id in all later heartbeats. Returns true on the first call.
    pub(in crate::node) fn announce(&mut self) -> bool {
        !core::mem::replace(&mut self.is_announced, true)
    }

    /// Includes `group` in the next heartbeat to `peer`, even if its state is unchanged.
    pub(in crate::node) fn report_again(&mut self, peer: NodeId, group: GroupId) {
        if let Some(pair) = self.pairs.get_mut(&peer) {
            pair.known.remove(&group);
        }
    }

    /// Makes every few heartbeats to `peer` include all groups. Under placement, a peer may have
    /// acknowledged a group's state before it held that group.
    pub(in crate::node) fn repeat_periodically(&mut self, peer: NodeId) {
        if let Some(pair) =
            self.pairs.get_mut(&peer).filter(|pair| pair.sequence.is_multiple_of(REPEATED_EVERY))
        {
            pair.known.clear();
        }
    }

    /// Builds the next heartbeat to `peer`. `groups` is the current state of the groups that the
    /// two nodes share.
    pub(in crate::node) fn beat(
        &mut self,
        now: Now,
        peer: NodeId,
        own: LocalState,
        groups: impl Iterator<Item = GroupBeat>,
        marks: &mut dyn Marks,
    ) -> Heartbeat {
        let boot = if self.is_announced { self.boot } else { BootId::default() };
        let pair = self.pairs.entry(peer).or_default();
        let groups: Vec<GroupBeat> =
            groups.filter(|beat| pair.has_recorded_our_boot && pair.needs_report(beat)).collect();
        pair.sequence += 1;
        pair.unacknowledged.push_back((pair.sequence, groups.clone()));
        if pair.unacknowledged.len() > UNACKNOWLEDGED_MAX {
            marks.hit(Mark::BeatsForgotten);
            pair.unacknowledged.pop_front();
        }
        Heartbeat {
            boot,
            sequence: pair.sequence,
            heard_boot: pair.heard.boot,
            heard_sequence: pair.heard_sequence,
            witnessed: pair.witnessed(),
            flush: own.flush,
            full: own.full,
            schema: Some(own.schema),
            clock: ClockBeat {
                sent: now.monotonic,
                wall: now.wall,
                returned: pair.heard_sent,
                held: now.monotonic.since(pair.heard_at),
            },
            groups,
        }
    }

    /// Processes and classifies a heartbeat from `peer`.
    pub(in crate::node) fn hear(
        &mut self,
        (now, trust): (Monotonic, Trust),
        peer: NodeId,
        beat: &Heartbeat,
        marks: &mut dyn Marks,
    ) -> Heard {
        let own = self.boot;
        let Some(pair) = self.pairs.get_mut(&peer) else { return Heard::Stale };
        if !beat.boot.is_known() {
            return Heard::Unannounced;
        }
        let before = pair.heard.boot;
        let told = pair.witnessed();
        let same = beat.boot == before;
        let newer = beat.boot.incarnation > before.incarnation;
        if !(newer || same && beat.sequence > pair.heard_sequence) {
            marks.hit(Mark::BeatStale);
            return Heard::Stale;
        }
        if same && beat.sequence > pair.heard_sequence + 1 {
            marks.hit(Mark::BeatLost);
        }
        if newer {
            pair.reset();
        }
        // A delayed heartbeat may report an earlier flush than the recorded one.
        let known = if beat.boot == pair.recorded.boot { pair.recorded.flush } else { 0 };
        pair.heard = Witnessed { boot: beat.boot, flush: beat.flush.max(known) };
        pair.heard_sequence = beat.sequence;
        (pair.heard_sent, pair.heard_at) = (beat.clock.sent, now);
        pair.peer_is_full = beat.full;
        pair.peer_schema = beat.schema;
        pair.has_recorded_our_boot |= beat.witnessed.boot == own;
        if beat.heard_boot == own {
            pair.acknowledge(beat.heard_sequence);
            if let Some(sample) = beat.clock.sample(now) {
                self.clock.hear(peer, sample, trust);
            }
        } else {
            pair.known.clear();
        }
        let has_heard = beat.heard_boot == own && beat.heard_sequence >= pair.record_sent_from;
        pair.is_verified |= beat.boot == pair.recorded.boot || !pair.recorded.boot.is_known() || has_heard;
        if pair.witnessed() != told {
            // Earlier heartbeats carried an outdated record, so acknowledging them proves nothing.
            pair.record_sent_from = pair.sequence + 1;
        }
        if pair.is_verified {
            self.heard.insert(peer, now);
        }
        match (newer, before.is_known()) {
            (false, _) => Heard::SameBoot,
            (true, false) => Heard::First,
            (true, true) => Heard::Restarted,
        }
    }

    /// Returns the boot and flush to record for `peer`, if that boot is verified as a successor of
    /// the recorded one.
    pub(in crate::node) fn boot_to_record(&self, peer: NodeId) -> Option<Witnessed> {
        self.pairs.get(&peer).filter(|pair| pair.is_verified).map(|pair| pair.heard)
    }

    /// Returns true if some peer's verified boot is not durably recorded yet.
    pub(in crate::node) fn is_recording(&self) -> bool {
        self.pairs.values().any(|pair| pair.is_verified && pair.heard.boot != pair.recorded.boot)
    }

    /// Notes that `recorded` is now the durable record for `peer`. Returns true if it names a new
    /// boot.
    pub(in crate::node) fn set_recorded(&mut self, peer: NodeId, recorded: Witnessed) -> bool {
        let Some(pair) = self.pairs.get_mut(&peer) else { return false };
        if pair.recorded.boot == recorded.boot {
            return false;
        }
        pair.recorded = recorded;
        // A different boot was verified only against the previous record.
        pair.is_verified &= recorded.boot == pair.heard.boot;
        pair.record_sent_from = pair.sequence + 1;
        true
    }
}

impl ClockBeat {
    /// Returns the clock sample for a heartbeat received at `now`. Returns `None` if the monotonic
    /// clock paused meanwhile, as on a suspended machine, because the round-trip time is then
    /// unknown.
    fn sample(&self, now: Monotonic) -> Option<ClockSample> {
        let away = now.since(self.returned).as_nanos();
        let held = self.held.as_nanos();
        if held > away.saturating_add(held / HELD_OFF_ONE_IN) {
            return None;
        }
        let round_trip = Nanos::from_nanos(away.saturating_sub(held));
        Some(ClockSample { taken: now, wall: self.wall, round_trip })
    }
}

impl Pair {
    /// Creates the state for a peer that has not been heard yet, from its recorded boot.
    fn of(recorded: Witnessed) -> Self {
        Self { recorded, record_sent_from: 1, ..Self::default() }
    }

    /// Resets the state after the peer has restarted and lost everything that this node reported.
    fn reset(&mut self) {
        let Self { sequence, record_sent_from, has_recorded_our_boot, .. } = *self;
        let recorded = self.witnessed();
        *self = Self { sequence, recorded, record_sent_from, has_recorded_our_boot, ..Self::default() };
    }

    /// Returns what this node can attest about the peer's disk: the recorded boot and the last
    /// flush heard from it.
    fn witnessed(&self) -> Witnessed {
        if self.heard.boot == self.recorded.boot { self.heard } else { self.recorded }
    }

    /// Returns true if the peer needs this group state. A primary reports every change. Another
    /// replica reports changes in its storage progress, and corrects a peer that may believe that
    /// it leads.
    fn needs_report(&self, beat: &GroupBeat) -> bool {
        match self.known.get(&beat.group) {
            // While entries are uncommitted, the peer's acknowledgement may have been lost. This
            // report makes it repeat the acknowledgement.
            Some(known) if beat.leads => known != beat || !beat.commit.covers(beat.head),
            // No other message may tell the peer that the membership has changed.
            Some(known) if known.view.epoch() != beat.view.epoch() => true,
            Some(known) => {
                let facts = |beat: &GroupBeat| (beat.released, beat.complete_to, beat.head);
                known.leads || facts(known) != facts(beat) || self.may_believe(beat.group)
            }
            None => true,
        }
    }

    /// Returns true if an unacknowledged heartbeat may have told the peer that this node leads the
    /// group.
    fn may_believe(&self, group: GroupId) -> bool {
        self.unacknowledged
            .iter()
            .flat_map(|(_, groups)| groups)
            .any(|beat| beat.group == group && beat.leads)
    }

    fn acknowledge(&mut self, sequence: u64) {
        while let Some((oldest, groups)) = self.unacknowledged.front() {
            if *oldest > sequence {
                break;
            }
            if *oldest == sequence {
                for beat in groups {
                    self.known.insert(beat.group, *beat);
                }
            }
            self.unacknowledged.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{ClockBeat, GroupBeat, Heard, Heartbeat, Heartbeats, LocalState};
    use crate::consensus::{ClockSample, Timeouts};
    use crate::engine::Witnessed;
    use crate::kernel::Schema;
    use crate::types::{BootId, Epoch, Incarnation, Monotonic, Nanos, NoMarks, NodeId, Now, View, Wall};

    const A: NodeId = NodeId::new(1);
    const B: NodeId = NodeId::new(2);

    fn boot(incarnation: u64) -> BootId {
        BootId { incarnation: Incarnation::new(incarnation), nonce: 100 + incarnation }
    }

    fn known(incarnation: u64, flush: u64) -> Witnessed {
        Witnessed { boot: boot(incarnation), flush }
    }

    /// Creates a node in boot number `start`, with this record of its only peer.
    fn node(start: u64, peer: NodeId, recorded: Witnessed) -> Heartbeats {
        let mut heartbeats = Heartbeats::new(boot(start), [(peer, recorded)].into_iter());
        assert!(heartbeats.announce());
        heartbeats
    }

    fn beat_of(heartbeats: &mut Heartbeats, to: NodeId, flush: u64) -> Heartbeat {
        let own = LocalState { flush, full: false, schema: Schema::FIRST };
        heartbeats.beat(Now::default(), to, own, Vec::new().into_iter(), &mut NoMarks)
    }

    fn hear(heartbeats: &mut Heartbeats, from: NodeId, beat: &Heartbeat) -> Heard {
        heartbeats.hear((Monotonic::default(), Timeouts::default().trust()), from, beat, &mut NoMarks)
    }

    #[test]
    fn an_acknowledged_group_is_reported_again_in_a_new_epoch_or_on_request() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(3, A, known(7, 5));
        let (group, commit, head, released, complete_to) = Default::default();
        let mut reports = |a: &mut Heartbeats, epoch| {
            hear(a, B, &beat_of(&mut b, A, 40));
            let view = View::of(Epoch::new(epoch), 1);
            let state = GroupBeat { group, view, leads: false, commit, head, released, complete_to };
            let own = LocalState { flush: 5, full: false, schema: Schema::FIRST };
            let beat = a.beat(Now::default(), B, own, [state].into_iter(), &mut NoMarks);
            hear(&mut b, A, &beat);
            beat.groups.len()
        };
        assert_eq!([0, 0, 1, 1].map(|epoch| reports(&mut a, epoch)), [1, 0, 1, 0]);
        a.report_again(B, group);
        assert_eq!(reports(&mut a, 1), 1);
    }

    #[test]
    fn the_handshake_completes_once_the_boot_is_recorded() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(4, A, known(7, 5));
        let first = beat_of(&mut b, A, 50);
        assert_eq!(hear(&mut a, B, &first), Heard::First);
        assert_eq!(a.boot_to_record(B), None, "the peer has not acknowledged boot 3");
        assert_eq!(hear(&mut b, A, &beat_of(&mut a, B, 9)), Heard::First);
        let second = beat_of(&mut b, A, 50);
        assert_eq!(hear(&mut a, B, &second), Heard::SameBoot);
        assert_eq!(a.boot_to_record(B), Some(known(4, 50)));
        assert!(a.is_recording() && !b.is_boot_recorded_by(A));

        assert!(a.set_recorded(B, known(4, 50)) && !a.is_recording());
        hear(&mut b, A, &beat_of(&mut a, B, 9));
        assert!(b.is_boot_recorded_by(A));
    }

    #[test]
    fn an_acknowledgement_from_before_a_recorded_boot_verifies_no_later_boot() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(4, A, Witnessed::default());
        hear(&mut b, A, &beat_of(&mut a, B, 9));
        let acknowledges = beat_of(&mut b, A, 50);
        assert!(a.set_recorded(B, known(4, 50)));
        let other = Heartbeat { boot: BootId { nonce: 1, ..boot(5) }, ..acknowledges };
        hear(&mut a, B, &other);
        assert_eq!(a.boot_to_record(B), None, "the acknowledgement was for boot 3");
    }

    #[test]
    fn an_acknowledgement_from_before_a_reported_flush_does_not_verify_it() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(3, A, Witnessed::default());
        let mut again = node(4, A, Witnessed::default());
        hear(&mut again, A, &beat_of(&mut a, B, 9));
        hear(&mut a, B, &beat_of(&mut b, A, 200));
        hear(&mut a, B, &beat_of(&mut again, A, 60));
        assert_eq!(a.boot_to_record(B), None, "the acknowledgement was for flush 40");
        hear(&mut again, A, &beat_of(&mut a, B, 9));
        hear(&mut a, B, &beat_of(&mut again, A, 60));
        assert_eq!(a.boot_to_record(B), Some(known(4, 60)));
    }

    #[test]
    fn a_delayed_heartbeat_does_not_lower_the_recorded_flush() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(3, A, Witnessed::default());
        let late = beat_of(&mut b, A, 30);
        hear(&mut a, B, &late);
        assert_eq!(a.boot_to_record(B), Some(known(3, 40)));
        assert_eq!(beat_of(&mut a, B, 9).witnessed, known(3, 40));
    }

    #[test]
    fn a_peer_that_is_added_again_accepts_the_next_heartbeat() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(3, A, Witnessed::default());
        (0..5).for_each(|flush| {
            hear(&mut b, A, &beat_of(&mut a, B, flush));
        });
        a.retain_peers(|_| false);
        a.add_peer(B, known(3, 40));
        assert_eq!(hear(&mut b, A, &beat_of(&mut a, B, 9)), Heard::SameBoot);
    }

    #[test]
    fn a_reported_flush_is_remembered_after_the_peer_restarts() {
        let mut a = node(7, B, known(3, 40));
        let mut b = node(3, A, Witnessed::default());
        hear(&mut a, B, &beat_of(&mut b, A, 60));
        let mut again = node(4, A, Witnessed::default());
        assert_eq!(hear(&mut a, B, &beat_of(&mut again, A, 10)), Heard::Restarted);
        assert_eq!(beat_of(&mut a, B, 9).witnessed, known(3, 60), "the disk went that far");
    }

    #[test]
    fn a_clock_sample_has_the_round_trip_and_is_dropped_after_a_suspend() {
        let at = |ms: u64| Monotonic::from_nanos(1_000_000 * ms);
        let ms = Nanos::from_millis;
        let beat =
            |held| ClockBeat { sent: at(7), wall: Wall::from_nanos(5), returned: at(100), held: ms(held) };
        let sample = |round_trip| ClockSample { taken: at(160), wall: Wall::from_nanos(5), round_trip };
        assert_eq!(beat(50).sample(at(160)), Some(sample(ms(10))));
        assert_eq!(beat(60).sample(at(160)), Some(sample(ms(0))));
        assert_eq!(beat(61).sample(at(160)), None, "the hold time exceeds the round trip");
    }

    #[test]
    fn an_unannounced_boot_is_not_recorded() {
        let mut a = node(7, B, known(3, 40));
        let mut b = Heartbeats::new(boot(4), [(A, Witnessed::default())].into_iter());
        assert_eq!(hear(&mut a, B, &beat_of(&mut b, A, 50)), Heard::Unannounced);
        assert!(a.boot_to_record(B).is_none() && a.heard().is_empty());
    }
}
