//! Parsers for the durations that `chronon bench` flags take, such as `--seconds 30s`.

/// Parses the `--seconds` of a benchmark.
pub(super) fn bench_seconds(text: &str) -> Result<u64, chronon_text::Error> {
    chronon_text::parse_seconds(text, 600)
}

/// Parses a span. Months and years count as their average length.
pub(super) fn fixed_span(text: &str) -> Result<std::time::Duration, chronon_text::Error> {
    text.parse().map(|span: chronon_text::Span| span.average())
}
