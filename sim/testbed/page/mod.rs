//! Unstable: the HTML report of a run, one self-contained file that needs no network or server.
//!
//! ```text
//! steps -> tape, bands -> packed columns and texts --+-> page.html
//!                                     facts (JSON) --'
//! ```
//!
//! The page stores numbers in columns and finds the visible range by binary search. It decompresses
//! step texts on demand. [`sketch::Sketch`] is the simplest way to draw a run.

pub mod bands;
pub mod columns;
pub mod render;
pub mod sketch;
pub mod tape;
