//! Unstable types for the other crates of Chronon. They may change in any release.
//!
//! These types say what a value means. The `format` modules convert them to stored bytes.

mod endpoint_groups;
mod endpoint_secrets;
mod feature;
mod form;
mod partition_name;
mod rebuild;
mod retention;
mod transactions;

pub(crate) use endpoint_groups::ENDPOINT_GROUP_PREFIX;
pub use endpoint_secrets::EndpointSecrets;
pub use feature::Feature;
pub use form::Form;
pub use partition_name::PartitionName;
pub(crate) use rebuild::{IDS_SKIPPED, NUMBERS_SKIPPED};
pub use retention::Retention;
pub(crate) use transactions::UNFINISHED_MAX;
