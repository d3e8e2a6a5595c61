//! The encodings of inputs and effects that cannot be derived.

use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder, Reader as _, Writer as _};
use chronon_core::collections::PersistentMap;
use chronon_core::engine::{BLOCK_BYTES, DiskDone, DiskOutcome};
use chronon_core::node;

use crate::api::RestoreProgress;
use crate::drain::ServingState;
use crate::io::{Input, Post};

/// The input of a node. A disk read is stored without its blocks of zeros, because recovery reads
/// whole journal segments, however little they hold.
#[derive(Clone, Debug)]
pub struct NodeInput<T>(pub T);

/// The input of a broker, as it is read.
#[derive(Clone, Debug)]
pub enum BrokerInput {
    Plain(Box<Input>),
    /// An [`Input::Zone`]. The rules of a zone are not recorded, so a replay looks them up again.
    Zone {
        name: String,
        error: Option<String>,
    },
}

impl Encode for NodeInput<&node::NodeInput> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let node::NodeInput::Disk(DiskDone { id, outcome: DiskOutcome::Read(data) }) = self.0 else {
            return (false, self.0).encode(encoder);
        };
        (true, id, data.as_slice().len()).encode(encoder)?;
        for block in data.as_slice().chunks(BLOCK_BYTES) {
            let is_stored = block != &ZEROS[..block.len()];
            is_stored.encode(encoder)?;
            if is_stored {
                encoder.writer().write(block)?;
            }
        }
        Ok(())
    }
}

impl<C> Decode<C> for NodeInput<node::NodeInput> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        if !bool::decode(decoder)? {
            return Decode::decode(decoder).map(Self);
        }
        let (id, length) = Decode::decode(decoder)?;
        decoder.claim_bytes_read(length)?;
        let mut data = Vec::new();
        while data.len() < length {
            let start = data.len();
            let is_stored = bool::decode(decoder)?;
            data.extend_from_slice(&ZEROS[..BLOCK_BYTES.min(length - start)]);
            if is_stored {
                decoder.reader().read(&mut data[start..])?;
            }
        }
        Ok(Self(node::NodeInput::Disk(DiskDone { id, outcome: DiskOutcome::Read(data.into()) })))
    }
}

impl Encode for Input {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::Timeout => 0_u8.encode(encoder),
            Self::Call { call, credential, request } => (1_u8, call, credential, request).encode(encoder),
            Self::Cancel { call } => (2_u8, call).encode(encoder),
            Self::Consumed { call, bytes } => (3_u8, call, bytes).encode(encoder),
            Self::Reply { id, reply } => (4_u8, id, reply).encode(encoder),
            Self::Posted { id, outcome } => (5_u8, id, outcome).encode(encoder),
            Self::Status(status) => (6_u8, status).encode(encoder),
            Self::Zone { name, zone } => (7_u8, name, zone.as_ref().err()).encode(encoder),
            Self::ZoneTable(table) => (8_u8, table).encode(encoder),
            Self::Drain => 9_u8.encode(encoder),
            Self::Disconnected(connection) => (10_u8, connection).encode(encoder),
            Self::History(settings) => (11_u8, settings).encode(encoder),
            Self::Object { id, result } => (12_u8, id, result).encode(encoder),
        }
    }
}

impl<C> Decode<C> for BrokerInput {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        Ok(Self::Plain(Box::new(match u8::decode(from)? {
            0 => Input::Timeout,
            1 => Input::Call {
                call: Decode::decode(from)?,
                credential: Decode::decode(from)?,
                request: Decode::decode(from)?,
            },
            2 => Input::Cancel { call: Decode::decode(from)? },
            3 => Input::Consumed { call: Decode::decode(from)?, bytes: Decode::decode(from)? },
            4 => Input::Reply { id: Decode::decode(from)?, reply: Decode::decode(from)? },
            5 => Input::Posted { id: Decode::decode(from)?, outcome: Decode::decode(from)? },
            6 => Input::Status(Decode::decode(from)?),
            7 => return Ok(Self::Zone { name: Decode::decode(from)?, error: Decode::decode(from)? }),
            8 => Input::ZoneTable(Decode::decode(from)?),
            9 => Input::Drain,
            10 => Input::Disconnected(Decode::decode(from)?),
            11 => Input::History(Decode::decode(from)?),
            12 => Input::Object { id: Decode::decode(from)?, result: Decode::decode(from)? },
            _ => return Err(DecodeError::Other("unknown kind of broker input")),
        })))
    }
}

impl Encode for Post {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self {
            target,
            method,
            may_be_unlisted,
            key,
            token,
            secrets,
            signed_at,
            headers,
            content_type,
            body,
            timeout,
        } = self;
        (
            target,
            *method,
            may_be_unlisted,
            key,
            token,
            secrets,
            signed_at,
            headers,
            content_type,
            &body[..],
            timeout,
        )
            .encode(encoder)
    }
}

impl Encode for ServingState {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        format!("{self:?}").encode(encoder)
    }
}

impl Encode for RestoreProgress {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self {
            topics,
            events,
            expired,
            ids,
            repartitioned,
            origins,
            schedules,
            schedules_from_now,
            mark,
            resumed,
            present,
            removals,
            foreign_offsets,
            namesakes,
            staged,
            prepared,
            staged_bytes,
            enables_access,
            notices,
            displaced,
            is_resumable,
        } = self;
        let schedules = Vec::from_iter(schedules.iter());
        let repartitioned = Vec::from_iter(repartitioned.iter());
        let origins = Vec::from_iter(origins.iter());
        (topics, events, expired, ids, repartitioned, origins, schedules, schedules_from_now)
            .encode(encoder)?;
        (
            mark,
            Vec::from_iter(resumed.iter()),
            Vec::from_iter(present.iter()),
            Vec::from_iter(removals.iter()),
            Vec::from_iter(foreign_offsets.iter()),
            Vec::from_iter(namesakes.iter()),
        )
            .encode(encoder)?;
        (
            Vec::from_iter(staged.iter()),
            Vec::from_iter(prepared.iter()),
            staged_bytes,
            enables_access,
            notices,
            Vec::from_iter(displaced.iter()),
            is_resumable,
        )
            .encode(encoder)
    }
}

impl<C> Decode<C> for RestoreProgress {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (topics, events, expired, ids, repartitioned, origins, schedules, schedules_from_now) =
            Decode::decode(decoder)?;
        let (mark, resumed, present, removals, foreign_offsets, namesakes) = Decode::decode(decoder)?;
        let (staged, prepared, staged_bytes, enables_access, notices, displaced, is_resumable) =
            Decode::decode(decoder)?;
        let repartitioned = map_of(repartitioned);
        let origins = map_of(origins);
        Ok(Self {
            topics,
            events,
            expired,
            ids,
            repartitioned,
            origins,
            schedules: map_of(schedules),
            schedules_from_now,
            mark,
            resumed: map_of(resumed),
            present: map_of(present),
            removals: map_of(removals),
            foreign_offsets: map_of(foreign_offsets),
            namesakes: map_of(namesakes),
            staged: map_of(staged),
            prepared: map_of(prepared),
            staged_bytes,
            enables_access,
            notices,
            displaced: map_of(displaced),
            is_resumable,
        })
    }
}

wire::impl_borrow_decode!(RestoreProgress);

fn map_of<K: Ord + Clone, V: Clone>(entries: Vec<(K, V)>) -> PersistentMap<K, V> {
    let mut map = PersistentMap::default();
    for (key, value) in entries {
        map.insert(key, value);
    }
    map
}

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
