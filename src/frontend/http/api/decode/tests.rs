//! Tests of the decoders. Seeded cases compare them with `serde_json` and `percent_encoding`.

use chronon_core::types::Prng;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::json::{DEPTH_MAX, ELEMENTS_MAX};
use super::{json, path, query};
use crate::http::api::problem::Problem;

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Sample {
    text: Option<String>,
    count: Option<u32>,
    flag: Option<bool>,
    rows: Option<Vec<Row>>,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Row {
    address: std::net::Ipv4Addr,
}

fn pick(prng: &mut Prng, count: usize) -> usize {
    usize::try_from(prng.below(u64::try_from(count).unwrap())).unwrap()
}

fn odd_text(prng: &mut Prng) -> String {
    let characters: Vec<char> = "a1.=/%&+ ?#\"\\{}[],:\n\0ü😀".chars().collect();
    (0..=pick(prng, 6)).map(|_| characters[pick(prng, characters.len())]).collect()
}

/// Returns a random value, and the count that `measure` must give.
fn value(prng: &mut Prng, depth: usize) -> (Value, usize) {
    let kind = pick(prng, if depth == 0 { 2 } else { 4 });
    if kind < 2 {
        return (if kind == 0 { json!(odd_text(prng)) } else { json!(1.5) }, 0);
    }
    let (items, counts): (Vec<_>, Vec<_>) = (0..pick(prng, 4)).map(|_| value(prng, depth - 1)).unzip();
    let count = items.len().max(1) + counts.iter().sum::<usize>();
    let fields =
        items.iter().enumerate().map(|(index, item)| (format!("{index}{}", odd_text(prng)), item.clone()));
    (if kind == 2 { json!(items) } else { Value::Object(fields.collect()) }, count)
}

fn field_of<T: std::fmt::Debug>(result: Result<T, Problem>) -> Value {
    json!(result.unwrap_err())["field"].take()
}

#[test]
fn any_name_survives_a_path_and_a_query() {
    let mut prng = Prng::from_key([1; 32]);
    for _ in 0..2000 {
        let text = odd_text(&mut prng);
        let encoded = utf8_percent_encode(&text, NON_ALPHANUMERIC).to_string();
        assert_eq!(path::parameter("id", &encoded).unwrap(), text);
        assert_eq!(query::decode::<Sample>(&format!("text={encoded}")).unwrap().text, Some(text));
    }
}

#[test]
fn a_segment_is_decoded_or_refused() {
    for (segment, id) in [("=..", ".."), ("=.", "."), ("%3D.", "=."), ("a+b", "a+b")] {
        assert_eq!(path::parameter("id", segment).unwrap(), id);
    }
    for broken in ["100%", "%zz", "%ff", "%aü"] {
        assert_eq!(field_of(path::parameter("id", broken)), "id", "{broken}");
    }
}

#[test]
fn a_query_error_names_its_parameter() {
    let sample = Sample { text: Some("a b".to_owned()), count: Some(7), flag: Some(true), rows: None };
    assert_eq!(query::decode::<Sample>("&text=a+b&count=7&flag=True&").unwrap(), sample);
    for (text, name) in
        [("cont=1", "cont"), ("count=-1", "count"), ("flag", "flag"), ("text=a&text=b", "text")]
    {
        assert_eq!(field_of(query::decode::<Sample>(text)), name, "{text}");
    }
}

#[test]
fn a_broken_escape_in_a_query_is_refused_and_not_guessed() {
    for (value, cause) in [("100%", "%25"), ("%zz", "%25"), ("%ff", "UTF-8"), ("%c3", "UTF-8")] {
        let problem = json!(query::decode::<Sample>(&format!("count=1&text={value}&flag=true")).unwrap_err());
        assert_eq!(problem["field"], "text", "{value}");
        assert!(problem["detail"].as_str().unwrap().contains(cause), "{problem}");
    }
    assert_eq!(query::decode::<Sample>("t%65xt=%EF%BF%BD=%2B;").unwrap().text.unwrap(), "\u{fffd}=+;");
}

#[test]
fn a_body_error_names_its_field() {
    assert_eq!(json::decode::<Sample>(b" \n").unwrap(), Sample::default());
    let cases = [
        (r#"{"txt": 1}"#, "txt"),
        (r#"{"text": 1}"#, "text"),
        (r#"{"text": {"a": 1}}"#, "text"),
        ("{\"text\": \"ü,\\\"\",\n \"count\": \"7\", \"flag\": true}", "count"),
        (r#"{"rows": [{"address": "10.0.0.1"}, {"address": "x"}]}"#, "rows[1].address"),
        (r#"{"rows": [{"address": "10.0.0.1", "port": 1}]}"#, "rows[0].port"),
        (r#"{"rows": [{}]}"#, "rows[0].address"),
    ];
    for (text, field) in cases {
        assert_eq!(field_of(json::decode::<Sample>(text.as_bytes())), field, "{text}");
    }
    for malformed in ["[]", "text=a", "{", "{} x", r#"{"text": "a",}"#] {
        let problem = json!(json::decode::<Sample>(malformed.as_bytes()).unwrap_err());
        assert_eq!(problem["code"], "malformed_json", "{malformed}");
    }
}

#[test]
fn the_scan_counts_values_outside_payloads_and_survives_any_prefix() {
    let mut prng = Prng::from_key([2; 32]);
    for _ in 0..500 {
        let (value, count) = value(&mut prng, 4);
        let text = format!("{value:#}");
        assert_eq!(json::measure(text.as_bytes()).unwrap(), count, "{text}");
        assert_eq!(json::measure(json!({ "payload": value }).to_string().as_bytes()).unwrap(), 1, "{text}");
        assert_eq!(json::path_at_end(text.as_bytes()), "");
        let prefix = &text.as_bytes()[..pick(&mut prng, text.len())];
        assert!(json::measure(prefix).unwrap() <= count);
    }
}

#[test]
fn depth_and_length_are_limited() {
    let is_accepted = |text: String| json::measure(text.as_bytes()).is_ok();
    assert!(is_accepted("[".repeat(DEPTH_MAX)) && !is_accepted("[".repeat(DEPTH_MAX + 1)));
    assert!(!is_accepted(format!("{{\"payload\": {}", "[".repeat(DEPTH_MAX))));
    let zeros = |count| json!(vec![0; count]);
    assert!(
        is_accepted(zeros(ELEMENTS_MAX).to_string()) && !is_accepted(zeros(ELEMENTS_MAX + 1).to_string())
    );
    assert!(is_accepted(json!({ "payload": zeros(ELEMENTS_MAX + 1) }).to_string()));
    assert!(!is_accepted(json!(vec![zeros(ELEMENTS_MAX); 51]).to_string()));
}
