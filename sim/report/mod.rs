//! Reports about a run: the text explanation and the HTML page.

pub mod explain;
mod fault_text;
mod hits;
pub mod html;
