//! The call of version 0.2.0 that advances the clock.

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

use crate::api::internal;

/// Moves the time of a development node forward. It stops at each timer, and waits there for
/// endpoints and connected consumers. If the call is cancelled, the time stays as far as it got.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AdvanceClock {
    pub by: Duration,
}

impl From<AdvanceClock> for internal::AdvanceClock {
    fn from(AdvanceClock { by }: AdvanceClock) -> Self {
        Self { by, patience: None }
    }
}
