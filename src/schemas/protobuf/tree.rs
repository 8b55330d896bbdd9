//! A Protobuf file as it is written: names are not resolved, and options are not interpreted.

use std::sync::Arc;

use indexmap::IndexMap;
pub(super) use prost_types::field_descriptor_proto::{Label, Type};

/// The highest field number, which a range calls `max`.
pub(super) const NUMBER_MAX: i32 = (1 << 29) - 1;

const SCALARS: [(&str, Type); 15] = [
    ("string", Type::String),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("bool", Type::Bool),
    ("double", Type::Double),
    ("float", Type::Float),
    ("bytes", Type::Bytes),
    ("uint32", Type::Uint32),
    ("uint64", Type::Uint64),
    ("sint32", Type::Sint32),
    ("sint64", Type::Sint64),
    ("fixed32", Type::Fixed32),
    ("fixed64", Type::Fixed64),
    ("sfixed32", Type::Sfixed32),
    ("sfixed64", Type::Sfixed64),
];

pub(super) fn scalar(name: &str) -> Option<Type> {
    SCALARS.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
}

/// The scalar type `name`, if a map's keys can have it.
pub(super) fn key_scalar(name: &str) -> Option<Type> {
    scalar(name).filter(|kind| !matches!(kind, Type::Bytes | Type::Float | Type::Double))
}

/// `TYPE_INT32` as `int32`, or `LABEL_OPTIONAL` as `optional`.
pub(super) fn keyword(constant: &str) -> String {
    constant.split_once('_').map_or(constant, |(_, word)| word).to_ascii_lowercase()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
}

impl Syntax {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Proto2 => "proto2",
            Self::Proto3 => "proto3",
        }
    }

    pub(super) fn of_name(name: &str) -> Option<Self> {
        [Self::Proto2, Self::Proto3].into_iter().find(|syntax| syntax.name() == name)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct File {
    pub(super) syntax: Option<Syntax>,
    /// Whether it is known to be of an edition. Its text does not say so.
    pub(super) is_edition: bool,
    /// Empty if there is none.
    pub(super) package: String,
    pub(super) imports: Vec<String>,
    pub(super) public_imports: Vec<String>,
    pub(super) weak_imports: Vec<String>,
    pub(super) options: Vec<NamedOption>,
    pub(super) declared: Declarations,
    pub(super) services: Vec<Service>,
}

/// What both a file and a message can declare.
#[derive(Debug, Clone, Default)]
pub(super) struct Declarations {
    pub(super) messages: Vec<Arc<Message>>,
    pub(super) enums: Vec<Arc<Enum>>,
    pub(super) extends: Vec<Extend>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Message {
    pub(super) name: String,
    /// The byte of the source at which its body begins.
    pub(super) position: usize,
    /// The index that protoc gives it among its siblings, which counts groups and the entries of maps too.
    pub(super) compiled_index: usize,
    pub(super) reserved: Vec<Ranges>,
    pub(super) options: Vec<NamedOption>,
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    pub(super) extensions: Vec<Ranges>,
    pub(super) declared: Declarations,
}

impl Message {
    /// Its fields, followed by those of its oneofs.
    pub(super) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }

    pub(super) fn all_fields_mut(&mut self) -> impl Iterator<Item = &mut Field> {
        self.fields.iter_mut().chain(self.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields))
    }

    /// The messages and groups that it declares.
    pub(super) fn children(&self) -> impl Iterator<Item = &Arc<Message>> {
        let fields = self.all_fields().chain(self.declared.extends.iter().flat_map(|extend| &extend.fields));
        self.declared.messages.iter().chain(fields.filter_map(|field| field.group.as_ref()))
    }

    /// The types of the key and the value, if this is the entry of a map, written out as descriptors have it.
    pub(super) fn map_entry(&self) -> Option<(Type, &str)> {
        let [first, second] = &self.fields[..] else { return None };
        let (key, value) = if first.name == "key" { (first, second) } else { (second, first) };
        let is_entry = key.name == "key" && value.name == "value";
        (is_entry && text_of(&self.options, "map_entry") == Some("true"))
            .then_some((key_scalar(&key.type_name)?, &value.type_name))
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Field {
    /// The byte of the source at which its type begins.
    pub(super) position: usize,
    pub(super) label: Option<Label>,
    /// The type of the keys, if this is a map.
    pub(super) key: Option<Type>,
    /// Of a map, the type of its values.
    pub(super) type_name: String,
    pub(super) name: String,
    pub(super) number: i32,
    /// Including `default` and `json_name`.
    pub(super) options: Vec<NamedOption>,
    pub(super) group: Option<Arc<Message>>,
}

impl Field {
    /// Moves `default` and `json_name` to the end, and quotes the default as the field's type requires.
    pub(super) fn arrange_options(&mut self) {
        for name in ["default", "json_name"] {
            let Some(text) = text_of(&self.options, name).map(str::to_owned) else { continue };
            self.options.retain(|option| option.is_extension || option.name != name);
            let is_word = !text.is_empty() && text.bytes().all(is_word_byte);
            let value = match scalar(&self.type_name) {
                _ if name == "json_name" => Constant::Text(text),
                Some(Type::String) => Constant::Text(text),
                Some(Type::Float | Type::Double) if text.parse::<f64>().is_ok() => Constant::Number(text),
                _ if !is_word => Constant::Text(text),
                None | Some(Type::Bool) => Constant::Word(text),
                Some(_) => Constant::Number(text),
            };
            self.options.push(NamedOption::plain(name, value));
        }
    }
}

/// Names may have dashes, and a qualified name is one word.
pub(super) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.')
}

/// A field's default JSON name.
pub(super) fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    parts.next().unwrap_or_default().to_owned() + &parts.map(capitalized).collect::<String>()
}

pub(super) fn capitalized(word: &str) -> String {
    let mut rest = word.chars();
    rest.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(rest).collect()
}

#[derive(Debug, Clone, Default)]
pub(super) struct Oneof {
    pub(super) name: String,
    pub(super) options: Vec<NamedOption>,
    pub(super) fields: Vec<Field>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Extend {
    pub(super) extendee: String,
    pub(super) fields: Vec<Field>,
}

/// One `reserved` or `extensions` statement.
#[derive(Debug, Clone, Default)]
pub(super) struct Ranges {
    pub(super) items: Vec<Range>,
    pub(super) options: Arc<Vec<NamedOption>>,
}

#[derive(Debug, Clone)]
pub(super) enum Range {
    One(i32),
    /// Inclusive.
    Span(i32, i32),
    Name(String),
}

impl Range {
    pub(super) fn new(first: i32, last: i32) -> Self {
        if first == last { Self::One(first) } else { Self::Span(first, last) }
    }

    pub(super) fn bounds(&self) -> Option<(i32, i32)> {
        match self {
            Self::One(number) => Some((*number, *number)),
            Self::Span(first, last) => Some((*first, *last)),
            Self::Name(_) => None,
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) reserved: Vec<Ranges>,
    pub(super) options: Vec<NamedOption>,
    pub(super) values: Vec<EnumValue>,
}

#[derive(Debug, Clone)]
pub(super) struct EnumValue {
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Vec<NamedOption>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) options: Vec<NamedOption>,
    pub(super) methods: Vec<Method>,
}

#[derive(Debug, Clone)]
pub(super) struct Method {
    pub(super) name: String,
    /// The request and the response.
    pub(super) messages: [MethodMessage; 2],
    pub(super) options: Vec<NamedOption>,
}

#[derive(Debug, Clone)]
pub(super) struct MethodMessage {
    pub(super) is_stream: bool,
    pub(super) type_name: String,
}

#[derive(Debug, Clone)]
pub(super) struct NamedOption {
    pub(super) name: String,
    /// Whether the name is in parentheses.
    pub(super) is_extension: bool,
    pub(super) value: Constant,
}

impl NamedOption {
    pub(super) fn plain(name: &str, value: Constant) -> Self {
        Self { name: name.to_owned(), is_extension: false, value }
    }

    /// Whether it is neither Protobuf's nor Confluent's.
    pub(super) fn is_custom(&self) -> bool {
        self.is_extension && !self.name.starts_with("confluent.")
    }
}

/// The value of an option.
#[derive(Debug, Clone)]
pub(super) enum Constant {
    Text(String),
    /// A Boolean or an enum value.
    Word(String),
    Number(String),
    Map(IndexMap<String, Constant>),
    List(Vec<Constant>),
    /// The `.b = 1` of `(a).b = 1`.
    Part(Box<NamedOption>),
}

impl Constant {
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Word(text) | Self::Number(text) => Some(text),
            _ => None,
        }
    }

    /// The items of a list, or the value alone.
    pub(super) fn items(&self) -> &[Self] {
        match self {
            Self::List(all) => all,
            one => std::slice::from_ref(one),
        }
    }

    /// `.b = 1` as `{ b: 1 }`.
    pub(super) fn with_braces(self) -> Self {
        match self {
            Self::Part(part) => Self::Map(IndexMap::from([(part.name, part.value.with_braces())])),
            other => other,
        }
    }
}

/// The value of one of Protobuf's own options.
pub(super) fn value_of<'a>(options: &'a [NamedOption], name: &str) -> Option<&'a Constant> {
    let option = options.iter().rev().find(|option| !option.is_extension && option.name == name);
    option.map(|option| &option.value)
}

pub(super) fn text_of<'a>(options: &'a [NamedOption], name: &str) -> Option<&'a str> {
    value_of(options, name)?.text()
}

impl File {
    /// Calls `change` with every message and group, outer ones first.
    pub(super) fn change_messages(&mut self, change: &mut impl FnMut(&mut Message)) {
        fn visit(declared: &mut Declarations, change: &mut impl FnMut(&mut Message)) {
            let fields = declared.extends.iter_mut().flat_map(|extend| &mut extend.fields);
            for message in declared.messages.iter_mut().chain(fields.filter_map(|field| field.group.as_mut()))
            {
                visit_message(Arc::make_mut(message), change);
            }
        }
        fn visit_message(message: &mut Message, change: &mut impl FnMut(&mut Message)) {
            change(message);
            for group in message.all_fields_mut().filter_map(|field| field.group.as_mut()) {
                visit_message(Arc::make_mut(group), change);
            }
            visit(&mut message.declared, change);
        }
        visit(&mut self.declared, change);
    }

    /// Calls `change` with the declarations of the file and of every message.
    pub(super) fn change_declarations(&mut self, change: &mut impl FnMut(&mut Declarations)) {
        change(&mut self.declared);
        self.change_messages(&mut |message| change(&mut message.declared));
    }

    /// Calls `change` with every field, including extensions.
    pub(super) fn change_fields(&mut self, change: &mut impl FnMut(&mut Field)) {
        self.change_messages(&mut |message| message.all_fields_mut().for_each(&mut *change));
        self.change_declarations(&mut |declared| {
            declared.extends.iter_mut().flat_map(|extend| &mut extend.fields).for_each(&mut *change);
        });
    }

    /// Calls `change` with every list of options, except those of extension ranges.
    pub(super) fn change_options(&mut self, change: &mut impl FnMut(&mut Vec<NamedOption>)) {
        change(&mut self.options);
        for service in &mut self.services {
            change(&mut service.options);
            service.methods.iter_mut().for_each(|method| change(&mut method.options));
        }
        self.change_fields(&mut |field| change(&mut field.options));
        self.change_messages(&mut |message| {
            change(&mut message.options);
            message.oneofs.iter_mut().for_each(|oneof| change(&mut oneof.options));
        });
        self.change_declarations(&mut |declared| {
            for one in declared.enums.iter_mut().map(Arc::make_mut) {
                change(&mut one.options);
                one.values.iter_mut().for_each(|value| change(&mut value.options));
            }
        });
    }
}
