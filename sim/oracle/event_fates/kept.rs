//! Checks the listing of a topic's retained events (`KeptInOrder`), and the records in it.

use chronon_core::types::Timestamp;
use chronon_db::events::{DeliveryState, EventState, EventView, EventsView, KeptFrom, PartitionView};

use super::Compared;
use super::broken::Broken;
use super::times::Times;
use super::topic::Topic;

impl Topic {
    /// Checks the deliveries of the records without a message id, which no lookup finds. `list` returns
    /// the retained events of a consumer group.
    pub(super) fn audit_records(
        &mut self,
        list: impl Fn(&str) -> EventsView,
        partition: &PartitionView,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        if self.records.is_empty() || partition.groups.is_empty() {
            return Ok(());
        }
        let mut listings = Vec::new();
        let mut listed_below = u64::MAX;
        for group in &partition.groups {
            let EventsView::Kept { rows, is_end, .. } = list(&group.name) else { continue };
            if !is_end {
                listed_below = rows.last().map_or(0, |row| row.seq);
            }
            listings.push((&group.name, rows));
        }
        for (offset, mut known) in std::mem::take(&mut self.records) {
            if let Some(seq) = self.seqs.get(&offset).copied().filter(|seq| *seq < listed_below) {
                let states = listings.iter().filter_map(|(group, rows)| {
                    let index = rows.binary_search_by_key(&seq, |row| row.seq).ok()?;
                    Some(((*group).clone(), rows[index].delivery.clone()?))
                });
                let deliveries: Vec<(String, DeliveryState)> = states.collect();
                if deliveries.is_empty() {
                    // `RetentionHolds` checks its removal.
                    continue;
                }
                let has_expired = matches!(known.state, Some(EventState::Expired { .. }))
                    || deliveries.iter().any(|(_, state)| *state == DeliveryState::Expired);
                let state = if has_expired { EventState::Expired { seq } } else { EventState::Ready { seq } };
                let accepted_at = Timestamp::from_nanos(known.accepted_at);
                let view = EventView { offset, accepted_at, state, open: None, deliveries };
                self.judge(&offset, &mut known, &view, times, compared)?;
            }
            self.records.insert(offset, known);
        }
        Ok(())
    }

    /// Checks that the retained events are listed in ready order, and that lookups by time and by
    /// position agree.
    pub(super) fn audit_kept(
        &mut self,
        ask: impl Fn(KeptFrom) -> EventsView,
        partition: &PartitionView,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let broken = |what| Err(Broken::new("KeptInOrder", what));
        let EventsView::Kept { rows, .. } = ask(KeptFrom::Seq(0)) else {
            return broken("expected a list of retained events, but the query returned none".to_owned());
        };
        compared.kept += 1;
        for row in &rows {
            self.note_ready(row.seq, row.offset, compared)?;
            let due = self.due.get(&row.offset).copied().unwrap_or(u64::MAX);
            let stored = self.carried.get(&row.seq).or_else(|| self.stored.get(&row.offset));
            if stored != Some(&row.stored) {
                return broken(format!(
                    "expected retained event {} at log position {stored:?}, but it is listed at {:?}",
                    row.offset, row.stored
                ));
            }
            if row.at.as_nanos() < due {
                return broken(format!(
                    "expected event {} to wait until its due time {due}, but it is listed as ready since {}",
                    row.offset, row.at
                ));
            }
        }
        if let Some(pair) = rows.windows(2).find(|pair| pair[0].seq >= pair[1].seq || pair[0].at > pair[1].at)
        {
            return broken(format!(
                "expected retained events in the order in which they became ready, but position {} \
                 (ready at {}) is listed before position {} (ready at {})",
                pair[0].seq, pair[0].at, pair[1].seq, pair[1].at
            ));
        }
        if rows.first().is_some_and(|row| row.seq != partition.first_seq) {
            return broken(format!(
                "expected the oldest retained event at the reported position {}, but the list starts at \
                 position {}",
                partition.first_seq, rows[0].seq
            ));
        }
        let Some(middle) = rows.get(rows.len() / 2) else { return Ok(()) };
        let EventsView::Kept { rows: found, .. } = ask(KeptFrom::Time(middle.at)) else {
            return broken(
                "expected a list of the events retained since a given time, but the query returned none"
                    .to_owned(),
            );
        };
        let since = rows.iter().find(|row| row.at >= middle.at);
        if found.first() != since {
            return broken(format!(
                "expected the events retained since time {} to start at position {:?}, but they start at \
                 position {:?}",
                middle.at,
                since.map(|row| row.seq),
                found.first().map(|row| row.seq)
            ));
        }
        Ok(())
    }
}
