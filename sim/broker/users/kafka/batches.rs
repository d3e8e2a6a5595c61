//! Draws records, shows them to the history, and packs them into a producer's batches.

use chronon_broker::records::{BatchWriter, Headers, ProducedBatch, Record};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::coordinator::{ProducerEpoch, TopicPartition};
use chronon_db::events::{Due, ProducerSequence};

use super::super::super::history::kafka::Sent;
use super::super::super::names::{TABLE, WINDOW, WINDOW_RECORD_BYTES};
use super::super::calls::Turn;

/// One epoch of a producer.
#[derive(Clone)]
pub(super) struct Sender {
    pub producer: ProducerEpoch,
    is_transactional: bool,
    sequences: SortedMap<TopicPartition, i32>,
}

impl Sender {
    pub(super) fn new(producer: ProducerEpoch, is_transactional: bool) -> Self {
        Self { producer, is_transactional, sequences: SortedMap::new() }
    }

    /// Returns the next batch for a partition, with one record for each of the `sources`.
    pub(super) fn batch(
        &mut self,
        (write, at): (usize, &TopicPartition),
        sources: &[Option<(&'static str, usize)>],
        turn: &mut Turn<'_>,
    ) -> ProducedBatch {
        let (id, epoch) = self.producer;
        let next = self.sequences.entry(at.clone()).or_default();
        let mut writer =
            BatchWriter::of_producer(ProducerSequence { id, epoch, first: *next }, self.is_transactional);
        *next += sources.len() as i32;
        for (offset, &source) in (0..).zip(sources) {
            let drawn = draw_record(at, turn);
            let id = if source.is_none() && drawn.key.is_some() { drawn.id } else { None };
            let records = &mut turn.history.kafka.records;
            let number = records.add(Sent { write, producer: Some(self.producer), source, id, ..drawn });
            let sent = &records.sent[number];
            let mut buffer = Vec::new();
            let texts = sent.headers(number, sent.due);
            let pairs =
                texts.iter().map(|(name, value)| (name.as_bytes(), value.as_deref().map(str::as_bytes)));
            let headers = Headers::encode(&pairs.collect::<Vec<_>>(), &mut buffer);
            let key = sent.key.as_deref();
            let value = sent.value.as_deref();
            writer.push(offset, &Record { timestamp: sent.timestamp, key, value, headers });
        }
        let mut bytes = Vec::new();
        writer.finish(&mut bytes);
        ProducedBatch::parse(&bytes.into()).expect("the batch is valid")
    }
}

fn draw_record(at: &TopicPartition, turn: &mut Turn<'_>) -> Sent {
    let topic = at.0.as_str();
    let draw = &mut *turn.draw;
    let logs = &turn.history.kafka.logs;
    let bytes = if topic == WINDOW { WINDOW_RECORD_BYTES.start } else { *draw.pick(&[0, 5, 5, 40, 300]) };
    Sent {
        topic: topic.to_owned(),
        position: Some(at.1),
        key: (topic == TABLE || draw.coin()).then(|| vec![*draw.pick(b"aaabbcdefg\xff")]),
        value: (topic == WINDOW || draw.below(5) > 0).then(|| vec![draw.word() as u8; bytes as usize]),
        timestamp: turn.wall_ms - draw.below(3000) as i64,
        due: match draw.below(16) {
            0 => Some(Due::In(draw.below(1500))),
            1 => Some(Due::At(turn.wall_ms - 500 + draw.below(2000) as i64)),
            _ => None,
        },
        // All producers use the same id for two seconds.
        id: (![TABLE, WINDOW].contains(&topic) && draw.below(3) == 0).then_some(turn.wall_ms as u64 / 2000),
        accepted_ms_min: logs.group_of(at).map_or(0, |group| turn.history.log_ms(group)),
        offset_min: logs.bounds(at).end,
        ..Sent::default()
    }
}
