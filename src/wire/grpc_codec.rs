//! The protobuf codec of the gRPC services. It encodes into a vector and decodes from shared bytes.
//!
//! tonic's own buffers take each byte of a number by a call that is not inlined, which doubles the cost of a
//! small message.

use std::marker::PhantomData;

use prost::Message;
use prost::bytes::{Buf as _, BufMut as _};
use tonic::Status;
use tonic::codec::{self, DecodeBuf, EncodeBuf};

use crate::batches::Encoded;

/// Sends messages of type `T`, and receives those of type `U`. It is its own encoder and decoder.
pub(crate) struct Codec<T, U> {
    scratch: Vec<u8>,
    messages: PhantomData<fn(T) -> U>,
}

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self { scratch: Vec::new(), messages: PhantomData }
    }
}

impl<T: Send + 'static, U: Send + 'static> codec::Codec for Codec<T, U>
where
    Codec<T, ()>: codec::Encoder<Item = T, Error = Status>,
    Codec<(), U>: codec::Decoder<Item = U, Error = Status>,
{
    type Encode = T;
    type Decode = U;
    type Encoder = Codec<T, ()>;
    type Decoder = Codec<(), U>;

    fn encoder(&mut self) -> Self::Encoder {
        Codec::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        Codec::default()
    }
}

impl<T: Message> codec::Encoder for Codec<T, ()> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        self.scratch.clear();
        self.scratch.reserve(message.encoded_len());
        message.encode_raw(&mut self.scratch);
        drop(message);
        out.put_slice(&self.scratch);
        if self.scratch.capacity() > SCRATCH_BYTES_MAX {
            self.scratch = Vec::new();
        }
        Ok(())
    }
}

impl codec::Encoder for Codec<Encoded, ()> {
    type Item = Encoded;
    type Error = Status;

    fn encode(&mut self, Encoded(bytes): Encoded, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&bytes);
        Ok(())
    }
}

impl<U: Message + Default> codec::Decoder for Codec<(), U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        Encoded(bytes.copy_to_bytes(bytes.remaining())).decode().map(Some)
    }
}

impl codec::Decoder for Codec<(), Encoded> {
    type Item = Encoded;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Encoded>, Status> {
        Ok(Some(Encoded(bytes.copy_to_bytes(bytes.remaining()))))
    }
}

/// An idle stream keeps no larger buffer.
const SCRATCH_BYTES_MAX: usize = 4 << 10;
