//! The parameters of a list that has pages.

use serde::Deserialize;
use utoipa::ToSchema;

use super::content::Encoding;
use crate::http::api::problem::Problem;

/// The query of a list of events.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PageQuery {
    /// The most rows. The default is 100.
    #[schema(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// The `next_page` of the previous response.
    pub page: Option<String>,
    pub encoding: Option<Encoding>,
}

/// Checks the number of rows that a request asks for.
pub(crate) fn limit(given: Option<u32>) -> Result<u32, Problem> {
    match given.unwrap_or(ROWS_DEFAULT) {
        rows @ 1..=ROWS_MAX => Ok(rows),
        rows => Err(Problem::invalid("limit", format_args!("{rows} is not between 1 and {ROWS_MAX}"))),
    }
}

/// Converts the broker's token, which is empty after the last page.
pub(crate) fn next_page(token: String) -> Option<String> {
    Some(token).filter(|token| !token.is_empty())
}

const ROWS_DEFAULT: u32 = 100;
const ROWS_MAX: u32 = 1000;
