use std::io::Write;

use bytes::Bytes;
use chronon_core::types::Hash;
use chronon_db::events::Due;

use super::batch::{HEADER_BYTES, Header};
use super::*;

fn batch(records: &[Record<'_>]) -> Bytes {
    let mut writer = BatchWriter::new(0);
    let mut out = Vec::new();
    (0..).zip(records).for_each(|(offset, record)| writer.push(offset, record));
    writer.finish(&mut out);
    out.into()
}

fn with_body(plain: &Bytes, codec: i16, body: &[u8]) -> Bytes {
    let mut out = Vec::new();
    Header { attributes: codec, ..Records::parse(plain).unwrap().header }.put(body, &mut out);
    out.into()
}

fn compressed(body: &[u8]) -> Vec<(i16, Vec<u8>)> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    gzip.write_all(body).and_then(|()| lz4.write_all(body)).unwrap();
    let raw = snap::raw::Encoder::new().compress_vec(body).unwrap();
    let framed =
        [&b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01"[..], &u32::try_from(raw.len()).unwrap().to_be_bytes(), &raw]
            .concat();
    vec![
        (1, gzip.finish().unwrap()),
        (2, raw),
        (2, framed),
        (3, lz4.finish().unwrap()),
        (4, zstd::encode_all(body, 1).unwrap()),
    ]
}

fn drawn<'a>(noise: &'a [u8; 32], buffer: &'a mut Vec<u8>) -> Record<'a> {
    let field = |at: usize| (noise[at] > 60).then(|| &noise[at..at + usize::from(noise[at] % 4)]);
    let headers: Vec<_> =
        (0..usize::from(noise[0] % 4)).map(|at| (field(4 + at).unwrap_or(b"a"), field(10 + at))).collect();
    let timestamp = i64::from_le_bytes(*noise.last_chunk().unwrap()) >> (noise[1] % 64);
    Record { timestamp, key: field(2), value: field(3), headers: Headers::encode(&headers, buffer) }
}

#[test]
fn records_survive_every_codec_and_the_way_through_an_event() {
    for seed in 0..200_u8 {
        let noise = Hash::of(&[seed]);
        let mut buffer = Vec::new();
        let record = drawn(noise.as_bytes(), &mut buffer);
        let sent = [record, Record { timestamp: 5, ..record }];
        let plain = batch(&sent);
        for (codec, body) in compressed(&plain[HEADER_BYTES..]) {
            let stored = ProducedBatch::parse(&with_body(&plain, codec, &body)).unwrap().batch.bytes;
            assert!(
                Records::parse(&stored.0).unwrap().iter().eq((0..).zip(sent)),
                "seed {seed}, codec {codec}"
            );
        }
        with_record(&event_of(&record, None, String::new), 9, |back| assert_eq!(*back, record));
    }
}

#[test]
fn a_damaged_body_is_refused_or_stays_readable() {
    let mut refused = 0;
    for seed in 0..250_u8 {
        let noise = *Hash::of(&[seed]).as_bytes();
        let mut buffer = Vec::new();
        let plain = batch(&[drawn(&noise, &mut buffer); 3]);
        for (codec, mut body) in
            compressed(&plain[HEADER_BYTES..]).into_iter().chain([(0, plain[HEADER_BYTES..].to_vec())])
        {
            let at = usize::from(noise[20]) % body.len();
            body[at] = noise[21];
            match ProducedBatch::parse(&with_body(&plain, codec, &body)) {
                Ok(accepted) => {
                    assert_eq!(Records::parse(&accepted.batch.bytes.0).unwrap().iter().count(), 3)
                }
                Err(_) => refused += 1,
            }
        }
        assert_eq!(
            ProducedBatch::parse(&plain.slice(..usize::from(seed) % plain.len())),
            Err(BatchError::Corrupt)
        );
    }
    assert!(refused > 500, "{refused}");
}

#[test]
fn decompression_is_bounded() {
    for (codec, body) in compressed(&vec![0; EXPANDED_BYTES_MAX + 1]) {
        assert!(
            matches!(Records::parse(&with_body(&batch(&[]), codec, &body)), Err(BatchError::TooLarge(_))),
            "{codec}"
        );
    }
}

#[test]
fn scheduling_headers_are_read_as_people_type_them() {
    let due = |headers: &[(&str, &str)]| {
        let headers: Vec<_> =
            headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
        let mut buffer = Vec::new();
        let record =
            Record { timestamp: 0, key: None, value: None, headers: Headers::encode(&headers, &mut buffer) };
        ProducedBatch::parse(&batch(&[record]))
            .map(|parsed| parsed.batch.marked[0].due)
            .map_err(|error| error.to_string())
    };
    assert_eq!(due(&[("Chronon-Delay-Ms", " 50\r\n")]), Ok(Some(Due::In(50))));
    assert!(due(&[(DUE_HEADER, "1798000000")]).unwrap_err().contains("looks like seconds"));
    assert!(due(&[(DUE_HEADER, "1"), (DELAY_HEADER, "1")]).unwrap_err().contains("not both"));
    assert!(due(&[(DUE_HEADER, "60000")]).unwrap_err().contains("looks like a delay"));
    assert!(due(&[(DELAY_HEADER, "1798000000000")]).unwrap_err().contains("looks like a time"));
    for name in
        ["chronon_delay_ms", "chronon-delay", " chronon-delay-ms", "chrononDeliverAt", "chronon-id: 7"]
    {
        assert!(due(&[(name, "5")]).unwrap_err().contains("is almost"), "{name}");
    }
    for name in ["chronon-event-id", "chronon-identity", "chronon-delivery", "delay-ms"] {
        assert_eq!(due(&[(name, "x"), (DELAY_HEADER, "5")]), Ok(Some(Due::In(5))), "{name}");
    }
    for bad in ["", "-1", "1.5", "5s", "99999999999999999999"] {
        assert!(due(&[(DELAY_HEADER, bad)]).unwrap_err().contains("whole decimal number"), "{bad}");
    }
}
