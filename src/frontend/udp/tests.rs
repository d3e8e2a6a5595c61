//! Tests of the format of datagrams.

use std::time::SystemTime;

use chronon_db::events::{Due, Expires};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::datagram::{DATAGRAM_BYTES_MAX, Datagram};
use chronon_server::metrics::DatagramDrop;

fn parse(bytes: impl AsRef<[u8]>) -> Result<Datagram, DatagramDrop> {
    Datagram::parse(bytes.as_ref(), 7, SystemTime::UNIX_EPOCH)
}

#[test]
fn times_are_read_as_on_the_command_line() {
    let event = parse("t in=1m ttl=2s\r\n").unwrap().event;
    assert_eq!((event.due, event.expires), (Due::In(60_000), Some(Expires::After(2000))));
    assert_eq!(parse("t at=2030-01-01T01:00:01+01:00").unwrap().event.due, Due::At(1_893_456_001_000));
}

#[test]
fn a_doubtful_datagram_is_malformed() {
    let many: String = (0..33).map(|number| format!(" meta.{number}=")).collect();
    let many = format!("t{many}");
    let long_id = format!("t id={}", "a".repeat(129));
    let texts =
        ["", "\nx", "t x", "t x=1", "t id=", "t id=a id=b", "t in=1s at=2030-01-01", "t ttl=0s", "%ff"];
    for text in
        texts.into_iter().chain([&*many, &*long_id, "t meta.%00chronon-record=x", "ok 1\n", "dup 1\n"])
    {
        assert_eq!(parse(text).unwrap_err(), DatagramDrop::Malformed, "{text:?}");
    }
    assert_eq!(parse(vec![b't'; DATAGRAM_BYTES_MAX + 1]).unwrap_err(), DatagramDrop::TooLarge);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_names_and_payload_arrive_unchanged(topic in ".{1,9}", id in ".{1,9}", value in ".{0,9}", payload: Vec<u8>) {
        let [a, b, c] = [&topic, &id, &value].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string());
        let datagram = parse([format!("{a} id={b} meta.{a}={c}\n").as_bytes(), &payload].concat()).unwrap();
        prop_assert_eq!(datagram.event.payload.as_slice(), &payload[..]);
        prop_assert_eq!(datagram.event.meta, [(topic.clone(), value)]);
        prop_assert_eq!((datagram.topic, datagram.event.name.message_id), (topic, id));
    }

    #[test]
    fn a_reply_is_shorter_than_its_datagram(text in "[tü] reply=[a%4ü=]{0,6}( (id|in|x)=[1s%]{0,2})?(\n.{0,3})?") {
        match parse(&text) {
            Ok(datagram) => prop_assert!(datagram.tag.unwrap().reply(true).len() < text.len()),
            Err(reason) => prop_assert_eq!(reason, DatagramDrop::Malformed),
        }
    }
}
