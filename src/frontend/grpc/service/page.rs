//! Limits the size of one page of a paginated gRPC response.

use prost::Message;

use chronon_wire::limits::ANSWER_BYTES_MAX;

/// Counts the bytes of a page's rows, so that the page fits a default gRPC client.
#[derive(Debug, Default)]
pub(super) struct PageBudget {
    bytes: usize,
}

impl PageBudget {
    /// Counts a row and returns true, unless the page is too full for it. The first row always
    /// fits, so that paging makes progress.
    pub(super) fn admits(&mut self, row: &impl Message) -> bool {
        let length = row.encoded_len();
        let bytes = self.bytes + 1 + prost::length_delimiter_len(length) + length;
        let fits = self.bytes == 0 || bytes <= ANSWER_BYTES_MAX - TOKEN_BYTES_MAX;
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}

/// Room for the token of the next page.
const TOKEN_BYTES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::PageBudget;
    use chronon_wire::proto::cronos_db::Event;

    #[test]
    fn a_page_holds_one_row_at_least_and_stays_below_4_mib() {
        let row = |bytes| Event { payload: vec![0; bytes].into(), ..Event::default() };
        let rows = |bytes| {
            let mut budget = PageBudget::default();
            (0..10).take_while(|_| budget.admits(&row(bytes))).count()
        };
        assert_eq!([5 << 20, 1 << 20, 1000].map(rows), [1, 3, 10]);
    }
}
