//! Tests of the choice of a protocol, and of the layout of protocol 6.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::tagged::RAFT;
use super::{
    LoneEntry, PeerProtocol, decode_frame, decode_packet, decode_single, encode_packet, encode_single,
    for_frame,
};
use crate::codec::{encode, fields};
use crate::consensus::GroupMessage;
use crate::node::PeerMessage;
use crate::types::Prng;

/// Returns one message of each kind, with its expected bytes.
fn samples() -> Vec<(PeerMessage, Vec<u8>)> {
    let mut samples = Vec::new();
    for line in include_str!("tagged.txt").lines() {
        let (text, hex) = line.rsplit_once(' ').expect("each line has a message and its encoding");
        let byte = |start: usize| u8::from_str_radix(&hex[start..start + 2], 16).unwrap();
        samples.push((text.parse().expect(text), (0..hex.len()).step_by(2).map(byte).collect()));
    }
    samples
}

fn frame_of(items: &[&[u8]]) -> Vec<u8> {
    [encode(&items.len()), items.concat()].concat()
}

fn below(prng: &mut Prng, bound: usize) -> usize {
    usize::try_from(prng.below(u64::try_from(bound).unwrap())).unwrap()
}

#[test]
fn a_link_uses_the_newest_shared_protocol_and_none_below_6() {
    let agreed = [0, 1, 5, 6, 7, 700].map(|offer| PeerProtocol::shared(offer).map(PeerProtocol::number));
    assert_eq!(agreed, [None, None, None, Some(6), Some(6), Some(6)]);
}

#[test]
fn the_bytes_of_protocol_6_never_change() {
    for (message, bytes) in samples() {
        assert_eq!(encode(&for_frame(message.clone())), bytes, "{message}");
        assert_eq!(encode_packet(message.clone()), bytes);
        assert_eq!(decode_packet(&bytes).as_ref(), Ok(&message));
        assert_eq!(decode_frame(&frame_of(&[&bytes, &bytes])), Ok(vec![message; 2]));
    }
}

#[test]
fn a_single_message_is_its_kind_as_u32_and_its_body() {
    for (message, bytes) in samples() {
        let single = encode_single(&message);
        assert_eq!(decode_single(&single).as_ref(), Ok(&message));
        // A Raft message travels in an envelope instead.
        if bytes[0] != RAFT {
            let body = &bytes[1..bytes.len() - 4];
            assert_eq!(single, [&[bytes[0], 0, 0, 0], body].concat(), "{message}");
        }
    }
}

#[test]
fn protocol_6_opens_no_envelope() {
    let message: PeerMessage = "group{group=1 body=timeout-now{term=2}}".parse().unwrap();
    let PeerMessage::Group { group, body } = message else { panic!("{message}") };
    let envelope = PeerMessage::Group { group, body: GroupMessage::Vsr(body.into()) };
    let bytes = encode(&for_frame(envelope));
    let decoded = decode_frame(&frame_of(&[&bytes])).unwrap();
    assert!(matches!(decoded[..], [PeerMessage::Group { body: GroupMessage::Vsr(_), .. }]), "{decoded:?}");
}

#[test]
fn an_unknown_kind_is_refused_by_its_number() {
    let error = decode_frame(&frame_of(&[&[9, 0, 0, 0, 0]])).unwrap_err().to_string();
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
            assert_eq!(decode_frame(&frame_of(&[&extended, &bytes])).ok(), expected, "{message} {tags:?}");
            let cut = below(&mut prng, extended.len());
            assert!(decode_frame(&frame_of(&[&extended[..cut]])).is_err(), "{message} {tags:?} cut at {cut}");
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
                assert_eq!(decode_frame(&frame), Ok(vec![sliced]));
            }
            let Ok(decoded) = decode_frame(&frame) else { continue };
            let items: Vec<_> = decoded.into_iter().map(for_frame).collect();
            assert_eq!(encode(&items), frame, "{message}");
        }
    }
}
