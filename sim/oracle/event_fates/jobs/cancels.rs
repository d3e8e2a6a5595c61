//! Follows the cancels of events in any unfinished state. `steps/jobs` checks which ready events they may take.

use chronon_db::events::{CancelledEvent, CancelledStage, EventPlace, EventsCommand};
use chronon_db::model::PartitionName;

use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::fate::EventFate;
use crate::oracle::event_fates::model::Model;
use crate::oracle::event_fates::topic::nanos;

impl Model {
    pub(super) fn cancelled(
        &mut self,
        name: &PartitionName,
        command: &EventsCommand,
        events: &[CancelledEvent],
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let now = self.at().now;
        let topic = self.topics.entry(name.clone()).or_default();
        let history = self.histories.entry(name.clone()).or_default();
        let named: Vec<u64> = match command {
            EventsCommand::CancelUnfinished { event, .. } => {
                history.acceptances(event).map(|(offset, _)| offset).collect()
            }
            EventsCommand::CancelAt { places, .. } => {
                let offset_at = |place: &EventPlace| match *place {
                    EventPlace::Scheduled { due_ms, offset } => {
                        (topic.order.due_of(offset) == Some(nanos(due_ms))).then_some(offset)
                    }
                    EventPlace::Ready(seq) => topic.ready.get(&seq).copied(),
                };
                places.iter().filter_map(offset_at).collect()
            }
            _ => unreachable!("only these commands cancel"),
        };
        for &CancelledEvent { offset, stage } in events {
            compared.cancel_wins += 1;
            let seq = topic.seqs.get(&offset).copied();
            let is_scheduled = topic.order.due_of(offset).is_some();
            let is_live = if stage == CancelledStage::Scheduled { is_scheduled } else { seq.is_some() };
            if !named.contains(&offset) || !is_live || topic.jobs.revoked.contains(&offset) {
                let what = format!(
                    "expected {command:?} to cancel only its own events, once, but it took event {offset} as {stage:?}"
                );
                return Err(Broken::new("OwnerOnly", what));
            }
            history.cancel(offset);
            self.plans.cancelled(name, offset);
            compared.fate(EventFate::Cancelled);
            let Some(seq) = seq else {
                topic.cancel(offset, now);
                continue;
            };
            topic.jobs.revoked.insert(offset);
            topic.records.remove(&offset);
            topic.groups.values_mut().for_each(|group| group.cancelled(seq));
        }
        match named.iter().find(|offset| topic.order.due_of(**offset).is_some()) {
            Some(offset) => {
                let what =
                    format!("expected {command:?} to cancel event {offset}, but it is still scheduled");
                Err(Broken::new("CancelWins", what))
            }
            None => Ok(()),
        }
    }
}
