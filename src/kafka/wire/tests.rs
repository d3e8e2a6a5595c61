//! Compares the shapes with the library's decoders, on generated and damaged requests.

use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::ApiKey;
use proptest::collection::vec;
use proptest::prelude::any;
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::legacy::{library_version_min, upgraded};
use super::shape::{ELEMENTS_MAX, Field, Walk};
use super::{APIS, Api, Checked, is_request, subscription};

/// Writes a valid body, with the lengths and values that `choices` selects.
struct Generator<I> {
    out: Vec<u8>,
    version: i16,
    is_flexible: bool,
    choices: I,
}

impl<I: Iterator<Item = u8>> Generator<I> {
    fn fields(&mut self, fields: &[Field]) {
        fields.iter().for_each(|field| self.field(field));
        if self.is_flexible {
            let has_tag = self.choices.next().unwrap() < 64;
            self.out.put_slice(if has_tag { &[1, 99, 2, 7, 7] } else { &[0] });
        }
    }

    fn field(&mut self, field: &Field) {
        match *field {
            Field::Fixed(bytes) => self.out.extend(self.choices.by_ref().take(bytes)),
            Field::Text => (0..self.length(2)).for_each(|_| self.out.push(b'a')),
            Field::Data => (0..self.length(4)).for_each(|_| self.out.push(0xff)),
            Field::List(fields) => (0..self.length(4)).for_each(|_| self.fields(fields)),
            Field::Values(value) => (0..self.length(4)).for_each(|_| self.field(value)),
            Field::Since(first, field) if self.version >= first => self.field(field),
            Field::Until(last, field) if self.version <= last => self.field(field),
            Field::Since(..) | Field::Until(..) => {}
        }
    }

    fn length(&mut self, width: usize) -> u8 {
        let length = self.choices.next().unwrap() % 4;
        if self.is_flexible {
            self.out.push(length + 1);
        } else {
            self.out.put_uint(length.into(), width);
        }
        length
    }
}

/// Calls `check` with valid bodies of every version, and with random bytes.
fn for_each_body(check: impl Fn(&Api, i16, Vec<u8>, &[u8])) {
    let config =
        Config { cases: 32, rng_seed: RngSeed::Fixed(57), failure_persistence: None, ..Config::default() };
    let outcome = TestRunner::new(config).run(&vec(any::<u8>(), 32), |random| {
        for api in APIS {
            for version in api.versions.clone() {
                let is_flexible = is_flexible(api, version);
                let choices = random.iter().copied().cycle();
                let mut generator = Generator { out: Vec::new(), version, is_flexible, choices };
                generator.fields(api.shape);
                check(api, version, generator.out, &random);
            }
        }
        Ok(())
    });
    outcome.unwrap();
}

fn is_flexible(api: &Api, version: i16) -> bool {
    api.key.request_header_version(version) >= 2
}

fn left_by_walk(api: &Api, version: i16, body: &[u8]) -> Option<usize> {
    let mut walk = Walk { version, is_flexible: is_flexible(api, version), ..Walk::new(body) };
    walk.fields(api.shape).ok().map(|()| walk.rest.len())
}

fn left_by_decoder(api: &Api, version: i16, body: &[u8]) -> Option<usize> {
    let mut body = upgraded(api.key, version, Bytes::copy_from_slice(body)).ok()?;
    (api.decode)(&mut body, version.max(library_version_min(api.key))).ok().map(|_| body.len())
}

#[test]
fn every_shape_matches_its_decoder() {
    for_each_body(|api, version, body, _| {
        let left = (left_by_walk(api, version, &body), left_by_decoder(api, version, &body));
        assert_eq!(left, (Some(0), Some(0)), "{} v{version}", api.name);
        if let Some((_, cut)) = body.split_last() {
            assert_eq!(left_by_walk(api, version, cut), None, "{} v{version}", api.name);
        }
    });
}

#[test]
fn the_decoder_reads_a_damaged_request_as_the_walk_did() {
    for_each_body(|api, version, body, random| {
        for damage in random.chunks(2).filter(|_| !body.is_empty()) {
            let mut damaged = body.clone();
            damaged[usize::from(damage[0]) % body.len()] = damage[1];
            let Some(walked) = left_by_walk(api, version, &damaged) else { continue };
            let decoded = left_by_decoder(api, version, &damaged);
            // The decoder ignores the size of the known tags of these versions. No array follows them.
            let has_known_tag = api.key == ApiKey::Fetch && version >= 12;
            assert!(has_known_tag || decoded.is_none_or(|left| left == walked), "{} v{version}", api.name);
        }
    });
}

#[test]
fn elements_are_limited_and_must_be_present() {
    let metadata = |count: usize, present: usize| {
        let mut frame = vec![0, 3, 0, 1, 0, 0, 0, 9, 0, 0];
        frame.put_uint(count as u64, 4);
        frame.put_bytes(0, 2 * present);
        Bytes::from(frame)
    };
    assert!(is_request(&metadata(ELEMENTS_MAX, ELEMENTS_MAX)));
    for (count, present) in [(ELEMENTS_MAX + 1, ELEMENTS_MAX + 1), (0x7fff_ffff, 0), (2, 1)] {
        assert!(Checked::new(&metadata(count, present)).is_err(), "{present} of {count}");
    }
}

#[test]
fn a_subscription_of_any_version_gives_its_topics() {
    assert_eq!(subscription(b"\0\x09\0\0\0\x02\0\x01b\0\x01a and more"), Some(["a", "b"].into()));
    assert_eq!(subscription(b"\0\0\x7f\xff\xff\xff"), None);
}

#[test]
fn the_tagged_fields_within_a_known_tag_count_as_elements() {
    let fetch = |nested_count: u16, is_size_true: bool| {
        let varint = |number: u32| {
            [number & 0x7f | 0x80, number >> 7 & 0x7f | 0x80, number >> 14].map(|byte| byte as u8)
        };
        let mut replica_state = [&[0; 12][..], &varint(nested_count.into())].concat();
        (0..nested_count).for_each(|tag| replica_state.extend([&varint(tag.into())[..], &[0]].concat()));
        let size = if is_size_true { u32::try_from(replica_state.len()).unwrap() } else { 0 };
        let header = [0, 1, 0, 15, 0, 0, 0, 0, 0, 0, 0];
        super::is_request(
            &[&header[..], &[0; 21], &[1, 1, 1], &[1, 1], &varint(size), &replica_state].concat(),
        )
    };
    assert_eq!([fetch(10, true), fetch(40_000, true), fetch(40_000, false)], [true, false, false]);
}
