//! The tagged form of topics, in commands, answers and snapshots.
//!
//! ```text
//! change   TOPIC_CHANGE u32 | length u64 | tagged field ... | positional command
//! entry    length u64 | tagged field ... | name | positional topic | layout
//! ```
//!
//! `TOPIC_CHANGE` is `0x70000`.
//!
//! | Tag | Value |
//! |---|---|
//! | 2 | Present for a Kafka log |
//! | 4 | The headers of each endpoint |
//! | 6 | The base of the fencing tokens |
//! | 8 | The hash of the topic as the sender has read it |
//! | 10 | The mark of an unfinished restore |

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::slice;

use crate::catalog::change::{Edit, TopicChange};
use crate::catalog::layout::{LayoutCommand, TopicEntry};
use crate::catalog::{CatalogCommand, Endpoint, Topic};
use crate::events::TopicConfig;
use crate::format::tags;
use crate::model::Retention;
use chronon_core::codec::fields::{Fields, put};
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder};
use chronon_core::codec::{self, CodecError};
use chronon_core::types::Blob;

// The tags are even, because a build that skipped one of these fields would mishandle the topic.
const LOG_RETENTION: u8 = 2;
const HEADERS: u8 = 4;
const TOKEN_BASE: u8 = 6;
const EXPECTED: u8 = 8;
const RESTORE: u8 = 10;

/// The custom headers of each endpoint.
type Headers = Vec<Vec<(String, String)>>;

/// The values into which the folded form puts a topic's tagged fields.
#[derive(Default)]
struct Carriers<'a> {
    config: Option<&'a mut TopicConfig>,
    endpoints: &'a mut [Endpoint],
}

impl Carriers<'_> {
    /// Takes the folded values out, and returns them as fields.
    fn lift(self) -> Vec<u8> {
        let mut fields = Vec::new();
        if self.config.is_some_and(TopicConfig::lift_log_retention) {
            put(&mut fields, LOG_RETENTION, &());
        }
        let headers: Headers = self
            .endpoints
            .iter_mut()
            .map(|endpoint| core::mem::take(&mut endpoint.secrets.headers))
            .collect();
        if headers.iter().any(|pairs| !pairs.is_empty()) {
            put(&mut fields, HEADERS, &headers);
        }
        fields
    }

    /// Reverses [`Self::lift`].
    fn fold(self, fields: &mut Fields<'_>) -> Result<(), CodecError> {
        if fields.take::<()>(LOG_RETENTION)?.is_some() {
            let no_config = || CodecError::Malformed("a retention belongs to no configuration".into());
            self.config.ok_or_else(no_config)?.retention = Retention::Log;
        }
        let Some(headers) = fields.take::<Headers>(HEADERS)? else { return Ok(()) };
        if headers.len() != self.endpoints.len() {
            return Err(CodecError::Malformed("the headers do not match the endpoints".into()));
        }
        for (endpoint, pairs) in self.endpoints.iter_mut().zip(headers) {
            endpoint.secrets.headers.extend(pairs);
        }
        Ok(())
    }
}

fn carriers_of_edit(edit: &mut Edit) -> Carriers<'_> {
    match edit {
        Edit::Topic(CatalogCommand::Create { config, .. } | CatalogCommand::Alter { config, .. })
        | Edit::Layout(
            LayoutCommand::CreateDedicated { config, .. }
            | LayoutCommand::CreateWithSettings { config, .. }
            | LayoutCommand::Configure { config, .. },
        ) => Carriers { config: Some(config), endpoints: &mut [] },
        Edit::Topic(CatalogCommand::SetEndpoint { endpoint, .. }) => {
            Carriers { config: None, endpoints: slice::from_mut(endpoint) }
        }
        Edit::Topic(
            CatalogCommand::RemoveEndpoint { .. }
            | CatalogCommand::Pause { .. }
            | CatalogCommand::Delete { .. }
            | CatalogCommand::Remove { .. },
        )
        | Edit::Layout(LayoutCommand::BeginSplit { .. } | LayoutCommand::EndSplit { .. })
        | Edit::ResumeRestore(..)
        | Edit::EndRestore(_)
        | Edit::EndRebuild
        | Edit::FoundGroup(..)
        | Edit::ForgetGroup(_) => Carriers::default(),
    }
}

fn carriers_of_topic(topic: &mut Topic) -> Carriers<'_> {
    Carriers { config: Some(&mut topic.config), endpoints: &mut topic.endpoints }
}

impl TopicChange {
    /// Encodes the command for the log.
    pub fn body(&self) -> Vec<u8> {
        let Self { mut edit, expected, token_base, restore } = self.clone();
        let mut fields = carriers_of_edit(&mut edit).lift();
        if let Some(token_base) = token_base {
            put(&mut fields, TOKEN_BASE, &token_base);
        }
        if let Some(expected) = expected {
            put(&mut fields, EXPECTED, &expected);
        }
        if let Some(mark) = restore {
            put(&mut fields, RESTORE, &mark);
        }
        codec::encode(&(tags::TOPIC_CHANGE, fields.as_slice(), edit))
    }

    /// Decodes the body of a command. Returns `None` for a body of another family.
    pub fn from_body(body: &[u8]) -> Option<Result<Self, CodecError>> {
        tags::strip(body, tags::TOPIC_CHANGE).map(Self::decode)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let (fields, mut edit): (Blob, Edit) = codec::decode(bytes)?;
        let mut fields = Fields::new(fields.as_slice());
        carriers_of_edit(&mut edit).fold(&mut fields)?;
        let token_base = fields.take(TOKEN_BASE)?;
        let expected = fields.take(EXPECTED)?;
        let restore = fields.take(RESTORE)?;
        fields.finish()?;
        Ok(Self { edit, expected, token_base, restore })
    }
}

impl TopicEntry {
    fn take_fields(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        let mut fields = Fields::new(bytes);
        carriers_of_topic(&mut self.topic).fold(&mut fields)?;
        self.token_base = fields.take(TOKEN_BASE)?.unwrap_or(0);
        self.restore = fields.take(RESTORE)?;
        fields.finish()
    }
}

impl Encode for TopicEntry {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self { name, topic, layout, token_base, restore } = self;
        let mut topic = topic.clone();
        let mut fields = carriers_of_topic(&mut topic).lift();
        if *token_base != 0 {
            put(&mut fields, TOKEN_BASE, token_base);
        }
        if let Some(mark) = restore {
            put(&mut fields, RESTORE, mark);
        }
        (fields.as_slice(), name, topic, layout).encode(encoder)
    }
}

impl<C> Decode<C> for TopicEntry {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let fields = Blob::decode(decoder)?;
        let (name, topic, layout) = Decode::decode(decoder)?;
        let mut entry = Self { name, topic, layout, token_base: 0, restore: None };
        entry.take_fields(fields.as_slice()).map_err(|error| DecodeError::OtherString(error.to_string()))?;
        Ok(entry)
    }
}

wire::impl_borrow_decode!(TopicEntry);
