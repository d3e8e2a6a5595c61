//! The result of a benchmark or a crash test.

/// A result as text for people and as JSON for scripts.
#[derive(Debug)]
pub struct Report {
    /// The text form.
    pub text: String,
    /// The JSON form.
    pub json: serde_json::Value,
}
