//! Value types of a scenario file, such as durations and fractions, validated while parsing.

use std::fmt;
use std::ops::{Deref, Range};

use chronon_core::types::Nanos;
use serde::de::{self, Deserialize, Deserializer, Visitor};

use crate::config::{Build, CalmTrial, KafkaUser, SimZone};
use crate::env::net::{MessageKind, RaftKind};
use crate::env::sink::Verdict;
use crate::faults::plan::{Aim, Damage, Misread};
use crate::faults::roles::Role;
use crate::faults::staged::{Moment, Strike, Target};
use crate::oracle::EventFate;
use crate::time::{MILLISECOND, SECOND};
use crate::units::{parse_span, show_span};

/// A value with its place in the file. Unlike the type of `toml`, it can be given a JSON Schema.
#[derive(Debug, serde::Deserialize)]
#[serde(transparent)]
pub(super) struct Spanned<T>(toml::Spanned<T>);

impl<T> Spanned<T> {
    pub(super) fn new(span: Range<usize>, value: T) -> Self {
        Self(toml::Spanned::new(span, value))
    }

    pub(super) fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

impl<T> Deref for Spanned<T> {
    type Target = toml::Spanned<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// A duration such as `"10s"`, of at least `LEAST_NS` nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span<const LEAST_NS: u64>(pub(super) u64);

/// A duration that may be zero.
pub(super) type Ns = Span<0>;
/// A non-zero duration, for faults that would otherwise have no effect.
pub(super) type Lasting = Span<1>;
/// The period of a timer. With less than a millisecond a run would practically never end.
pub(super) type Timer = Span<MILLISECOND>;

impl<const LEAST_NS: u64> Span<LEAST_NS> {
    pub(super) fn nanos(self) -> Nanos {
        Nanos::from_nanos(self.0)
    }
}

impl<'de, const LEAST_NS: u64> Deserialize<'de> for Span<LEAST_NS> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let SpanText(text) = SpanText::deserialize(deserializer)?;
        let ns = parse_span(&text).map_err(de::Error::custom)?;
        if (LEAST_NS..=SPAN_MAX_NS).contains(&ns) {
            return Ok(Self(ns));
        }
        let least = show_span(LEAST_NS);
        Err(de::Error::custom(format!("{text}: {least} to 8760h are allowed")))
    }
}

/// Formats a duration as a TOML string.
pub(super) fn span(ns: u64) -> String {
    format!("\"{}\"", show_span(ns))
}

/// An unparsed duration. It must be a string, because a bare number has no unit.
#[derive(Clone, Debug)]
pub(super) struct SpanText(pub(super) String);

impl<'de> Deserialize<'de> for SpanText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl Visitor<'_> for ValueVisitor {
            type Value = SpanText;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a duration in quotes: a number followed by ns, us, ms, s, m or h, such as \"250ms\"",
                )
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<SpanText, E> {
                Ok(SpanText(text.to_owned()))
            }
        }
        deserializer.deserialize_str(ValueVisitor)
    }
}

/// One year, so that sums of a few durations cannot overflow.
const SPAN_MAX_NS: u64 = 8760 * 3600 * SECOND;

/// An integer in `LEAST..=MOST`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number<const LEAST: u32, const MOST: u32>(u32);

/// A limit of at least one.
pub(super) type Count = Number<1, { u32::MAX }>;
/// Maximum clock drift in parts per million. An oscillator beyond 10% counts as broken.
pub(super) type Drift = Number<0, 100_000>;
/// Size limit of a command. The built-in workloads' commands must fit.
pub(super) type CommandBytes = Number<512, { u32::MAX }>;
/// Payload limit of a simulated topic. A publish of such a payload must fit the smallest command.
pub(super) type PayloadBytes = Number<8, 600>;
/// Credits of a simulated consumer. One reply lists that many deliveries.
pub(super) type Credits = Number<1, 1000>;
/// Events per publish. Bounded because a client builds them all at once.
pub(super) type EventsAtOnce = Number<1, 65_536>;

impl<const LEAST: u32, const MOST: u32> Number<LEAST, MOST> {
    pub(super) fn get(self) -> u32 {
        self.0
    }
}

impl<'de, const LEAST: u32, const MOST: u32> Deserialize<'de> for Number<LEAST, MOST> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let found = i64::deserialize(deserializer)?;
        match u32::try_from(found) {
            Ok(number) if (LEAST..=MOST).contains(&number) => Ok(Self(number)),
            _ => Err(de::Error::custom(format!("{found}: {LEAST} to {MOST} are allowed"))),
        }
    }
}

/// A fraction from 0 to 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share(f64);

impl Share {
    /// Returns the fraction in parts per million.
    pub(super) fn ppm(self) -> u32 {
        (self.0 * 1e6).round() as u32
    }
}

impl<'de> Deserialize<'de> for Share {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl Visitor<'_> for ValueVisitor {
            type Value = f64;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a fraction from 0.0 to 1.0 without quotes, such as 0.3 for 30%")
            }
            fn visit_f64<E: de::Error>(self, number: f64) -> Result<f64, E> {
                Ok(number)
            }
            fn visit_i64<E: de::Error>(self, number: i64) -> Result<f64, E> {
                Ok(number as f64)
            }
            fn visit_u64<E: de::Error>(self, number: u64) -> Result<f64, E> {
                Ok(number as f64)
            }
        }
        let share = deserializer.deserialize_f64(ValueVisitor)?;
        if (0.0..=1.0).contains(&share) {
            return Ok(Self(share));
        }
        Err(de::Error::custom(format!("{share} is not a fraction: 0.0 to 1.0 are allowed")))
    }
}

/// An enum value, written as one of a fixed set of keywords.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Word<T>(pub(super) T);

/// An enum whose values have keywords.
pub(super) trait Words: Copy + 'static {
    /// Every value with its keyword.
    const WORDS: &'static [(Self, &'static str)];
}

impl Words for KafkaUser {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for Build {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for CalmTrial {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for SimZone {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for Verdict {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for EventFate {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for Damage {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for Aim {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl Words for Moment {
    const WORDS: &'static [(Self, &'static str)] = Self::WORDS;
}

impl Words for Target {
    const WORDS: &'static [(Self, &'static str)] = Self::WORDS;
}

impl Words for Strike {
    const WORDS: &'static [(Self, &'static str)] = Self::WORDS;
}

impl Words for Misread {
    const WORDS: &'static [(Self, &'static str)] = &Self::WORDS;
}

impl<'de, T: Words> Deserialize<'de> for Word<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        keyword(deserializer, T::WORDS.iter().copied()).map(Self)
    }
}

/// The kind of message that a `drop` fault names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Dropped {
    Plain(MessageKind),
    Raft(RaftKind),
}

impl<'de> Deserialize<'de> for Dropped {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let plain = MessageKind::WORDS.iter().map(|(kind, word)| (Self::Plain(*kind), *word));
        let raft = RaftKind::WORDS.iter().map(|(kind, word)| (Self::Raft(*kind), *word));
        keyword(deserializer, plain.chain(raft))
    }
}

/// Reads one of `words` and returns its value.
fn keyword<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    words: impl Iterator<Item = (T, &'static str)> + Clone,
) -> Result<T, D::Error> {
    let found = String::deserialize(deserializer)?;
    let known = words.clone().find(|(_, word)| *word == found);
    known.map(|(what, _)| what).ok_or_else(|| {
        let allowed: Vec<_> = words.map(|(_, word)| format!("`{word}`")).collect();
        de::Error::custom(format!("unknown variant `{found}`, expected one of {}", allowed.join(", ")))
    })
}

/// The cluster's nodes: a count, or a list of ids.
#[derive(Clone, Debug)]
pub(super) enum NodesShape {
    Count(i64),
    Ids(Vec<i64>),
}

impl<'de> Deserialize<'de> for NodesShape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = NodesShape;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a node count, or a list of node ids such as [1, 2, 4]")
            }
            fn visit_i64<E: de::Error>(self, count: i64) -> Result<NodesShape, E> {
                Ok(NodesShape::Count(count))
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, mut numbers: A) -> Result<NodesShape, A::Error> {
                let mut ids = Vec::new();
                while let Some(id) = numbers.next_element()? {
                    ids.push(id);
                }
                Ok(NodesShape::Ids(ids))
            }
        }
        deserializer.deserialize_any(ValueVisitor)
    }
}

/// The target of a fault: a node id, or a role such as `"primary"`.
#[derive(Clone, Copy, Debug)]
pub(super) enum NodeShape {
    Id(i64),
    Role(Role),
}

impl<'de> Deserialize<'de> for NodeShape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl Visitor<'_> for ValueVisitor {
            type Value = NodeShape;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a node id, \"primary\" or \"backup\", or a role in a group such as \"primary:2\"",
                )
            }
            fn visit_i64<E: de::Error>(self, node: i64) -> Result<NodeShape, E> {
                Ok(NodeShape::Id(node))
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<NodeShape, E> {
                Role::parse(text)
                    .map(NodeShape::Role)
                    .ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }
        deserializer.deserialize_any(ValueVisitor)
    }
}

/// A network endpoint: a node id, a role, a client such as `"c2"`, or `"clients"` for all clients.
#[derive(Clone, Copy, Debug)]
pub(super) enum EndpointShape {
    Node(NodeShape),
    Client(u32),
    Clients,
}

impl<'de> Deserialize<'de> for EndpointShape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl Visitor<'_> for ValueVisitor {
            type Value = EndpointShape;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a node id, \"primary\", \"backup\", a client such as \"c2\", or \"clients\"")
            }
            fn visit_i64<E: de::Error>(self, node: i64) -> Result<EndpointShape, E> {
                Ok(EndpointShape::Node(NodeShape::Id(node)))
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<EndpointShape, E> {
                if text == "clients" {
                    return Ok(EndpointShape::Clients);
                }
                let number = text.strip_prefix('c').and_then(|number| number.parse().ok());
                number
                    .map(EndpointShape::Client)
                    .or_else(|| Role::parse(text).map(NodeShape::Role).map(EndpointShape::Node))
                    .ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }
        deserializer.deserialize_any(ValueVisitor)
    }
}

/// A directed link, such as `"1>c2"`.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkShape {
    pub(super) from: EndpointShape,
    pub(super) to: EndpointShape,
}

impl<'de> Deserialize<'de> for LinkShape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        fn end(text: &str) -> Option<EndpointShape> {
            match text.strip_prefix('c') {
                Some(client) => client.parse().ok().map(EndpointShape::Client),
                None => text
                    .parse()
                    .ok()
                    .map(NodeShape::Id)
                    .or_else(|| Role::parse(text).map(NodeShape::Role))
                    .map(EndpointShape::Node),
            }
        }
        let text = String::deserialize(deserializer)?;
        let ends = text.split_once('>').and_then(|(from, to)| Some((end(from)?, end(to)?)));
        let (from, to) = ends.ok_or_else(|| {
            de::Error::custom(format!("`{text}` is not a link; write one such as \"1>2\" or \"c3>1\""))
        })?;
        Ok(Self { from, to })
    }
}

/// Parses a seed written as a number or as a hexadecimal string.
pub(super) fn seed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    struct ValueVisitor;
    impl Visitor<'_> for ValueVisitor {
        type Value = Option<u64>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a seed: a number, or a string such as \"0x1f\"")
        }
        fn visit_i64<E: de::Error>(self, number: i64) -> Result<Option<u64>, E> {
            u64::try_from(number)
                .map(Some)
                .map_err(|_| E::invalid_value(de::Unexpected::Signed(number), &self))
        }
        fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<u64>, E> {
            crate::units::parse_seed(text).map(Some).map_err(E::custom)
        }
    }
    deserializer.deserialize_any(ValueVisitor)
}
