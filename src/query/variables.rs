//! What a query sees of a record, and the variables that give it more than the value.

use jaq_json::Val;
use klamm_record::{HeaderRef, RecordRef};

use crate::LineFormat;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variable {
    Key,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Headers,
    Size,
    Producer,
    Type,
}

const VARIABLES: [(&str, Variable); 9] = [
    ("$key", Variable::Key),
    ("$topic", Variable::Topic),
    ("$partition", Variable::Partition),
    ("$offset", Variable::Offset),
    ("$timestamp", Variable::Timestamp),
    ("$headers", Variable::Headers),
    ("$size", Variable::Size),
    ("$producer", Variable::Producer),
    ("$type", Variable::Type),
];

/// What a query sees of a record: its value, and the rest through variables.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// If a schema has decoded the value: the same with its decimals as numbers, unless it has none.
    pub with_numbers: Option<&'a [u8]>,
    pub headers: &'a [HeaderRef<'a>],
    pub origin: Origin<'a>,
}

/// A record that a condition is tested on. Unlike an [`Input`], it needs no list of the headers.
#[derive(Debug, Clone, Copy)]
pub struct Tested<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// With its key and value as they are decoded.
    pub record: &'a RecordRef<'a>,
    pub origin: Origin<'a>,
}

/// What a record's decoded key and value do not tell.
#[derive(Debug, Clone, Copy, Default)]
pub struct Origin<'a> {
    /// The bytes of the key and the value before they were decoded.
    pub stored_bytes: usize,
    /// `None` if the producer is not idempotent.
    pub producer_id: Option<i64>,
    /// The full name of the Protobuf message or Avro type that the value was decoded as.
    pub value_type: Option<&'a str>,
    /// The format of the topic's lines, for a query that has none of its own.
    pub lines: Option<&'a LineFormat>,
}

impl Origin<'_> {
    /// `key` and `value` are as they are stored.
    #[inline]
    pub fn of_stored(key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        let stored_bytes = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        Self { stored_bytes, ..Self::default() }
    }
}

/// Whether there is a variable of this name, which is given without its `$`.
pub fn is_variable(word: &str) -> bool {
    VARIABLES.iter().any(|(name, _)| name[1..] == *word)
}

/// All names, for a message.
pub(crate) fn names() -> String {
    VARIABLES.map(|(name, _)| name).join(", ")
}

/// Those that a query may use. Only they are computed for each record.
pub(crate) fn mentioned_in(text: &str) -> Vec<(&'static str, Variable)> {
    VARIABLES.into_iter().filter(|(name, _)| text.contains(name)).collect()
}

impl Variable {
    pub(crate) fn named(wanted: &str) -> Option<Self> {
        VARIABLES.into_iter().find(|(name, _)| *name == wanted).map(|(_, variable)| variable)
    }

    pub(crate) fn is_number_or_null(self) -> bool {
        matches!(self, Self::Partition | Self::Offset | Self::Timestamp | Self::Size | Self::Producer)
    }
}

/// The variables that the fast path reads.
pub(crate) trait Variables {
    fn key(&self) -> Option<&[u8]>;

    /// `None` if the variable is no number.
    fn number(&self, variable: Variable) -> Option<i64>;
}

/// Without a record, they are null.
impl Variables for Option<&Input<'_>> {
    fn key(&self) -> Option<&[u8]> {
        (*self)?.key
    }

    fn number(&self, variable: Variable) -> Option<i64> {
        (*self)?.number(variable)
    }
}

impl Variables for Tested<'_> {
    fn key(&self) -> Option<&[u8]> {
        self.record.key
    }

    fn number(&self, variable: Variable) -> Option<i64> {
        self.with_input(variable, |input| input.number(variable))
    }
}

impl Tested<'_> {
    pub(crate) fn variable(&self, variable: Variable) -> Val {
        self.with_input(variable, |input| input.variable(variable, false))
    }

    /// The input has the headers only if `variable` needs them.
    #[inline]
    fn with_input<T>(&self, variable: Variable, work: impl FnOnce(&Input<'_>) -> T) -> T {
        let Self { topic, partition, record, origin } = *self;
        let RecordRef { offset, timestamp_ms, key, value, .. } = *record;
        let headers = &match variable {
            Variable::Headers | Variable::Size => record.headers.iter().collect(),
            _ => Vec::new(),
        };
        let offset = offset.0;
        work(&Input {
            topic,
            partition,
            offset,
            timestamp_ms,
            key,
            value,
            with_numbers: None,
            headers,
            origin,
        })
    }
}

impl Input<'_> {
    /// `None` if the variable is no number.
    #[inline]
    pub(crate) fn number(&self, variable: Variable) -> Option<i64> {
        match variable {
            Variable::Partition => Some(self.partition.into()),
            Variable::Offset => Some(self.offset),
            Variable::Timestamp => Some(self.timestamp_ms),
            Variable::Size => i64::try_from(self.size_bytes()).ok(),
            Variable::Producer => self.origin.producer_id,
            Variable::Key | Variable::Topic | Variable::Headers | Variable::Type => None,
        }
    }

    fn size_bytes(&self) -> usize {
        let headers =
            self.headers.iter().map(|header| header.key.len() + header.value.map_or(0, <[u8]>::len));
        self.origin.stored_bytes + headers.sum::<usize>()
    }

    pub(crate) fn variable(&self, variable: Variable, keeps_bytes: bool) -> Val {
        let text = |bytes: &[u8]| {
            if keeps_bytes {
                Val::utf8_str(bytes.to_vec())
            } else {
                String::from_utf8_lossy(bytes).into_owned().into()
            }
        };
        let optional = |bytes: Option<&[u8]>| bytes.map_or(Val::Null, text);
        match variable {
            Variable::Key => optional(self.key),
            Variable::Topic => self.topic.to_owned().into(),
            Variable::Type => optional(self.origin.value_type.map(str::as_bytes)),
            Variable::Headers => Val::obj(
                self.headers.iter().map(|header| (text(header.key), optional(header.value))).collect(),
            ),
            Variable::Partition
            | Variable::Offset
            | Variable::Timestamp
            | Variable::Size
            | Variable::Producer => {
                let number = self.number(variable).and_then(|number| isize::try_from(number).ok());
                number.map_or(Val::Null, Val::from)
            }
        }
    }
}
