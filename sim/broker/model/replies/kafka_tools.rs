//! The replies to Kafka's administrative tools: settings, single offsets, transactions and producers.

use chronon_broker::api::{
    ClaimRecords, ClaimedRecords, ConfigureKafka, DeleteOffsets, DescribeProducers, ListKafkaTransactions,
    LogError, Verdict,
};
use chronon_broker::records::Records;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, KafkaSettings, KafkaTransaction};
use chronon_db::events::{EventsQuery, EventsView, LogId, ProducerView};

use super::super::logs::number_of;
use super::super::rights::Viewer;
use super::Judge;
use super::logs::has_bad_setting;
use crate::time::{MILLISECOND, SECOND};

impl Judge<'_> {
    pub(super) fn delete_offsets(&mut self, call: &DeleteOffsets, verdict: &Verdict<Vec<Verdict<()>>>) {
        let versions = self.window.kafka_groups(&call.group);
        let deleted =
            call.partitions.iter().zip(verdict.iter().flatten()).filter(|(_, result)| result.is_ok());
        for (partition, _) in deleted {
            let offsets = Vec::from_iter(versions.iter().map(|group| group.as_ref()?.offsets.get(partition)));
            // A commit of the same entry may have stored another offset.
            let is_gone = offsets.iter().any(|offset| offset.is_none() || *offset != offsets[0]);
            self.expect_in_catalog(is_gone, || format!("the offset of {partition:?} to be deleted"));
        }
    }

    pub(super) fn get_kafka_settings(&mut self, settings: &KafkaSettings) {
        let is_true = self.kafka_settings().contains(settings);
        self.expect(is_true, || format!("a version of the settings, not {settings:?}"));
    }

    pub(super) fn configure_kafka(&mut self, call: &ConfigureKafka, result: &Result<(), LogError>) {
        self.expect(result.is_err() == has_bad_setting(&call.settings), || format!("no {result:?}"));
        if result.is_err() || call.validates_only {
            return;
        }
        let has_all = |settings: &KafkaSettings| {
            let spans = [
                ("transaction.max.timeout.ms", settings.transaction_timeout_max, MILLISECOND),
                ("offsets.retention.minutes", settings.offsets_retention, 60 * SECOND),
            ];
            spans.into_iter().all(|(key, span, unit_ns)| {
                let stored = span.map(|span| (span.as_nanos() / unit_ns).to_string());
                let given = call.settings.iter().find(|(name, _)| name == key);
                given.map_or(!call.replaces || stored.is_none(), |(_, value)| *value == stored)
            })
        };
        let is_stored = self.kafka_settings().iter().any(has_all);
        self.expect_in_catalog(is_stored, || "the settings in the catalog".to_owned());
    }

    pub(super) fn list_kafka_transactions(
        &mut self,
        call: &ListKafkaTransactions,
        rows: &[KafkaTransaction],
    ) {
        let answers =
            self.window.coordinator(&CoordinatorQuery::KafkaTransactionsFrom(String::new(), u32::MAX));
        let page = |answer| match answer {
            Some(CoordinatorAnswer::KafkaTransactions(page)) => page,
            _ => Vec::new(),
        };
        let versions: Vec<Vec<KafkaTransaction>> = answers.into_iter().map(page).collect();
        let is_shown = |viewer: &Viewer, row: &KafkaTransaction| {
            let caller = viewer.0.as_ref().map(|(name, _)| name);
            call.id.as_ref().is_none_or(|id| *id == row.id)
                && (viewer.is_unrestricted() || row.owner.is_none() || caller == row.owner.as_ref())
        };
        let is_true = rows.iter().all(|row| {
            versions.iter().any(|page| page.contains(row)) && self.some_viewer(|viewer| is_shown(viewer, row))
        });
        let is_owed = |id: &&String| {
            let is_it =
                |row: &KafkaTransaction| row.id == **id && self.all_viewers(|viewer| is_shown(viewer, row));
            versions.iter().all(|page| page.iter().any(is_it))
        };
        let mut owed = versions[0].iter().map(|row| &row.id).filter(is_owed);
        let is_whole = owed.all(|id| rows.iter().any(|row| row.id == *id));
        let is_ordered = rows.is_sorted_by(|row, next| row.id < next.id);
        self.expect(is_true && is_whole && is_ordered, || {
            format!("the transactions of the caller, not {rows:?}")
        });
    }

    pub(super) fn claimed_records(
        &mut self,
        call: &ClaimRecords,
        ClaimedRecords { claimed, batches }: &ClaimedRecords,
    ) {
        self.claimed(call.count, claimed);
        self.expect(batches.len() == claimed.deliveries.len(), || "a batch for each delivery".to_owned());
        for (delivered, batch) in claimed.deliveries.iter().zip(batches) {
            let place = (delivered.partition.topic.topic.number, delivered.partition.position());
            let records = Records::parse(&batch.0).expect("a broker sends valid batches");
            let values =
                records.iter().map(|(offset, record)| (offset as u64, record.value.unwrap_or_default()));
            let is_true = values.eq([(delivered.delivery.grant.seq, delivered.event.payload.as_slice())]);
            self.expect(is_true && call.partitions.contains(&place), || {
                format!("a record of a named partition for {delivered:?}")
            });
        }
    }

    pub(super) fn describe_producers(&mut self, call: &DescribeProducers, producers: &[ProducerView]) {
        let Some(place) = self.place_at(&call.partition) else { return };
        let query = EventsQuery::Producers(LogId { topic: place.name.clone(), id: number_of(place.id) });
        let is_true = self.window.views(&place, &query).contains(&EventsView::Producers(producers.to_vec()));
        self.expect(is_true, || format!("the producers of partition {}, not {producers:?}", place.id));
    }

    fn kafka_settings(&self) -> Vec<KafkaSettings> {
        let answers = self.window.coordinator(&CoordinatorQuery::Settings).into_iter();
        let settings = |answer| match answer {
            Some(CoordinatorAnswer::Settings(settings)) => settings,
            _ => KafkaSettings::default(),
        };
        answers.map(settings).collect()
    }
}
