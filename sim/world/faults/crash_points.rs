//! What whoever looks at every crash there can be needs of a world: when disks go on, a crash that leaves what it is told to,
//! and a number for how the world stands.

use std::hash::{DefaultHasher, Hash, Hasher};

use chronon_core::codec;
use chronon_core::kernel::ChrApplication;

use crate::env::disk::{DiskImage, Leftovers};
use crate::workload::Workload;
use crate::world::settle::Stage;
use crate::world::{Item, Packet, World};

/// A moment just before a step, to tell what came of it.
#[derive(Clone, Debug)]
pub struct Before {
    /// Of each disk: operations submitted so far, and those in flight.
    disks: Vec<(u64, usize)>,
    /// Things put on the agenda so far.
    put: u64,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// The present moment.
    pub fn before(&self) -> Before {
        let disks = self.machines.iter().map(|machine| (machine.disk.submitted(), machine.disk.in_flight()));
        Before { disks: disks.collect(), put: self.agenda.put_so_far() }
    }

    /// The nodes, by place, that run and whose disks took or completed something since.
    pub fn disks_moved(&self, before: &Before) -> Vec<usize> {
        let moved = |place: &usize| {
            let machine = &self.machines[*place];
            let now = (machine.disk.submitted(), machine.disk.in_flight());
            machine.process.is_some() && now != before.disks[*place]
        };
        (0..self.machines.len()).filter(moved).collect()
    }

    /// Whether faults may still happen.
    pub fn is_before_healing(&self) -> bool {
        self.stage == Stage::Faults
    }

    /// Everything that a crash of the node at `place` can leave of its disk.
    pub fn leftovers(&self, place: usize) -> Leftovers {
        self.machines[place].disk.leftovers()
    }

    /// Whether a process runs on the machine at `place`.
    pub fn runs(&self, place: usize) -> bool {
        self.machines[place].process.is_some()
    }

    /// The node at `place` dies and leaves this disk.
    pub fn crash_leaving(&mut self, place: usize, disk: DiskImage, down_ns: u64) {
        self.machines[place].leaves = Some(disk);
        self.crash(place, down_ns);
    }

    /// Whether the node at `place` has said anything since.
    pub fn has_spoken(&self, place: usize, before: &Before) -> bool {
        self.agenda.items_since(before.put).any(|item| is_said_by(place, item))
    }

    /// What the node at `place` has said since never leaves it.
    pub fn unsay(&mut self, place: usize, before: &Before) {
        self.agenda.retain(before.put, |item| !is_said_by(place, item));
    }

    /// How the node at `place` stands among the others, whichever of them it is.
    pub fn standing(&self, place: usize) -> u64 {
        let of = |place: usize| {
            let mut hasher = DefaultHasher::new();
            let machine = &self.machines[place];
            machine.disk.hash_volatile(false, &mut hasher);
            machine.process.as_ref().map(|process| format!("{:?}", process.status)).hash(&mut hasher);
            hasher.finish()
        };
        let mut others: Vec<u64> = (0..self.machines.len()).filter(|other| *other != place).map(of).collect();
        others.sort_unstable();
        let mut hasher = DefaultHasher::new();
        (of(place), others).hash(&mut hasher);
        self.sessions.iter().for_each(|session| session.standing().hash(&mut hasher));
        hasher.finish()
    }

    /// How the world stands without the nodes at `dead`, but for the time: what disks hold, what replicas show, what is on its
    /// way, and what clients know.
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
        // Whatever the order in which they will come.
        let on_their_way = self.agenda.items().filter_map(|item| {
            let mut hasher = DefaultHasher::new();
            match item {
                Item::Message { from, to, packet: Packet::Value(message) } => {
                    (from, to, codec::encode(&**message)).hash(&mut hasher);
                }
                Item::Message { from, to, packet: Packet::Bytes(_, bytes) } => {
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

fn is_said_by(place: usize, item: &Item) -> bool {
    matches!(item, Item::Message { from, .. } | Item::Reply { from, .. } if *from == place)
}
