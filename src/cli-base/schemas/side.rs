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

    /// Whether it looks as if it had a schema ID.
    #[inline]
    pub(super) fn may_have_id_in(self, record: &RecordRef<'_>) -> bool {
        let has_header = || record.headers.iter().any(|header| header.key == self.header());
        self.of(record).is_some_and(|bytes| prefix::split(bytes).is_some() || has_header())
    }

    /// A stricter test, which binary numbers, and nearly all UUIDs that begin with a zero, do not pass.
    pub fn probably_has_id_in(self, record: &RecordRef<'_>) -> bool {
        self.of(record)
            .is_some_and(|bytes| self.probably_has_id(bytes, record.headers.iter().map(|it| it.key)))
    }

    /// `headers` are the names of the record's headers.
    pub(crate) fn probably_has_id<'a>(
        self,
        bytes: &[u8],
        mut headers: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        let has_usual_id = matches!(prefix::split(bytes), Some((id @ SchemaId::Id(_), _)) if is_usual_id(id));
        (has_usual_id && bytes.len() != 8) || headers.any(|name| name == self.header())
    }
}

pub(super) fn is_usual_id(id: SchemaId) -> bool {
    matches!(id, SchemaId::Id(1..USUAL_ID_END) | SchemaId::Guid(_))
}

/// Whether the key or the value looks as if it had been written with a registered schema.
#[inline]
pub fn may_have_schema(record: &RecordRef<'_>) -> bool {
    Side::Key.may_have_id_in(record) || Side::Value.may_have_id_in(record)
}
