//! Tests of the encodings of files.

use crate::{decode, read_text};

const TEXT: &str = "a = 1\r\nb = 'Grüße 😀 \u{fffd}'\r\n";

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

fn refusal(bytes: &[u8]) -> String {
    decode(bytes).unwrap_err().to_string()
}

#[test]
fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
    let marked = format!("\u{feff}{TEXT}");
    for bytes in
        [TEXT.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into()]
    {
        assert_eq!(decode(&bytes).unwrap(), TEXT);
    }
}

#[test]
fn an_encoding_without_a_mark_is_named_and_not_guessed() {
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        assert!(refusal(&utf16(TEXT, order)).contains("UTF-16 without a byte order mark"));
        assert!(refusal(&utf16("a = 1", order)).contains("UTF-16 without a byte order mark"));
    }
    assert!(refusal(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
    assert_eq!(
        refusal(b"a\r\nGr\xfc\xdfe"),
        "line 2, column 3: the text is not UTF-8, but perhaps Windows-1252; save the file as UTF-8"
    );
    assert!(refusal(b"\xff\xfe{\0\0\xd8").starts_with("line 1, column 2: the text is not valid UTF-16"));
}

#[test]
fn an_endless_file_is_refused() {
    for (bytes_max, limit) in [(64 << 10, "64 KiB"), (1 << 20, "1 MiB")] {
        let error = read_text("/dev/zero".as_ref(), bytes_max).unwrap_err();
        assert!(error.to_string().contains(limit), "{error}");
    }
}
