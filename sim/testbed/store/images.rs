//! Lists the disk images that one crash can leave, each as the losses that produce it.

use crate::files::event::Damage;
use crate::files::fault::Loss;
use crate::random::{Purpose, Randomness};

/// Returns the number of images. Some of them may be equal.
pub(super) fn count(damage: &Damage) -> u64 {
    damage.chains.iter().fold(1, |count: u64, chain| count.saturating_mul(chain.len() as u64 + 1))
}

/// Returns the image with this number. Image 0 loses nothing.
pub(super) fn numbered(damage: &Damage, number: u64) -> Vec<Loss> {
    let mut rest = number;
    let mut lost = Vec::new();
    for chain in &damage.chains {
        let ways = chain.len() as u64 + 1;
        lost.extend(chain.iter().rev().take((rest % ways) as usize));
        rest /= ways;
    }
    lost.sort_unstable();
    Loss::of_numbers(&lost)
}

/// Returns one of an endless sample of images. It starts with the losses of nothing and of whole
/// classes. Then it takes turns to lose one call alone, to keep that call alone, and to choose at random.
pub(super) fn sampled(damage: &Damage, seed: u64, number: u64) -> Vec<Loss> {
    let Some(index) = (number as usize).checked_sub(1) else { return Vec::new() };
    let Some(turn) = index.checked_sub(Loss::PLAIN.len()) else { return vec![Loss::PLAIN[index].clone()] };
    // The last writes before a sync tend to be the commit record.
    let group = damage.groups.iter().nth_back(turn / 3);
    let mut draw = Randomness::new(seed, 0).draw(Purpose::DiskCrash, number, &[]);
    let percent = *draw.pick(&[5, 50, 90]);
    let mut lost = Vec::new();
    for change in 1..=damage.fates.len() {
        let is_lost = match (group, turn % 3) {
            (Some(group), 0) => group.numbers.contains(&change),
            (Some(group), 1) => !group.numbers.contains(&change),
            _ => draw.below(100) < percent,
        };
        if is_lost {
            lost.push(change);
        }
    }
    Loss::of_numbers(&lost)
}
