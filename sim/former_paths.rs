//! Module paths of earlier releases. Each one re-exports the module that replaced it.

/// Moved to [`crate::faults::changes`].
#[deprecated(note = "moved to `faults::changes`")]
pub mod changes {
    pub use crate::faults::changes::*;
}

/// Moved to [`crate::workload::client`].
#[deprecated(note = "moved to `workload::client`")]
pub mod client {
    pub use crate::workload::client::*;
}

/// Moved to [`crate::env::clock`].
#[deprecated(note = "moved to `env::clock`")]
pub mod clock {
    pub use crate::env::clock::*;
}

/// Moved to [`crate::env::disk`].
#[deprecated(note = "moved to `env::disk`")]
pub mod disk {
    pub use crate::env::disk::*;
}

/// Moved to [`crate::faults::message_replay`].
#[deprecated(note = "moved to `faults::message_replay`")]
pub mod echo {
    pub use crate::faults::message_replay::*;
}

/// Moved to [`crate::search::edit`].
#[deprecated(note = "moved to `search::edit`")]
pub mod edit {}

/// Moved to [`crate::search::exhaust`].
#[deprecated(note = "moved to `search::exhaust`")]
pub mod exhaust {
    pub use crate::search::exhaust::*;
}

/// Moved to [`crate::report::explain`].
#[deprecated(note = "moved to `report::explain`")]
pub mod explain {
    pub use crate::report::explain::*;
}

/// Moved to [`crate::search::forks`].
#[deprecated(note = "moved to `search::forks`")]
pub mod futures {}

/// Moved to [`crate::search::results_file`].
#[deprecated(note = "moved to `search::results_file`")]
pub mod lines {
    pub use crate::search::results_file::*;
}

/// Moved to [`crate::record::marks`].
#[deprecated(note = "moved to `record::marks`")]
pub mod marks {
    pub use crate::record::marks::*;
}

/// Moved to [`crate::search::mutants`].
#[deprecated(note = "moved to `search::mutants`")]
pub mod mutants {
    pub use crate::search::mutants::*;
}

/// Moved to [`crate::env::net`].
#[deprecated(note = "moved to `env::net`")]
pub mod net {
    pub use crate::env::net::*;
}

/// Moved to [`crate::report::html`].
#[deprecated(note = "moved to `report::html`")]
pub mod picture {
    pub use crate::report::html::*;
}

/// Moved to [`crate::faults::plan`].
#[deprecated(note = "moved to `faults::plan`")]
pub mod plan {
    pub use crate::faults::plan::*;
}

/// Moved to [`crate::search::shrink`].
#[deprecated(note = "moved to `search::shrink`")]
pub mod shrink {
    pub use crate::search::shrink::*;
}

/// Moved to [`crate::env::sink`].
#[deprecated(note = "moved to `env::sink`")]
pub mod sink {
    pub use crate::env::sink::*;
}

/// Moved to [`crate::search::swarm`].
#[deprecated(note = "moved to `search::swarm`")]
pub mod swarm {
    pub use crate::search::swarm::*;
}

/// Moved to [`crate::record::tally`].
#[deprecated(note = "moved to `record::tally`")]
pub mod tally {
    pub use crate::record::tally::*;
}

/// Moved to [`crate::record::trace`].
#[deprecated(note = "moved to `record::trace`")]
pub mod trace {
    pub use crate::record::trace::*;
}
