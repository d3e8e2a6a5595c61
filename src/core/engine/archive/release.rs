//! Early deletion of archive chunks for applications that retain only the entries they refer to.
//!
//! * A chunk is dropped only if it ends below every op that the applied state refers to, and below
//!   every op that is not applied yet. The newest chunk stays, because the manifest links to it.
//! * A reader gets a position from the state and reads the payload afterwards. For that reader, a
//!   few unreferenced chunks stay for [`GRACE`].
//! * After a restart only the newest chunk's end is known. The other ends are read from chunk
//!   heads.
//!
//! See docs/internals/storage.md.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::length::{Lengths, Overlong};
use super::{ArchiveMeta, ArchiveStore};
use crate::engine::disk::{DiskOpId, DiskOut};
use crate::types::{Monotonic, Nanos, Op, u64_of, usize_of};

/// An unreferenced chunk stays for this long.
const GRACE: Nanos = Nanos::from_secs(5);
/// The references are sampled this often.
const SAMPLE_EVERY: Nanos = Nanos::from_secs(1);
/// An archive is offered for compaction at about this many points.
const CUTS: u64 = 16;

/// The release state of one archive.
#[derive(Clone, Debug, Default)]
pub(super) struct Release {
    /// The first needed op at recent times, oldest first. One sample at most is older than
    /// [`GRACE`].
    samples: VecDeque<(Monotonic, Op)>,
    /// Consecutive head reads that failed. Each failure moves the search to another chunk.
    pub failed_reads: u64,
}

/// The chunks of an archive around the first needed op, as far as their ends are known.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Boundary {
    /// All chunks below this one can go.
    first: u64,
    /// This chunk has to stay. The boundary is exact once it equals `first`.
    kept: u64,
}

impl ArchiveStore {
    /// Returns the chunk with which the archive should begin, given that the application needs the
    /// log from `needed` on and that `spare` unreferenced chunks may stay.
    pub(in crate::engine) fn first_to_keep(
        &mut self,
        now: Monotonic,
        meta: &ArchiveMeta,
        needed: Op,
        spare: u64,
    ) -> u64 {
        self.lengths.learn(meta.group, &[meta.newest]);
        let earlier = self.releases.entry(meta.group).or_default().needed_before_grace(now, needed);
        let first = |needed| boundary(&self.lengths, meta, needed).first;
        first(earlier.min(needed)).max(first(needed).saturating_sub(spare))
    }

    /// Reads the next head that reveals an unknown chunk end: first around `needed`, then at the
    /// compaction points.
    pub(in crate::engine) fn look_for_boundary(
        &mut self,
        meta: &ArchiveMeta,
        needed: Op,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let failed = self.releases.get(&meta.group).map_or(0, |release| release.failed_reads);
        let Boundary { first, kept } = boundary(&self.lengths, meta, needed);
        let number = if first < kept {
            // Heads link to earlier chunks as in a Fenwick tree, so the search is logarithmic.
            Some(kept - failed % (kept - first + 1))
        } else {
            let is_unknown = |number: &u64| self.lengths.end(meta.group, *number).is_none();
            let unknown: Vec<u64> = cut_numbers(first, meta.newest.number).filter(is_unknown).collect();
            failed.checked_rem(u64_of(unknown.len())).map(|index| unknown[usize_of(index)])
        };
        if let Some(number) = number {
            self.read_ends(meta.group, number, ids, out);
        }
    }

    /// Lists the archive's prefixes that are retained only because of references, shortest first.
    pub(in crate::engine) fn cuts(&self, meta: &ArchiveMeta, needed: Op) -> Vec<Overlong> {
        let first = boundary(&self.lengths, meta, needed).kept;
        let cut = |number| {
            Some(Overlong { below: self.lengths.end(meta.group, number)?.next(), chunks: number + 1 - first })
        };
        cut_numbers(first, meta.newest.number).filter_map(cut).collect()
    }
}

impl Release {
    /// Samples `needed`, and returns its value of at least [`GRACE`] ago.
    fn needed_before_grace(&mut self, now: Monotonic, needed: Op) -> Op {
        if self.samples.back().is_none_or(|(at, _)| now.since(*at) >= SAMPLE_EVERY) {
            self.samples.push_back((now, needed));
        }
        let is_old = |(at, _): &&(Monotonic, Op)| now.since(*at) >= GRACE;
        while self.samples.get(1).filter(is_old).is_some() {
            self.samples.pop_front();
        }
        self.samples.front().filter(is_old).map_or(Op::GENESIS, |(_, needed)| *needed)
    }
}

fn boundary(lengths: &Lengths, meta: &ArchiveMeta, needed: Op) -> Boundary {
    let newest = meta.newest.number;
    let mut first = meta.first;
    for (number, end) in lengths.known_ends(meta) {
        if end >= needed {
            return Boundary { first, kept: number };
        }
        first = newest.min(number + 1);
    }
    Boundary { first, kept: newest }
}

/// Returns evenly spaced chunk numbers from `first` to the one before `newest`. Multiples of a
/// power of two stay the same as the archive advances, so their ends are read only once.
fn cut_numbers(first: u64, newest: u64) -> impl Iterator<Item = u64> {
    let step = (newest - first).div_ceil(CUTS).next_power_of_two();
    let inner = (first.next_multiple_of(step)..newest - 1).step_by(usize_of(step));
    inner.chain((first < newest).then(|| newest - 1))
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{Release, cut_numbers};
    use crate::types::{Monotonic, Op};

    #[test]
    fn the_grace_period_delays_the_first_needed_op() {
        let mut release = Release::default();
        for tenth in 0..200 {
            let now = Monotonic::from_nanos(tenth * 100_000_000);
            let expected = if tenth < 50 { 0 } else { 1 + (tenth - 50) / 10 * 10 };
            assert_eq!(release.needed_before_grace(now, Op::new(1 + tenth)), Op::new(expected));
            assert!(release.samples.len() <= 6);
        }
    }

    #[test]
    fn cuts_are_few_and_never_include_the_newest_chunk() {
        for (first, newest) in (1..40).flat_map(|first| (first..300).map(move |newest| (first, newest))) {
            let cuts: Vec<u64> = cut_numbers(first, newest).collect();
            assert!(cuts.len() <= 17 && cuts.is_sorted_by(|a, b| a < b), "{cuts:?}");
            assert!(cuts.iter().all(|number| (first..newest).contains(number)), "{cuts:?}");
            assert_eq!(cuts.last().copied(), (first < newest).then(|| newest - 1));
        }
    }
}
