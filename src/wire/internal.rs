//! Unstable: the gRPC messages with all their fields, for the server and the command line.
//!
//! A type here is the exported one of [`crate::proto`], unless `build.rs` has generated a copy that hides it.

/// Package `cronos_db`.
pub mod cronos_db {
    pub use crate::proto::cronos_db::*;
    tonic::include_proto!("internal/cronos_db");

    /// Package `cronos_db.ext`.
    pub mod ext {
        /// Package `cronos_db.ext.v1`.
        pub mod v1 {
            pub use crate::proto::ext::*;
            tonic::include_proto!("internal/cronos_db.ext.v1");
        }
    }
}
pub use cronos_db::ext::v1 as ext;

impl From<ext::backup_record::What> for ext::BackupRecord {
    fn from(what: ext::backup_record::What) -> Self {
        Self { what: Some(what) }
    }
}

/// The response header that lists the partitions that a reply leaves out, because they are down.
pub const UNAVAILABLE_PARTITIONS: &str = "chronon-unavailable-partitions";
/// The request header that asks for such a reply with `true`. With `false`, even a call about one event needs all.
pub const ALLOW_PARTIAL: &str = "chronon-allow-partial";
