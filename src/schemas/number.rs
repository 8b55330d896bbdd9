//! The numbers that Kafka's own serializers write: big-endian, in two's complement or IEEE 754, and without a prefix.

use crate::exact::Json;
use crate::{Unreadable, Unwritable};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Number {
    Short,
    Integer,
    Long,
    Float,
    Double,
}

/// A number as JSON.
#[derive(Debug, PartialEq, Eq)]
pub enum Printed {
    Digits(String),
    /// `NaN`, `Infinity` or `-Infinity`, for which JSON has no number.
    Word(&'static str),
}

impl std::fmt::Display for Printed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Digits(digits) => f.write_str(digits),
            Self::Word(word) => f.write_str(word),
        }
    }
}

/// How the names of Kafka's classes for a number end.
const CLASS_ENDINGS: [&str; 4] = ["Deserializer", "Serializer", "Serde", "Decoder"];

impl Number {
    const ALL: [Self; 5] = [Self::Short, Self::Integer, Self::Long, Self::Float, Self::Double];

    pub fn name(self) -> &'static str {
        match self {
            Self::Short => "short",
            Self::Integer => "integer",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
        }
    }

    /// All names, for a message.
    pub fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }

    /// By its name, or by that of one of Kafka's classes, with or without the package.
    pub fn named(text: &str) -> Option<Self> {
        let is_class = |class: &str, number: Self| {
            let stem = CLASS_ENDINGS.iter().find_map(|ending| class.strip_suffix(ending));
            stem.is_some_and(|stem| stem.eq_ignore_ascii_case(number.name()))
        };
        if text.contains('/') {
            return None;
        }
        let class = text.rsplit(['.', '$']).next()?;
        Self::ALL.into_iter().find(|number| text == number.name() || is_class(class, *number))
    }

    fn bytes(self) -> usize {
        match self {
            Self::Short => 2,
            Self::Integer | Self::Float => 4,
            Self::Long | Self::Double => 8,
        }
    }

    /// A float has the shortest digits that identify it within its own type.
    pub fn decode(self, bytes: &[u8]) -> Result<Printed, Unreadable> {
        let printed = match self {
            Self::Short => bytes.try_into().map(|it| Printed::Digits(i16::from_be_bytes(it).to_string())),
            Self::Integer => bytes.try_into().map(|it| Printed::Digits(i32::from_be_bytes(it).to_string())),
            Self::Long => bytes.try_into().map(|it| Printed::Digits(i64::from_be_bytes(it).to_string())),
            Self::Float => bytes.try_into().map(|it| printed_float(f32::from_be_bytes(it))),
            Self::Double => bytes.try_into().map(|it| printed_float(f64::from_be_bytes(it))),
        };
        printed.map_err(|_| {
            let found = klamm_types::plural(bytes.len(), "byte");
            Unreadable(format!("the data has {found}, and Kafka's {} has {}", self.name(), self.bytes()))
        })
    }

    /// `text` is a JSON number or one of the [words](Printed::Word), with or without quotes.
    pub fn encode(self, text: &[u8]) -> Result<Vec<u8>, Unwritable> {
        let text = String::from_utf8_lossy(text);
        let text = text.trim();
        let bare = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
        self.encode_bare(bare).ok_or_else(|| {
            let why = format!("expected {}, found {:?}", self.range(), crate::beginning(text, 60));
            Unwritable::new(String::new(), why)
        })
    }

    fn encode_bare(self, text: &str) -> Option<Vec<u8>> {
        let is_word = matches!(text, "NaN" | "Infinity" | "-Infinity");
        let whole = || Json::parse(text.as_bytes(), 1).ok()?.as_decimal()?.to_i128();
        // Digits beyond the type's range are parsed as an infinity.
        match self {
            Self::Short => Some(i16::try_from(whole()?).ok()?.to_be_bytes().into()),
            Self::Integer => Some(i32::try_from(whole()?).ok()?.to_be_bytes().into()),
            Self::Long => Some(i64::try_from(whole()?).ok()?.to_be_bytes().into()),
            Self::Float => {
                let value: f32 = text.parse().ok()?;
                (value.is_finite() || is_word).then(|| value.to_be_bytes().into())
            }
            Self::Double => {
                let value: f64 = text.parse().ok()?;
                (value.is_finite() || is_word).then(|| value.to_be_bytes().into())
            }
        }
    }

    fn range(self) -> String {
        match self {
            Self::Short => format!("a whole number from {} to {}", i16::MIN, i16::MAX),
            Self::Integer => format!("a whole number from {} to {}", i32::MIN, i32::MAX),
            Self::Long => format!("a whole number from {} to {}", i64::MIN, i64::MAX),
            Self::Float | Self::Double => format!("a number within the range of a {}", self.name()),
        }
    }
}

fn printed_float(value: impl serde::Serialize + Into<f64> + Copy) -> Printed {
    match value.into() {
        // Writing a number to memory cannot fail.
        wide if wide.is_finite() => Printed::Digits(serde_json::to_string(&value).unwrap_or_default()),
        f64::INFINITY => Printed::Word("Infinity"),
        f64::NEG_INFINITY => Printed::Word("-Infinity"),
        _ => Printed::Word("NaN"),
    }
}
