//! The stored forms of options and limits, which schema 4 has extended.
//!
//! Each begins with an `Option`, whose first byte is 0 or 1. A value that uses the extension has the byte 2 and the
//! extension before that. Any other value has the bytes that schema 3 gave it.

use alloc::boxed::Box;
use alloc::string::ToString;

use crate::events::api::jobs::{GroupLimits, JobOptions};
use crate::events::job_state::{Job, KeyedStep};
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder};

impl Encode for JobOptions {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self {
            priority,
            flow,
            attempts_max,
            backoff,
            backoff_max,
            jitter_percent,
            timeout,
            wait_max,
            singleton,
            step,
        } = self;
        put_extension(step.is_some().then_some(step), encoder)?;
        (priority, flow, attempts_max, backoff, backoff_max, jitter_percent, timeout, wait_max, singleton)
            .encode(encoder)
    }
}

impl<C> Decode<C> for JobOptions {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (step, priority) = take_extension(decoder)?;
        let (flow, attempts_max, backoff, backoff_max, jitter_percent, timeout, wait_max, singleton) =
            Decode::decode(decoder)?;
        Ok(Self {
            priority,
            flow,
            attempts_max,
            backoff,
            backoff_max,
            jitter_percent,
            timeout,
            wait_max,
            singleton,
            step,
        })
    }
}

impl Encode for GroupLimits {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self {
            concurrency,
            rate,
            flow_concurrency,
            flow_rate,
            timeout,
            jitter_percent,
            lost_leases_max,
            failure_topic,
            flows,
            tasks,
        } = self;
        put_extension(self.has_named().then_some((flows, tasks)), encoder)?;
        (
            concurrency,
            rate,
            flow_concurrency,
            flow_rate,
            timeout,
            jitter_percent,
            lost_leases_max,
            failure_topic,
        )
            .encode(encoder)
    }
}

impl<C> Decode<C> for GroupLimits {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let ((flows, tasks), concurrency) = take_extension(decoder)?;
        let (rate, flow_concurrency, flow_rate, timeout, jitter_percent, lost_leases_max, failure_topic) =
            Decode::decode(decoder)?;
        Ok(Self {
            concurrency,
            rate,
            flow_concurrency,
            flow_rate,
            timeout,
            jitter_percent,
            lost_leases_max,
            failure_topic,
            flows,
            tasks,
        })
    }
}

impl Encode for Job {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self { lane, terms, task, has_priority, step } = self;
        lane.encode(encoder)?;
        put_extension((task.is_some() || step.is_some()).then_some((task, has_priority, step)), encoder)?;
        terms.encode(encoder)
    }
}

impl<C> Decode<C> for Job {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let lane = Decode::decode(decoder)?;
        let ((task, has_priority, step), terms): ((_, _, Option<Box<KeyedStep>>), _) =
            take_extension(decoder)?;
        Ok(Self { lane, terms, task, has_priority, step })
    }
}

wire::impl_borrow_decode!(JobOptions);
wire::impl_borrow_decode!(GroupLimits);
wire::impl_borrow_decode!(Job);

fn put_extension(extension: Option<impl Encode>, encoder: &mut impl Encoder) -> Result<(), EncodeError> {
    extension.map_or(Ok(()), |extension| (EXTENDED, extension).encode(encoder))
}

/// Reads the extension, which is the default if there is none, and the `Option` that follows it.
fn take_extension<D: Decoder, X: Decode<D::Context> + Default, T: Decode<D::Context>>(
    decoder: &mut D,
) -> Result<(X, Option<T>), DecodeError> {
    match u8::decode(decoder)? {
        0 => Ok((X::default(), None)),
        1 => Ok((X::default(), Some(T::decode(decoder)?))),
        EXTENDED => Decode::decode(decoder),
        _ => Err(DecodeError::OtherString("the options need a later version".to_string())),
    }
}

const EXTENDED: u8 = 2;
