//! Reads the `limit` and `page` of a list, and keeps its response within a client's default receive limit.

use chronon_broker::api::{ListSchedules, Page};
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Status;

use crate::shared::pages::{ROWS_MAX, Window};

/// The page that a request asks for.
pub(super) struct Pager<K>(Window<K>);

impl<K: Ord + Serialize + DeserializeOwned> Pager<K> {
    pub(super) fn new(limit: u32, page: &str) -> Result<Self, Status> {
        let rows_max = if limit == 0 { usize::MAX } else { limit.min(ROWS_MAX) as usize };
        let window = Window::new(page, rows_max, RESPONSE_BYTES_MAX);
        window.map(Self).map_err(|error| Status::invalid_argument(format!("invalid page: {error}")))
    }

    /// Returns the page of rows, each of which comes with its key.
    pub(super) fn cut<T: Message>(&self, rows: impl IntoIterator<Item = (K, T)>) -> Page<T> {
        self.0.cut(rows, |row| {
            let length = row.encoded_len();
            TAG_BYTES + prost::length_delimiter_len(length) + length
        })
    }
}

impl Pager<String> {
    pub(super) fn schedules_of(&mut self, topic: String) -> ListSchedules {
        self.0.schedules_of(topic)
    }
}

const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The rows are field 1 of each response.
const TAG_BYTES: usize = 1;
