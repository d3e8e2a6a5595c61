//! The schema number that version 0.2.0 exports.

use crate::kernel::Schema;
use crate::model::Feature;

/// The first schema of the catalog that accepts [`AccessCommand`](super::AccessCommand).
pub const ACCESS_SCHEMA: Schema = Schema::introducing(Feature::AccessControl);
