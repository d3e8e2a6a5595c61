//! The bodies of the fuzz targets, as a library, so that inputs can also be replayed without a
//! fuzzer.

mod disk;
mod histories;
mod kafka;
mod states;

use std::fmt::{Debug, Display};
use std::process::ExitCode;
use std::str::FromStr;

use bytes::BytesMut;
use chronon_core::codec::frame::read_frame;
use chronon_core::codec::{decode, encode, wire};
use chronon_core::node::{PeerMessage, Reply, Request, decode_frame, for_frame};
use chronon_core::types::{Entry, EntryHeader};
pub use disk::{chunks, directories};
pub use histories::histories;
pub use kafka::{kafka_batches, kafka_requests};
pub use states::{promises, snapshots};

/// Splits a byte stream into frames until it is invalid or too short, and decodes each body as
/// every message type.
pub fn frames(data: &[u8]) {
    let mut stream = BytesMut::from(data);
    let mut before = stream.len();
    while let Ok(Some(frame)) = read_frame(&mut stream) {
        assert!(stream.len() < before, "a frame takes its bytes from the stream");
        before = stream.len();
        messages(&frame.body);
    }
    assert_eq!(stream.len(), before, "a failed read must consume nothing");
}

/// Decodes a body as every message type. Each decoded value must encode to the same bytes, and its
/// text must parse back.
pub fn messages(data: &[u8]) {
    is_canonical::<PeerMessage>(data);
    is_canonical::<Request>(data);
    is_canonical::<Reply>(data);
    is_canonical::<EntryHeader>(data);
    is_canonical::<Entry>(data);
    loses_only_skipped_fields(data);
}

/// Checks that tagged peer messages encode back to the same bytes, or to fewer with the same meaning.
fn loses_only_skipped_fields(data: &[u8]) {
    let Ok(messages) = decode_frame(data) else { return };
    let meaning = format!("{messages:?}");
    let items: Vec<_> = messages.into_iter().map(for_frame).collect();
    let bytes = encode(&items);
    assert!(bytes == data || bytes.len() < data.len(), "{meaning}");
    let decoded = decode_frame(&bytes).expect("the decoder reads what the encoder writes");
    assert_eq!(format!("{decoded:?}"), meaning);
}

fn is_canonical<T>(data: &[u8])
where
    T: wire::Encode + wire::Decode<()> + Display + FromStr<Err: Debug> + PartialEq + Debug,
{
    let Ok(value) = decode::<T>(data) else { return };
    assert_eq!(encode(&value), data, "{value:?}");
    let text = value.to_string();
    assert_eq!(text.parse::<T>().expect("the notation reads what it writes"), value, "{text}");
}

/// Runs `target` on every file named on the command line.
pub fn replay(target: fn(&[u8])) -> ExitCode {
    for path in std::env::args_os().skip(1) {
        match std::fs::read(&path) {
            Ok(data) => target(&data),
            Err(error) => {
                eprintln!("{}: {error}", path.display());
                return ExitCode::from(2);
            }
        }
    }
    ExitCode::SUCCESS
}
