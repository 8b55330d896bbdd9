//! Tells a person once how to decode values that are shown as bytes. Their format is never guessed.

use crate::format::RecordView;
use crate::format::terminal::is_printable_ascii;
use crate::output::{Output, note_directly};
use crate::schemas::Side;

const FOR_PLAIN: &str = "values are binary; '--schema FILE' decodes Protobuf and Avro, '--schema long' Kafka's numbers, '-f %v{hex}' shows the bytes";
const FOR_IDS: &str = "values are binary, and seem to have a schema ID; '--schemas URL' decodes them, '-f %v{hex}' shows the bytes";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BinaryAdvice {
    /// It is not wanted, or has been given.
    Off,
    /// No value has been binary yet.
    Waiting,
    Due(&'static str),
}

impl BinaryAdvice {
    pub(super) fn observe(&mut self, record: &RecordView<'_>) {
        if !matches!(self, Self::Waiting) || record.is_decoded.1 || record.value.is_none_or(is_text) {
            return;
        }
        let headers = record.headers.iter().map(|header| header.key);
        let has_id = Side::Value.probably_has_id(record.value.unwrap_or_default(), headers);
        *self = Self::Due(if has_id { FOR_IDS } else { FOR_PLAIN });
    }

    pub(super) fn give_if_due(&mut self, output: &mut Output) {
        if let Self::Due(advice) = *self {
            // The note follows the records. A failure to write them is noticed by the next write.
            let _ = output.flush_all();
            note_directly(advice);
            *self = Self::Off;
        }
    }
}

/// A program's colors begin with an escape character.
fn is_text(bytes: &[u8]) -> bool {
    let is_foreign = |c: char| c.is_control() && !c.is_whitespace() && c != '\x1b';
    is_printable_ascii(bytes) || str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_foreign))
}
