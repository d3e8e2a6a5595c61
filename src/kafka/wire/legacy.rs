//! Versions that Kafka 3 serves and older clients send, but that the library does not know.
//!
//! A request is rewritten as the library's first version. The response of that version serves too, except
//! for the two that are encoded here.

use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::{ApiKey, DescribeConfigsResponse, ProduceResponse};

use super::shape::{Walk, Walked};
use super::{DEFAULT_SOURCE, Head, end_frame};
use crate::errors::Close;

impl Head {
    pub(crate) fn is_legacy(&self) -> bool {
        self.version < library_version_min(self.api.key)
    }

    /// Encodes the response of any Produce. Version 1 lacks the append times, and version 0 also the throttle time.
    pub(crate) fn answer_produce(&self, response: &ProduceResponse) -> Result<Vec<u8>, Close> {
        if self.version >= 2 {
            return self.answer(response);
        }
        let mut frame = self.begin_frame(0);
        frame.put_uint(response.responses.len() as u64, 4);
        for topic in &response.responses {
            put_text(&mut frame, Some(topic.name.as_str()));
            frame.put_uint(topic.partition_responses.len() as u64, 4);
            for partition in &topic.partition_responses {
                frame.put_i32(partition.index);
                frame.put_i16(partition.error_code);
                frame.put_i64(partition.base_offset);
            }
        }
        if self.version == 1 {
            frame.put_i32(response.throttle_time_ms);
        }
        end_frame(frame)
    }

    /// Encodes the response of DescribeConfigs 0, which has a flag in place of each value's source.
    pub(crate) fn answer_old_configs(&self, response: &DescribeConfigsResponse) -> Result<Vec<u8>, Close> {
        let mut frame = self.begin_frame(0);
        frame.put_i32(response.throttle_time_ms);
        frame.put_uint(response.results.len() as u64, 4);
        for result in &response.results {
            frame.put_i16(result.error_code);
            put_text(&mut frame, result.error_message.as_deref());
            frame.put_i8(result.resource_type);
            put_text(&mut frame, Some(result.resource_name.as_str()));
            frame.put_uint(result.configs.len() as u64, 4);
            for config in &result.configs {
                put_text(&mut frame, Some(config.name.as_str()));
                put_text(&mut frame, config.value.as_deref());
                let is_default = config.config_source == DEFAULT_SOURCE;
                frame.extend([config.read_only, is_default, config.is_sensitive].map(u8::from));
            }
        }
        end_frame(frame)
    }
}

/// Returns the library's first version of an API that is served in earlier ones too, and 0 for any other.
pub(super) fn library_version_min(key: ApiKey) -> i16 {
    match key {
        ApiKey::Produce => 3,
        ApiKey::OffsetCommit => 2,
        ApiKey::DescribeConfigs | ApiKey::DescribeLogDirs => 1,
        _ => 0,
    }
}

/// Returns the body of a request in a version that the library knows.
pub(super) fn upgraded(key: ApiKey, version: i16, body: Bytes) -> Walked<Bytes> {
    Ok(match key {
        _ if version >= library_version_min(key) => body,
        // The transactional id is null.
        ApiKey::Produce => [&[0xff, 0xff], &body[..]].concat().into(),
        ApiKey::OffsetCommit => upgraded_commit(&body)?.into(),
        // No synonyms are wanted.
        ApiKey::DescribeConfigs => [&body[..], &[0]].concat().into(),
        _ => body,
    })
}

/// Version 1 has a timestamp for each offset, and version 2 one retention time. Neither is used.
fn upgraded_commit(body: &[u8]) -> Walked<Vec<u8>> {
    let mut walk = Walk::new(body);
    let position = |walk: &Walk<'_>| body.len() - walk.rest.len();
    let _group = walk.text()?;
    let _generation = walk.int()?;
    let _member = walk.text()?;
    let mut copied = position(&walk);
    let mut upgraded = body[..copied].to_vec();
    upgraded.put_i64(-1);
    for _ in 0..walk.count()? {
        let _topic = walk.text()?;
        for _ in 0..walk.count()? {
            let _index_and_offset = walk.take(12)?;
            upgraded.put_slice(&body[copied..position(&walk)]);
            let _timestamp = walk.take(8)?;
            copied = position(&walk);
            let _metadata = walk.text()?;
        }
    }
    upgraded.put_slice(&body[copied..]);
    Ok(upgraded)
}

fn put_text(frame: &mut Vec<u8>, text: Option<&str>) {
    let Some(text) = text else { return frame.put_i16(-1) };
    frame.put_uint(text.len() as u64, 2);
    frame.put_slice(text.as_bytes());
}
