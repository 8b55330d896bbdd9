//! Field tables generated next to the message structs. Kafka's JSON form is produced from these and the encoded bytes,
//! so it needs no code per message, and `dump-segment` can print a record from its bytes alone.

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value};

use super::{DecodeError, DecodeErrorKind, Decoder};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Request,
    Response,
    /// A request or response header.
    Header,
    /// A record of `__cluster_metadata`.
    Metadata,
    /// A record key of `__consumer_offsets`, `__transaction_state` or `__share_group_state`.
    CoordinatorKey,
    /// A record value of those topics.
    CoordinatorValue,
    /// A record of `__remote_log_metadata`.
    RemoteLog,
    /// Anything else that is written in the message format.
    Data,
}

/// The field table of a message.
#[derive(Debug)]
pub struct Schema {
    /// Kafka's name, without `Data`.
    pub name: &'static str,
    pub kind: Kind,
    /// The API key or record type; otherwise -1.
    pub type_key: i16,
    /// The file that defines it, in `messages/` and without `.txt`.
    pub family: &'static str,
    pub lowest: i16,
    pub highest: i16,
    /// The first version with compact lengths and tagged fields; `i16::MAX` if there is none.
    pub flexible_from: i16,
    pub fields: &'static [Field],
}

impl Schema {
    /// The versions that can be read and written.
    pub fn versions(&self) -> RangeInclusive<i16> {
        self.lowest..=self.highest
    }

    /// Decodes a message into Kafka's JSON form. Any bytes after it remain in the decoder.
    pub fn json(&self, decoder: &mut Decoder, version: i16) -> Result<Value, DecodeError> {
        if !self.versions().contains(&version) {
            decoder.fail(DecodeErrorKind::UnsupportedVersion);
        }
        let value = self.walk(decoder, version);
        match decoder.take_error() {
            None => Ok(value),
            Some((position, kind)) => Err(DecodeError { message: self.name, version, position, kind }),
        }
    }

    fn walk(&self, decoder: &mut Decoder, version: i16) -> Value {
        Walk { decoder, version, flexible: version >= self.flexible_from }.fields(self.fields)
    }
}

#[derive(Debug)]
pub struct Field {
    /// Its name in Kafka's JSON form: camelCase.
    pub name: &'static str,
    pub holds: Type,
    /// The versions that have it.
    pub versions: (i16, i16),
    /// The versions in which it may be null; an empty range if never.
    pub nullable: (i16, i16),
    /// Set for a tagged field.
    pub tag: Option<u32>,
    /// Whether its length is compact in flexible versions. Only the client id in request headers is not.
    pub compact: bool,
}

impl Field {
    /// A field that is never null.
    pub const fn new(name: &'static str, holds: Type, lowest: i16, highest: i16) -> Self {
        Self { name, holds, versions: (lowest, highest), nullable: (1, 0), tag: None, compact: true }
    }

    #[must_use]
    pub const fn nullable(mut self, lowest: i16, highest: i16) -> Self {
        self.nullable = (lowest, highest);
        self
    }

    #[must_use]
    pub const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    /// Disables the compact length.
    #[must_use]
    pub const fn plain(mut self) -> Self {
        self.compact = false;
        self
    }

    fn is_in(&self, version: i16) -> bool {
        self.versions.0 <= version && version <= self.versions.1
    }

    fn may_be_null(&self, version: i16) -> bool {
        self.nullable.0 <= version && version <= self.nullable.1
    }
}

#[derive(Debug, Clone, Copy)]
pub enum Type {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Uint32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    Records,
    Struct(&'static [Field]),
    Array(&'static Type),
}

impl Type {
    /// The minimum encoded size of a value.
    fn wire_size_min(self) -> usize {
        match self {
            Self::Int16 | Self::Uint16 => 2,
            Self::Int32 | Self::Uint32 => 4,
            Self::Int64 | Self::Float64 => 8,
            Self::Uuid => 16,
            _ => 1,
        }
    }
}

/// The approximate memory of one JSON array element.
const JSON_ELEMENT_SIZE: usize = size_of::<Value>();

struct Walk<'a> {
    decoder: &'a mut Decoder,
    version: i16,
    flexible: bool,
}

impl Walk<'_> {
    fn fields(&mut self, fields: &'static [Field]) -> Value {
        let mut values: Vec<Option<Value>> = Vec::with_capacity(fields.len());
        for field in fields {
            let here = field.tag.is_none() && field.is_in(self.version) && !self.decoder.failed();
            values.push(here.then(|| self.field(field)));
        }
        let mut tags = self.decoder.tags(self.flexible);
        while let Some(tag) = self.decoder.next_tag(&mut tags) {
            match fields.iter().position(|field| field.tag == Some(tag) && field.is_in(self.version)) {
                Some(index) => values[index] = Some(self.field(&fields[index])),
                None => drop(self.decoder.take_remaining()),
            }
        }
        let named = fields.iter().zip(values);
        Value::Object(
            named.filter_map(|(field, value)| Some((field.name.to_owned(), value?))).collect::<Map<_, _>>(),
        )
    }

    fn field(&mut self, field: &Field) -> Value {
        let flexible = self.flexible && field.compact;
        if let (Type::Struct(fields), Some(_), true) =
            (field.holds, field.tag, field.may_be_null(self.version))
        {
            return if self.decoder.present_in_tag() { self.fields(fields) } else { Value::Null };
        }
        self.value(field.holds, flexible, field.may_be_null(self.version), field.name)
    }

    fn value(&mut self, holds: Type, flexible: bool, nullable: bool, name: &'static str) -> Value {
        match holds {
            Type::Bool => self.decoder.bool().into(),
            Type::Int8 => self.decoder.int8().into(),
            Type::Int16 => self.decoder.int16().into(),
            Type::Uint16 => self.decoder.uint16().into(),
            Type::Int32 => self.decoder.int32().into(),
            Type::Uint32 => self.decoder.uint32().into(),
            Type::Int64 => self.decoder.int64().into(),
            Type::Float64 => self.decoder.float64().into(),
            Type::Uuid => self.decoder.uuid().to_string().into(),
            Type::String => self
                .decoder
                .string_opt(flexible, nullable, name)
                .map_or(Value::Null, |text| text.as_str().into()),
            Type::Bytes => self
                .decoder
                .bytes_opt(flexible, nullable, name)
                .map_or(Value::Null, |b| STANDARD.encode(b).into()),
            Type::Records => {
                self.decoder.records(flexible, nullable, name).map_or(Value::Null, |_| "".into())
            }
            Type::Struct(fields) if nullable => {
                if self.decoder.present(true, name) {
                    self.fields(fields)
                } else {
                    Value::Null
                }
            }
            Type::Struct(fields) => self.fields(fields),
            Type::Array(element) => self.array(*element, flexible, nullable, name),
        }
    }

    fn array(&mut self, element: Type, flexible: bool, nullable: bool, name: &'static str) -> Value {
        let Some(count) = self.decoder.count(flexible, element.wire_size_min(), JSON_ELEMENT_SIZE, name)
        else {
            if !nullable && !self.decoder.failed() {
                self.decoder.fail(DecodeErrorKind::Null { field: name });
            }
            return Value::Null;
        };
        let mut items = Vec::new();
        for _ in 0..count {
            if self.decoder.failed() {
                break;
            }
            items.push(self.value(element, flexible, false, name));
        }
        Value::Array(items)
    }
}

/// The JSON form of bytes that an encoder just wrote.
pub(super) fn json_of_encoded(schema: &Schema, bytes: Bytes, version: i16) -> Value {
    schema.walk(&mut Decoder::with_allowance(bytes, usize::MAX), version)
}
