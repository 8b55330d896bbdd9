//! The canonical text of a Protobuf file: syntax, package, imports, options, messages, enums, extensions, services.
//! Messages keep their order, because records name theirs by index.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, ReflectMessage, Value};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::uninterpreted_option::NamePart;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueOptions, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, FileOptions, MessageOptions, MethodOptions, OneofOptions, ServiceDescriptorProto,
    ServiceOptions, UninterpretedOption,
};

/// Prints `file`; if `is_normal`, sorts everything whose order has no meaning.
pub(super) fn text(file: &FileDescriptorProto, is_normal: bool) -> String {
    let printer = Printer { is_normal, is_proto3: file.syntax() == "proto3" };
    let mut text = String::new();
    let syntax = if file.syntax().is_empty() { "proto2" } else { file.syntax() };
    let _ = writeln!(text, "syntax = \"{syntax}\";");
    if let Some(package) = file.package.as_ref().filter(|package| !package.is_empty()) {
        let _ = writeln!(text, "package {package};");
    }
    printer.imports(file, &mut text);
    let options = printer.options(file.options.as_ref());
    printer.section(&mut text, options.iter().map(|option| format!("option {option};\n")));
    let messages = file.message_type.iter().map(|message| printer.message(message));
    let enums = file.enum_type.iter().map(|one| printer.enumeration(one));
    printer.section(&mut text, messages.chain(enums));
    printer.section(&mut text, printer.extensions(&file.extension).into_iter());
    printer.section(&mut text, file.service.iter().map(|service| printer.service(service)));
    text
}

/// The resolved descriptor of `file`, with its custom options as a source has them.
pub(super) fn with_custom_options(file: &FileDescriptor) -> FileDescriptorProto {
    let spelled = super::whole_descriptor(file).and_then(|mut whole| {
        spell_extensions(&mut whole);
        whole.transcode_to().ok()
    });
    spelled.unwrap_or_else(|| file.file_descriptor_proto().clone())
}

/// Adds an uninterpreted option for each extension in a part of a descriptor.
fn spell_extensions(part: &mut DynamicMessage) {
    for (_, value) in part.fields_mut() {
        match value {
            Value::Message(inner) => spell_extensions(inner),
            Value::List(all) => all.iter_mut().filter_map(Value::as_message_mut).for_each(spell_extensions),
            _ => {}
        }
    }
    let mut spelled = Vec::new();
    for (extension, values) in part.extensions() {
        for value in values.as_list().unwrap_or(std::slice::from_ref(values)) {
            let option = UninterpretedOption {
                name: vec![NamePart { name_part: extension.full_name().to_owned(), is_extension: true }],
                identifier_value: Some(value_text(value, &extension.kind())),
                ..Default::default()
            };
            spelled.push(Value::Message(option.transcode_to_dynamic()));
        }
    }
    if let Some(Value::List(options)) = part.get_field_by_name_mut("uninterpreted_option") {
        options.extend(spelled);
    }
}

/// The messages within one, by their names.
type Nested<'a> = HashMap<&'a str, &'a DescriptorProto>;

struct Printer {
    is_normal: bool,
    is_proto3: bool,
}

/// Options are unresolved if they come from source, and resolved in a descriptor.
trait Options: ReflectMessage {
    fn uninterpreted(&self) -> &[UninterpretedOption];
}

macro_rules! options {
    ($($name:ident)*) => {
        $(impl Options for $name {
            fn uninterpreted(&self) -> &[UninterpretedOption] {
                &self.uninterpreted_option
            }
        })*
    };
}

options! { FileOptions MessageOptions FieldOptions OneofOptions EnumOptions EnumValueOptions ServiceOptions MethodOptions }

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}

impl Printer {
    /// Appends a group of lines after an empty line.
    fn section(&self, text: &mut String, parts: impl Iterator<Item = String>) {
        let parts: String = parts.collect();
        if !parts.is_empty() {
            text.push('\n');
            text.push_str(&parts);
        }
    }

    /// Sections within braces.
    fn body(&self, head: &str, sections: &[Vec<String>]) -> String {
        let mut text = format!("{head} {{");
        for section in sections {
            self.section(&mut text, section.iter().map(|part| indented(part)));
        }
        text + "}\n"
    }

    fn imports(&self, file: &FileDescriptorProto, text: &mut String) {
        let is_public =
            |at: usize| file.public_dependency.iter().any(|public| usize::try_from(*public) == Ok(at));
        let named = |wanted: bool| {
            let all = file.dependency.iter().enumerate().filter(move |(at, _)| is_public(*at) == wanted);
            let mut names: Vec<_> = all.map(|(_, name)| name).collect();
            if self.is_normal {
                names.sort();
                names.dedup();
            }
            names
        };
        let plain = named(false).into_iter().map(|name| format!("import \"{name}\";\n"));
        let public = named(true).into_iter().map(|name| format!("import public \"{name}\";\n"));
        self.section(text, plain.chain(public));
    }

    fn options(&self, options: Option<&impl Options>) -> Vec<String> {
        let Some(options) = options else { return Vec::new() };
        let mut all: Vec<String> = Vec::new();
        for option in options.uninterpreted() {
            let part = |part: &NamePart| {
                if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() }
            };
            let name: Vec<_> = option.name.iter().map(part).collect();
            all.push(format!("{} = {}", name.join("."), written(option)));
        }
        let resolved = options.transcode_to_dynamic();
        for (field, value) in resolved.fields().filter(|(field, _)| field.name() != "uninterpreted_option") {
            all.push(format!("{} = {}", field.name(), value_text(value, &field.kind())));
        }
        if self.is_normal {
            all.sort();
        }
        all
    }

    /// Options that follow a field or an enum constant.
    fn in_brackets(&self, mut options: Vec<String>) -> String {
        if self.is_normal {
            options.sort();
        }
        match &options[..] {
            [] => String::new(),
            [one] => format!(" [{one}]"),
            all => format!(" [\n{}]", indented(&all.join(",\n"))),
        }
    }

    fn message(&self, message: &DescriptorProto) -> String {
        self.body(&format!("message {}", message.name()), &self.sections(message))
    }

    fn sections(&self, message: &DescriptorProto) -> Vec<Vec<String>> {
        let mut fields: Vec<_> = message.field.iter().collect();
        if self.is_normal {
            fields.sort_by_key(|field| field.number());
        }
        let nested: Nested<'_> =
            message.nested_type.iter().rev().map(|nested| (nested.name(), nested)).collect();
        let mut by_choice: HashMap<usize, Vec<&FieldDescriptorProto>> = HashMap::new();
        for field in fields.iter().filter(|field| !field.proto3_optional()) {
            if let Some(at) = field.oneof_index.and_then(|at| usize::try_from(at).ok()) {
                by_choice.entry(at).or_default().push(field);
            }
        }
        let alone = fields.iter().filter(|field| field.proto3_optional() || field.oneof_index.is_none());
        let mut choices = Vec::new();
        for (at, choice) in message.oneof_decl.iter().enumerate() {
            let own = by_choice.remove(&at).unwrap_or_default();
            let Some(first) = own.first() else { continue };
            let options = self.options(choice.options.as_ref());
            let options = options.iter().map(|option| format!("option {option};\n")).collect();
            let own = own.iter().map(|field| self.field(field, &nested, true)).collect();
            choices.push((first.number(), self.body(&format!("oneof {}", choice.name()), &[options, own])));
        }
        if self.is_normal {
            choices.sort();
        }
        let groups: HashSet<_> =
            fields.iter().filter(|field| is_group(field)).map(|field| short_type_name(field)).collect();
        let is_written = |nested: &&DescriptorProto| !is_map(nested) && !groups.contains(nested.name());
        let messages = message.nested_type.iter().filter(is_written).map(|nested| self.message(nested));
        let enums = message.enum_type.iter().map(|one| self.enumeration(one));
        let ranges = message.extension_range.iter();
        vec![
            self.reserved(message),
            self.options(message.options.as_ref())
                .iter()
                .map(|option| format!("option {option};\n"))
                .collect(),
            alone.map(|field| self.field(field, &nested, false)).collect(),
            choices.into_iter().map(|(_, choice)| choice).collect(),
            ranges
                .map(|range| format!("extensions {};\n", span(range.start(), range.end().saturating_sub(1))))
                .collect(),
            self.extensions(&message.extension),
            messages.chain(enums).collect(),
        ]
    }

    fn reserved(&self, message: &DescriptorProto) -> Vec<String> {
        let ranges =
            message.reserved_range.iter().map(|range| span(range.start(), range.end().saturating_sub(1)));
        let names = message.reserved_name.iter().map(|name| format!("\"{name}\""));
        reserved_lines(ranges.collect(), names.collect(), self.is_normal)
    }

    fn field(&self, field: &FieldDescriptorProto, nested: &Nested<'_>, is_choice: bool) -> String {
        let own_type = nested.get(short_type_name(field));
        let kind = match own_type.filter(|entry| is_map(entry)).map(|entry| &entry.field[..]) {
            Some([key, value]) => format!("map<{}, {}>", type_name(key), type_name(value)),
            _ => type_name(field),
        };
        let label = match field.label() {
            _ if is_choice || kind.starts_with("map<") => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() || !self.is_proto3 => "optional ",
            Label::Optional => "",
        };
        if let Some(group) = own_type.filter(|_| is_group(field)) {
            let head = format!("{label}group {} = {}", group.name(), field.number());
            return self.body(&head, &self.sections(group));
        }
        let mut options = self.options(field.options.as_ref());
        if let Some(default) = &field.default_value {
            let is_text =
                field.r#type == Some(Type::String.into()) || field.r#type == Some(Type::Bytes.into());
            options.push(format!("default = {}", if is_text { quoted(default) } else { default.clone() }));
        }
        if let Some(name) = field.json_name.as_ref().filter(|name| **name != camel_case(field.name())) {
            options.push(format!("json_name = {}", quoted(name)));
        }
        format!("{label}{kind} {} = {}{};\n", field.name(), field.number(), self.in_brackets(options))
    }

    fn enumeration(&self, one: &EnumDescriptorProto) -> String {
        let options = self.options(one.options.as_ref());
        let mut constants: Vec<_> = one.value.iter().collect();
        if self.is_normal {
            constants.sort_by_key(|constant| (constant.number(), constant.name()));
        }
        let constant = |constant: &&prost_types::EnumValueDescriptorProto| {
            let options = self.in_brackets(self.options(constant.options.as_ref()));
            format!("{} = {}{options};\n", constant.name(), constant.number())
        };
        let ranges = one.reserved_range.iter().map(|range| span(range.start(), range.end()));
        let names = one.reserved_name.iter().map(|name| format!("\"{name}\""));
        let mut lines = reserved_lines(ranges.collect(), names.collect(), self.is_normal);
        lines.extend(options.iter().map(|option| format!("option {option};\n")));
        lines.extend(constants.iter().map(constant));
        self.body(&format!("enum {}", one.name()), &[lines])
    }

    fn extensions(&self, extensions: &[FieldDescriptorProto]) -> Vec<String> {
        let none = Nested::new();
        let of = |extension: &FieldDescriptorProto| {
            self.body(
                &format!("extend {}", extension.extendee()),
                &[vec![self.field(extension, &none, false)]],
            )
        };
        extensions.iter().map(of).collect()
    }

    fn service(&self, service: &ServiceDescriptorProto) -> String {
        let options = self.options(service.options.as_ref());
        let options = options.iter().map(|option| format!("option {option};\n")).collect();
        let methods = service.method.iter().map(|method| {
            let streams = |is: bool| if is { "stream " } else { "" };
            let head = format!(
                "rpc {} ({}{}) returns ({}{})",
                method.name(),
                streams(method.client_streaming()),
                method.input_type(),
                streams(method.server_streaming()),
                method.output_type()
            );
            let options = self.options(method.options.as_ref());
            if options.is_empty() {
                return format!("{head};\n");
            }
            let lines: String = options.iter().map(|option| format!("  option {option};\n")).collect();
            format!("{head} {{\n{lines}}};\n")
        });
        self.body(&format!("service {}", service.name()), &[options, methods.collect()])
    }
}

fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        name => name.to_owned(),
    }
}

fn reserved_lines(ranges: Vec<String>, names: Vec<String>, is_single: bool) -> Vec<String> {
    if is_single {
        return ranges.into_iter().chain(names).map(|one| format!("reserved {one};\n")).collect();
    }
    let lists = [ranges, names].into_iter().filter(|list| !list.is_empty());
    lists.map(|list| format!("reserved {};\n", list.join(", "))).collect()
}

fn is_map(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(MessageOptions::map_entry)
}

fn is_group(field: &FieldDescriptorProto) -> bool {
    field.r#type == Some(Type::Group.into())
}

fn short_type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

fn span(start: i32, last: i32) -> String {
    const MOST: i32 = 536_870_911;
    match last {
        last if last == start => start.to_string(),
        MOST | i32::MAX => format!("{start} to max"),
        last => format!("{start} to {last}"),
    }
}

fn written(option: &UninterpretedOption) -> String {
    if let Some(word) = &option.identifier_value {
        word.clone()
    } else if let Some(text) = &option.string_value {
        quoted(&String::from_utf8_lossy(text))
    } else if let Some(number) = option.positive_int_value {
        number.to_string()
    } else if let Some(number) = option.negative_int_value {
        number.to_string()
    } else if let Some(number) = option.double_value {
        number.to_string()
    } else {
        format!("{{\n{}}}", indented(option.aggregate_value().trim()))
    }
}

/// The value of an option in Protobuf's text format, on one line.
fn value_text(value: &Value, kind: &Kind) -> String {
    match (value, kind) {
        (Value::EnumNumber(number), Kind::Enum(kind)) => {
            kind.get_value(*number).map_or_else(|| number.to_string(), |constant| constant.name().to_owned())
        }
        (Value::String(text), _) => quoted(text),
        (Value::Message(message), _) => {
            let fields = message.fields();
            let fields = fields
                .map(|(field, value)| format!("{}: {}", field.name(), value_text(value, &field.kind())));
            format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))
        }
        (Value::List(all), _) => {
            format!("[{}]", all.iter().map(|one| value_text(one, kind)).collect::<Vec<_>>().join(", "))
        }
        (Value::Map(all), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let pairs = all.iter().map(|(key, value)| (Value::from(key.clone()), value_text(value, &kind)));
            let mut entries: Vec<_> =
                pairs.map(|(key, value)| format!("{{ key: {key}, value: {value} }}")).collect();
            entries.sort();
            format!("[{}]", entries.join(", "))
        }
        (other, _) => other.to_string(),
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted += "\\n",
            '\r' => quoted += "\\r",
            '\t' => quoted += "\\t",
            c if c.is_control() => {
                let _ = write!(quoted, "\\{:03o}", u32::from(c));
            }
            c => quoted.push(c),
        }
    }
    quoted + "\""
}

/// A field's default JSON name.
fn camel_case(name: &str) -> String {
    let mut is_next_large = false;
    let mut camel = String::with_capacity(name.len());
    for c in name.chars() {
        if c == '_' {
            is_next_large = true;
        } else if std::mem::take(&mut is_next_large) {
            camel.extend(c.to_uppercase());
        } else {
            camel.push(c);
        }
    }
    camel
}

#[cfg(test)]
mod tests {
    use super::super::Document;

    const SOURCE: &str = r#"syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";

option java_package = "org.example";

message Order {
  reserved 9, 12 to 14;
  reserved "old";

  int64 id = 1;
  repeated Line lines = 2;
  map<string, int32> counts = 3;
  optional string note = 4 [deprecated = true];
  google.protobuf.Timestamp at = 7;

  oneof buyer {
    string person = 5;
    string company = 6;
  }

  message Line {
    string sku = 1;
  }
  enum State {
    NEW = 0;
    PAID = 1;
  }
}
message Empty {}
"#;

    #[test]
    fn a_file_has_one_text() {
        let document = Document::parse(SOURCE, &[]).unwrap();
        assert_eq!(document.canonical(), SOURCE);
        let squeezed = SOURCE.replace("\n\n", "\n").replace("  ", " ");
        assert_eq!(Document::parse(&squeezed, &[]).unwrap().canonical(), SOURCE);
        let normal = document.normalized();
        assert!(normal.contains("repeated .shop.v1.Order.Line lines = 2;"), "{normal}");
        assert_eq!(Document::parse(&normal, &[]).unwrap().normalized(), normal);
        let sent = Document::parse(&document.serialized(), &[]).unwrap();
        assert_eq!(sent.normalized(), normal);
    }

    #[test]
    fn custom_options_outlast_descriptors_and_normalisation() {
        let source = r#"syntax = "proto3"; import "confluent/meta.proto"; message M { string a = 1
            [(confluent.field_meta) = { tags: "PII", params: [{key: "z", value: "1"}, {key: "b", value: "2"}] }]; }"#;
        let document = Document::parse(source, &[]).unwrap();
        let normal = document.normalized();
        let option = r#"{ params: [{ key: "b", value: "2" }, { key: "z", value: "1" }], tags: ["PII"] }"#;
        assert!(normal.contains(option), "{normal}");
        assert_eq!(Document::parse(&normal, &[]).unwrap().normalized(), normal);
        assert_eq!(Document::parse(&document.serialized(), &[]).unwrap().canonical(), normal);
    }

    #[test]
    fn older_files_keep_what_only_they_have() {
        let source = r#"syntax = "proto2";

message M {
  required int32 a = 1 [default = 5];
  optional string b = 2 [default = "x\"y"];

  extensions 100 to 199;

  extend M {
    optional int32 more = 100;
  }
}
"#;
        let document = Document::parse(source, &[]).unwrap();
        assert_eq!(document.canonical(), source);
    }
}
