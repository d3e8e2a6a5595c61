//! Tests of the parsers, the encodings and the limits.

use super::{refused, told};
use crate::checker::formats::record::EVENT_BYTES_MAX;
use crate::checker::formats::{ReadOptions, read};

const WRITE: [&str; 1] = ["4 null write 7: ok"];
const JSON: &str = r#"{"process":4,"type":"invoke","f":"write","value":7}
{"process":4,"type":"ok","f":"write","value":7}
"#;
const EDN: &str = "; One write.\n{:process 4, :type :invoke, :f :write, :value 7}\n\
                   {:process 4, :type :ok, :f :write, :value 7}\n";
const TEXT: &str = "4\t:invoke\t:write\t7\n4   :ok     :write  7\n";

#[test]
fn every_layout_of_every_format_is_detected() {
    let array = format!("[{}]", JSON.replacen('\n', ",", 1));
    let files = [
        JSON.replace(',', ",\n  ").replace('{', "{\n  "),
        array.replace(',', "\n,"),
        array,
        format!("[{EDN}]"),
        format!("({EDN}) ; The end."),
        EDN.replace('{', "#jepsen.history.Op{"),
        format!("#_{{:process 1 :type :invoke :f :read}} {EDN}"),
        TEXT.replace('4', "INFO  jepsen.util - 4"),
        TEXT.replace('4', "[2031-05-06 07:08:09,100] INFO [jepsen worker 4] jepsen.print: 4"),
    ];
    for file in files {
        assert_eq!(told(&file), WRITE, "{file}");
    }
    for empty in ["", " \n", "[]", "[ ]\n", "()", "; Nothing."] {
        assert_eq!(told(empty), [""; 0], "{empty}");
    }
}

#[test]
fn every_encoding_and_line_end_gives_the_same_history() {
    for (text, end) in [JSON, EDN, TEXT].iter().flat_map(|text| ["\n", "\r\n", "\r"].map(|end| (text, end))) {
        let text = text.replace('\n', end);
        let marked = format!("\u{feff}{text}");
        assert_eq!(told(&text), WRITE, "{text:?}");
        assert_eq!(told(&marked), WRITE, "{text:?}");
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(bytes));
            assert_eq!(told(utf16(&marked)), WRITE, "{text:?}");
            assert!(refused(utf16(&text)).contains("UTF-16 without a byte order mark"), "{text:?}");
        }
    }
    assert!(refused(b"{}\n{\"a\xe9").starts_with("line 2, column 4: the text is not UTF-8"));
    assert!(refused(b"\xff\xfe{\0\0\xd8").starts_with("line 1, column 2: the text is not valid UTF-16"));
    assert!(refused(b"\x1f\x8b\x08").contains("a gzip file"));
}

#[test]
fn every_kind_of_value_is_parsed() {
    let cases = [
        (
            r#"{"process":1,"type":"invoke","f":"write","value":VALUE}"#,
            [
                (r#"[-0,-2,[],{"c":null,"d":true}]"#, r#"[0,-2,[],{"c":null,"d":true}]"#),
                (r#""x\"}\\\u00e9\ud83d\ude00""#, r#""x\"}\\é😀""#),
                (r#"[ 7, "00" ]"#, r#"[7,"00"]"#),
            ],
        ),
        (
            "{:process 1 :type :invoke :f :write :value VALUE}",
            [
                ("(+1 -2N #_ 0.5 [] {:c nil, 3 true} #{2 1})", r#"[1,-2,[],{"3":true,":c":null},[1,2]]"#),
                (r#""x\"}\\\u00e9\ud83d\ude00""#, r#""x\"}\\é😀""#),
                (r#"[:a/b \] #uuid "1-2"]"#, r#"[":a/b","\\]","1-2"]"#),
            ],
        ),
    ];
    for (event, values) in cases {
        for (value, expected) in values {
            assert_eq!(told(event.replace("VALUE", value)), [format!("1 null write {expected}: no answer")]);
        }
    }
}

#[test]
fn unused_members_and_the_nemesis_may_hold_anything() {
    let junk = r#"[1.5 2/3 ##Inf a.B #"\d\"" #'a/b #object[a.B 0x1f "x"] {[1] 2} #:a{:b 1}]"#;
    let nemesis = format!("{{:process :nemesis, :type :info, :f [:kill 1], :value {junk}}}");
    assert_eq!(told(nemesis + &EDN.replace('}', &format!(" :debug {junk}}}"))), WRITE);
    assert_eq!(told(JSON.replace('}', r#","node":"n1","took":[0.5,1e99]}"#)), WRITE);
    let log = format!(
        "INFO jepsen.core - Starting\nINFO jepsen.util - :nemesis :info :start \"Cut off [\n{}\tat a.B(B.java:1)",
        TEXT.replace('4', "INFO jepsen.util - 4")
    );
    assert_eq!(told(&log), WRITE);
    let notes = read(log.as_bytes(), ReadOptions::for_model("cas-register")).expect("a log").notes;
    assert_eq!(notes, ["skipped 2 lines of the log without an operation"]);
}

#[test]
fn a_syntax_error_has_its_line_and_column() {
    let log = TEXT.replace('4', "INFO jepsen.util - 4");
    let cases = [
        (r#"{"é":?}"#.to_owned(), "line 1, column 6: expected value"),
        (r#"{"a":1 "b":2}"#.to_owned(), "line 1, column 8: expected `,` or `}`"),
        (r#"{"a":1,"a":2}"#.to_owned(), "line 1, column 10: duplicate key \"a\""),
        ("{\n\"a\":\"\\q\"}".to_owned(), "line 2, column 7: invalid escape"),
        (
            JSON.replacen('}', "", 1),
            "line 2, column 1: expected `,` or `}`, in the event that starts on line 1",
        ),
        (JSON[..50].to_owned(), "line 1, column 50: EOF while parsing an object"),
        (JSON.replacen('7', "007", 1), "line 1, column 51: invalid number"),
        (JSON.replacen('7', "1.5", 1), "line 1, column 52: expected a signed 64-bit integer"),
        (JSON.replacen('7', "9223372036854775808", 1), "line 1, column 68: expected a signed 64-bit"),
        (JSON.replacen('7', r#"{"b":1,"b":2}"#, 1), "line 1, column 59: duplicate key \"b\""),
        (format!("{JSON}x"), "line 3, column 1: expected `{`"),
        (format!("[{JSON}]"), "line 2, column 1: expected `,` or `]`"),
        (format!("[{}", JSON.replacen('\n', ",", 1)), "line 1, column 1: this `[` is never closed"),
        ("[] []".to_owned(), "line 1, column 4: text follows the array"),
        (format!("[{EDN}"), "line 1, column 1: this `[` is never closed"),
        (format!("[{EDN}] {EDN}"), "line 5, column 1: text follows the list"),
        (EDN.replacen('}', "", 1), "line 2, column 1: this `{` is never closed"),
        (EDN.replacen('7', "", 1), "line 2, column 40: `:value` has no value"),
        (EDN.replacen('7', "[7", 1), "line 2, column 49: expected a value, found `}`"),
        (EDN.replacen('7', "7 :f :read", 1), "line 2, column 49: duplicate key :f"),
        (EDN.replacen('7', "7.5", 1), "line 2, column 47: expected a signed 64-bit integer"),
        (EDN.replacen('7', "null", 1), "line 2, column 47: `null` is not a value"),
        (EDN.replacen('7', "\"7", 1), "line 2, column 47: this `\"` is never closed"),
        (TEXT.replacen('7', "7 8", 1), "line 1, column 20: text follows the value"),
        (TEXT.replacen('7', "", 1), "line 1, column 17: the text ends where a value is expected"),
        (TEXT.replace(":ok", "ok"), "line 2, column 1: expected an event"),
        (log.replace(":ok", ":o"), "line 2, column 20: expected an event"),
        (log.replacen("jepsen.util", "jeps", 1), "line 1, column 1: expected an event"),
        ("process,type,f\n".to_owned(), "line 1, column 1: unknown format"),
    ];
    for (file, expected) in cases {
        let error = refused(&file);
        assert!(error.starts_with(expected), "{file}: {error}");
    }
}

#[test]
fn nesting_is_limited_to_32_levels() {
    for text in [JSON, EDN, TEXT] {
        let nested = |depth| text.replace('7', &("[".repeat(depth) + &"]".repeat(depth)));
        assert_eq!(told(nested(32)).len(), 1);
        for depth in [33, 100_000] {
            assert!(refused(nested(depth)).contains("32 levels"));
        }
    }
    for prefix in ["#_", "#tag "] {
        assert!(refused(EDN.replace('7', &prefix.repeat(100_000))).contains("32 levels"));
    }
}

#[test]
fn the_size_of_an_event_is_limited() {
    let long = "7".repeat(EVENT_BYTES_MAX);
    for text in [JSON, EDN, TEXT] {
        assert!(refused(text.replacen('7', &long, 1)).ends_with("this event does not end within 16 MiB"));
    }
}
