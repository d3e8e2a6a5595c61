//! Passes inputs through the file format of a recording, so that the oracles see what that format loses.

use chronon_broker::io::Input;
use chronon_broker::recording::{
    Batch, BrokerInput, Decoder, NodeInput, Record, RecordRef, frame_header, preamble,
};
use chronon_core::node;
use chronon_core::types::Now;

pub(super) fn taped_for_node(now: Now, input: &node::NodeInput) -> (Now, node::NodeInput) {
    match written_and_read(&RecordRef::NodeInput(now, NodeInput(input))) {
        Record::NodeInput(now, NodeInput(input)) => (now, input),
        other => panic!("the input of a node is read as {other:?}"),
    }
}

pub(super) fn taped_for_broker(now: Now, input: Input) -> (Now, Input) {
    match written_and_read(&RecordRef::BrokerInput(now, &input)) {
        Record::BrokerInput(now, BrokerInput::Plain(input)) => (now, *input),
        // A recording lacks the rules of a zone.
        Record::BrokerInput(now, BrokerInput::Zone { .. }) => (now, input),
        other => panic!("the input of a broker is read as {other:?}"),
    }
}

/// Writes a file whose first frame has another record, and reads it in two pieces.
fn written_and_read(record: &RecordRef<'_>) -> Record {
    let mut file = preamble();
    let mut batch = Batch::default();
    for (index, record) in (0..).zip([&RecordRef::Memory(0), record]) {
        batch.clear();
        batch.push(record).expect("a simulated input is short");
        for body in batch.bodies() {
            file.extend(frame_header(index, body));
            file.extend(body);
        }
    }
    let mut decoder = Decoder::default();
    let mut records = Vec::new();
    for piece in file.chunks(file.len().div_ceil(2)) {
        decoder.push(piece);
        while let Some(record) = decoder.next_record().expect("a build reads its own recording") {
            records.push(record);
        }
    }
    assert_eq!(
        (records.len(), decoder.pending_bytes()),
        (2, 0),
        "a recording has the records that were written"
    );
    records.remove(1)
}
