//! One crash, chosen and not drawn, and its name: `MOMENT:WHO:LEFT`, such as `31:2:5`, `31:2-silent:5`, `40:all:0` or `40:all:rot2-17`.

use std::fmt;

use chronon_core::kernel::ChrApplication;

use crate::env::disk::{DiskImage, Leftovers};
use crate::time::MILLISECOND;
use crate::workload::Workload;
use crate::world::World;

/// A crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Crash {
    /// After so many steps of the world.
    pub moment: u64,
    /// Who dies.
    pub who: Who,
    /// What is left of their disks.
    pub left: Left,
}

/// What a crash leaves of the disks of those who die.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Left {
    /// Which of all that can be, of writes that no barrier covers.
    Disks(u64),
    /// What was durable, but for one part of one disk.
    Rot {
        /// The disk's place, from 0.
        place: usize,
        /// Which part, of all that can rot, from 0.
        point: usize,
    },
}

/// Who dies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Who {
    /// One node, by its place; what it said in its last step has left it, or not.
    Node {
        /// Its place, from 0.
        place: usize,
        /// Whether it has.
        said: bool,
    },
    /// All nodes that run.
    All,
}

/// The crashes of one run, in order.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Crashes(pub Vec<Crash>);

/// All that a crash can leave of the disks of those who die.
pub(super) struct Ways {
    /// Place, all disks, and the fingerprint of what is sure to be left.
    of: Vec<(usize, Leftovers, u128)>,
}

impl Ways {
    pub(super) fn new<A: ChrApplication, W: Workload<A>>(who: Who, world: &World<A, W>) -> Self {
        let places = match who {
            Who::Node { place, .. } => vec![place],
            Who::All => (0..world.config().nodes.len()).filter(|place| world.runs(*place)).collect(),
        };
        let of = |place| {
            let left = world.leftovers(place);
            let fingerprint = left.durable().fingerprint();
            (place, left, fingerprint)
        };
        Self { of: places.into_iter().map(of).collect() }
    }

    /// How many there are.
    pub(super) fn count(&self) -> u64 {
        self.of.iter().fold(1, |count, (_, left, _)| count.saturating_mul(left.count()))
    }

    /// Who dies.
    pub(super) fn places(&self) -> Vec<usize> {
        self.of.iter().map(|(place, ..)| *place).collect()
    }

    /// One of them, from 0: each disk with its place; and a number for all of these.
    pub(super) fn disks(&self, number: u64) -> (Vec<(usize, DiskImage)>, u128) {
        let (mut rest, mut sum) = (number, 0_u128);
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

/// They die and leave these disks.
pub(super) fn crash<A: ChrApplication, W: Workload<A>>(
    world: &mut World<A, W>,
    disks: Vec<(usize, DiskImage)>,
) {
    for (place, disk) in disks {
        world.crash_leaving(place, disk, DOWN_NS);
    }
}

impl Crash {
    /// It happens.
    pub(super) fn happen<A: ChrApplication, W: Workload<A>>(&self, world: &mut World<A, W>) {
        let ways = Ways::new(self.who, world);
        match self.left {
            Left::Disks(number) => crash(world, ways.disks(number).0),
            Left::Rot { place, point } => {
                crash(world, ways.disks(0).0);
                // A number beyond the last goes round, as that of disks does.
                let points = world.rot_points(place);
                world.rot_at(place, &points[point % points.len()]);
            }
        }
    }
}

impl Crashes {
    /// One more.
    pub(super) fn and(&self, crash: Crash) -> Self {
        Self(self.0.iter().copied().chain([crash]).collect())
    }

    /// The places of the nodes that they name, from 0.
    pub fn places(&self) -> impl Iterator<Item = usize> {
        self.0.iter().flat_map(|crash| {
            let who = if let Who::Node { place, .. } = crash.who { Some(place) } else { None };
            let rots = if let Left::Rot { place, .. } = crash.left { Some(place) } else { None };
            who.into_iter().chain(rots)
        })
    }

    /// Reads what [`fmt::Display`] shows.
    ///
    /// # Errors
    /// What was found and what is allowed.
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
                "`{text}` is not a crash: MOMENT:WHO:LEFT, such as 31:2:5, 31:2{SILENT}:5, 40:all:0 or 40:all:{ROT}2-17"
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

/// What the node said last never left it.
const SILENT: &str = "-silent";
/// A part of the disk of the node that follows has rotted.
const ROT: &str = "rot";
/// How long who died is away.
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
