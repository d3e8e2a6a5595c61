//! Tests of terminal escaping.

use proptest::prelude::*;

use crate::{escape_block, escape_line};

#[test]
fn control_characters_are_shown_as_escapes() {
    let text = "a\x1b[2J\0\x07\x7f\u{9b}\u{202e}\u{2066}\u{2028}\r\n\tz";
    let controls = r"a\u001b[2J\u0000\u0007\u007f\u009b\u202e\u2066\u2028\r";
    assert_eq!(escape_line(text), format!(r"{controls}\n\tz"));
    assert_eq!(escape_block(text), format!("{controls}\n\tz"));
}

#[test]
fn ordinary_text_is_unchanged() {
    let text = "Grüße 日本語 שלום 👩\u{200d}💻 C:\\new \"quoted\"";
    assert_eq!(escape_line(text), text);
}

proptest! {
    #![proptest_config(super::seeded())]

    #[test]
    fn no_control_character_survives_and_escaping_twice_changes_nothing(
        text in "[\\x00-\\xff\u{2020}-\u{2070}]{0,30}",
    ) {
        let line = escape_line(&text);
        prop_assert!(!line.chars().any(char::is_control));
        prop_assert_eq!(escape_block(&line), &*line);
        prop_assert_eq!(escape_block(&text).matches('\n').count(), text.matches('\n').count());
    }
}

#[test]
fn a_shell_reads_a_quoted_word_back() {
    assert_eq!(crate::shell_word("order-7"), "order-7");
    for word in ["", "order 7 (paid)", "a;$(x)`y`", "it's \"so\" \\ ü!", "~", "*", "a\n'\u{1b}\u{202e}\\1"] {
        let script = format!("printf '<%s>' {}", escape_line(&crate::shell_word(word)));
        let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap(), format!("<{word}>"));
    }
}
