//! JSON output: one object per batch or, with deep iteration, per record, using the field names of `consume --json`.
//! Bytes that are not UTF-8 are base64-encoded under `…_base64`.
//!
//! Objects end with their `kind`, except for the records for `produce --json`, whose releases refuse unknown fields.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_cli_base::format::json::{write_schema, write_string};
use klamm_cli_base::format::terminal::escape_json;
use klamm_cli_base::internal_topics::control_json;
use klamm_cli_base::output::Output;
use klamm_cli_base::schemas::{Decoded, Side};
use klamm_log_reader::inspect::Content;
use klamm_record::{Codec, Headers, LegacyMessage, RecordRef, TimestampType};
use klamm_types::Offset;
use serde_json::{Map, Value, json};

use crate::dump_segment::decode::{RecordDecoder, Rendered};
use crate::dump_segment::lines::{BatchLine, Entry, Field, Lines, RecordOptions, Target};

pub(super) struct JsonLines {
    options: RecordOptions,
    /// Print records instead of batches.
    deep: bool,
    line: Vec<u8>,
}

impl JsonLines {
    pub(super) fn new(options: RecordOptions, deep: bool) -> Self {
        Self { options, deep, line: Vec::new() }
    }

    fn print(&self, out: &mut Output) -> io::Result<()> {
        if self.options.escapes { out.write_all(&escape_json(&self.line)) } else { out.write_all(&self.line) }
    }

    /// Starts an object with the topic and partition, if the directory name gives them.
    fn begin_record(&mut self, target: &Target) -> Object<'_> {
        self.line.clear();
        let mut object = Object::begin(&mut self.line);
        if let Some(partition) = &target.partition {
            object.text("topic", partition.topic.as_str());
            object.number("partition", partition.partition.into());
        }
        object
    }
}

/// Writes the key and value, decoded if a decoder is selected.
fn contents(
    object: &mut Object<'_>,
    decoder: RecordDecoder,
    offset: Offset,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) {
    if decoder.is_text() {
        object.bytes("key", key);
        object.bytes("value", value);
        return;
    }
    let (key, value) = decoder.decode(offset, key, value);
    for (name, shown) in [("key", key), ("value", value)] {
        match shown {
            None => object.value(name, &Value::Null),
            Some(Rendered::Text(text)) => object.text(name, &text),
            Some(Rendered::Json(value)) => object.value(name, &value),
        }
    }
}

impl Lines for JsonLines {
    fn batch(&mut self, out: &mut Output, target: &Target, line: &BatchLine<'_>) -> io::Result<()> {
        if self.deep {
            return Ok(());
        }
        let header = &line.batch.header;
        out.json(&json!({
            "file": target.to_string(),
            "position": line.position,
            "base_offset": header.base_offset.0,
            "last_offset": header.last_offset().0,
            "count": header.record_count,
            "base_sequence": header.base_sequence,
            "last_sequence": header.last_sequence(),
            "producer_id": header.producer_id.0,
            "producer_epoch": header.producer_epoch.0,
            "leader_epoch": header.leader_epoch.0,
            "transactional": header.is_transactional(),
            "control": header.is_control(),
            "delete_horizon": header.delete_horizon_ms(),
            "timestamp_type": header.timestamp_type().name(),
            "base_timestamp": header.base_timestamp_ms,
            "max_timestamp": header.max_timestamp_ms,
            "size": line.batch.bytes.len(),
            "magic": 2,
            "codec": header.codec().ok().map(Codec::name),
            "crc": header.crc,
            "valid": line.is_valid,
            "kind": "batch",
        }))
    }

    fn record(
        &mut self,
        out: &mut Output,
        target: &Target,
        line: &BatchLine<'_>,
        record: &RecordRef<'_>,
        decoded: &Decoded,
    ) -> io::Result<()> {
        let header = &line.batch.header;
        if header.is_control() && self.options.skip_metadata {
            return Ok(());
        }
        let options = self.options;
        let mut object = self.begin_record(target);
        object.number("offset", record.offset.0);
        object.number("timestamp", record.timestamp_ms);
        object.text("timestamp_type", header.timestamp_type().name());
        if header.is_control() {
            object.value("control", &control_json(record));
        } else if options.contents {
            let shown = decoded.over(record);
            contents(&mut object, options.decoder, record.offset, shown.key, shown.value);
            object.schemas(decoded);
        }
        object.headers(record.headers);
        if !options.skip_metadata {
            object.size("key_size", record.key);
            object.size("value_size", record.value);
            object.number("sequence", record.sequence.into());
            object.number("producer_id", header.producer_id.0);
            object.boolean("transactional", header.is_transactional());
            object.number("leader_epoch", header.leader_epoch.0.into());
            object.text("file", &target.path.to_string_lossy());
            object.number("position", line.position as i64);
            object.boolean("valid", line.is_valid);
            object.text("kind", if header.is_control() { "control_record" } else { "record" });
        }
        object.end();
        self.print(out)
    }

    fn legacy_batch(
        &mut self,
        out: &mut Output,
        target: &Target,
        position: u64,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        if self.deep {
            return Ok(());
        }
        out.json(&json!({
            "file": target.to_string(),
            "position": position,
            "last_offset": message.offset.0,
            "timestamp_type": message.timestamp_type().map(TimestampType::name),
            "max_timestamp": message.timestamp_ms,
            "size": message.bytes.len(),
            "magic": message.magic,
            "codec": message.codec().ok().map(Codec::name),
            "crc": message.crc,
            "valid": message.is_valid(),
            "kind": "batch",
        }))
    }

    fn legacy_record(
        &mut self,
        out: &mut Output,
        target: &Target,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        let options = self.options;
        let mut object = self.begin_record(target);
        object.number("offset", message.offset.0);
        object.number("timestamp", message.timestamp_ms);
        object
            .text("timestamp_type", message.timestamp_type().map_or("NoTimestampType", TimestampType::name));
        if options.contents {
            contents(&mut object, options.decoder, message.offset, message.key, message.value);
        }
        if !options.skip_metadata {
            object.text("file", &target.path.to_string_lossy());
            object.number("magic", message.magic.into());
            object.boolean("valid", message.is_valid());
            object.text("kind", "record");
        }
        object.end();
        self.print(out)
    }

    fn entry(&mut self, out: &mut Output, target: &Target, entry: Entry<'_>) -> io::Result<()> {
        let mut object = Map::new();
        object.insert("file".into(), target.to_string().into());
        for (name, field) in entry {
            let value = match field {
                Field::Number(number) => (*number).into(),
                Field::Optional(number) => (*number).into(),
                Field::Text(text) => text.as_str().into(),
            };
            object.insert(snake_case(name), value);
        }
        object.insert("kind".into(), kind_of_entries(target.content).into());
        out.json(&object)
    }

    fn remark(&mut self, out: &mut Output, target: &Target, remark: &str) -> io::Result<()> {
        out.json(&json!({"file": target.to_string(), "remark": remark, "kind": "remark"}))
    }

    fn trailing(&mut self, out: &mut Output, target: &Target, count: u64) -> io::Result<()> {
        // This object would be mistaken for a record, and stderr reports the bytes too.
        if self.deep {
            return Ok(());
        }
        out.json(&json!({"file": target.to_string(), "invalid_bytes_at_end": count, "kind": "invalid_end"}))
    }
}

fn kind_of_entries(content: Content) -> &'static str {
    match content {
        Content::Log(_) | Content::MetadataSnapshot(..) | Content::Bootstrap => "batch",
        Content::OffsetIndex(_) => "offset_index",
        Content::TimeIndex(_) => "time_index",
        Content::TransactionIndex(_) => "transaction_index",
        Content::TimeRanges(_) => "time_range",
        Content::ProducerSnapshot(_) => "producer",
        Content::LeaderEpochs => "leader_epoch",
        Content::Offsets => "offset_checkpoint",
        Content::PartitionMetadata => "partition_metadata",
        Content::MetaProperties => "meta_properties",
        Content::QuorumState => "quorum_state",
        Content::CleanShutdown => "clean_shutdown",
        Content::Journal => "journal",
        Content::Lock => "lock",
    }
}

/// Writes one JSON object incrementally, which is faster than building a `Value` for each record.
struct Object<'a> {
    out: &'a mut Vec<u8>,
}

impl<'a> Object<'a> {
    fn begin(out: &'a mut Vec<u8>) -> Self {
        out.push(b'{');
        Self { out }
    }

    fn end(self) {
        self.out.extend_from_slice(b"}\n");
    }

    /// Field names need no escaping.
    fn name(&mut self, name: &str, suffix: &str) {
        if self.out.last() != Some(&b'{') {
            self.out.push(b',');
        }
        self.out.push(b'"');
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(suffix.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    fn number(&mut self, name: &str, number: i64) {
        self.name(name, "");
        // Writing to a Vec cannot fail.
        let _ = write!(self.out, "{number}");
    }

    fn boolean(&mut self, name: &str, is_true: bool) {
        self.name(name, "");
        self.out.extend_from_slice(if is_true { b"true" } else { b"false" });
    }

    fn text(&mut self, name: &str, text: &str) {
        self.name(name, "");
        write_string(text, self.out);
    }

    fn value(&mut self, name: &str, value: &Value) {
        self.name(name, "");
        let _ = serde_json::to_writer(&mut *self.out, value);
    }

    fn size(&mut self, name: &str, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.number(name, bytes.len() as i64),
            None => self.value(name, &Value::Null),
        }
    }

    /// Text under `name`, other bytes in base64 under `<name>_base64`, null under `name`.
    fn bytes(&mut self, name: &str, bytes: Option<&[u8]>) {
        match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
            None => self.value(name, &Value::Null),
            Some((_, Ok(text))) => self.text(name, text),
            Some((bytes, Err(_))) => {
                self.name(name, "_base64");
                write_string(&STANDARD.encode(bytes), self.out);
            }
        }
    }

    /// A decoded key or value is printed as a string, which 'klamm produce --json' must not take for its bytes.
    fn schemas(&mut self, decoded: &Decoded) {
        for (side, schema) in Side::BOTH.into_iter().zip(&decoded.schemas) {
            if let Some(schema) = schema {
                write_schema(side, schema, true, self.out);
            }
        }
    }

    fn headers(&mut self, headers: Headers<'_>) {
        self.name("headers", "");
        self.out.push(b'[');
        for (index, header) in headers.iter().enumerate() {
            self.out.extend_from_slice(if index == 0 { b"" } else { b"," });
            let mut object = Object::begin(self.out);
            object.bytes("key", Some(header.key));
            object.bytes("value", header.value);
            self.out.push(b'}');
        }
        self.out.push(b']');
    }
}

/// Kafka prints `producerId`; our JSON says `producer_id`.
fn snake_case(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(character.to_ascii_lowercase());
    }
    out
}
