//! Module paths of earlier releases. Each one re-exports the module that replaced it.

/// Moved to [`crate::demos::bank`].
#[deprecated(note = "moved to `demos::bank`")]
pub mod bank {
    pub use crate::demos::bank::*;
}

/// Moved to [`crate::demos::post`].
#[deprecated(note = "moved to `demos::post`")]
pub mod post {
    pub use crate::demos::post::*;
}

/// Moved to [`crate::demos::register`].
#[deprecated(note = "moved to `demos::register`")]
pub mod register {
    pub use crate::demos::register::*;
}
