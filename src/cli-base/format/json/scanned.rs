//! Reads an ordinary record from one scan of its line, without building a tree.
//!
//! Whenever a step returns `None`, the caller parses the whole line. So errors, and what is unusual, have one reader.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_json::scan::{self, unescape};

use super::{DEPTH_MAX, IGNORED, InputHeader, InputRecord, Nullable, headers};

/// serde_json refuses a number beyond the range of a double, also in an ignored field.
const INTEGER_BYTES_MAX: usize = 20;

/// A field's name and the text of its value.
type Field<'a> = (&'a [u8], &'a [u8]);

#[derive(Default)]
struct Fields<'a> {
    topic: Option<Field<'a>>,
    partition: Option<Field<'a>>,
    timestamp: Option<Field<'a>>,
    key: Option<Field<'a>>,
    value: Option<Field<'a>>,
    headers: Option<Field<'a>>,
    has_key_schema_id: bool,
    has_value_schema_id: bool,
}

impl<'a> Fields<'a> {
    /// Returns false if the field is unknown, repeated or unusual.
    fn add(&mut self, name: &'a [u8], text: &'a [u8]) -> bool {
        let slot = match name {
            b"topic" => &mut self.topic,
            b"partition" => &mut self.partition,
            b"timestamp" | b"ts" => &mut self.timestamp,
            b"key" | b"key_base64" => &mut self.key,
            b"value" | b"value_base64" | b"payload" => &mut self.value,
            b"headers" => &mut self.headers,
            b"key_schema" | b"value_schema" => return false,
            _ => {
                self.has_key_schema_id |= name == b"key_schema_id";
                self.has_value_schema_id |= name == b"value_schema_id";
                return IGNORED.iter().any(|known| known.as_bytes() == name) && is_simple(text);
            }
        };
        slot.replace((name, text)).is_none()
    }
}

pub(super) fn read(line: &[u8], has_schemas: (bool, bool)) -> Option<InputRecord<'static>> {
    str::from_utf8(line).ok()?;
    let mut fields = Fields::default();
    let mut is_ordinary = true;
    scan::members(line, DEPTH_MAX - 1, |name, text| is_ordinary &= fields.add(name.text, text))?;
    if !is_ordinary {
        return None;
    }
    let mut record = InputRecord {
        topic: None,
        partition: None,
        timestamp_ms: None,
        key: None,
        value: part(fields.value?, has_schemas.1, fields.has_value_schema_id)?,
        headers: Vec::new(),
    };
    if let Some(key) = fields.key {
        record.key = part(key, has_schemas.0, fields.has_key_schema_id)?;
    }
    if let Some(text) = unless_null(fields.topic) {
        record.topic = Some(Cow::Owned(String::from_utf8(unescape(text)?).ok()?));
    }
    if let Some(text) = unless_null(fields.partition) {
        record.partition = Some(i32::try_from(unsigned(text)?).ok()?);
    }
    if let Some(text) = unless_null(fields.timestamp) {
        record.timestamp_ms = Some(unsigned(text)?);
    }
    if let Some(text) = unless_null(fields.headers) {
        record.headers =
            plain_headers(text).or_else(|| headers(Some(serde_json::from_slice(text).ok()?)).ok())?;
    }
    Some(record)
}

/// Headers as `consume` prints those that are text.
fn plain_headers(text: &[u8]) -> Option<Vec<InputHeader<'static>>> {
    let mut headers = Vec::new();
    scan::elements(text, 1, |element| headers.push(plain_header(element)))?;
    headers.into_iter().collect()
}

fn plain_header(text: &[u8]) -> Option<InputHeader<'static>> {
    let (mut key, mut value, mut count) = (None, None, 0);
    scan::members(text, 0, |name, text| {
        count += 1;
        match name.text {
            b"key" => key = unescape(text),
            b"value" => value = unescape(text),
            _ => {}
        }
    })?;
    (count == 2).then_some(InputHeader { key: Cow::Owned(key?), value: Some(Cow::Owned(value?)) })
}

fn unless_null(field: Option<Field<'_>>) -> Option<&[u8]> {
    field.map(|(_, text)| text).filter(|text| *text != b"null")
}

/// A key or a value.
fn part((name, text): Field<'_>, has_schema: bool, has_schema_id: bool) -> Option<Nullable> {
    if text == b"null" {
        return Some(None);
    }
    let is_embedded = matches!(name, b"key" | b"value") && (has_schema || !text.starts_with(b"\""));
    if is_embedded && has_schema_id && !has_schema {
        return None;
    }
    let bytes = if is_embedded {
        text.to_vec()
    } else if name.ends_with(b"_base64") {
        STANDARD.decode(unescape(text)?).ok()?
    } else {
        unescape(text)?
    };
    Some(Some(Cow::Owned(bytes)))
}

fn unsigned(text: &[u8]) -> Option<i64> {
    if text.starts_with(b"-") {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}

/// Whether serde_json is sure to accept a value that the scan has accepted.
fn is_simple(text: &[u8]) -> bool {
    let is_integer =
        text.len() <= INTEGER_BYTES_MAX && text.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9'));
    is_integer || (matches!(text.first(), Some(b'"' | b't' | b'f' | b'n')) && scan::is_portable(text, 0))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::super::read_parsed;
    use super::*;

    const NAMES: &[&str] = &[
        "topic",
        "partition",
        "timestamp",
        "ts",
        "key",
        "key_base64",
        "value",
        "value_base64",
        "payload",
        "payload_base64",
        "headers",
        "offset",
        "key_schema_id",
        "value_schema_id",
        "value_schema",
        "value_text",
        "vlaue",
        r"k\u0065y",
    ];
    const VALUES: &[&str] = &[
        "null",
        "true",
        "0",
        "-0",
        "7",
        "-1",
        "1.0",
        "1e999",
        "2147483648",
        "9223372036854775808",
        r#""""#,
        r#""YQ==""#,
        r#""a\"\u00e4\ud83d\ude42ö""#,
        r#""\ud83d""#,
        r#""a long text, \b\f\n\r\t\/\\ and its \u0000 end""#,
        r#""2026-01-01T00:00:00Z""#,
        "[]",
        "[ ]",
        r#"["a", null]"#,
        r#"[{"key":"a","value":"b"}]"#,
        r#"[{"key":"a"}]"#,
        r#"[{"key":"a","value":"b"},{"value":null,"key":"c"}]"#,
        r#"[{"key":"a","value":"b","c":1}]"#,
        r#"{"a": 1e999}"#,
    ];

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(3_000) })]

        #[test]
        fn a_record_is_that_of_parsing_the_whole_line(
            value in (select(&["value", "value", "payload", "value_base64"][..]), select(VALUES)),
            others in prop::collection::vec((select(NAMES), select(VALUES)), 0..3),
            has_schemas in any::<(bool, bool)>(),
        ) {
            let members = others.iter().chain([&value]).map(|(name, value)| format!("\"{name}\": {value}"));
            let line = format!("{{{}}}", Vec::from_iter(members).join(","));
            if let Some(record) = read(line.as_bytes(), has_schemas) {
                prop_assert_eq!(Ok(record), read_parsed(line.as_bytes(), has_schemas), "{}", line);
            }
        }
    }

    #[test]
    fn headers_of_text_need_no_tree() {
        assert_eq!(plain_headers(br#"[{"key":"a","value":"b"}]"#).unwrap().len(), 1);
    }

    #[test]
    fn the_output_of_consume_needs_no_tree() {
        let line = br#"{"topic":"t","partition":0,"offset":5,"timestamp":1,"timestamp_type":"create","key":null,"value":"{\"a\":1}","headers":[]}"#;
        assert_eq!(read(line, (false, false)).unwrap().value.as_deref(), Some(&br#"{"a":1}"#[..]));
    }
}
