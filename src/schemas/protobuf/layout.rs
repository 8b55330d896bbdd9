//! The fields of a message with their types resolved, as records and comparisons need them. A layout is computed when
//! it is first used.

use std::collections::HashSet;

use foldhash::HashMap;
use klamm_types::Order as _;

use super::symbols::{Id, Symbols};
use super::tree::{
    Constant, Field, Label, NUMBER_MAX, NamedOption, Syntax, Type, camel_case, scalar, text_of, value_of,
};
use crate::avro::decode::VARIABLE_SCALE_DECIMAL;
use crate::exact::append_string;

/// The key for the fields that JSON cannot show by their names, as they are in the record.
pub(super) const UNKNOWN: &str = "@unknown";
/// The key for the type URL of a `google.protobuf.Any`.
pub(super) const TYPE: &str = "@type";
/// The key for the content of a `google.protobuf.Any` whose type the schema does not declare.
pub(super) const PACKED: &str = "@value";
const OWN_KEYS: [&str; 3] = [UNKNOWN, TYPE, PACKED];

#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The fields by number, and then the extensions.
    pub(super) members: Vec<Member>,
    by_number: HashMap<i32, usize>,
    /// By JSON name and by declared name.
    pub(super) by_name: HashMap<String, usize>,
    pub(super) oneofs: Vec<String>,
    pub(super) required: Vec<usize>,
    /// The members for which [`Member::has_default`] holds.
    pub(super) with_default: Vec<usize>,
    pub(super) special: Option<Special>,
    pub(super) decimal: Option<DecimalMessage>,
    /// Why no record can have this message.
    pub(super) error: Option<String>,
}

/// The types that have a special form in Protobuf's JSON mapping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Special {
    Any,
    Duration,
    FieldMask,
    List,
    Struct,
    Timestamp,
    Value,
    Wrapper,
}

impl Special {
    /// A time has exactly the members `seconds` and `nanos`.
    fn of(symbols: &Symbols, id: Id, members: &[Member]) -> Option<Self> {
        let is = |member: &Member, name: &str, kind| {
            member.name == name && member.kind == kind && member.key.is_none() && !member.is_list()
        };
        let is_time = matches!(members, [first, second] if is(first, "seconds", Type::Int64) && is(second, "nanos", Type::Int32));
        Some(match symbols.well_known_name(id)? {
            "Any" => Self::Any,
            "Duration" if is_time => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "ListValue" => Self::List,
            "Struct" => Self::Struct,
            "Timestamp" if is_time => Self::Timestamp,
            "Value" => Self::Value,
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value"
            | "StringValue" | "UInt32Value" | "UInt64Value" => Self::Wrapper,
            _ => return None,
        })
    }
}

/// The types that filters see as numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecimalMessage {
    /// `confluent.type.Decimal` or `google.type.Decimal`.
    Standard,
    /// Kafka Connect declares Debezium's type within each schema, so only its last name is known.
    VariableScale,
}

impl DecimalMessage {
    fn of(symbols: &Symbols, id: Id) -> Option<Self> {
        let is_standard =
            || ["confluent.type.Decimal", "google.type.Decimal"].contains(&symbols.full_name(id).as_str());
        match symbols[id].message.as_ref()?.name.as_str() {
            "Decimal" if is_standard() => Some(Self::Standard),
            VARIABLE_SCALE_DECIMAL => Some(Self::VariableScale),
            _ => None,
        }
    }
}

/// A field or an extension.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) json_name: String,
    /// The JSON name as it is printed, in quotes and with a colon.
    pub(super) printed_name: String,
    pub(super) number: i32,
    /// As written.
    pub(super) label: Option<Label>,
    /// The type of the keys, if this is a map.
    pub(super) key: Option<Type>,
    /// Of a map, the type of its values. [`Type::Message`] if the type is not defined.
    pub(super) kind: Type,
    /// The message or enum, if it is defined.
    pub(super) target: Option<Id>,
    /// As written.
    pub(super) type_name: String,
    pub(super) oneof: Option<usize>,
    pub(super) is_extension: bool,
    /// Whether a record tells an unset field from one with the default value.
    pub(super) has_presence: bool,
    pub(super) is_packed: bool,
    pub(super) is_required: bool,
    /// Whether readers treat a number that its enum does not name as an unknown field.
    pub(super) has_closed_enum: bool,
}

impl Member {
    pub(super) fn is_list(&self) -> bool {
        self.label == Some(Label::Repeated) && self.key.is_none()
    }

    pub(super) fn is_message(&self) -> bool {
        matches!(self.kind, Type::Message | Type::Group)
    }

    pub(super) fn is_undefined(&self) -> bool {
        self.is_message() && self.target.is_none()
    }

    /// Whether it is printed even if a record lacks it.
    pub(super) fn has_default(&self) -> bool {
        !(self.has_presence || self.is_extension || self.is_undefined())
    }

    pub(super) fn is_packable(&self) -> bool {
        self.is_list() && !self.is_message() && !matches!(self.kind, Type::String | Type::Bytes)
    }
}

#[derive(Debug, Default)]
pub(super) struct EnumLayout {
    /// Of aliases, the first.
    pub(super) names: HashMap<i32, String>,
    pub(super) numbers: HashMap<String, i32>,
    /// Whether it is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

impl Symbols {
    pub(super) fn enum_layout(&self, id: Id) -> &EnumLayout {
        self[id].enum_layout.get_or_init(|| {
            let is_null = self.well_known_name(id) == Some("NullValue");
            let mut layout = EnumLayout { is_null, ..EnumLayout::default() };
            for value in self[id].enumeration.iter().flat_map(|one| &one.values) {
                // A name that is taken would be read back as another number.
                if *layout.numbers.entry(value.name.clone()).or_insert(value.number) == value.number {
                    layout.names.entry(value.number).or_insert_with(|| value.name.clone());
                }
            }
            Box::new(layout)
        })
    }

    pub(super) fn layout(&self, id: Id) -> &Layout {
        self[id].layout.get_or_init(|| {
            let Some(message) = &self[id].message else { return Box::default() };
            let alone = message.fields.iter().map(|field| (field, None));
            let oneofs = message.oneofs.iter().enumerate();
            let chosen =
                oneofs.flat_map(|(at, oneof)| oneof.fields.iter().map(move |field| (field, Some(at))));
            let mut members: Vec<_> = alone
                .chain(chosen)
                .map(|(field, oneof)| self.member(id, self[id].file, field, oneof))
                .collect();
            let mut numbers: HashSet<_> = members.iter().map(|member| member.number).collect();
            let extensions = self[id].extended_by.iter().rev().filter_map(|id| self.extension_member(*id));
            members
                .extend(extensions.filter(|member| is_legal(member.number) && numbers.insert(member.number)));
            members.order_by_key(|member| (member.is_extension, member.number));
            let oneofs = message.oneofs.iter().map(|oneof| oneof.name.clone()).collect();
            let (special, decimal) = (Special::of(self, id, &members), DecimalMessage::of(self, id));
            let mut layout = Layout { members, oneofs, special, decimal, ..Layout::default() };
            let error =
                layout.index().or_else(|| self[id].is_ambiguous.then(|| "is defined twice".to_owned()));
            layout.error = error.map(|error| format!("the message {} {error}", self.full_name(id)));
            Box::new(layout)
        })
    }

    pub(super) fn extension_member(&self, id: Id) -> Option<Member> {
        let member = self.member(self.parent(id), self[id].file, self[id].extension.as_ref()?, None);
        let name = format!("[{}]", self.full_name(id));
        let has_presence = !member.is_list() && member.key.is_none();
        Some(Member { json_name: name.clone(), name, is_extension: true, has_presence, ..member })
    }

    /// The kind and the declaration of the type that `name` means in `scope`.
    pub(super) fn resolve(&self, scope: Id, name: &str) -> (Type, Option<Id>) {
        scalar(name).map(|kind| (kind, None)).unwrap_or_else(|| {
            let target = self.find_type(scope, name);
            let is_enum = target.is_some_and(|id| self[id].enumeration.is_some());
            (if is_enum { Type::Enum } else { Type::Message }, target)
        })
    }

    fn member(&self, scope: Id, file: usize, field: &Field, oneof: Option<usize>) -> Member {
        let mut key = field.key;
        let mut type_name = field.type_name.as_str();
        let (mut kind, mut target) = self.resolve(scope, type_name);
        if let Some(id) = target.filter(|_| key.is_none() && field.label == Some(Label::Repeated))
            && let Some((entry_key, value)) = &self[id].map_entry
        {
            key = Some(*entry_key);
            type_name = value.as_str();
            (kind, target) = self.resolve(id, value);
        }
        let is_proto3 = self.files[file].1.syntax == Some(Syntax::Proto3);
        // The text of a file of an edition has no syntax, and its features as options.
        let feature = |name| feature(&field.options, name).or_else(|| self.file_feature(file, name));
        let is_delimited =
            kind == Type::Message && key.is_none() && feature("message_encoding") == Some("DELIMITED");
        let is_implicit = match feature("field_presence") {
            Some(presence) => presence == "IMPLICIT",
            None => is_proto3 && field.label.is_none(),
        };
        let is_packed = match (text_of(&field.options, "packed"), feature("repeated_field_encoding")) {
            (Some(packed), _) => packed == "true",
            (None, Some(encoding)) => encoding == "PACKED",
            (None, None) => is_proto3 || self.files[file].1.is_edition,
        };
        let is_single = key.is_none() && field.label != Some(Label::Repeated);
        let mut member = Member {
            name: field.name.clone(),
            json_name: text_of(&field.options, "json_name")
                .map_or_else(|| camel_case(&field.name), str::to_owned),
            printed_name: String::new(),
            number: field.number,
            label: field.label,
            key,
            kind: if field.group.is_some() || is_delimited || self.is_group(scope, field) {
                Type::Group
            } else {
                kind
            },
            target,
            type_name: type_name.to_owned(),
            oneof,
            is_extension: false,
            has_presence: is_single && (!is_implicit || oneof.is_some() || kind == Type::Message),
            is_packed,
            is_required: field.label == Some(Label::Required)
                || feature("field_presence") == Some("LEGACY_REQUIRED"),
            has_closed_enum: target.is_some_and(|id| self.is_closed_enum(id, field)),
        };
        member.is_packed &= member.is_packable();
        member
    }

    /// A registry's file without a syntax is proto2 or of an edition. Only proto2 has the label `required`.
    fn is_closed_enum(&self, id: Id, field: &Field) -> bool {
        let Some(enumeration) = &self[id].enumeration else { return false };
        let file = self[id].file;
        match (
            feature(&enumeration.options, "enum_type").or_else(|| self.file_feature(file, "enum_type")),
            self.files[file].1.syntax,
        ) {
            (Some(kind), _) => kind == "CLOSED",
            (None, Some(syntax)) => syntax == Syntax::Proto2,
            (None, None) => field.label == Some(Label::Required),
        }
    }

    fn file_feature(&self, file: usize, name: &str) -> Option<&str> {
        // Protobuf's own options come first in the text of a descriptor, and there are fewer than this.
        const OWN_OPTIONS_MAX: usize = 32;
        let options = &self.files[file].1.options;
        feature(&options[..options.len().min(OWN_OPTIONS_MAX)], name)
    }
}

fn feature<'a>(options: &'a [NamedOption], name: &str) -> Option<&'a str> {
    match value_of(options, "features")? {
        Constant::Map(features) => features.get(name)?.text(),
        _ => None,
    }
}

fn is_legal(number: i32) -> bool {
    (1..=NUMBER_MAX).contains(&number)
}

impl Layout {
    /// The index of the member with this number.
    #[inline]
    pub(super) fn position(&self, number: i32) -> Option<usize> {
        // Most messages number their fields from 1, without a gap.
        let guess = (number as usize).wrapping_sub(1);
        if self.error.is_none() && self.members.get(guess).is_some_and(|member| member.number == number) {
            return Some(guess);
        }
        self.by_number.get(&number).copied()
    }

    /// Fills the indexes, and returns what is wrong with the fields.
    fn index(&mut self) -> Option<String> {
        let mut uses: HashMap<String, usize> = HashMap::default();
        for member in &self.members {
            *uses.entry(member.json_name.clone()).or_default() += 1;
        }
        let mut error = None;
        for (at, member) in self.members.iter_mut().enumerate() {
            // Fields such as `a_b` and `aB` would overwrite each other, or the keys that are no fields.
            if uses.get(&member.json_name) != Some(&1) || OWN_KEYS.contains(&member.json_name.as_str()) {
                member.json_name.clone_from(&member.name);
            }
            append_string(&member.json_name, &mut member.printed_name);
            member.printed_name.push(':');
            if member.has_default() {
                self.with_default.push(at);
            }
            if self.by_name.insert(member.json_name.clone(), at).is_some() {
                error = Some(format!("has two fields named {}", member.name));
            }
            if self.by_number.insert(member.number, at).is_some() {
                error = Some(format!("has two fields with the number {}", member.number));
            }
            if !is_legal(member.number) {
                error = Some(format!("has a field {} whose number is not in 1 to {NUMBER_MAX}", member.name));
            }
            if member.is_required && !member.is_extension {
                self.required.push(at);
            }
        }
        for (at, member) in self.members.iter().enumerate() {
            self.by_name.entry(member.name.clone()).or_insert(at);
        }
        error
    }
}
