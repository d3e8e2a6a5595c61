//! The parameters of a list that has pages.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::content::Encoding;
use crate::http::api::problem::Problem;
use crate::shared::pages::{ROWS_MAX, Window};

/// The query of a list of events.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct PageQuery {
    /// The most rows. The default is 100.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1000))]
    pub limit: Option<u32>,
    /// The `next_page` of the previous response.
    pub page: Option<String>,
    pub encoding: Option<Encoding>,
}

/// The query of a list that is whole by default.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    /// The most rows. The default is all, or 10,000 schedules.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1000))]
    limit: Option<u32>,
    /// The `next_page` of the previous response.
    page: Option<String>,
}

impl ListQuery {
    /// Returns the rows of the page, and the token of the next. `key` must differ between all rows.
    pub(crate) fn cut<K: Ord + Serialize + DeserializeOwned, T>(
        self,
        rows: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> K,
    ) -> Result<(Vec<T>, Option<String>), Problem> {
        let page = self.window::<K>()?.cut(rows.into_iter().map(|row| (key(&row), row)), |_| 0);
        Ok((page.rows, next_page(page.next)))
    }

    pub(crate) fn window<K: Ord + Serialize + DeserializeOwned>(self) -> Result<Window<K>, Problem> {
        let rows_max = if self.limit.is_some() { limit(self.limit)? as usize } else { usize::MAX };
        let window = Window::new(&self.page.unwrap_or_default(), rows_max, usize::MAX);
        window.map_err(|error| Problem::invalid("page", error))
    }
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
