//! Reports about a run: the text explanation and the HTML page.

pub mod explain;
pub mod html;
