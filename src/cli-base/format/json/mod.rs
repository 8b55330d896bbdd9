//! Reads and writes records as JSON, one object per line.
//!
//! Output: `{"topic","partition","offset","timestamp","timestamp_type","key","value","headers":[{"key","value"}]}`.
//! Bytes that are not UTF-8 are written under the same name with the suffix `_base64`. A key or value that is neither
//! a string nor null stands for its own text, unless `key_schema_id` or `value_schema_id` says that it was decoded.
//! `key_schema` and `value_schema` say that of any key or value, also of a string or null.
//!
//! Input: the same, or the output of `kcat -J` (`payload`, `ts`, `tstype`, headers as a flat array). Unknown fields are
//! errors, so that a mistyped `"vlaue"` does not become a tombstone.

mod scanned;

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_json::scan;
pub use klamm_json::write_string;
use klamm_record::HeaderRef;
use klamm_schemas::prefix::SchemaId;
use serde_json::{Map, Value};

use super::output::timestamp_type_name;
use super::{InputHeader, InputRecord, RecordView, write_decimal};
use crate::schemas::{DecodedBy, Side};
use crate::text_file::NOT_UTF8;

/// Fields that klamm or other tools print, and that are ignored on input.
const IGNORED: &[&str] = &[
    "offset",
    "timestamp_type",
    "tstype",
    "broker",
    "leader_epoch",
    "key_error",
    "payload_error",
    "key_schema_id",
    "value_schema_id",
    "key_schema",
    "value_schema",
    "key_size",
    "value_size",
    "control",
    "match",
    "group_start",
];

/// The nesting that serde_json reads.
const DEPTH_MAX: usize = 127;

/// Appends `record` as one line.
pub fn write(record: &RecordView<'_>, out: &mut Vec<u8>) {
    write_with(record, out, |out| write_part("value", record.value, record.is_decoded.1, out));
}

/// Like [`write`], but embeds a value that is a JSON object, array, number or boolean. JSON's strings and null stay
/// quoted, since they could not be told from text and from a tombstone.
pub fn write_with_json_value(record: &RecordView<'_>, out: &mut Vec<u8>) {
    let is_embedded = |value: &&str| {
        !value.trim_ascii_start().starts_with(['"', 'n'])
            && scan::is_portable(value.as_bytes(), DEPTH_MAX - 1)
    };
    let text = record.value.filter(|_| !record.is_decoded.1).and_then(|value| str::from_utf8(value).ok());
    let Some(text) = text.filter(is_embedded) else { return write(record, out) };
    write_with(record, out, |out| {
        let line = on_one_line(text);
        write_part("value", Some(line.as_bytes()), true, out);
        if line.len() < text.len() {
            out.extend_from_slice(b",\"value_text\":");
            write_string(text, out);
        }
    });
}

/// Removes line breaks, indentation and the space around valid JSON, none of which can be inside a string.
fn on_one_line(json: &str) -> Cow<'_, str> {
    match memchr::memchr2(b'\n', b'\r', json.as_bytes()) {
        Some(_) => json.split(['\n', '\r']).map(str::trim_ascii).collect(),
        None => Cow::Borrowed(json.trim_ascii()),
    }
}

fn write_with(record: &RecordView<'_>, out: &mut Vec<u8>, write_value: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(b"{\"topic\":");
    write_string(record.topic, out);
    out.extend_from_slice(b",\"partition\":");
    write_decimal(i64::from(record.partition), out);
    out.extend_from_slice(b",\"offset\":");
    write_decimal(record.offset, out);
    out.extend_from_slice(b",\"timestamp\":");
    write_decimal(record.timestamp_ms, out);
    out.extend_from_slice(b",\"timestamp_type\":\"");
    out.extend_from_slice(timestamp_type_name(record.timestamp_ms, record.timestamp_type).as_bytes());
    out.extend_from_slice(b"\",");
    write_part("key", record.key, record.is_decoded.0, out);
    out.push(b',');
    write_value(out);
    out.extend_from_slice(b",\"headers\":[");
    for (index, header) in record.headers.iter().enumerate() {
        out.extend_from_slice(if index > 0 { b",{" } else { b"{" });
        write_header(header, out);
        out.push(b'}');
    }
    out.push(b']');
    if record.schemas != [None, None] {
        write_schemas(record, out);
    }
    out.extend_from_slice(b"}\n");
}

fn write_schemas(record: &RecordView<'_>, out: &mut Vec<u8>) {
    let parts = [(record.key, record.is_decoded.0), (record.value, record.is_decoded.1)];
    for ((side, schema), (json, is_embedded)) in Side::BOTH.into_iter().zip(record.schemas).zip(parts) {
        let Some(schema) = schema else { continue };
        let looks_stored =
            !is_embedded || json.is_some_and(|json| json.starts_with(b"\"") || json == b"null");
        write_schema(side, schema, looks_stored, out);
    }
}

/// Appends the members that name the schema of a decoded key or value, each after a comma. It `looks_stored` if it is printed as a
/// string or as null, which the ID alone does not tell from text or a tombstone that a script has put in its place.
pub fn write_schema(side: Side, schema: &DecodedBy, looks_stored: bool, out: &mut Vec<u8>) {
    let name = side.name();
    match schema {
        DecodedBy::Id(SchemaId::Id(id)) => out.extend(format!(",\"{name}_schema_id\":{id}").bytes()),
        DecodedBy::Id(guid) => out.extend(format!(",\"{name}_schema_id\":\"{guid}\"").bytes()),
        DecodedBy::File(_) => {}
    }
    if looks_stored || matches!(schema, DecodedBy::File(_)) {
        out.extend(format!(",\"{name}_schema\":").bytes());
        write_string(&schema.to_string(), out);
    }
}

/// A part that was decoded with a schema is embedded as JSON instead of as a string.
#[inline]
fn write_part(name: &str, bytes: Option<&[u8]>, is_json: bool, out: &mut Vec<u8>) {
    match bytes {
        Some(json) if is_json => {
            write_string(name, out);
            out.push(b':');
            out.extend_from_slice(json);
        }
        _ => write_bytes(name, bytes, out),
    }
}

fn write_header(header: &HeaderRef<'_>, out: &mut Vec<u8>) {
    write_bytes("key", Some(header.key), out);
    out.push(b',');
    write_bytes("value", header.value, out);
}

/// `"name":"text"`, `"name":null` or `"name_base64":"…"`.
#[inline]
fn write_bytes(name: &str, bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(name.as_bytes());
    match bytes.map(std::str::from_utf8) {
        None => out.extend_from_slice(b"\":null"),
        Some(Ok(text)) => {
            out.extend_from_slice(b"\":");
            write_string(text, out);
        }
        Some(Err(_)) => {
            out.extend_from_slice(b"_base64\":\"");
            out.extend_from_slice(STANDARD.encode(bytes.unwrap_or_default()).as_bytes());
            out.push(b'"');
        }
    }
}

pub fn read(line: &[u8]) -> Result<InputRecord<'static>, String> {
    read_with(line, (false, false))
}

/// Like [`read`]. A key or value that has a schema is JSON, even if it is a string.
pub fn read_with(line: &[u8], has_schemas: (bool, bool)) -> Result<InputRecord<'static>, String> {
    scanned::read(line, has_schemas).map_or_else(|| read_parsed(line, has_schemas), Ok)
}

fn read_parsed(line: &[u8], has_schemas: (bool, bool)) -> Result<InputRecord<'static>, String> {
    let value = parse_with_parts_as_text(line, has_schemas)?;
    let mut object =
        match value {
            Value::Object(object) => object,
            Value::Array(_) => return Err(
                "a JSON object is expected, not an array; 'jq -c .[]' prints each element on its own line"
                    .to_owned(),
            ),
            _ => return Err("a JSON object is expected".to_owned()),
        };
    let key = bytes(&mut object, &["key"])?.flatten();
    let value = bytes(&mut object, &["value", "payload"])?.ok_or_else(|| {
        "missing \"value\" (or \"value_base64\" or \"payload\"); a tombstone is \"value\":null".to_owned()
    })?;
    let original = object.remove("value_text");
    let value = value.map(|value| with_original_spacing(value, original));
    let record = InputRecord {
        topic: topic(&mut object)?,
        partition: partition(&mut object)?,
        timestamp_ms: timestamp(&mut object)?,
        key,
        value,
        headers: headers(object.remove("headers"))?,
    };
    match object.keys().find(|name| !IGNORED.contains(&name.as_str())) {
        Some(name) => Err(format!("unknown record field {name:?}")),
        None => Ok(record),
    }
}

/// Parses `line`, with a key or value that is embedded JSON as a string of its exact text.
fn parse_with_parts_as_text(line: &[u8], has_schemas: (bool, bool)) -> Result<Value, String> {
    // For each side, its text, and whether a member names its schema.
    let mut parts = [(None, false); 2];
    let scanned = scan::members(line, DEPTH_MAX - 1, |key, text| {
        let name = if key.has_escapes {
            Cow::Owned(unescaped(key.text).into_bytes())
        } else {
            Cow::Borrowed(key.text)
        };
        match &*name {
            b"key" => parts[Side::Key as usize].0 = Some(text),
            b"value" => parts[Side::Value as usize].0 = Some(text),
            b"key_schema" => parts[Side::Key as usize].1 = text != b"null",
            b"value_schema" => parts[Side::Value as usize].1 = text != b"null",
            _ => {}
        }
    });
    let mut embedded = Vec::new();
    for ((side, has_schema), part) in Side::BOTH.into_iter().zip([has_schemas.0, has_schemas.1]).zip(parts) {
        let (Some(text), is_decoded) = part else { continue };
        if is_decoded || (text != b"null" && (has_schema || !text.starts_with(b"\""))) {
            embedded.push((side, has_schema, text));
        }
    }
    let parse = |json| serde_json::from_slice::<Value>(json).map_err(|error| not_json(line, &error));
    if scanned.is_none() || embedded.is_empty() || str::from_utf8(line).is_err() {
        return parse(line);
    }
    // The parts are blanked out, since serde_json refuses numbers beyond the range of a double.
    let mut rest = line.to_vec();
    for (.., text) in &embedded {
        let start = text.as_ptr().addr() - line.as_ptr().addr();
        rest[start..start + text.len()].fill(b' ');
        rest[start] = b'0';
    }
    let mut value = parse(&rest)?;
    for (side, has_schema, text) in embedded {
        if !has_schema {
            refuse_decoded(&value, side)?;
        }
        value[side.name()] = String::from_utf8_lossy(text).into();
    }
    Ok(value)
}

/// Fails if a member of `record` says that this side was decoded.
fn refuse_decoded(record: &Value, side: Side) -> Result<(), String> {
    let (name, flag) = (side.name(), side.schema_flag());
    let (member, copying, schema) = match [format!("{name}_schema_id"), format!("{name}_schema")] {
        [id, _] if !record[&id].is_null() => (id, "with 'klamm consume --no-schemas'".to_owned(), "SUBJECT"),
        [_, file] if !record[&file].is_null() => (file, format!("by reading them without '{flag}'"), "FILE"),
        _ => return Ok(()),
    };
    Err(format!(
        "the {name} was decoded with a schema ({member:?}) and would be written as JSON text: copy its bytes {copying}, or \
         encode it again with '{flag} {schema}'"
    ))
}

fn unescaped(text: &[u8]) -> String {
    serde_json::from_slice(&[b"\"", text, b"\""].concat()).unwrap_or_default()
}

/// `"value_text"` restores the line breaks of a value, unless the value has been changed since it was printed.
fn with_original_spacing(value: Cow<'static, [u8]>, original: Option<Value>) -> Cow<'static, [u8]> {
    match original {
        Some(Value::String(text)) if on_one_line(&text).as_bytes() == &*value => {
            Cow::Owned(text.into_bytes())
        }
        _ => value,
    }
}

/// `kcat -J` writes binary data unescaped, which deserves its own message.
fn not_json(line: &[u8], error: &serde_json::Error) -> String {
    match std::str::from_utf8(line) {
        Ok(_) if error.to_string().starts_with("recursion limit") => {
            format!("JSON is nested too deeply at column {}: the limit is 127 levels", error.column())
        }
        Ok(_) => format!("not JSON: {error}"),
        Err(error) => format!(
            "not JSON: byte {} {NOT_UTF8}; binary data must be base64-encoded as \"value_base64\" or \
             \"key_base64\", which 'klamm consume --json' does and kcat -J does not",
            error.valid_up_to() + 1
        ),
    }
}

type Nullable = Option<Cow<'static, [u8]>>;

/// Removes the field with one of `names`, plain or base64. The outer `None` means that it is absent.
fn bytes(object: &mut Map<String, Value>, names: &[&str]) -> Result<Option<Nullable>, String> {
    let mut found = None;
    for name in names {
        for (name, is_base64) in [((*name).to_owned(), false), (format!("{name}_base64"), true)] {
            let Some(value) = object.remove(&name) else { continue };
            if found.is_some() {
                return Err(format!("{name:?} duplicates another field"));
            }
            found = Some(match value {
                Value::Null => None,
                Value::String(text) if is_base64 => {
                    let decoded = STANDARD.decode(&text).map_err(|error| format!("{name}: {error}"))?;
                    Some(Cow::Owned(decoded))
                }
                Value::String(text) => Some(Cow::Owned(text.into_bytes())),
                _ => {
                    return Err(format!(
                        "{name:?} is neither a string nor null; 'jq -c \".{name} |= tojson\"' writes it as a string"
                    ));
                }
            });
        }
    }
    Ok(found)
}

fn topic(object: &mut Map<String, Value>) -> Result<Option<Cow<'static, str>>, String> {
    match object.remove("topic") {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(name)) => Ok(Some(Cow::Owned(name))),
        Some(_) => Err("\"topic\" is not a string".to_owned()),
    }
}

fn partition(object: &mut Map<String, Value>) -> Result<Option<i32>, String> {
    match object.remove("partition") {
        None | Some(Value::Null) => Ok(None),
        Some(value) => {
            let number = value.as_i64().and_then(|number| i32::try_from(number).ok());
            number.filter(|&n| n >= 0).map(Some).ok_or_else(|| format!("invalid \"partition\": {value}"))
        }
    }
}

/// Milliseconds, or RFC 3339.
fn timestamp(object: &mut Map<String, Value>) -> Result<Option<i64>, String> {
    let given = object.remove("timestamp").or_else(|| object.remove("ts"));
    match given {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => text
            .parse::<jiff::Timestamp>()
            .map(|time| Some(time.as_millisecond()))
            .map_err(|error| format!("\"timestamp\": {error}")),
        Some(value) => match value.as_i64() {
            Some(millis) => Ok(Some(millis)),
            None => Err(format!("\"timestamp\" is {value}; milliseconds or RFC 3339 are expected")),
        },
    }
}

/// An array of objects, or kcat's flat array of alternating names and values.
fn headers(given: Option<Value>) -> Result<Vec<InputHeader<'static>>, String> {
    let list = match given {
        None | Some(Value::Null) => return Ok(Vec::new()),
        Some(Value::Array(list)) => list,
        Some(_) => return Err("\"headers\" is not an array".to_owned()),
    };
    if list.first().is_some_and(Value::is_string) {
        return flat_headers(list);
    }
    list.into_iter().enumerate().map(|(index, header)| object_header(index, header)).collect()
}

fn object_header(index: usize, header: Value) -> Result<InputHeader<'static>, String> {
    let wrong = |why: String| format!("header {index}: {why}");
    let Value::Object(mut header) = header else {
        return Err(wrong("an object with \"key\" and \"value\" is expected".to_owned()));
    };
    let key = bytes(&mut header, &["key"]).map_err(wrong)?.flatten();
    let key = key.ok_or_else(|| wrong("missing \"key\"".to_owned()))?;
    let value = bytes(&mut header, &["value"]).map_err(wrong)?;
    let value = value.ok_or_else(|| wrong("missing \"value\"".to_owned()))?;
    match header.keys().next() {
        Some(name) => Err(wrong(format!("unknown header field {name:?}"))),
        None => Ok(InputHeader { key, value }),
    }
}

fn flat_headers(list: Vec<Value>) -> Result<Vec<InputHeader<'static>>, String> {
    let mut headers = Vec::with_capacity(list.len() / 2);
    let mut rest = list.into_iter();
    while let Some(key) = rest.next() {
        let (Value::String(key), Some(value)) = (key, rest.next()) else {
            return Err("\"headers\": names and values must alternate".to_owned());
        };
        let value = match value {
            Value::Null => None,
            Value::String(text) => Some(Cow::Owned(text.into_bytes())),
            _ => return Err(format!("the value of header {key:?} is neither a string nor null")),
        };
        headers.push(InputHeader { key: Cow::Owned(key.into_bytes()), value });
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use klamm_record::TimestampType;
    use proptest::test_runner::{Config as ProptestConfig, RngSeed};

    use super::super::{BatchInfo, LogOffsets};
    use super::*;

    fn view<'a>(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> RecordView<'a> {
        RecordView {
            is_decoded: (false, false),
            schemas: [None; 2],
            with_decimals: [None; 2],
            queried: [None; 2],
            topic: "t",
            partition: 2,
            offset: 7,
            timestamp_ms: 1_700_000_000_000,
            timestamp_type: TimestampType::CreateTime,
            key,
            value,
            headers: Vec::new(),
            batch: BatchInfo::default(),
            log: LogOffsets::default(),
            origin: klamm_query::Origin::default(),
        }
    }

    fn print(record: &RecordView<'_>) -> String {
        let mut out = Vec::new();
        write(record, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_record_prints_as_one_line_of_known_shape() {
        let mut record = view(None, Some(b"say \"hi\"\n\x01"));
        record.headers =
            vec![HeaderRef { key: b"h", value: Some(b"\xff") }, HeaderRef { key: b"h", value: None }];
        assert_eq!(
            print(&record),
            "{\"topic\":\"t\",\"partition\":2,\"offset\":7,\"timestamp\":1700000000000,\
             \"timestamp_type\":\"CreateTime\",\"key\":null,\"value\":\"say \\\"hi\\\"\\n\\u0001\",\
             \"headers\":[{\"key\":\"h\",\"value_base64\":\"/w==\"},{\"key\":\"h\",\"value\":null}]}\n"
        );
    }

    #[test]
    fn printed_records_round_trip() {
        let samples: [Option<&[u8]>; 6] = [
            None,
            Some(b""),
            Some(b"plain"),
            Some(b"\xff\x00\xfe"),
            Some("ä\u{2028}\u{7f}".as_bytes()),
            Some(b"\\\"\0"),
        ];
        for key in samples {
            for value in samples {
                let mut record = view(key, value);
                record.headers = vec![HeaderRef { key: b"\xc3", value: key }, HeaderRef { key: b"", value }];
                let read = read(print(&record).trim_end().as_bytes()).unwrap();
                assert_eq!((read.key.as_deref(), read.value.as_deref()), (key, value));
                assert_eq!(read.headers[0].key.as_ref(), b"\xc3");
                assert_eq!(read.headers[0].value.as_deref(), key);
                assert_eq!(read.headers[1].value.as_deref(), value);
                assert_eq!((read.topic.as_deref(), read.partition), (Some("t"), Some(2)));
                assert_eq!(read.timestamp_ms, Some(1_700_000_000_000));
            }
        }
    }

    #[test]
    fn json_values_are_embedded_and_read_back_byte_for_byte() {
        let too_deep = format!("{}{}", "[".repeat(DEPTH_MAX), "]".repeat(DEPTH_MAX));
        let deepest = &too_deep[1..too_deep.len() - 1];
        for (value, embedded) in [
            (r#"{"a": [1.50, 1e999], "a":"\u00e4"}"#, Some(r#"{"a": [1.50, 1e999], "a":"\u00e4"}"#)),
            ("123456789012345678901234567890", Some("123456789012345678901234567890")),
            ("{\r\n  \"a\": \" b \"\n}\n", Some(r#"{"a": " b "}"#)),
            (" true", Some("true")),
            (deepest, Some(deepest)),
            (&too_deep, None),
            ("null", None),
            ("\"quoted\"", None),
            ("007", None),
            ("{\"a\":", None),
            ("", None),
        ] {
            let mut line = Vec::new();
            write_with_json_value(&view(Some(b"7"), Some(value.as_bytes())), &mut line);
            let line = String::from_utf8(line).unwrap();
            let expected = embedded.map_or_else(|| Value::from(value).to_string(), str::to_owned);
            assert!(line.contains(&format!("\"key\":\"7\",\"value\":{expected},")), "{line}");
            assert_eq!(line.lines().count(), 1);
            assert_eq!(read(line.as_bytes()).unwrap().value.as_deref(), Some(value.as_bytes()), "{line}");
        }
        let edited = read(br#"{"value":[2],"value_text":"[1]\n"}"#).unwrap();
        assert_eq!(edited.value.as_deref(), Some(&b"[2]"[..]));
    }

    #[test]
    fn parts_with_a_schema_keep_their_text() {
        let record =
            read_with(br#"{"k\u0065y":"a","value":{"sum":1234567890123.4567}}"#, (true, true)).unwrap();
        assert_eq!(record.key.as_deref(), Some(&br#""a""#[..]));
        assert_eq!(record.value.as_deref(), Some(&br#"{"sum":1234567890123.4567}"#[..]));
    }

    #[test]
    fn decoded_parts_are_read_only_with_a_schema() {
        let ids = [DecodedBy::Id(SchemaId::Id(1)), DecodedBy::Id(SchemaId::Id(2))];
        let files = [DecodedBy::File("K".into()), DecodedBy::File("shop.V".into())];
        let decoded = |key: &'static [u8], schemas: &[DecodedBy; 2]| {
            let schemas = schemas.each_ref().map(Some);
            print(&RecordView { is_decoded: (true, true), schemas, ..view(Some(key), Some(b"{}")) })
        };
        assert!(decoded(b"7", &ids).ends_with("\"headers\":[],\"key_schema_id\":1,\"value_schema_id\":2}\n"));
        assert!(decoded(b"7", &files).ends_with("[],\"key_schema\":\"K\",\"value_schema\":\"shop.V\"}\n"));
        for (schemas, name) in [(&ids, "SUBJECT"), (&files, "FILE")] {
            for key in [&b"7"[..], b"\"a\"", b"null"] {
                let line = decoded(key, schemas);
                let read = |has_schemas| read_with(line.as_bytes(), has_schemas);
                assert!(
                    read((false, true)).unwrap_err().contains(&format!("'--key-schema {name}'")),
                    "{line}"
                );
                assert!(read((true, false)).unwrap_err().contains(&format!("'--schema {name}'")), "{line}");
                assert_eq!(read((true, true)).unwrap().key.as_deref(), Some(key));
            }
        }
    }

    #[test]
    fn a_script_can_replace_a_registered_object_by_text_or_a_tombstone() {
        let value = |line: &str| read(line.as_bytes()).unwrap().value.map(Cow::into_owned);
        assert_eq!(value(r#"{"value":"text","value_schema_id":2}"#), Some(b"text".to_vec()));
        assert_eq!(value(r#"{"value":null,"value_schema_id":2}"#), None);
    }

    proptest::proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn strings_are_escaped_as_serde_json_does(text in "[a-c\"\\\\\n\r\t\u{1}\u{1f} \u{7f}ä🙂]{0,40}") {
            let mut out = Vec::new();
            write_string(&text, &mut out);
            proptest::prop_assert_eq!(out, serde_json::to_vec(&text).unwrap());
        }
    }

    #[test]
    fn kcats_shape_is_read() {
        let line = br#"{"topic":"t","partition":0,"offset":1,"tstype":"create","ts":1700000000000,"broker":1,
            "headers":["a","1","b",null],"key":"k","payload":"p"}"#;
        let record = read(line).unwrap();
        assert_eq!(record.value.as_deref(), Some(&b"p"[..]));
        assert_eq!(record.timestamp_ms, Some(1_700_000_000_000));
        assert_eq!(record.headers.len(), 2);
        assert_eq!(record.headers[1], InputHeader { key: Cow::Borrowed(b"b"), value: None });
    }

    #[test]
    fn errors_name_the_invalid_field() {
        for (line, named) in [
            ("", "not JSON"),
            ("[1]", "object"),
            ("{}", "\"value\""),
            ("{\"key\":\"a\"}", "\"value\""),
            ("{\"vlaue\":\"a\",\"value\":\"b\"}", "vlaue"),
            ("{\"payload\":1}", "neither"),
            ("{\"value\":\"a\",\"payload\":\"b\"}", "duplicates"),
            ("{\"value\":\"a\",\"partition\":-1}", "partition"),
            ("{\"value\":\"a\",\"partition\":1.5}", "partition"),
            ("{\"value\":\"a\",\"timestamp\":\"soon\"}", "timestamp"),
            ("{\"value\":\"a\",\"headers\":{\"a\":1}}", "not an array"),
            ("{\"value\":\"a\",\"headers\":[\"a\"]}", "alternate"),
            ("{\"value\":\"a\",\"headers\":[{\"value\":\"x\"}]}", "header 0"),
            ("{\"value_base64\":\"!\"}", "value_base64"),
        ] {
            let error = read(line.as_bytes()).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
