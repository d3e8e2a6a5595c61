//! Cuts pages out of the lists that the broker returns whole.
//!
//! A token holds the key of its page's last row. It thus works on every node, and a row that exists
//! throughout appears exactly once, whichever others come and go.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronon_broker::api::{ListSchedules, Page};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The part of a list that a caller asks for. `K` is the unique key of a row.
pub(crate) struct Window<K> {
    after: Option<K>,
    rows_max: usize,
    bytes_max: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("it is no `next_page` of this list; omit it to start again")]
pub(crate) struct InvalidToken;

impl<K: Ord + Serialize + DeserializeOwned> Window<K> {
    /// An empty `token` asks for the first page.
    pub(crate) fn new(token: &str, rows_max: usize, bytes_max: usize) -> Result<Self, InvalidToken> {
        let after = match token.len() {
            0 => None,
            1..=TOKEN_BYTES_MAX => {
                let json = BASE64_URL_SAFE_NO_PAD.decode(token).map_err(|_| InvalidToken)?;
                Some(serde_json::from_slice(&json).map_err(|_| InvalidToken)?)
            }
            _ => return Err(InvalidToken),
        };
        Ok(Self { after, rows_max, bytes_max })
    }

    /// Returns the page. The rows and the token take at most `bytes_max`, unless the first row is too large.
    pub(crate) fn cut<T>(
        &self,
        rows: impl IntoIterator<Item = (K, T)>,
        size: impl Fn(&T) -> usize,
    ) -> Page<T> {
        let mut rest: Vec<_> = rows.into_iter().filter(|(key, _)| Some(key) > self.after.as_ref()).collect();
        let fits = rest.len() <= self.rows_max
            && rest.iter().map(|(_, row)| size(row)).sum::<usize>() <= self.bytes_max;
        // A whole list keeps the broker's order, on which callers without pages may rely.
        if !fits || self.after.is_some() {
            rest.sort_by(|(one, _), (other, _)| one.cmp(other));
        }
        let mut next = String::new();
        if !fits {
            let mut bytes = TOKEN_BYTES_MAX;
            let mut count = 0;
            for (_, row) in rest.iter().take(self.rows_max) {
                bytes += size(row);
                if bytes > self.bytes_max && count > 0 {
                    break;
                }
                count += 1;
            }
            rest.truncate(count);
            let (last, _) = rest.last().expect("a page has room for one row");
            next = BASE64_URL_SAFE_NO_PAD
                .encode(serde_json::to_vec(last).expect("a key has only texts and numbers"));
        }
        Page { rows: rest.into_iter().map(|(_, row)| row).collect(), next }
    }
}

impl Window<String> {
    /// Returns the call for this window's schedules, which are too many to read whole. It asks for one more row, which
    /// tells whether another page follows.
    pub(crate) fn schedules_of(&mut self, topic: String) -> ListSchedules {
        let count = u32::try_from(self.rows_max).unwrap_or(u32::MAX).min(SCHEDULES_MAX);
        self.rows_max = count as usize;
        ListSchedules { topic, after: self.after.clone().unwrap_or_default(), count: count + 1 }
    }
}

/// The most schedules of a page that has no `limit`.
const SCHEDULES_MAX: u32 = 10_000;
/// The most rows that a caller may ask for.
pub(crate) const ROWS_MAX: u32 = 1000;
/// Room for two of the longest names, with every byte escaped.
const TOKEN_BYTES_MAX: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::{TOKEN_BYTES_MAX, Window};

    #[test]
    fn pages_of_any_size_add_up_to_the_list_although_listed_rows_are_deleted() {
        for rows_max in 1..20 {
            for bytes_max in (0..40).map(|units| units * TOKEN_BYTES_MAX) {
                let size = |row: &usize| row % 4 * TOKEN_BYTES_MAX;
                let mut listed: Vec<usize> = Vec::new();
                let mut token = String::new();
                while listed.is_empty() || !token.is_empty() {
                    let rows =
                        (0..20_usize).rev().filter(|row| Some(row) != listed.last()).map(|row| (row, row));
                    let page = Window::new(&token, rows_max, bytes_max).unwrap().cut(rows, size);
                    let bytes = page.rows.iter().map(size).sum::<usize>() + page.next.len();
                    assert!(page.rows.len() <= rows_max);
                    assert!(bytes <= bytes_max || page.rows.len() == 1);
                    listed.extend(page.rows);
                    token = page.next;
                }
                assert_eq!(listed, Vec::from_iter(0..20_usize));
            }
        }
    }
}
