//! The two forms in which a group stores commands, answers and snapshots.

/// The form of a command. Its answer has the same form.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Form {
    /// The form of versions 0.1.0 and 0.2.0, which every schema accepts. Later data is folded into older fields.
    Folded,
    /// Later data has tagged fields of its own. This form needs `Feature::TaggedForm`.
    Tagged,
}
