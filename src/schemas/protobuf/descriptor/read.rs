//! The file that a descriptor stands for, as Confluent's registry sees it: the entries of maps stay messages, groups
//! become messages, an edition is dropped, and the only custom options that are kept are Confluent's own.

use std::sync::Arc;

use indexmap::IndexMap;

use crate::exact::Json;
use crate::protobuf::built_in;
use crate::protobuf::record::{self, Form};
use crate::protobuf::tree::{
    Constant, Declarations, Enum, EnumValue, Extend, Field, File, Label, Message, Method, MethodMessage,
    NamedOption, Oneof, Range, Ranges, Service, Syntax, camel_case, is_word_byte, keyword,
};

/// The number of `FileDescriptorProto.source_code_info`, whose comments may be in any encoding.
const SOURCE_INFO_FIELD: i32 = 9;

/// The options that are kept, in the order in which they are printed.
const FILE_OPTIONS: &str = "java_package java_outer_classname java_multiple_files java_generate_equals_and_hash \
    java_string_check_utf8 optimize_for go_package cc_generic_services java_generic_services py_generic_services \
    deprecated cc_enable_arenas objc_class_prefix csharp_namespace swift_prefix php_class_prefix php_namespace \
    php_metadata_namespace ruby_package features (file_meta)";
const MESSAGE_OPTIONS: &str = "no_standard_descriptor_accessor deprecated map_entry features (message_meta)";
const FIELD_OPTIONS: &str = "ctype packed jstype deprecated debug_redact retention targets edition_defaults \
    features feature_support (field_meta)";
const RANGE_OPTIONS: &str = "declaration features verification";
const ONEOF_OPTIONS: &str = "features";
const ENUM_OPTIONS: &str = "allow_alias deprecated features (enum_meta)";
const ENUM_VALUE_OPTIONS: &str = "deprecated debug_redact features feature_support (enum_value_meta)";
const SERVICE_OPTIONS: &str = "deprecated features";
const METHOD_OPTIONS: &str = "deprecated idempotency_level features";
/// Likewise for the fields of the options that are messages.
const OPTION_FIELDS: &str = "field_presence enum_type repeated_field_encoding utf8_validation message_encoding \
    json_format edition_introduced edition_deprecated deprecation_warning edition_removed edition value number \
    full_name type reserved repeated name doc params tags rules expr sql";
/// Of those options and fields, the strings that are not enum values.
const TEXTS: &str = "java_package java_outer_classname go_package objc_class_prefix csharp_namespace swift_prefix \
    php_class_prefix php_namespace php_metadata_namespace ruby_package deprecation_warning value full_name type name \
    doc tags expr sql";

/// Also returns the full names of the fields that are groups.
pub(in crate::protobuf) fn read(bytes: &[u8]) -> Result<(File, Vec<String>), String> {
    let symbols = built_in::symbols()?;
    let id =
        symbols.find_message("google.protobuf.FileDescriptorProto").ok_or("descriptor.proto is missing")?;
    let bytes = record::without_field(bytes, SOURCE_INFO_FIELD);
    let decoded = record::decode(record::Message { symbols, id }, &bytes, Form::Plain);
    let json = decoded.map_err(|error| error.to_string())?.json;
    let descriptor = Json::parse(json.as_bytes(), crate::SCHEMA_DEPTH_MAX)?;
    let syntax = Syntax::of_name(text(&descriptor, "syntax"));
    let reader = Reader { is_proto3: syntax == Some(Syntax::Proto3) };
    let mut file = File {
        syntax,
        is_edition: text(&descriptor, "syntax") == "editions",
        package: text(&descriptor, "package").to_owned(),
        options: options(&descriptor, FILE_OPTIONS),
        declared: reader.declarations(&descriptor, "messageType")?,
        services: list(&descriptor, "service").iter().map(service).collect::<Result<_, _>>()?,
        ..File::default()
    };
    if !file.package.is_empty() {
        name(&descriptor, "package")?;
    }
    let mut imports: Vec<_> = list(&descriptor, "dependency").iter().map(|path| (path, None)).collect();
    for (key, is_public) in [("weakDependency", false), ("publicDependency", true)] {
        for at in list(&descriptor, key).iter().filter_map(Json::as_integer::<usize>) {
            imports.get_mut(at).into_iter().for_each(|import| import.1 = Some(is_public));
        }
    }
    for (path, is_public) in imports {
        let imports = match is_public {
            None => &mut file.imports,
            Some(true) => &mut file.public_imports,
            Some(false) => &mut file.weak_imports,
        };
        imports.extend(path.as_str().map(str::to_owned));
    }
    let groups = groups(&descriptor, "messageType", &file.package);
    Ok((file, groups))
}

fn groups(part: &Json, messages: &str, scope: &str) -> Vec<String> {
    let full_name = |one: &Json| format!("{scope}.{}", text(one, "name")).trim_start_matches('.').to_owned();
    let fields = list(part, "field").iter().chain(list(part, "extension"));
    let own = fields.filter(|field| text(field, "type") == "TYPE_GROUP").map(full_name);
    own.chain(list(part, messages).iter().flat_map(|one| groups(one, "nestedType", &full_name(one))))
        .collect()
}

fn text<'a>(part: &'a Json, key: &str) -> &'a str {
    part.get(key).and_then(Json::as_str).unwrap_or_default()
}

/// A name that is printed without quotes.
fn name(part: &Json, key: &str) -> Result<String, String> {
    match text(part, key) {
        name if !name.is_empty() && name.bytes().all(is_word_byte) => Ok(name.to_owned()),
        name => Err(format!("{:?} is not a valid name", crate::beginning(name, 60))),
    }
}

fn list<'a>(part: &'a Json, key: &str) -> &'a [Json] {
    part.get(key).and_then(Json::as_array).unwrap_or_default()
}

fn number(part: &Json, key: &str) -> i32 {
    part.get(key).and_then(Json::as_integer).unwrap_or_default()
}

fn is_set(part: &Json, key: &str) -> bool {
    part.get(key) == Some(&Json::Bool(true))
}

struct Reader {
    is_proto3: bool,
}

impl Reader {
    fn declarations(&self, part: &Json, messages: &str) -> Result<Declarations, String> {
        let mut extends: IndexMap<String, Vec<Field>> = IndexMap::new();
        for extension in list(part, "extension") {
            extends.entry(name(extension, "extendee")?).or_default().push(self.field(extension)?);
        }
        Ok(Declarations {
            messages: list(part, messages).iter().map(|one| self.message(one)).collect::<Result<_, _>>()?,
            enums: list(part, "enumType").iter().map(enumeration).collect::<Result<_, _>>()?,
            extends: extends.into_iter().map(|(extendee, fields)| Extend { extendee, fields }).collect(),
        })
    }

    fn message(&self, part: &Json) -> Result<Arc<Message>, String> {
        let mut message = Message {
            name: name(part, "name")?,
            reserved: reserved(part, 1),
            options: options(part, MESSAGE_OPTIONS),
            extensions: list(part, "extensionRange").iter().map(|range| ranges(range, 1)).collect(),
            declared: self.declarations(part, "nestedType")?,
            ..Message::default()
        };
        for oneof in list(part, "oneofDecl") {
            let name = name(oneof, "name")?;
            let options = options(oneof, ONEOF_OPTIONS);
            message.oneofs.push(Oneof { name, options, fields: Vec::new() });
        }
        for described in list(part, "field") {
            let field = self.field(described)?;
            match described.get("oneofIndex").filter(|_| !is_set(described, "proto3Optional")) {
                None => message.fields.push(field),
                Some(index) => {
                    let oneof = index.as_integer().and_then(|at: usize| message.oneofs.get_mut(at));
                    let oneof =
                        oneof.ok_or_else(|| format!("the oneof of the field {} is missing", field.name))?;
                    oneof.fields.push(Field { label: None, ..field });
                }
            }
        }
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        Ok(Arc::new(message))
    }

    fn field(&self, part: &Json) -> Result<Field, String> {
        let label = match Label::from_str_name(text(part, "label")).unwrap_or(Label::Optional) {
            _ if is_set(part, "proto3Optional") => Some(Label::Optional),
            Label::Repeated => Some(Label::Repeated),
            _ if self.is_proto3 => None,
            label => Some(label),
        };
        let type_name = match (text(part, "typeName"), text(part, "type")) {
            ("", "") => "double".to_owned(),
            ("", constant) => keyword(constant),
            _ => name(part, "typeName")?,
        };
        let name = name(part, "name")?;
        let number = number(part, "number");
        let options = options(part, FIELD_OPTIONS);
        let mut field = Field { label, type_name, name, number, options, ..Field::default() };
        let default = part.get("defaultValue").filter(|_| !self.is_proto3);
        for (name, value) in [("default", default), ("json_name", part.get("jsonName"))] {
            let value = value.and_then(Json::as_str).map(|text| Constant::Text(text.to_owned()));
            field.options.extend(value.map(|value| NamedOption::plain(name, value)));
        }
        field.arrange_options();
        Ok(field)
    }
}

/// The ranges of a message end `beyond` their last number by 1, and those of an enum by 0.
fn ranges(range: &Json, beyond: i32) -> Ranges {
    let items = vec![Range::new(number(range, "start"), number(range, "end").saturating_sub(beyond))];
    Ranges { items, options: Arc::new(options(range, RANGE_OPTIONS)) }
}

fn reserved(part: &Json, beyond: i32) -> Vec<Ranges> {
    let names = list(part, "reservedName").iter().filter_map(Json::as_str);
    let names = names.map(|name| Ranges { items: vec![Range::Name(name.to_owned())], ..Ranges::default() });
    list(part, "reservedRange").iter().map(|range| ranges(range, beyond)).chain(names).collect()
}

fn enumeration(part: &Json) -> Result<Arc<Enum>, String> {
    let value = |value: &Json| {
        let number = number(value, "number");
        let options = options(value, ENUM_VALUE_OPTIONS);
        name(value, "name").map(|name| EnumValue { name, number, options })
    };
    Ok(Arc::new(Enum {
        name: name(part, "name")?,
        reserved: reserved(part, 0),
        options: options(part, ENUM_OPTIONS),
        values: list(part, "value").iter().map(value).collect::<Result<_, _>>()?,
    }))
}

fn service(part: &Json) -> Result<Service, String> {
    let mut methods = Vec::new();
    for method in list(part, "method") {
        let message = |key: &str, stream: &str| {
            name(method, key).map(|type_name| MethodMessage { is_stream: is_set(method, stream), type_name })
        };
        let messages = [message("inputType", "clientStreaming")?, message("outputType", "serverStreaming")?];
        methods.push(Method {
            name: name(method, "name")?,
            messages,
            options: options(method, METHOD_OPTIONS),
        });
    }
    Ok(Service { name: name(part, "name")?, options: options(part, SERVICE_OPTIONS), methods })
}

fn options(part: &Json, names: &str) -> Vec<NamedOption> {
    let Some(options) = part.get("options") else { return Vec::new() };
    let mut all = Vec::new();
    for name in names.split_whitespace() {
        let is_extension = name.starts_with('(');
        let name = if is_extension {
            format!("confluent.{}", name.trim_matches(['(', ')']))
        } else {
            name.to_owned()
        };
        let values = options.get(&if is_extension { format!("[{name}]") } else { camel_case(&name) });
        for value in
            values.map_or(&[][..], |values| values.as_array().unwrap_or(std::slice::from_ref(values)))
        {
            let value = constant(&name, value, is_extension);
            all.extend(value.map(|value| NamedOption { name: name.clone(), is_extension, value }));
        }
    }
    all
}

/// `None` for a number that is no value of its enum, and within Confluent's options for what is empty.
fn constant(name: &str, value: &Json, is_meta: bool) -> Option<Constant> {
    let constant = match value {
        Json::String(text) if TEXTS.split_whitespace().any(|known| known == name) => {
            Constant::Text(text.clone())
        }
        Json::String(word) => Constant::Word(word.clone()),
        Json::Bool(value) => Constant::Word(value.to_string()),
        Json::Number(number) if name == "number" => Constant::Number(number.clone()),
        Json::Number(_) | Json::Null => return None,
        Json::Array(items) => {
            let keeps_empty = name == "tags";
            Constant::List(
                items.iter().filter_map(|item| constant(name, item, is_meta && !keeps_empty)).collect(),
            )
        }
        Json::Object(params) if name == "params" => Constant::List(params.iter().map(parameter).collect()),
        Json::Object(fields) => {
            let field = |name: &str| {
                Some((name.to_owned(), constant(name, fields.get(&camel_case(name))?, is_meta)?))
            };
            Constant::Map(OPTION_FIELDS.split_whitespace().filter_map(field).collect())
        }
    };
    let is_empty = match &constant {
        Constant::Map(entries) => entries.is_empty(),
        other => other.items().is_empty() || other.text() == Some(""),
    };
    (!is_meta || !is_empty).then_some(constant)
}

/// An entry of `params`. Those of a decimal have the value first.
fn parameter((key, value): (&String, &Json)) -> Constant {
    let entry = |name: &str, text: &str| (name.to_owned(), Constant::Text(text.to_owned()));
    let mut entries = [entry("key", key), entry("value", value.as_str().unwrap_or_default())];
    if key == "precision" || key == "scale" {
        entries.reverse();
    }
    Constant::Map(entries.into())
}
