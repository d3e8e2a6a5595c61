//! Tests of the choice of a protocol, and of the layout of protocol 6.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{LinkFeature, LoneEntry, PeerProtocol, decode_frame, decode_packet, encode_packet, for_frame};
use crate::codec::{CodecError, encode, fields};
use crate::consensus::GroupMessage;
use crate::node::PeerMessage;
use crate::types::Prng;

const NEWEST: PeerProtocol = PeerProtocol::NEWEST;

/// Returns one message of each kind, with its expected bytes.
fn samples() -> Vec<(PeerMessage, Vec<u8>)> {
    let mut samples = Vec::new();
    for line in include_str!("versions/6.txt").lines() {
        let (text, hex) = line.rsplit_once(' ').expect("each line has a message and its encoding");
        let byte = |start: usize| u8::from_str_radix(&hex[start..start + 2], 16).unwrap();
        samples.push((text.parse().expect(text), (0..hex.len()).step_by(2).map(byte).collect()));
    }
    samples
}

fn frame_of(items: &[&[u8]]) -> Vec<u8> {
    [encode(&items.len()), items.concat()].concat()
}

fn read(frame: &[u8]) -> Result<Vec<PeerMessage>, CodecError> {
    decode_frame(NEWEST, frame)
}

fn below(prng: &mut Prng, bound: usize) -> usize {
    usize::try_from(prng.below(u64::try_from(bound).unwrap())).unwrap()
}

#[test]
fn a_link_has_only_the_features_of_its_older_node() {
    assert_eq!(PeerProtocol::shared(0), None);
    for (offer, versions, expected) in [
        (2, [2, 2, 2], [false, false, false]),
        (3, [3, 3, 3], [true, false, false]),
        (4, [4, 4, 4], [true, false, false]),
        (5, [5, 4, 4], [true, true, false]),
        (6, [6, 4, 6], [true, true, true]),
        (700, [6, 4, 6], [true, true, true]),
    ] {
        let link = PeerProtocol::shared(offer).unwrap();
        assert_eq!([link.number(), link.frame_version().number(), link.message_version()], versions);
        let features = [LinkFeature::RequestAddresses, LinkFeature::Profiles, LinkFeature::TaggedMessages];
        assert_eq!(features.map(|feature| link.has(feature)), expected, "{offer}");
    }
}

#[test]
fn the_bytes_of_protocol_6_never_change() {
    for (message, bytes) in samples() {
        assert_eq!(encode(&for_frame(NEWEST, message.clone()).unwrap()), bytes, "{message}");
        assert_eq!(encode_packet(NEWEST, message.clone()), bytes);
        assert_eq!(decode_packet(NEWEST, &bytes).as_ref(), Ok(&message));
        assert_eq!(read(&frame_of(&[&bytes, &bytes])), Ok(vec![message; 2]));
    }
}

#[test]
fn protocols_4_and_5_keep_the_released_bytes() {
    for (message, _) in samples() {
        for protocol in [4, 5].map(|number| PeerProtocol::shared(number).unwrap()) {
            assert_eq!(encode(&for_frame(protocol, message.clone()).unwrap()), encode(&message));
        }
    }
}

#[test]
fn protocol_6_opens_no_envelope() {
    let message: PeerMessage = "group{group=1 body=timeout-now{term=2}}".parse().unwrap();
    let PeerMessage::Group { group, body } = message else { panic!("{message}") };
    let envelope = PeerMessage::Group { group, body: GroupMessage::Vsr(body.into()) };
    let bytes = encode(&for_frame(NEWEST, envelope).unwrap());
    let decoded = decode_frame(NEWEST, &frame_of(&[&bytes])).unwrap();
    assert!(matches!(decoded[..], [PeerMessage::Group { body: GroupMessage::Vsr(_), .. }]), "{decoded:?}");
}

#[test]
fn an_unknown_kind_is_refused_by_its_number() {
    let error = read(&frame_of(&[&[9, 0, 0, 0, 0]])).unwrap_err().to_string();
    assert!(error.contains("message kind 9 is unknown"), "{error}");
}

#[test]
fn a_reader_skips_exactly_the_ascending_odd_fields_of_any_message() {
    let mut prng = Prng::from_key([1; 32]);
    for (message, bytes) in samples() {
        for _ in 0..60 {
            let tags: Vec<u8> = (0..prng.below(4)).map(|_| prng.next_u64().to_le_bytes()[0]).collect();
            let mut list = Vec::new();
            for tag in &tags {
                fields::put(&mut list, *tag, &vec![*tag; below(&mut prng, 20)]);
            }
            let length = u32::try_from(list.len()).unwrap().to_le_bytes();
            let extended = [&bytes[..bytes.len() - 4], &length, &list].concat();
            let may_skip =
                tags.iter().all(|tag| tag % 2 == 1) && tags.is_sorted_by(|left, right| left < right);
            let expected = may_skip.then(|| vec![message.clone(); 2]);
            assert_eq!(read(&frame_of(&[&extended, &bytes])).ok(), expected, "{message} {tags:?}");
            let cut = below(&mut prng, extended.len());
            assert!(read(&frame_of(&[&extended[..cut]])).is_err(), "{message} {tags:?} cut at {cut}");
        }
    }
}

#[test]
fn a_damaged_frame_is_an_error_or_the_encoding_of_other_messages() {
    let mut prng = Prng::from_key([2; 32]);
    for (message, bytes) in samples() {
        for _ in 0..200 {
            let mut frame = frame_of(&[&bytes]);
            for _ in 0..=prng.below(3) {
                let index = below(&mut prng, frame.len());
                frame[index] ^= 1 << prng.below(8);
            }
            if let Some(sliced) =
                LoneEntry::read(&frame).and_then(|head| head.into_message(&frame.clone().into()))
            {
                assert_eq!(read(&frame), Ok(vec![sliced]));
            }
            let Ok(decoded) = decode_frame(NEWEST, &frame) else { continue };
            let items: Vec<_> = decoded.into_iter().filter_map(|other| for_frame(NEWEST, other)).collect();
            assert_eq!(encode(&items), frame, "{message}");
        }
    }
}
