//! One explicitly chosen crash, and its text form `STEP:NODE:DISK_STATE`.
//!
//! Examples: `31:2:5`, `31:2-silent:5`, `40:all:0`, `40:all:rot2-17`.

use std::fmt;

use chronon_core::kernel::ChrApplication;

use crate::env::disk::{DiskImage, Leftovers};
use crate::time::MILLISECOND;
use crate::workload::Workload;
use crate::world::World;

/// A crash at a chosen step, with a chosen disk state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Crash {
    /// The number of world steps before the crash.
    pub moment: u64,
    /// The nodes that crash.
    pub who: Who,
    /// The state of their disks afterwards.
    pub left: Left,
}

/// The disk state after a crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Left {
    /// The index among all possible outcomes of the writes that no fsync barrier covers.
    Disks(u64),
    /// Exactly the durable data, with one part of one disk corrupted.
    Rot {
        /// The index of the disk's node, from 0.
        place: usize,
        /// The index among the disk's corruption points, from 0.
        point: usize,
    },
}

/// The nodes that a crash affects.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Who {
    /// One node.
    Node {
        /// The index of the node, from 0.
        place: usize,
        /// True if the output of its last step left the node before the crash.
        said: bool,
    },
    /// All running nodes.
    All,
}

/// The crashes of one run, in order.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Crashes(pub Vec<Crash>);

/// All disk states that a crash of some nodes can leave.
pub(super) struct DiskOutcomes {
    /// For each node: its index, its possible disk states, and the fingerprint of its durable data.
    of: Vec<(usize, Leftovers, u128)>,
}

impl DiskOutcomes {
    pub(super) fn new<A: ChrApplication, W: Workload<A>>(who: Who, world: &World<A, W>) -> Self {
        let places = match who {
            Who::Node { place, .. } => vec![place],
            Who::All => (0..world.run_config().nodes.len()).filter(|place| world.runs(*place)).collect(),
        };
        let of = |place| {
            let left = world.leftovers(place);
            let fingerprint = left.durable().fingerprint();
            (place, left, fingerprint)
        };
        Self { of: places.into_iter().map(of).collect() }
    }

    /// Returns the number of combinations.
    pub(super) fn count(&self) -> u64 {
        self.of.iter().fold(1, |count, (_, left, _)| count.saturating_mul(left.count()))
    }

    /// Returns the indexes of the crashing nodes.
    pub(super) fn places(&self) -> Vec<usize> {
        self.of.iter().map(|(place, ..)| *place).collect()
    }

    /// Returns combination `number`, from 0: each node's index and disk, and one fingerprint of
    /// them all.
    pub(super) fn disks(&self, number: u64) -> (Vec<(usize, DiskImage)>, u128) {
        let mut rest = number;
        let mut sum = 0_u128;
        let mut disk = |(place, left, durable): &(usize, Leftovers, u128)| {
            let disk = left.disk(rest % left.count());
            rest /= left.count();
            let fingerprint = disk.fingerprint_beside(left.durable(), *durable);
            sum = sum.wrapping_add(fingerprint.rotate_left(*place as u32));
            (*place, disk)
        };
        (self.of.iter().map(&mut disk).collect(), sum)
    }
}

/// Crashes the given nodes and leaves them these disks.
pub(super) fn crash<A: ChrApplication, W: Workload<A>>(
    world: &mut World<A, W>,
    disks: Vec<(usize, DiskImage)>,
) {
    for (place, disk) in disks {
        world.crash_leaving(place, disk, DOWN_NS);
    }
}

impl Crash {
    /// Applies the crash to `world`.
    pub(super) fn apply<A: ChrApplication, W: Workload<A>>(&self, world: &mut World<A, W>) {
        let ways = DiskOutcomes::new(self.who, world);
        match self.left {
            Left::Disks(number) => crash(world, ways.disks(number).0),
            Left::Rot { place, point } => {
                crash(world, ways.disks(0).0);
                // An index out of range wraps around, like the index of a disk state.
                let points = world.rot_points(place);
                world.rot_at(place, &points[point % points.len()]);
            }
        }
    }
}

impl Crashes {
    /// Returns these crashes followed by `crash`.
    pub(super) fn and(&self, crash: Crash) -> Self {
        Self(self.0.iter().copied().chain([crash]).collect())
    }

    /// Returns the indexes, from 0, of all nodes that the crashes name.
    pub fn places(&self) -> impl Iterator<Item = usize> {
        self.0.iter().flat_map(|crash| {
            let who = if let Who::Node { place, .. } = crash.who { Some(place) } else { None };
            let rots = if let Left::Rot { place, .. } = crash.left { Some(place) } else { None };
            who.into_iter().chain(rots)
        })
    }

    /// Parses the output of [`fmt::Display`].
    ///
    /// # Errors
    /// A message with the invalid text and the expected form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let one = |text: &str| {
            let mut parts = text.split(':');
            let moment = parts.next()?.parse().ok()?;
            let who = match parts.next()? {
                "all" => Who::All,
                node => {
                    let (node, said) = node.strip_suffix(SILENT).map_or((node, true), |node| (node, false));
                    Who::Node { place: node.parse::<usize>().ok()?.checked_sub(1)?, said }
                }
            };
            let left = match parts.next()? {
                rot if rot.starts_with(ROT) => {
                    let (place, point) = rot.strip_prefix(ROT)?.split_once('-')?;
                    let place = place.parse::<usize>().ok()?.checked_sub(1)?;
                    Left::Rot { place, point: point.parse().ok()? }
                }
                number => Left::Disks(number.parse().ok()?),
            };
            parts.next().is_none().then_some(Crash { moment, who, left })
        };
        let refused = |text: &str| {
            format!(
                "`{text}` is not a crash: expected STEP:NODE:DISK_STATE, such as 31:2:5, 31:2{SILENT}:5, 40:all:0 or 40:all:{ROT}2-17"
            )
        };
        text.split(',').map(|text| one(text).ok_or_else(|| refused(text))).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { moment, who, left } = self;
        match who {
            Who::All => write!(f, "{moment}:all:{left}"),
            Who::Node { place, said } => {
                write!(f, "{moment}:{}{}:{left}", place + 1, if *said { "" } else { SILENT })
            }
        }
    }
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disks(number) => number.fmt(f),
            Self::Rot { place, point } => write!(f, "{ROT}{}-{point}", place + 1),
        }
    }
}

impl fmt::Display for Crashes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let crashes: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&crashes.join(","))
    }
}

/// The suffix for a node whose last output was never sent.
const SILENT: &str = "-silent";
/// The prefix for a corrupted disk. The node's number follows.
const ROT: &str = "rot";
/// The time for which a crashed node stays down.
const DOWN_NS: u64 = MILLISECOND;

#[cfg(test)]
mod tests {
    use super::{Crash, Crashes, Left, Who};

    #[test]
    fn crashes_are_read_as_they_are_shown() {
        let crash = |moment, who, left| Crash { moment, who, left };
        let crashes = Crashes(vec![
            crash(31, Who::Node { place: 1, said: true }, Left::Disks(5)),
            crash(32, Who::Node { place: 0, said: false }, Left::Disks(0)),
            crash(40, Who::All, Left::Rot { place: 1, point: 17 }),
        ]);
        let text = "31:2:5,32:1-silent:0,40:all:rot2-17";
        assert_eq!(crashes.to_string(), text);
        assert_eq!(crashes.places().collect::<Vec<_>>(), [1, 0, 1]);
        assert_eq!(Crashes::parse(text), Ok(crashes));
        for wrong in ["31:2", "31:0:5", "31:2:rot", "31:2:rot0-1", "31:2:5:6"] {
            assert!(Crashes::parse(wrong).is_err_and(|error| error.contains(wrong)), "{wrong}");
        }
    }
}
