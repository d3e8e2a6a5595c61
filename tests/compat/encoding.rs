//! Golden vectors for the table in `src/core/codec/mod.rs`. The bytes were derived from that table, so they
//! check any implementation of `chronon_core::codec` against it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;

use chronon_core::codec::wire::{Decode, DecodeDerive, Encode, EncodeDerive};
use chronon_core::codec::{BODY_BYTES_MAX, CodecError, decode, decode_in_place, encode};
use chronon_core::demos::bank::BankCommand;
use chronon_core::demos::register::RegisterCommand;
use chronon_core::types::{Blob, GroupId, Nanos, NodeId, Op};

pub const TESTS: [(&str, fn()); 5] = [
    ("scalars_are_fixed_width_and_little_endian", scalars),
    ("collections_start_with_their_length", collections),
    ("derived_types_are_their_fields_in_order", derived_types),
    ("types_of_the_core_keep_their_bytes", core_types),
    ("malformed_bytes_are_refused", malformed),
];

fn scalars() {
    golden(&(), "");
    golden(&(false, true), "00 01");
    golden(&(1_u8, 0x0102_u16, 0x0102_0304_u32), "01 0201 04030201");
    golden(&0x0102_0304_0506_0708_u64, "0807060504030201");
    golden(&(1_u128 << 64 | 2), "0200000000000000 0100000000000000");
    golden(&(-1_i8, -2_i16, -3_i32, -4_i64), "ff feff fdffffff fcffffffffffffff");
    golden(&-2_i128, "feffffffffffffff ffffffffffffffff");
    golden(&(300_usize, -1_isize), "2c01000000000000 ffffffffffffffff");
    golden(&(1.0_f32, -2.0_f64), "0000803f 00000000000000c0");
    golden(&('a', 'é'), "61 c3a9");
}

fn collections() {
    golden(&"é!".to_owned(), "0300000000000000 c3a921");
    golden(&Vec::<u32>::new(), "0000000000000000");
    golden(&vec![1_u16, 2], "0200000000000000 0100 0200");
    golden(&VecDeque::from([1_u8, 2]), "0200000000000000 01 02");
    golden(&[1_u16, 2], "0100 0200");
    golden(&BTreeSet::from([9_u8, 3]), "0200000000000000 03 09");
    golden(&BTreeMap::from([(9_u8, true), (3, false)]), "0200000000000000 03 00 09 01");
    golden(&(None::<u16>, Some(7_u16)), "00 01 0700");
    golden(&(Ok::<u8, u8>(7), Err::<u8, u8>(8)), "00000000 07 01000000 08");
    golden(&Box::new(7_u16), "0700");
    assert_eq!(decode_in_place::<&str>(&bytes("0200000000000000 6869")), Ok("hi"));
}

#[derive(Debug, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Seat {
    row: u16,
    state: State,
}

#[derive(Debug, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
enum State {
    Free,
    Held(u8),
    Sold { to: String },
}

#[derive(Debug, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Numbered {
    First = 5,
    Second = 9,
}

fn derived_types() {
    golden(&Seat { row: 3, state: State::Free }, "0300 00000000");
    golden(&Seat { row: 3, state: State::Held(7) }, "0300 01000000 07");
    golden(&Seat { row: 3, state: State::Sold { to: "me".into() } }, "0300 02000000 0200000000000000 6d65");
    golden(&(Numbered::First, Numbered::Second), "00000000 01000000");
}

fn core_types() {
    let blob = |text: &str| Blob::from(text.as_bytes().to_vec());
    golden(&blob("hi"), "0200000000000000 6869");
    golden(&(GroupId::new(1), NodeId::new(2), Op::new(3)), "01000000 0200000000000000 0300000000000000");
    golden(&Nanos::from_secs(1), "00ca9a3b00000000");
    let transfer = BankCommand::Transfer { from: 1, to: 2, amount: 30 };
    golden(&transfer, "01000000 0100000000000000 0200000000000000 1e00000000000000");
    let write = RegisterCommand::Write { key: blob("k"), value: blob("v") };
    golden(&write, "01000000 0100000000000000 6b 0100000000000000 76");
}

fn malformed() {
    refused::<bool>("02");
    refused::<Option<u8>>("02 00");
    refused::<u32>("010203");
    refused::<State>("03000000");
    refused::<String>("0100000000000000 ff");
    refused::<Vec<u8>>("ffffffffffffff7f");
    refused::<Blob>("0200000000000000 68");
    assert_eq!(decode::<u8>(&[1, 2]), Err(CodecError::LeftOver { left: 1 }));
    assert_eq!(BODY_BYTES_MAX, 16 << 20);
    let bytes = BODY_BYTES_MAX + 1;
    assert_eq!(decode::<u8>(&vec![0; bytes]), Err(CodecError::TooLong { bytes }));
}

#[track_caller]
fn golden<T: Encode + Decode<()> + Debug + PartialEq>(value: &T, hex: &str) {
    assert_eq!(encode(value), bytes(hex), "{value:?}");
    assert_eq!(decode::<T>(&bytes(hex)).as_ref(), Ok(value));
}

#[track_caller]
fn refused<T: Decode<()> + Debug>(hex: &str) {
    let decoded = decode::<T>(&bytes(hex));
    assert!(matches!(decoded, Err(CodecError::Malformed(_))), "{hex} gives {decoded:?}");
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits = hex.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}
