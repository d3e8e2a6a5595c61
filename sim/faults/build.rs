//! The builds that a simulated machine can run.

use chronon_core::kernel::{ChrApplication, Schema};

/// The build that is installed on a machine.
///
/// Both run today's code. The world makes the previous one report and activate only the schemas that it knows.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub enum Build {
    /// A build that lacks the application's newest schema. For the database, that is version 0.3.0.
    Previous,
    /// This build.
    #[default]
    Current,
}

impl Build {
    pub(crate) const WORDS: [(Self, &'static str); 2] =
        [(Self::Previous, Self::Previous.word()), (Self::Current, Self::Current.word())];

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Previous => "previous",
            Self::Current => "current",
        }
    }

    /// Returns the newest schema of `A` that the build knows.
    pub(crate) fn schema<A: ChrApplication>(self) -> Schema {
        match self {
            Self::Previous => Schema(A::SCHEMA.0.saturating_sub(1)).max(Schema::FIRST),
            Self::Current => A::SCHEMA,
        }
    }
}
