//! The JSON forms that several routes share. Their doc comments appear in the OpenAPI document.

pub(super) mod content;
pub(super) mod event;
pub(super) mod fate;
pub(super) mod group_options;
pub(super) mod inputs;
pub(super) mod job_options;
pub(super) mod numbers;
pub(super) mod outcome;
pub(super) mod paging;
pub(super) mod recurrence;
pub(super) mod times;

/// Gives a type whose JSON form is a string its schema.
macro_rules! string_schema {
    ($name:ident, $description:expr $(, $method:ident($argument:expr))*) => {
        #[cfg(test)]
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                let string = utoipa::openapi::ObjectBuilder::new().schema_type(utoipa::openapi::Type::String);
                string.description(Some($description))$(.$method($argument))*.into()
            }
        }

        #[cfg(test)]
        impl utoipa::ToSchema for $name {}
    };
}
use string_schema;
