//! The exact output format of `kafka-dump-log`.

use std::io::{self, Write};

use klamm_cli_base::format::terminal::{escape_json, escape_text};
use klamm_cli_base::internal_topics::{Control, control};
use klamm_cli_base::output::Output;
use klamm_cli_base::schemas::Decoded;
use klamm_log_reader::inspect::Content;
use klamm_record::{Codec, ControlKey, ControlType, LegacyMessage, RecordRef, TimestampType};
use klamm_types::Offset;
use serde_json::Value;

use crate::dump_segment::decode::Rendered;
use crate::dump_segment::java_json;
use crate::dump_segment::java_text::java_text;
use crate::dump_segment::lines::{BatchLine, Entry, Field, Lines, RecordOptions, Target};

pub(super) struct KafkaLines {
    options: RecordOptions,
}

impl KafkaLines {
    pub(super) fn new(options: RecordOptions) -> Self {
        Self { options }
    }

    /// Writes untrusted text, escaping it on a terminal.
    fn text(&self, out: &mut Output, text: &[u8]) -> io::Result<()> {
        if self.options.escapes { out.write_all(&escape_text(text)) } else { out.write_all(text) }
    }

    fn show(&self, out: &mut Output, shown: &Rendered<'_>) -> io::Result<()> {
        match shown {
            Rendered::Text(text) => self.text(out, text.as_bytes()),
            Rendered::Json(value) => self.json(out, value),
        }
    }

    fn json(&self, out: &mut Output, value: &Value) -> io::Result<()> {
        if !self.options.escapes {
            return java_json::write(out, value);
        }
        let mut json = Vec::new();
        java_json::write(&mut json, value)?;
        out.write_all(&escape_json(&json))
    }

    fn contents(
        &self,
        out: &mut Output,
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> io::Result<()> {
        let (key, value) = self.options.decoder.decode(offset, key, value);
        let mut prefix = if self.options.skip_metadata { "| " } else { " " };
        if let Some(key) = &key {
            write!(out, "{prefix}key: ")?;
            self.show(out, key)?;
            prefix = " ";
        }
        if let Some(value) = &value {
            write!(out, "{prefix}payload: ")?;
            self.show(out, value)?;
        }
        Ok(())
    }
}

impl Lines for KafkaLines {
    fn begin(&mut self, out: &mut Output, target: &Target) -> io::Result<()> {
        self.text(out, format!("Dumping {target}\n").as_bytes())?;
        match target.content {
            Content::Log(offset) => writeln!(out, "Log starting offset: {offset}"),
            Content::Bootstrap => writeln!(out, "KRaft bootstrap snapshot"),
            Content::MetadataSnapshot(offset, epoch) => {
                writeln!(out, "Snapshot end offset: {offset}, epoch: {epoch}")
            }
            _ => Ok(()),
        }
    }

    fn batch(&mut self, out: &mut Output, _target: &Target, line: &BatchLine<'_>) -> io::Result<()> {
        let header = &line.batch.header;
        write!(
            out,
            "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
             producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: ",
            header.base_offset,
            header.last_offset(),
            header.record_count,
            header.base_sequence,
            header.last_sequence(),
            header.producer_id,
            header.producer_epoch,
            header.leader_epoch,
            header.is_transactional(),
            header.is_control(),
        )?;
        optional(out, header.delete_horizon_ms())?;
        write!(
            out,
            " position: {} {}: {} size: {} magic: 2 compresscodec: ",
            line.position,
            header.timestamp_type().name(),
            header.max_timestamp_ms,
            line.batch.bytes.len(),
        )?;
        match header.codec() {
            Ok(codec) => out.write_all(codec.name().as_bytes())?,
            Err(_) => write!(out, "unknown({})", header.attributes & 7)?,
        }
        writeln!(out, " crc: {} isvalid: {}", header.crc, line.is_valid)
    }

    fn record(
        &mut self,
        out: &mut Output,
        _target: &Target,
        line: &BatchLine<'_>,
        record: &RecordRef<'_>,
        decoded: &Decoded,
    ) -> io::Result<()> {
        let header = &line.batch.header;
        if !self.options.skip_metadata {
            write!(
                out,
                "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [",
                record.offset,
                header.timestamp_type().name(),
                record.timestamp_ms,
                size(record.key),
                size(record.value),
                record.sequence,
            )?;
            for (index, header) in record.headers.iter().enumerate() {
                out.write_all(if index == 0 { b"" } else { b"," })?;
                self.text(out, java_text(header.key).as_bytes())?;
            }
            out.write_all(b"]")?;
            if header.is_control() {
                control_record(self, out, record)?;
            }
        }
        if self.options.contents && !header.is_control() {
            let shown = decoded.over(record);
            self.contents(out, record.offset, shown.key, shown.value)?;
        }
        out.write_all(b"\n")
    }

    fn legacy_batch(
        &mut self,
        out: &mut Output,
        _target: &Target,
        position: u64,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        writeln!(
            out,
            "offset: {} position: {position} {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {}",
            message.offset,
            timestamp_type(message),
            message.timestamp_ms,
            message.bytes.len(),
            message.magic,
            message.codec().map_or("unknown", Codec::name),
            message.crc,
            message.is_valid(),
        )
    }

    fn legacy_record(
        &mut self,
        out: &mut Output,
        _target: &Target,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        if !self.options.skip_metadata {
            write!(
                out,
                "| offset: {} {}: {} keySize: {} valueSize: {} isValid: {} crc: {}",
                message.offset,
                timestamp_type(message),
                message.timestamp_ms,
                size(message.key),
                size(message.value),
                message.is_valid(),
                message.crc,
            )?;
        }
        if self.options.contents {
            self.contents(out, message.offset, message.key, message.value)?;
        }
        out.write_all(b"\n")
    }

    fn entry(&mut self, out: &mut Output, _target: &Target, entry: Entry<'_>) -> io::Result<()> {
        for (index, (name, field)) in entry.iter().enumerate() {
            out.write_all(if index == 0 { b"" } else { b" " })?;
            self.text(out, name.as_bytes())?;
            out.write_all(b": ")?;
            match field {
                Field::Number(number) => write!(out, "{number}")?,
                Field::Optional(number) => optional(out, *number)?,
                Field::Text(text) => self.text(out, text.as_bytes())?,
            }
        }
        out.write_all(b"\n")
    }

    fn remark(&mut self, out: &mut Output, target: &Target, remark: &str) -> io::Result<()> {
        self.text(out, format!("{target} {remark}.\n").as_bytes())
    }

    fn trailing(&mut self, out: &mut Output, target: &Target, count: u64) -> io::Result<()> {
        let name = target.path.file_name().unwrap_or_default().to_string_lossy();
        self.text(out, format!("Found {count} invalid bytes at the end of {name}\n").as_bytes())
    }
}

/// Null is -1.
fn size(bytes: Option<&[u8]>) -> i64 {
    bytes.map_or(-1, |bytes| bytes.len() as i64)
}

/// Java's `OptionalLong`.
fn optional(out: &mut Output, number: Option<i64>) -> io::Result<()> {
    match number {
        Some(number) => write!(out, "OptionalLong[{number}]"),
        None => out.write_all(b"OptionalLong.empty"),
    }
}

fn timestamp_type(message: &LegacyMessage<'_>) -> &'static str {
    message.timestamp_type().map_or("NoTimestampType", TimestampType::name)
}

fn control_record(lines: &KafkaLines, out: &mut Output, record: &RecordRef<'_>) -> io::Result<()> {
    let kind = record.key.and_then(ControlKey::parse).map_or(ControlType::Unknown(-1), |key| key.kind);
    match control(kind, record.value) {
        Ok(Control::End { marker, coordinator_epoch }) => {
            write!(out, " endTxnMarker: {marker} coordinatorEpoch: {coordinator_epoch}")
        }
        Ok(Control::Message { label, json }) => {
            write!(out, " {label} ")?;
            lines.json(out, &json)
        }
        Ok(Control::Unknown { id }) => write!(out, " controlType: UNKNOWN({id})"),
        Err(why) => write!(out, " controlType: {kind:?} ({why})"),
    }
}
