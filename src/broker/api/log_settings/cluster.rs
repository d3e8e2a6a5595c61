//! The cluster's settings for Kafka clients, under the keys that Kafka has for its brokers.

use std::ops::RangeInclusive;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;
use chronon_db::catalog::PARTITIONS_MAX;
use chronon_db::coordinator::KafkaSettings;

/// Reads the settings.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetKafkaSettings;

/// Changes the settings.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ConfigureKafka {
    /// By Kafka's keys. `None` selects the default.
    pub settings: Vec<(String, Option<String>)>,
    /// True to reset all other settings.
    pub replaces: bool,
    pub validates_only: bool,
}

impl ConfigureKafka {
    /// Returns the settings after this call, or the reason why a change is invalid.
    pub(crate) fn applied_to(&self, before: KafkaSettings) -> Result<KafkaSettings, String> {
        let mut settings = if self.replaces { KafkaSettings::default() } else { before };
        for (key, value) in &self.settings {
            let text = value.as_deref().map(str::trim);
            let number = |range| text.map(|text| number_in(key, text, range)).transpose();
            let span = |unit: Nanos, most| {
                number(1..=most).map(|count| count.map(|count| unit.times(count.unsigned_abs())))
            };
            match key.as_str() {
                TRANSACTION_TIMEOUT => settings.transaction_timeout_max = span(MILLISECOND, i32::MAX.into())?,
                OFFSETS_RETENTION => settings.offsets_retention = span(MINUTE, RETENTION_MINUTES_MAX)?,
                CREATES_LOGS => settings.creates_logs = text.map(|text| truth_of(key, text)).transpose()?,
                LOG_PARTITIONS => {
                    let count = number(1..=PARTITIONS_MAX.into())?;
                    settings.log_partitions = count.and_then(|count| u32::try_from(count).ok());
                }
                LOG_RETENTION_MS => settings.log_retention_ms = number(-1..=i64::MAX)?,
                LOG_RETENTION_BYTES => settings.log_retention_bytes = number(-1..=i64::MAX)?,
                _ => {
                    let keys = kafka_setting_texts(&settings).map(|(key, _)| key).join(", ");
                    return Err(format!(
                        "Cannot change the broker config {key:.100}: only {keys} can be changed"
                    ));
                }
            }
        }
        Ok(settings)
    }
}

/// Returns each key, with its value if that has been set.
pub fn kafka_setting_texts(settings: &KafkaSettings) -> [(&'static str, Option<String>); 6] {
    let count_of = |unit: Nanos| move |span: Nanos| (span.as_nanos() / unit.as_nanos()).to_string();
    [
        (TRANSACTION_TIMEOUT, settings.transaction_timeout_max.map(count_of(MILLISECOND))),
        (OFFSETS_RETENTION, settings.offsets_retention.map(count_of(MINUTE))),
        (CREATES_LOGS, settings.creates_logs.map(|creates| creates.to_string())),
        (LOG_PARTITIONS, settings.log_partitions.map(|count| count.to_string())),
        (LOG_RETENTION_MS, settings.log_retention_ms.map(|ms| ms.to_string())),
        (LOG_RETENTION_BYTES, settings.log_retention_bytes.map(|bytes| bytes.to_string())),
    ]
}

fn number_in(key: &str, text: &str, range: RangeInclusive<i64>) -> Result<i64, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        invalid(key, text, &format!("a whole number from {} to {}", range.start(), range.end()))
    })
}

fn truth_of(key: &str, text: &str) -> Result<bool, String> {
    text.to_ascii_lowercase().parse().map_err(|_| invalid(key, text, "true or false"))
}

fn invalid(key: &str, text: &str, allowed: &str) -> String {
    format!("Invalid value {text:.100} for configuration {key}: it must be {allowed}")
}

const TRANSACTION_TIMEOUT: &str = "transaction.max.timeout.ms";
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const CREATES_LOGS: &str = "auto.create.topics.enable";
const LOG_PARTITIONS: &str = "num.partitions";
const LOG_RETENTION_MS: &str = "log.retention.ms";
const LOG_RETENTION_BYTES: &str = "log.retention.bytes";
const MILLISECOND: Nanos = Nanos::from_millis(1);
const MINUTE: Nanos = Nanos::from_secs(60);
/// A hundred years, which leaves room to add the time.
const RETENTION_MINUTES_MAX: i64 = 100 * 365 * 24 * 60;

#[cfg(test)]
mod tests {
    use super::{ConfigureKafka, KafkaSettings, kafka_setting_texts};

    fn set(before: KafkaSettings, key: &str, value: Option<&str>) -> Result<KafkaSettings, String> {
        let settings = vec![(key.to_owned(), value.map(str::to_owned))];
        ConfigureKafka { settings, replaces: false, validates_only: false }.applied_to(before)
    }

    #[test]
    fn each_key_reads_back_its_value_and_leaves_the_others() {
        let mut settings = KafkaSettings::default();
        let keys = kafka_setting_texts(&settings).map(|(key, _)| key);
        let values = ["3600000", " 90 ", "TRUE", "12", "-1", "1000"];
        for (key, value) in keys.into_iter().zip(values) {
            settings = set(settings, key, Some(value)).unwrap();
        }
        let texts = kafka_setting_texts(&settings).map(|(_, value)| value.unwrap());
        assert_eq!(texts, ["3600000", "90", "true", "12", "-1", "1000"]);
        let cleared = keys.into_iter().fold(settings, |settings, key| set(settings, key, None).unwrap());
        assert_eq!(cleared, KafkaSettings::default());
    }

    #[test]
    fn a_refusal_names_the_key() {
        for (key, value) in [("num.partitions", "0"), ("offsets.retention.minutes", "1h"), ("broker.id", "1")]
        {
            assert!(set(KafkaSettings::default(), key, Some(value)).is_err_and(|why| why.contains(key)));
        }
    }
}
