//! Escapes user-chosen names for use as Prometheus label values.
//!
//! The exposition format escapes backslashes, quotes and line feeds, and the encoder does that. The
//! format has no escape for other control characters, so they are spelled out here.

/// Spells out each control character as `\u{1b}`. The backslash of a literal `\u{` is spelled out
/// too, which keeps distinct names distinct. All other names stay as they are.
pub(super) fn label(name: &str) -> String {
    let mut label = String::with_capacity(name.len());
    for (at, char) in name.char_indices() {
        if is_unsafe(char) || name[at..].starts_with("\\u{") {
            label.extend(char.escape_unicode());
        } else {
            label.push(char);
        }
    }
    label
}

/// Returns true for control characters, Unicode line separators and bidirectional overrides.
fn is_unsafe(char: char) -> bool {
    (char.is_control() && char != '\n') || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::label;
    use crate::metrics::{ConsumerTotals, Metrics, TopicTotals};
    use chronon_wire::status::StatusReport;

    #[test]
    fn ordinary_names_stay() {
        for name in ["orders", "größe 1", "100%", "a\\b", "say \"hi\"", "endpoint:billing.v2"] {
            assert_eq!(label(name), name);
        }
        assert_eq!(label("a\u{1b}[2J\r"), "a\\u{1b}[2J\\u{d}");
    }

    #[test]
    fn every_name_has_a_line_of_its_own_without_control_characters() {
        let pieces = ["", "\r", "\n", "\u{1b}", "\u{85}", "\"", "\\", "n", "u{d}", "u{5c}"];
        let pairs = pieces.iter().flat_map(|a| pieces.map(|b| format!("{a}{b}")));
        let names: BTreeSet<String> = pairs.flat_map(|ab| pieces.map(|c| format!("{ab}{c}"))).collect();
        let metrics = Metrics::default();
        for name in &names {
            metrics.gateway.topic(name, TopicTotals::default());
            metrics.gateway.consumer_group("t", name, ConsumerTotals::default());
        }
        metrics.gateway.breakers(names.iter().map(|name| ("t", name.as_str(), 0)));
        let text = metrics.text(&StatusReport::default());
        assert!(!text.contains(|char: char| char.is_control() && char != '\n'));
        for family in
            ["chronon_topic_ready_events{", "chronon_consumer_group_lag{", "chronon_endpoint_breaker{"]
        {
            let is_whole = |line: &&str| line.starts_with(family) && line.ends_with("\"} 0");
            assert_eq!(text.lines().filter(is_whole).collect::<BTreeSet<_>>().len(), names.len(), "{family}");
        }
    }
}
