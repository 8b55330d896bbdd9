//! Reads and writes records as JSON, one object per line.
//!
//! Output: `{"topic","partition","offset","timestamp","timestamp_type","key","value","headers":[{"key","value"}]}`.
//! Bytes that are not UTF-8 are written under the same name with the suffix `_base64`.
//!
//! Input: the same, or the output of `kcat -J` (`payload`, `ts`, `tstype`, headers as a flat array). Unknown fields are
//! errors, so that a mistyped `"vlaue"` does not become a tombstone.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_record::HeaderRef;
use serde_json::{Map, Value};

use super::output::{timestamp_type_name, write_decimal};
use super::{InputHeader, InputRecord, RecordView};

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
    "key_size",
    "value_size",
    "control",
];

/// Appends `record` as one line.
pub fn write(record: &RecordView<'_>, out: &mut Vec<u8>) {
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
    write_part("value", record.value, record.is_decoded.1, out);
    out.extend_from_slice(b",\"headers\":[");
    for (index, header) in record.headers.iter().enumerate() {
        out.extend_from_slice(if index > 0 { b",{" } else { b"{" });
        write_header(header, out);
        out.push(b'}');
    }
    out.extend_from_slice(b"]}\n");
}

/// A part that was decoded with a schema is embedded as JSON instead of as a string.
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

/// Appends a JSON string. Runs of characters that need no escape are copied in bulk.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    let bytes = text.as_bytes();
    let mut from = 0;
    for (at, &byte) in bytes.iter().enumerate() {
        if byte >= 0x20 && byte != b'"' && byte != b'\\' {
            continue;
        }
        out.extend_from_slice(&bytes[from..at]);
        from = at + 1;
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            control => out.extend_from_slice(format!("\\u{control:04x}").as_bytes()),
        }
    }
    out.extend_from_slice(&bytes[from..]);
    out.push(b'"');
}

pub fn read(line: &[u8]) -> Result<InputRecord<'static>, String> {
    read_with(line, (false, false))
}

/// Like [`read`], but a key or value that has a schema may be any JSON value.
pub fn read_with(line: &[u8], has_schemas: (bool, bool)) -> Result<InputRecord<'static>, String> {
    let mut value: Value = serde_json::from_slice(line).map_err(|error| not_json(line, &error))?;
    for (name, has_schema) in [("key", has_schemas.0), ("value", has_schemas.1)] {
        if let Some(part) = value.get_mut(name).filter(|part| has_schema && !part.is_null()) {
            *part = part.to_string().into();
        }
    }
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

/// `kcat -J` writes binary data unescaped, which deserves its own message.
fn not_json(line: &[u8], error: &serde_json::Error) -> String {
    match std::str::from_utf8(line) {
        Ok(_) if error.to_string().starts_with("recursion limit") => {
            format!("JSON is nested too deeply at column {}: the limit is 127 levels", error.column())
        }
        Ok(_) => format!("not JSON: {error}"),
        Err(error) => format!(
            "not JSON: invalid UTF-8 at byte {}; binary data must be base64-encoded as \"value_base64\" or \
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

    use super::super::{BatchInfo, LogOffsets};
    use super::*;

    fn view<'a>(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> RecordView<'a> {
        RecordView {
            is_decoded: (false, false),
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
            ("{\"value\":1}", "neither"),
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
