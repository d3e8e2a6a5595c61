//! Seeded property tests of the format: whole, cut, corrupt and malformed files.

use std::time::Duration;

use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::node;
use chronon_core::types::{Monotonic, Now, Prng, Wall};

use super::frame::checked_length;
use super::{
    Batch, BrokerInput, Decoder, EffectDigest, FormatError, NodeInput, Record, RecordRef, frame_header,
    preamble,
};
use crate::api::{CallId, ConnectionId, Credential, Restore, RestoreProgress};
use crate::io::{Input, PostId, PostOutcome, RequestId};

/// A file, the text of each of its records, and the end of each frame with the records up to it.
struct Sample {
    bytes: Vec<u8>,
    records: Vec<String>,
    frames: Vec<(usize, usize)>,
}

fn seeds() -> impl Iterator<Item = (u8, Prng)> {
    (0..=255).map(|seed| (seed, Prng::from_key([seed; 32])))
}

fn below(prng: &mut Prng, bound: usize) -> usize {
    usize::try_from(prng.below(u64::try_from(bound).unwrap())).unwrap()
}

fn sample(prng: &mut Prng) -> Sample {
    let mut sample = Sample { bytes: preamble(), records: Vec::new(), frames: Vec::new() };
    for index in 0..prng.between(1, 4) {
        let mut batch = Batch::default();
        for _ in 0..prng.between(1, 5) {
            let now =
                Now { monotonic: Monotonic::from_nanos(index), wall: Wall::from_nanos(prng.next_u64()) };
            let node = node_input(prng);
            let broker = broker_input(prng);
            let record = match prng.below(3) {
                0 => RecordRef::NodeInput(now, NodeInput(&node)),
                1 => RecordRef::BrokerInput(now, &broker),
                _ => RecordRef::Effects(prng.next_u64()),
            };
            batch.push(&record).unwrap();
            sample.records.push(format!("{record:?}"));
        }
        let body = batch.bodies().next().unwrap();
        sample.bytes.extend(frame_header(index, body).iter().chain(body));
        sample.frames.push((sample.bytes.len(), sample.records.len()));
    }
    sample
}

fn node_input(prng: &mut Prng) -> node::NodeInput {
    let mut data = vec![0; below(prng, 10_000)];
    if !data.is_empty() && prng.chance(2, 3) {
        let place = below(prng, data.len());
        data[place] = 1;
    }
    let outcome = if prng.chance(1, 4) { DiskOutcome::Read(data.into()) } else { DiskOutcome::Done };
    node::NodeInput::Disk(DiskDone { id: DiskOpId(prng.next_u64()), outcome })
}

fn broker_input(prng: &mut Prng) -> Input {
    let call = CallId(prng.next_u64());
    let text = "x".repeat(below(prng, 20));
    let mut progress = RestoreProgress { events: call.0, ..RestoreProgress::default() };
    progress.repartitioned.insert(text.clone(), ());
    progress.origins.insert((1, 2), (3, call.0));
    match prng.below(9) {
        0 => Input::Timeout,
        1 => {
            let credential = Credential::Certificate(text.into());
            Input::Call {
                call,
                credential,
                request: Restore { progress, records: Vec::new(), is_last: false }.into(),
            }
        }
        2 if prng.chance(1, 2) => Input::Disconnected(ConnectionId(call.0)),
        2 => Input::Cancel { call },
        3 => Input::Consumed { call, bytes: text.len() },
        4 => Input::Reply { id: RequestId(call.0), reply: Err(text) },
        5 => {
            let outcome = PostOutcome::Failed {
                status: Some(503),
                why: text,
                retry_after: Duration::from_nanos(call.0),
            };
            Input::Posted { id: PostId(call.0), outcome }
        }
        6 => Input::Status(Box::default()),
        7 => Input::ZoneTable(text),
        _ => Input::Drain,
    }
}

/// Decodes `bytes` in pieces of random sizes. Returns the records, and the size of the torn tail.
fn decode(mut bytes: &[u8], prng: &mut Prng) -> (Vec<String>, Result<usize, FormatError>) {
    let mut decoder = Decoder::default();
    let mut records = Vec::new();
    loop {
        match decoder.next_record() {
            Ok(Some(Record::BrokerInput(now, BrokerInput::Plain(input)))) => {
                records.push(format!("{:?}", RecordRef::BrokerInput(now, &input)));
            }
            Ok(Some(record)) => records.push(format!("{record:?}")),
            Ok(None) if bytes.is_empty() => return (records, Ok(decoder.pending_bytes())),
            Ok(None) => decoder.push(bytes.split_off(..=below(prng, bytes.len())).unwrap()),
            Err(error) => return (records, Err(error)),
        }
    }
}

impl Sample {
    /// Returns the end of the last frame within the first `bytes`, and the records up to there.
    fn whole_frames(&self, bytes: usize) -> (usize, Vec<String>) {
        let preamble = Some(preamble().len()).filter(|end| *end <= bytes).unwrap_or(0);
        let (end, count) =
            self.frames.iter().copied().rfind(|(end, _)| *end <= bytes).unwrap_or((preamble, 0));
        (end, self.records[..count].to_vec())
    }
}

#[test]
fn every_prefix_gives_its_whole_frames_and_a_torn_tail() {
    for (seed, mut prng) in seeds() {
        let sample = sample(&mut prng);
        for length in [sample.bytes.len(), below(&mut prng, sample.bytes.len()), below(&mut prng, 30)] {
            let (end, records) = sample.whole_frames(length);
            assert_eq!(
                decode(&sample.bytes[..length], &mut prng),
                (records, Ok(length - end)),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_flipped_bit_is_an_error_at_its_frame_and_never_a_torn_tail() {
    for (seed, mut prng) in seeds() {
        let sample = sample(&mut prng);
        for place in [below(&mut prng, sample.bytes.len()), below(&mut prng, 28)] {
            let mut bytes = sample.bytes.clone();
            bytes[place] ^= 1 << prng.below(8);
            let (offset, records) = sample.whole_frames(place);
            let error = match place {
                0..8 => FormatError::Foreign,
                8..12 => {
                    FormatError::Version { found: u32::from_le_bytes(*bytes[8..].first_chunk().unwrap()) }
                }
                _ => FormatError::Corrupt { offset },
            };
            assert_eq!(decode(&bytes, &mut prng), (records, Err(error)), "seed {seed}");
        }
    }
}

#[test]
fn a_missing_frame_is_an_error() {
    for (seed, mut prng) in seeds() {
        let Sample { mut bytes, frames, .. } = sample(&mut prng);
        let offset = preamble().len();
        bytes.drain(offset..frames[0].0);
        let expected = if frames.len() == 1 { Ok(0) } else { Err(FormatError::Corrupt { offset }) };
        assert_eq!(decode(&bytes, &mut prng), (Vec::new(), expected), "seed {seed}");
    }
}

#[test]
fn a_malformed_body_with_valid_checksums_is_an_error_or_other_records() {
    let mut errors = 0;
    for (seed, mut prng) in seeds() {
        let sample = sample(&mut prng);
        let mut body =
            sample.bytes[preamble().len() + super::FRAME_HEADER_BYTES..sample.frames[0].0].to_vec();
        let place = below(&mut prng, body.len().min(64));
        body[place..].iter_mut().take(8).for_each(|byte| *byte = 0xff);
        match decode(&[&preamble(), &frame_header(0, &body)[..], &body].concat(), &mut prng).1 {
            Err(FormatError::Undecodable { .. }) => errors += 1,
            other => assert_eq!(other, Ok(0), "seed {seed}"),
        }
    }
    assert!(errors > 100, "{errors}");
}

#[test]
fn a_frame_beyond_the_limit_is_refused_before_its_body_arrives() {
    let mut decoder = Decoder::default();
    decoder.push(&[&preamble(), &checked_length(0, u32::MAX)[..], &[0; 8]].concat());
    assert_eq!(decoder.next_record().unwrap_err(), FormatError::Corrupt { offset: preamble().len() });
}

#[test]
fn the_digest_covers_every_bit_of_a_write_and_all_earlier_steps() {
    let write = |data: &[u8]| {
        let op =
            DiskOp::Write { id: DiskOpId(1), file: FileId::Manifest, offset: 0, data: data.to_vec().into() };
        [node::NodeEffect::Disk(op)]
    };
    for (seed, mut prng) in seeds() {
        let mut data = vec![seed; 1 + below(&mut prng, 1000)];
        let [mut one, mut same, mut other] = std::array::from_fn(|_| EffectDigest::default());
        let digest = one.add_node_step(&write(&data));
        assert_eq!(same.add_node_step(&write(&data)), digest);
        let place = below(&mut prng, data.len());
        data[place] ^= 1 << prng.below(8);
        assert_ne!(other.add_node_step(&write(&data)), digest, "seed {seed}");
        assert_ne!(other.add_node_step(&write(&[1])), one.add_node_step(&write(&[1])), "seed {seed}");
    }
}
