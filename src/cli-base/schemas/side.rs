//! The key and the value of a record, each of which can have a schema.

use klamm_record::RecordRef;
use klamm_schemas::prefix::{self, KEY_HEADER, SchemaId, VALUE_HEADER};

/// Registries count their IDs from 1, or from 100,000.
const USUAL_ID_END: i32 = 1 << 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        if self == Self::Key { "key" } else { "value" }
    }

    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    pub fn schema_flag(self) -> &'static str {
        if self == Self::Key { "--key-schema" } else { "--schema" }
    }

    pub(super) fn message_flag(self) -> &'static str {
        if self == Self::Key { "--key-message" } else { "--message" }
    }

    /// The header that can have its schema ID.
    pub(super) fn header(self) -> &'static [u8] {
        if self == Self::Key { KEY_HEADER.as_bytes() } else { VALUE_HEADER.as_bytes() }
    }

    #[inline]
    pub(super) fn of<'a>(self, record: &RecordRef<'a>) -> Option<&'a [u8]> {
        if self == Self::Key { record.key } else { record.value }
    }

    /// Whether its `bytes`, or the names of the record's `headers`, look as if they had a schema ID.
    #[inline]
    pub(crate) fn may_have_id<'a>(
        self,
        bytes: Option<&[u8]>,
        mut headers: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        bytes.is_some_and(|bytes| prefix::split(bytes).is_some() || headers.any(|name| name == self.header()))
    }

    #[inline]
    pub(super) fn may_have_id_in(self, record: &RecordRef<'_>) -> bool {
        self.may_have_id(self.of(record), record.headers.iter().map(|header| header.key))
    }

    /// A stricter test, which binary numbers, and nearly all UUIDs that begin with a zero, do not pass.
    pub fn probably_has_id_in(self, record: &RecordRef<'_>) -> bool {
        let Some(bytes) = self.of(record) else { return false };
        let has_usual_id = matches!(prefix::split(bytes), Some((SchemaId::Id(1..USUAL_ID_END), _)));
        (has_usual_id && bytes.len() != 8) || record.headers.iter().any(|it| it.key == self.header())
    }
}

/// Whether the key or the value looks as if it had been written with a registered schema.
#[inline]
pub fn may_have_schema(record: &RecordRef<'_>) -> bool {
    Side::Key.may_have_id_in(record) || Side::Value.may_have_id_in(record)
}
