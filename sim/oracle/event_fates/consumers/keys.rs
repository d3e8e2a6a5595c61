//! Checks the order of each key's deliveries in an ordered consumer group (`KeyOrder`).

use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::DeliveryState;

use super::is_in_progress;
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

/// Checks that each ordering key has at most one delivery in progress, with no earlier event
/// waiting. `keys` is sorted by key, then by ready sequence.
pub(in crate::oracle::event_fates) fn check_keys(
    group: &str,
    keys: &SortedMap<(u64, u64), &DeliveryState>,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let mut waiting: SortedMap<u64, u64> = SortedMap::new();
    for ((key, seq), state) in keys {
        compared.key_order += 1;
        if is_in_progress(state)
            && let Some(earlier) = waiting.get(key)
        {
            let what = format!(
                "expected event {earlier} to be finished first in consumer group \
                 {group}, but the later event {seq} of its key is already being delivered (state {state:?})"
            );
            return Err(Broken::new("KeyOrder", what));
        }
        if is_in_progress(state) || **state == DeliveryState::Buffered {
            waiting.insert(*key, *seq);
        }
    }
    Ok(())
}
