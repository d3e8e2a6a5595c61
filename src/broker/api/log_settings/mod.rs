//! Kafka's topic settings: their defaults, their validation, and their relation to `TopicConfig`.

mod cluster;

use std::collections::BTreeMap;

use chronon_core::codec::wire::EncodeDerive as Encode;
use chronon_core::types::Nanos;
use chronon_db::events::TopicConfig;
use chronon_db::model::Retention;

use super::topics::KnownTopic;
pub use cluster::{ConfigureKafka, GetKafkaSettings, kafka_setting_texts};

/// One setting of a topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogSetting {
    pub key: String,
    pub value: String,
    pub is_default: bool,
    /// False for a key about Kafka's files or replication, which is stored because tools always send it.
    pub has_effect: bool,
}

/// A topic's configuration, and the settings that it has no field for.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogSettings {
    pub config: TopicConfig,
    pub stored: BTreeMap<String, String>,
}

/// The type of a setting's value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SettingType {
    Integer,
    Decimal,
    List,
    Text,
}

enum Kind {
    AtLeast(i64),
    Between(i64, i64),
    /// A feature of Kafka that is always off, with the value that says so and the reason.
    Only(&'static str, &'static str),
    OneOf(&'static [&'static str]),
    Policy,
    Ratio,
    /// A version of Kafka, such as `0.10.2` or `3.0-IV1`.
    Version,
}

impl LogSettings {
    pub fn of(topic: &KnownTopic) -> Self {
        Self { config: topic.topic.config.clone(), stored: topic.layout.settings.clone() }
    }

    /// Returns the defaults of a new log, with the other limits of `base`.
    pub fn new_log(base: &TopicConfig) -> Self {
        let mut config = TopicConfig { retain_age: Some(WEEK), retain_bytes: None, ..base.clone() };
        config.retention = Retention::Log;
        Self { config, stored: BTreeMap::new() }
    }

    /// Lists every key.
    pub fn described(&self) -> Vec<LogSetting> {
        let describe = |(index, (key, ..)): (usize, &(&str, &str, Kind))| {
            let value = self.get(key);
            let is_default = !self.stored.contains_key(*key) && value == self.default_of(key);
            LogSetting { key: (*key).to_owned(), value, is_default, has_effect: index < EFFECTIVE_KEYS }
        };
        KEYS.iter().enumerate().map(describe).collect()
    }

    /// Returns the settings after some changes, or the reason why one is invalid.
    pub(crate) fn changed(
        &self,
        changes: &[(String, Option<String>)],
        replaces: bool,
    ) -> Result<Self, String> {
        let kept = self.described().into_iter().filter(|setting| !replaces && !setting.is_default);
        let mut next =
            Self { config: self.config.clone(), stored: kept.map(|of| (of.key, of.value)).collect() };
        for (key, value) in changes {
            let known = KEYS.iter().find(|(known, ..)| known == key);
            let (.., kind) = known.ok_or_else(|| format!("Unknown topic config name: {key:.100}"))?;
            match value {
                Some(value) => next.stored.insert(
                    key.clone(),
                    kind.check(value).map_err(|allowed| {
                        format!("Invalid value {value:.100} for configuration {key}: it must be {allowed}")
                    })?,
                ),
                None => next.stored.remove(key),
            };
        }
        let limit = |key| next.given(key).parse::<u64>().ok().filter(|_| next.has_policy("delete"));
        let age = limit(AGE).map(|ms| Nanos::from_millis(1).times(ms));
        let bytes = limit(BYTES);
        (next.config.retain_age, next.config.retain_bytes) = (age, bytes);
        let sets_retention =
            changes.iter().any(|(key, value)| value.is_some() && (key == AGE || key == BYTES));
        if next.is_compacted() || sets_retention {
            // Otherwise native consumers would remove records that these settings keep.
            next.config.retention = Retention::Log;
        }
        Ok(next)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.has_policy("compact")
    }

    pub(crate) fn has_append_time(&self) -> bool {
        self.given("message.timestamp.type").eq_ignore_ascii_case(APPEND_TIME)
    }

    /// Returns a setting that is a number from 0 on.
    pub(crate) fn number(&self, key: &str) -> u64 {
        self.given(key).parse().unwrap_or_default()
    }

    /// Returns `min.cleanable.dirty.ratio` in thousandths.
    pub(crate) fn dirty_permille(&self) -> u64 {
        permille(self.given("min.cleanable.dirty.ratio")).unwrap_or_default()
    }

    /// Returns the value in force. `chronon topic alter` may have changed the retention.
    fn get(&self, key: &str) -> String {
        let limit = match key {
            // The configuration holds at most 584 years.
            AGE if self.config.retain_age == Some(Nanos::from_nanos(u64::MAX))
                && self.stored.contains_key(AGE) =>
            {
                Some(self.number(AGE))
            }
            AGE => self.config.retain_age.map(|age| age.as_nanos() / 1_000_000),
            BYTES => self.config.retain_bytes,
            // Version 0.2.0 stored any size.
            BATCH_BYTES => Some(self.number(key).min(BATCH_BYTES_LIMIT)),
            _ => return self.given(key).to_owned(),
        };
        let unlimited = if self.has_policy("delete") { "-1" } else { self.given(key) };
        limit.map_or(unlimited.to_owned(), |limit| limit.to_string())
    }

    fn given(&self, key: &str) -> &str {
        self.stored.get(key).map_or_else(|| self.default_of(key), String::as_str)
    }

    fn default_of(&self, key: &str) -> &'static str {
        if key == AGE && self.config.retention != Retention::Log {
            return "-1";
        }
        KEYS.iter().find(|(known, ..)| *known == key).map_or("", |(_, default, _)| default)
    }

    fn has_policy(&self, word: &str) -> bool {
        self.given("cleanup.policy").contains(word)
    }
}

impl SettingType {
    /// Returns the type of a topic's setting.
    pub fn of(key: &str) -> Option<Self> {
        KEYS.iter().find(|(known, ..)| *known == key).map(|(.., kind)| match kind {
            Kind::AtLeast(_) | Kind::Between(..) => Self::Integer,
            Kind::Only(value, _) if value.parse::<i64>().is_ok() => Self::Integer,
            Kind::Ratio => Self::Decimal,
            Kind::Policy => Self::List,
            Kind::OneOf(_) | Kind::Only(..) | Kind::Version => Self::Text,
        })
    }
}

impl Kind {
    /// Returns a value in its stored form, or describes the valid ones.
    fn check(&self, value: &str) -> Result<String, String> {
        let value = value.trim();
        let (is_valid, allowed) = match self {
            Self::AtLeast(least) => (
                value.parse().is_ok_and(|number: i64| number >= *least),
                format!("a whole number, at least {least}"),
            ),
            Self::Between(least, most) => (
                value.parse().is_ok_and(|number: i64| (*least..=*most).contains(&number)),
                format!("a whole number from {least} to {most}"),
            ),
            Self::Only(only, why) => (only.eq_ignore_ascii_case(value), format!("\"{only}\", because {why}")),
            Self::OneOf(words) => {
                (words.iter().any(|word| word.eq_ignore_ascii_case(value)), words.join(" or "))
            }
            Self::Policy => (
                value.split(',').all(|word| ["compact", "delete"].contains(&word.trim())),
                "compact, delete or both".to_owned(),
            ),
            Self::Ratio => (permille(value).is_some(), "a decimal from 0 to 1".to_owned()),
            Self::Version => (is_version(value), "a version of Kafka, such as 3.0-IV1".to_owned()),
        };
        if is_valid && value.len() <= VALUE_BYTES_MAX { Ok(value.replace(' ', "")) } else { Err(allowed) }
    }
}

fn is_version(text: &str) -> bool {
    let (release, revision) = text.split_once("-IV").unwrap_or((text, "0"));
    release.contains('.') && release.split('.').chain([revision]).all(|part| part.parse::<u8>().is_ok())
}

fn permille(ratio: &str) -> Option<u64> {
    let ratio = ratio.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio))?;
    format!("{ratio:.3}").replace('.', "").parse().ok()
}

const AGE: &str = "retention.ms";
const BYTES: &str = "retention.bytes";
const BATCH_BYTES: &str = "max.message.bytes";
/// The same as `BATCH_BYTES_MAX`.
const BATCH_BYTES_LIMIT: u64 = 4 << 20;
const APPEND_TIME: &str = "LogAppendTime";
const WEEK: Nanos = Nanos::from_secs(7 * 24 * 3600);
const VALUE_BYTES_MAX: usize = 32;
const NEVER: &str = "9223372036854775807";
const ANY_TIMESTAMP: &str = "Chronon accepts any timestamp";
const NO_TIERS: &str = "Chronon has no remote storage";
const NO_THROTTLE: &str = "Chronon throttles no replica";
/// The first keys of the table have an effect.
const EFFECTIVE_KEYS: usize = 9;
/// Each key with its default.
const KEYS: &[(&str, &str, Kind)] = &[
    ("cleanup.policy", "delete", Kind::Policy),
    (AGE, "604800000", Kind::AtLeast(-1)),
    (BYTES, "-1", Kind::AtLeast(-1)),
    ("delete.retention.ms", "86400000", Kind::AtLeast(0)),
    ("min.compaction.lag.ms", "0", Kind::AtLeast(0)),
    ("max.compaction.lag.ms", NEVER, Kind::AtLeast(1)),
    ("min.cleanable.dirty.ratio", "0.5", Kind::Ratio),
    (BATCH_BYTES, "1048588", Kind::Between(0, BATCH_BYTES_LIMIT.cast_signed())),
    ("message.timestamp.type", "CreateTime", Kind::OneOf(&["CreateTime", APPEND_TIME])),
    (
        "compression.type",
        "producer",
        Kind::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    ),
    ("file.delete.delay.ms", "60000", Kind::AtLeast(0)),
    ("flush.messages", NEVER, Kind::AtLeast(1)),
    ("flush.ms", NEVER, Kind::AtLeast(0)),
    ("index.interval.bytes", "4096", Kind::AtLeast(0)),
    ("min.insync.replicas", "1", Kind::AtLeast(1)),
    ("preallocate", "false", Kind::OneOf(&["true", "false"])),
    ("segment.bytes", "1073741824", Kind::AtLeast(14)),
    ("segment.index.bytes", "10485760", Kind::AtLeast(4)),
    ("segment.jitter.ms", "0", Kind::AtLeast(0)),
    ("segment.ms", "604800000", Kind::AtLeast(1)),
    ("unclean.leader.election.enable", "false", Kind::OneOf(&["true", "false"])),
    ("compression.gzip.level", "-1", Kind::Between(-1, 9)),
    ("compression.lz4.level", "9", Kind::Between(1, 17)),
    ("compression.zstd.level", "3", Kind::Between(-131_072, 22)),
    // Only Fetch before version 4 needs a conversion.
    ("message.downconversion.enable", "true", Kind::OneOf(&["true", "false"])),
    // Kafka 3 also takes any version, and stores batches of format 2 (KIP-724).
    ("message.format.version", "3.0-IV1", Kind::Version),
    only("message.timestamp.after.max.ms", NEVER, ANY_TIMESTAMP),
    only("message.timestamp.before.max.ms", NEVER, ANY_TIMESTAMP),
    only("message.timestamp.difference.max.ms", NEVER, ANY_TIMESTAMP),
    only("local.retention.bytes", "-2", NO_TIERS),
    only("local.retention.ms", "-2", NO_TIERS),
    only("remote.log.copy.disable", "false", NO_TIERS),
    only("remote.log.delete.on.disable", "false", NO_TIERS),
    only("remote.storage.enable", "false", NO_TIERS),
    only("follower.replication.throttled.replicas", "", NO_THROTTLE),
    only("leader.replication.throttled.replicas", "", NO_THROTTLE),
];

const fn only(
    key: &'static str,
    value: &'static str,
    why: &'static str,
) -> (&'static str, &'static str, Kind) {
    (key, value, Kind::Only(value, why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::BATCH_BYTES_MAX;

    fn set(before: &LogSettings, key: &str, value: &str) -> Result<LogSettings, String> {
        before.changed(&[(key.to_owned(), Some(value.to_owned()))], false)
    }

    #[test]
    fn retention_applies_only_under_the_delete_policy() {
        let short = set(&LogSettings::new_log(&TopicConfig::default()), AGE, " 5 ").unwrap();
        let compacted = set(&short, "cleanup.policy", "compact").unwrap();
        let both = set(&compacted, "cleanup.policy", "compact, delete").unwrap();
        assert_eq!(
            (compacted.config.retain_age, both.config.retain_age),
            (None, Some(Nanos::from_millis(5)))
        );
        assert_eq!(both.changed(&[], true).unwrap().config.retain_age, Some(WEEK));
        assert!(set(&short, AGE, "1h").is_err() && set(&short, "retention", "1").is_err());
    }

    #[test]
    fn a_retention_setting_turns_a_native_topic_into_a_log() {
        let native = LogSettings { config: TopicConfig::default(), stored: BTreeMap::new() };
        for (key, value) in [(AGE, "-1"), (BYTES, "1000")] {
            let log = set(&set(&native, key, value).unwrap(), "segment.ms", "5").unwrap();
            assert_eq!((log.config.retention, log.config.retain_age), (Retention::Log, None));
        }
        let longest = i64::MAX.to_string();
        assert_eq!(set(&native, AGE, &longest).unwrap().get(AGE), longest);
    }

    #[test]
    fn a_stored_size_beyond_the_limit_is_described_as_the_limit() {
        let mut log = LogSettings::new_log(&TopicConfig::default());
        log.stored.insert(BATCH_BYTES.to_owned(), "10000000".to_owned());
        assert_eq!(set(&log, "segment.ms", "5").unwrap().get(BATCH_BYTES), BATCH_BYTES_MAX.to_string());
    }

    #[test]
    fn a_format_version_must_look_like_one() {
        let log = LogSettings::new_log(&TopicConfig::default());
        let is_valid = |value| set(&log, "message.format.version", value).is_ok();
        assert_eq!(["0.10.0.0", "2.8", " 3.0-IV1 "].map(is_valid), [true; 3]);
        assert_eq!(["", "2", "3.", "3.0-IV", "latest"].map(is_valid), [false; 5]);
    }

    #[test]
    fn a_native_topic_gains_no_retention_from_other_changes() {
        let native = LogSettings { config: TopicConfig::default(), stored: BTreeMap::new() };
        assert_eq!(set(&native, "segment.ms", "5").unwrap().changed(&[], true), Ok(native));
    }
}
