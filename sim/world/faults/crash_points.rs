//! Hooks for the exhaustive crash search: detecting disk activity, crashing a node with a chosen
//! disk image, and fingerprinting the world.

use std::hash::{DefaultHasher, Hash, Hasher};

use chronon_core::codec;
use chronon_core::collections::sorted::Order as _;
use chronon_core::kernel::ChrApplication;

use crate::env::disk::{DiskImage, Leftovers};
use crate::workload::Workload;
use crate::world::Stage;
use crate::world::{Item, Packet, World};

/// A marker taken before a step, used to find out what the step did.
#[derive(Clone, Debug)]
pub struct Before {
    /// The number of submitted and of in-flight operations of each disk.
    disks: Vec<(u64, usize)>,
    /// Number of events scheduled so far.
    put: u64,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Returns a marker for the current moment.
    pub fn before(&self) -> Before {
        let disks = self.machines.iter().map(|machine| (machine.disk.submitted(), machine.disk.in_flight()));
        Before { disks: disks.collect(), put: self.agenda.put_so_far() }
    }

    /// Returns the indexes of the running nodes whose disks received or completed an operation
    /// since `before`.
    pub fn disks_moved(&self, before: &Before) -> Vec<usize> {
        let moved = |place: &usize| {
            let machine = &self.machines[*place];
            let now = (machine.disk.submitted(), machine.disk.in_flight());
            machine.process.is_some() && now != before.disks[*place]
        };
        (0..self.machines.len()).filter(moved).collect()
    }

    /// Returns true while the run is in its fault phase.
    pub fn is_before_healing(&self) -> bool {
        self.stage == Stage::Faults
    }

    /// Returns every disk image that a crash of the node at index `place` can leave.
    pub fn leftovers(&self, place: usize) -> Leftovers {
        self.machines[place].disk.leftovers()
    }

    /// Returns true if the node at index `place` has a running process.
    pub fn runs(&self, place: usize) -> bool {
        self.machines[place].process.is_some()
    }

    /// Crashes the node at index `place` and leaves `disk` as its disk's contents.
    pub fn crash_leaving(&mut self, place: usize, disk: DiskImage, down_ns: u64) {
        self.machines[place].leaves = Some(disk);
        self.crash(place, down_ns);
    }

    /// Returns true if the node at index `place` has sent a message or reply since `before`.
    pub fn has_spoken(&self, place: usize, before: &Before) -> bool {
        self.agenda.items_since(before.put).any(|item| is_sent_by(place, item))
    }

    /// Drops the messages and replies that the node at index `place` has sent since `before`.
    pub fn unsay(&mut self, place: usize, before: &Before) {
        self.agenda.retain(before.put, |item| !is_sent_by(place, item));
    }

    /// Hashes the state of the node at index `place` together with the unordered states of the
    /// others, so that symmetric situations hash alike.
    pub fn standing(&self, place: usize) -> u64 {
        let of = |place: usize| {
            let mut hasher = DefaultHasher::new();
            let machine = &self.machines[place];
            machine.disk.hash_volatile(false, &mut hasher);
            machine.process.as_ref().map(|process| format!("{:?}", process.status)).hash(&mut hasher);
            hasher.finish()
        };
        let mut others: Vec<u64> = (0..self.machines.len()).filter(|other| *other != place).map(of).collect();
        others.order();
        let mut hasher = DefaultHasher::new();
        (of(place), others).hash(&mut hasher);
        self.sessions.iter().for_each(|session| session.standing().hash(&mut hasher));
        hasher.finish()
    }

    /// Hashes the world without the nodes at the indexes `dead`. Covers disks, replica statuses,
    /// messages in flight and client state, but not the time.
    pub fn fingerprint_without(&self, dead: &[usize]) -> u128 {
        let mut sum: u128 = 0;
        let mut hasher = DefaultHasher::new();
        for (place, machine) in self.machines.iter().enumerate().filter(|(place, _)| !dead.contains(place)) {
            sum = sum.wrapping_add(machine.disk.durable().fingerprint().rotate_left(place as u32));
            place.hash(&mut hasher);
            if let Some(process) = &machine.process {
                format!("{:?}", process.status).hash(&mut hasher);
                machine.disk.hash_volatile(true, &mut hasher);
            }
        }
        for session in &self.sessions {
            session.standing().hash(&mut hasher);
        }
        // Sum the hashes, so that the order of arrival does not matter.
        let on_their_way = self.agenda.items().filter_map(|item| {
            let mut hasher = DefaultHasher::new();
            match item {
                Item::Message { from, to, packet: Packet::Value(message) } => {
                    (from, to, codec::encode(&**message)).hash(&mut hasher);
                }
                Item::Message { from, to, packet: Packet::Bytes(bytes) } => {
                    (from, to, bytes).hash(&mut hasher)
                }
                Item::Reply { from, session, reply } => (from, session, reply.to_string()).hash(&mut hasher),
                Item::Request { session, to, .. } => (session, to).hash(&mut hasher),
                _ => return None,
            }
            Some(hasher.finish())
        });
        on_their_way.fold(0_u64, u64::wrapping_add).hash(&mut hasher);
        let rest = hasher.finish();
        rest.hash(&mut hasher);
        sum.wrapping_add(u128::from(rest) << 64 | u128::from(hasher.finish()))
    }
}

fn is_sent_by(place: usize, item: &Item) -> bool {
    matches!(item, Item::Message { from, .. } | Item::Reply { from, .. } if *from == place)
}
