//! An optional consensus protocol in files and in printed commands.

use chronon_core::types::Protocol;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Returns the option that selects `consensus`, with a leading space, or nothing for `None`.
pub(crate) fn option(consensus: Option<Protocol>) -> String {
    consensus.map_or_else(String::new, |protocol| format!(" --consensus {protocol}"))
}

pub(super) fn serialize<S: Serializer>(consensus: &Option<Protocol>, to: S) -> Result<S::Ok, S::Error> {
    consensus.map(Protocol::name).serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Protocol>, D::Error> {
    let text = Option::<String>::deserialize(from)?;
    text.map(|text| text.parse()).transpose().map_err(serde::de::Error::custom)
}
