//! Typed commands of the demo applications.

use chronon::client::{Client, ClientError};
use chronon_core::codec;
use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::demos::post::{PostAnswer, PostCommand};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::{Blob, GroupId};

pub trait Demos {
    fn call<A: Decode<()>>(&mut self, group: GroupId, command: &impl Encode) -> Result<A, ClientError>;

    fn bank(&mut self, group: GroupId, command: &BankCommand) -> Result<BankAnswer, ClientError> {
        self.call(group, command)
    }

    fn post(&mut self, group: GroupId, command: &PostCommand) -> Result<PostAnswer, ClientError> {
        self.call(group, command)
    }

    fn register(&mut self, group: GroupId, command: &RegisterCommand) -> Result<RegisterAnswer, ClientError> {
        self.call(group, command)
    }
}

impl Demos for Client {
    fn call<A: Decode<()>>(&mut self, group: GroupId, command: &impl Encode) -> Result<A, ClientError> {
        let (_, answer) = self.ask(group, Blob::from(codec::encode(command)))?;
        Ok(codec::decode(answer.as_slice()).unwrap())
    }
}
