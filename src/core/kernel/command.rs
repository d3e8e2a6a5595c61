//! Client commands, their outcomes, and the batch format in which a log entry stores them.
//!
//! The batch has a hand-written layout, so that reading it copies nothing:
//!
//! ```text
//! a command: client u128 | session u64 | number u64 | body length u32 | body
//! ```

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{ByteReader, ByteWriter, Truncated};
use crate::types::{Blob, ClientId, RequestNumber, SessionId, usize_of};

/// Size of a command's header in a batch, in bytes.
pub const COMMAND_OVERHEAD_BYTES: usize = 36;

/// A client's command, as stored in the log.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Command {
    /// The client that sent the command.
    pub client: ClientId,
    /// The session id that the registration returned; 0 in a registration.
    pub session: SessionId,
    /// The request number. 0 registers the client. Commands then count from 1, and the client sends
    /// each only after the reply to the previous one.
    pub number: RequestNumber,
    /// The payload for the application; empty in a registration.
    pub body: Blob,
}

notation_struct!("command" => Command { client, session, number, body });

impl Command {
    /// Returns the command that opens a session for `client`.
    pub fn register(client: ClientId) -> Self {
        Self { client, session: SessionId::new(0), number: RequestNumber::new(0), body: Blob::default() }
    }

    /// Returns true if the command opens a session.
    pub fn is_registration(&self) -> bool {
        self.in_place().is_registration()
    }

    pub(in crate::kernel) fn in_place(&self) -> CommandInPlace<'_> {
        CommandInPlace {
            client: self.client,
            session: self.session,
            number: self.number,
            body: self.body.as_slice(),
        }
    }
}

/// A command that borrows its body. Creating a reference-counted slice would cost about as much as
/// executing a short command.
#[derive(Clone, Copy, Debug)]
pub(in crate::kernel) struct CommandInPlace<'a> {
    pub client: ClientId,
    pub session: SessionId,
    pub number: RequestNumber,
    pub body: &'a [u8],
}

impl CommandInPlace<'_> {
    pub(in crate::kernel) fn is_registration(&self) -> bool {
        self.number == RequestNumber::default()
    }
}

/// The result of a command. It is part of the replicated state, so a retry gets the same result.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum Outcome {
    /// The client is registered.
    Registered {
        /// The id to send with every command of the session.
        session: SessionId,
    },
    /// The application's reply.
    Done(Blob),
    /// The application's encoded error. Its state is unchanged.
    Refused(Blob),
    /// The session is unknown or was evicted. Nothing was executed.
    Evicted,
    /// The request number is neither the session's last nor its next. Nothing was executed.
    OutOfOrder {
        /// The number the session expects.
        expected: RequestNumber,
    },
    /// The application panicked on the command and an operator skipped it. The state is unchanged.
    Skipped,
}

notation_enum!(Outcome {
    "registered" => Registered { session },
    "done" => Done(body),
    "refused" => Refused(body),
    "evicted" => Evicted,
    "out-of-order" => OutOfOrder { expected },
    "skipped" => Skipped,
});

/// A builder for the payload of an entry of commands.
#[derive(Debug, Default)]
pub struct Batch {
    writer: ByteWriter,
}

impl Batch {
    /// Creates an empty batch with an initial capacity of `bytes`.
    pub fn with_room(bytes: usize) -> Self {
        Self { writer: ByteWriter::with_capacity(bytes) }
    }

    /// Appends a command.
    ///
    /// # Panics
    /// If the body's length does not fit a `u32`. The node enforces a much lower limit.
    pub fn push(&mut self, command: &Command) {
        let Ok(length) = u32::try_from(command.body.as_slice().len()) else {
            panic!("a command's body must be smaller than 4 GiB");
        };
        self.writer.u128(command.client.get()).u64(command.session.get()).u64(command.number.get());
        self.writer.u32(length).put(command.body.as_slice());
    }

    /// Returns the payload.
    pub fn finish(self) -> Bytes {
        Bytes::from(self.writer.finish())
    }
}

/// Iterates over the commands in a payload, stopping after the first error.
///
/// # Errors
/// [`Truncated`] if the payload is not a batch. Its hash was verified, so this is a bug in the
/// proposer.
pub fn commands(payload: &Bytes) -> impl Iterator<Item = Result<Command, Truncated>> {
    commands_in_place(payload).map(|command| {
        let CommandInPlace { client, session, number, body } = command?;
        Ok(Command { client, session, number, body: Blob(payload.slice_ref(body)) })
    })
}

/// Iterates like [`commands`], but borrows the bodies.
pub(in crate::kernel) fn commands_in_place(
    payload: &[u8],
) -> impl Iterator<Item = Result<CommandInPlace<'_>, Truncated>> {
    let mut reader = ByteReader::new(payload);
    core::iter::from_fn(move || {
        if reader.rest().is_empty() {
            return None;
        }
        Some(read(&mut reader).inspect_err(|_| reader = ByteReader::new(&[])))
    })
}

fn read<'a>(reader: &mut ByteReader<'a>) -> Result<CommandInPlace<'a>, Truncated> {
    let client = ClientId::new(reader.u128()?);
    let session = SessionId::new(reader.u64()?);
    let number = RequestNumber::new(reader.u64()?);
    let length = usize_of(u64::from(reader.u32()?));
    Ok(CommandInPlace { client, session, number, body: reader.take(length)? })
}
