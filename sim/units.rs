//! Parsing and formatting of seeds, durations, shards, views and shell words.

use chronon_core::types::View;
pub(crate) use chronon_testbed::units::plural;
pub use chronon_testbed::units::{Shard, as_file, parse_seed, parse_span, quoted, show_span};

/// Formats a view as `3`, or as `3 of epoch 2` after the first epoch.
pub fn in_words(view: View) -> String {
    match view.epoch().get() {
        0 => view.to_string(),
        epoch => format!("{} of epoch {epoch}", view.in_epoch()),
    }
}

/// Reformats each raw view number in `text`, such as `view 17`, with [`in_words`].
pub fn with_epochs(text: &str) -> String {
    let mut parts = text.split(VIEW);
    let mut told = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len());
        let view =
            part[..end].parse().map_or_else(|_| part[..end].to_owned(), |view| in_words(View::new(view)));
        told += VIEW;
        told += &view;
        told += &part[end..];
    }
    told
}

const VIEW: &str = "view ";

#[cfg(test)]
mod tests {
    use super::{View, in_words, with_epochs};

    #[test]
    fn a_view_is_printed_with_its_epoch() {
        assert_eq!(in_words(View::new(7)), "7");
        assert_eq!(in_words(View::new(3_298_534_883_331)), "3 of epoch 3");
        assert_eq!(
            with_epochs("view 3298534883331 follows view 2, in view of op 3298534883331"),
            "view 3 of epoch 3 follows view 2, in view of op 3298534883331"
        );
    }
}
