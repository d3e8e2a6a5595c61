//! Reports about a run: the text explanation and the HTML page.

pub mod explain;
mod fault_text;
pub mod html;
