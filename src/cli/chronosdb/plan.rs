//! Translates ChronosDB's flags into a node's settings and warnings, or refuses them.
//!
//! Messages never repeat a text value, because it may be a secret.

use std::ops::RangeInclusive;

use chronon_core::types::Nanos;
use chronon_db::events::TopicConfig;

use super::flags::{self, Treatment};
use super::syntax::{Values, integer};
use chronon_server::config::{Given, Settings, Source};

/// The node settings and warnings that result from ChronosDB's flags.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub node_id: String,
    pub settings: Settings,
    pub partitions: Option<u32>,
    pub topics: TopicConfig,
    pub warnings: Vec<String>,
}

/// Returns the plan, or every reason why starting would be unsafe.
pub(super) fn plan(mut values: Values) -> Result<Plan, String> {
    let mut plan = Plan { warnings: std::mem::take(&mut values.warnings), ..Plan::default() };
    let flags =
        values.flags.values().map(|value| (value.source.clone(), value.flag.treatment, value.is_on()));
    let others = values.other_variables.iter();
    let others = others.map(|name| (Source::Variable(name.clone()), flags::of_other_variable(name), true));
    let mut refusals = Vec::new();
    for (source, treatment, is_on) in flags.chain(others) {
        match treatment {
            Treatment::NoEffect(why) => plan.warnings.push(format!("{source} has no effect: {why}")),
            Treatment::Refused(why) if is_on => refusals.push(format!("{source} is refused: {why}")),
            // The user did not ask for this protection, so there is nothing to refuse.
            Treatment::Refused(_) | Treatment::Honoured(_) => {}
        }
    }
    if !refusals.is_empty() {
        return Err(refusals.join("\n"));
    }
    plan.node_id = values.flags.get("node-id").map(|id| id.text.clone()).unwrap_or_default();
    plan.settings.insert("chronosdb", Given { text: "true".to_owned(), source: Source::Default });
    for (flag, key) in [("data-dir", "data_dir"), ("grpc-addr", "grpc"), ("http-addr", "http")] {
        plan.take(&values, flag, key);
    }
    plan.take_tls(&values)?;
    plan.take_limits(&values)?;
    if !is_on(&values, "dev") {
        let warning = "without -dev, ChronosDB insists on replication, tokens and encryption at rest; these flags \
                       start a node without them";
        plan.warnings.push(warning.to_owned());
    }
    Ok(plan)
}

impl Plan {
    fn take(&mut self, values: &Values, flag: &str, key: &'static str) {
        if let Some(value) = values.flags.get(flag) {
            self.settings.insert(key, Given { text: value.text.clone(), source: value.source.clone() });
        }
    }

    fn take_tls(&mut self, values: &Values) -> Result<(), String> {
        if is_on(values, "tls-client-auth") && !is_on(values, "tls-enabled") {
            return Err(
                "-tls-client-auth needs -tls-enabled: without TLS every client would be let in".to_owned()
            );
        }
        for (switch, flag, key) in [
            ("tls-enabled", "tls-cert-file", "grpc_certificate"),
            ("tls-enabled", "tls-key-file", "grpc_key"),
            ("tls-client-auth", "tls-ca-file", "grpc_client_ca"),
        ] {
            match (is_on(values, switch), values.flags.get(flag).filter(|file| file.is_on())) {
                (true, Some(_)) => self.take(values, flag, key),
                (true, None) => return Err(format!("-{switch} needs -{flag}, the path of a PEM file")),
                (false, Some(file)) => {
                    self.warnings.push(format!("{} has no effect without -{switch}", file.source))
                }
                (false, None) => {}
            }
        }
        Ok(())
    }

    fn take_limits(&mut self, values: &Values) -> Result<(), String> {
        self.partitions = number(values, "partition-count", 1..=u32::MAX)?;
        if let Some(wanted) = self.partitions.filter(|wanted| *wanted > PARTITIONS_MAX) {
            self.partitions = Some(PARTITIONS_MAX);
            self.warnings
                .push(format!("-partition-count={wanted} is lowered to the limit of {PARTITIONS_MAX}"));
        }
        let hours = |hours: u32| Nanos::from_secs(u64::from(hours) * 3600);
        if let Some(window) = number(values, "dedup-ttl", 1..=HOURS_MAX)? {
            self.topics.dedup_window = hours(window);
        }
        // Zero turns a retention limit off.
        let age = number(values, "retention-max-age-hours", 0..=HOURS_MAX)?;
        self.topics.retain_age = age.filter(|age| *age > 0).map(hours);
        let size = number(values, "retention-max-size-gb", 0..=u32::MAX)?;
        self.topics.retain_bytes = size.filter(|size| *size > 0).map(|size| u64::from(size) << 30);
        Ok(())
    }
}

fn is_on(values: &Values, flag: &str) -> bool {
    values.flags.get(flag).is_some_and(super::syntax::Value::is_on)
}

fn number(values: &Values, flag: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, String> {
    let Some(value) = values.flags.get(flag) else { return Ok(None) };
    let number = integer(&value.text).and_then(|number| u32::try_from(number).ok());
    number.filter(|number| range.contains(number)).map(Some).ok_or_else(|| {
        format!(
            "{}: {} is not allowed; it takes {} to {}",
            value.source,
            value.text,
            range.start(),
            range.end()
        )
    })
}

/// The number of events groups that fit into a manifest beside the other groups.
pub(super) const PARTITIONS_MAX: u32 = 56;
/// A hundred years.
const HOURS_MAX: u32 = 100 * 365 * 24;
