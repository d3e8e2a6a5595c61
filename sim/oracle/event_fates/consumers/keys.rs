//! Checks the order of each key's deliveries in an ordered consumer group (`KeyOrder`).

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::DeliveryState;

use super::{Consumers, is_in_progress};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

/// Checks that each ordering key has at most one delivery in progress, with no earlier event
/// waiting. `keys` is sorted by key, then by ready sequence.
///
/// A restored transaction takes the event that it has acknowledged in the backup's cluster, also if an earlier one waits.
pub(in crate::oracle::event_fates) fn check_keys(
    (group, model): (&str, &Consumers),
    keys: &SortedMap<(u64, u64), &DeliveryState>,
    compared: &mut Compared,
) -> Result<(), Broken> {
    let mut waiting: SortedMap<u64, (u64, &DeliveryState)> = SortedMap::new();
    for ((key, seq), state) in keys {
        compared.key_order += 1;
        if is_in_progress(state)
            && let Some((earlier, earlier_state)) = waiting.get(key)
            && (is_in_progress(earlier_state) || !model.was_reserved(*seq))
        {
            let what = format!(
                "expected event {earlier} to be finished first in consumer group \
                 {group}, but the later event {seq} of its key is already being delivered (state {state:?})"
            );
            return Err(Broken::new("KeyOrder", what));
        }
        if is_in_progress(state) {
            waiting.insert(*key, (*seq, state));
        } else if **state == DeliveryState::Buffered {
            waiting.entry(*key).or_insert((*seq, state));
        }
    }
    Ok(())
}
