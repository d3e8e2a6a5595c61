//! The protobuf codec of the gRPC services. It encodes into a vector and decodes from shared bytes.
//!
//! tonic's own buffers take each byte of a number by a call that is not inlined, which doubles the cost of a
//! small message.

use std::any::Any;
use std::marker::PhantomData;

use prost::Message;
use prost::bytes::{Buf as _, BufMut as _};
use tonic::Status;
use tonic::codec::{self, DecodeBuf, EncodeBuf};

use crate::batch_decoder;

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

impl<T: Message + 'static, U: Message + Default + 'static> codec::Codec for Codec<T, U> {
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

impl<U: Message + Default + 'static> codec::Decoder for Codec<(), U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let bytes = bytes.copy_to_bytes(bytes.remaining());
        let mut message: Option<U> = None;
        if let Some(batch) = <dyn Any>::downcast_mut(&mut message) {
            *batch = batch_decoder::decode(&bytes);
        }
        // The code that gRPC prescribes for a message that cannot be parsed.
        message
            .map_or_else(|| U::decode(bytes), Ok)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

/// An idle stream keeps no larger buffer.
const SCRATCH_BYTES_MAX: usize = 4 << 10;
