//! Whether one Protobuf file can read records written with another. Fields are matched by number, not by name.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::Document;
use crate::difference::{Difference, Sides};

/// The maximum number of differences to report.
const DIFFERENCES_MAX: usize = 100;
/// Fields are followed into their messages up to this path length. A deeper message is compared later, under its own
/// name.
const PATH_STEPS_MAX: usize = 200;

/// Why `reader` cannot read data written with `writer`.
#[must_use]
pub fn differences(reader: &Document, writer: &Document, sides: Sides) -> Vec<Difference> {
    let files = |document: &Document| -> Vec<FileDescriptorProto> {
        document.pool().files().map(|file| file.file_descriptor_proto().clone()).collect()
    };
    let (original_files, update_files) = (files(writer), files(reader));
    let mut check = Check {
        original: Types::of(writer, &original_files),
        update: Types::of(reader, &update_files),
        sides,
        path: Vec::new(),
        met: HashSet::new(),
        found: Vec::new(),
        deferred: Vec::new(),
    };
    let (original, update) = (writer.file.file_descriptor_proto(), reader.file.file_descriptor_proto());
    if original.package() != update.package() {
        check.add("PACKAGE_CHANGED");
    }
    let packages = [original.package().to_owned(), update.package().to_owned()];
    check.messages(&original.message_type, &update.message_type, &packages);
    while let Some((before, after)) = check.deferred.pop() {
        check.within(check.original.local(before), |check| check.named(before, after));
    }
    check.found
}

/// All types of a file and its imports by their full names.
struct Types<'a> {
    messages: HashMap<String, &'a DescriptorProto>,
    packages: HashMap<String, &'a str>,
    is_proto3: bool,
}

impl<'a> Types<'a> {
    fn of(document: &Document, files: &'a [FileDescriptorProto]) -> Self {
        let mut types = Self {
            messages: HashMap::new(),
            packages: HashMap::new(),
            is_proto3: document.written.syntax() == "proto3",
        };
        for file in files {
            types.add(&file.message_type, &joined("", file.package()), file.package());
        }
        types
    }

    fn add(&mut self, messages: &'a [DescriptorProto], around: &str, package: &'a str) {
        for message in messages {
            let name = format!("{around}.{}", message.name());
            self.add(&message.nested_type, &name, package);
            self.packages.insert(name.clone(), package);
            self.messages.insert(name, message);
        }
    }

    /// Whether the source spells out the field's label. Confluent's registry compares only those.
    fn has_label(&self, field: &FieldDescriptorProto) -> bool {
        field.label() != Label::Optional
            || field.proto3_optional()
            || (!self.is_proto3 && field.oneof_index.is_none())
    }

    /// The entry message of a map field.
    fn entry(&self, field: &FieldDescriptorProto) -> Option<&'a DescriptorProto> {
        let message = self.messages.get(field.type_name()).copied()?;
        message.options.as_ref().is_some_and(prost_types::MessageOptions::map_entry).then_some(message)
    }

    /// The type without its package.
    fn local<'n>(&self, name: &'n str) -> &'n str {
        let package = self.packages.get(name).copied().unwrap_or_default();
        let name = name.trim_start_matches('.');
        name.strip_prefix(package).unwrap_or(name).trim_start_matches('.')
    }
}

fn joined(around: &str, name: &str) -> String {
    if name.is_empty() { around.to_owned() } else { format!("{around}.{name}") }
}

struct Check<'a> {
    original: Types<'a>,
    update: Types<'a>,
    sides: Sides,
    path: Vec<String>,
    /// Pairs of messages that have been compared, or are being.
    met: HashSet<(String, String)>,
    found: Vec<Difference>,
    /// Pairs of types that were too deep to compare in place.
    deferred: Vec<(&'a str, &'a str)>,
}

/// Groups the scalar types that are wire compatible with each other.
fn scalar(field: &FieldDescriptorProto) -> Option<u8> {
    Some(match field.r#type() {
        Type::Int32 | Type::Int64 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => 0,
        Type::Sint32 | Type::Sint64 => 1,
        Type::String | Type::Bytes => 2,
        Type::Fixed32 | Type::Sfixed32 => 3,
        Type::Fixed64 | Type::Sfixed64 => 4,
        Type::Float => 5,
        Type::Double => 6,
        Type::Message | Type::Group => return None,
    })
}

/// The name of the oneof that a field belongs to.
fn choice<'m>(message: &'m DescriptorProto, field: &FieldDescriptorProto) -> Option<&'m str> {
    let at = field.oneof_index.filter(|_| !field.proto3_optional())?;
    message.oneof_decl.get(usize::try_from(at).ok()?).map(prost_types::OneofDescriptorProto::name)
}

fn by_number(message: &DescriptorProto) -> BTreeMap<i32, &FieldDescriptorProto> {
    message.field.iter().map(|field| (field.number(), field)).collect()
}

impl<'a> Check<'a> {
    fn add(&mut self, kind: &'static str) {
        if self.found.len() >= DIFFERENCES_MAX {
            return;
        }
        let path = format!("#/{}", self.path.join("/"));
        let Sides { reader, writer } = self.sides;
        let what = match kind {
            "PACKAGE_CHANGED" => format!("The {reader} schema has another package than the {writer} schema"),
            "MESSAGE_REMOVED" => {
                format!("The {reader} schema lacks the message at path '{path}' of the {writer} schema")
            }
            "FIELD_KIND_CHANGED" | "FIELD_SCALAR_KIND_CHANGED" | "FIELD_NAMED_TYPE_CHANGED" => {
                format!(
                    "The type of the field at path '{path}' in the {reader} schema does not match the {writer} schema's"
                )
            }
            "FIELD_NUMERIC_LABEL_CHANGED" => {
                format!(
                    "The number at path '{path}' has another label in the {reader} schema than in the {writer} schema"
                )
            }
            "REQUIRED_FIELD_ADDED" => {
                format!(
                    "The {reader} schema requires a field at path '{path}' that the {writer} schema does not have"
                )
            }
            "REQUIRED_FIELD_REMOVED" => {
                format!(
                    "The {reader} schema lacks a field at path '{path}' that the {writer} schema requires"
                )
            }
            "ONEOF_FIELD_REMOVED" => {
                format!(
                    "A oneof of the {reader} schema lacks the field at path '{path}' that it has in the {writer} schema"
                )
            }
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF" => {
                format!(
                    "Several fields of the {writer} schema are in one oneof of the {reader} schema, at path '{path}'"
                )
            }
            _ => format!(
                "A field of the {writer} schema is in an existing oneof of the {reader} schema, at path '{path}'"
            ),
        };
        self.found.push(Difference::new(kind, what));
    }

    fn within(&mut self, step: impl Into<String>, work: impl FnOnce(&mut Self)) {
        self.path.push(step.into());
        work(self);
        self.path.pop();
    }

    fn messages(
        &mut self,
        original: &'a [DescriptorProto],
        update: &'a [DescriptorProto],
        around: &[String; 2],
    ) {
        let is_own = |message: &&DescriptorProto| !message.options.as_ref().is_some_and(|it| it.map_entry());
        let by_name: HashMap<_, _> = update.iter().map(|other| (other.name(), other)).collect();
        for one in original.iter().filter(is_own) {
            let other = by_name.get(one.name()).copied();
            self.within(one.name(), |check| match other {
                None => check.add("MESSAGE_REMOVED"),
                Some(other) => {
                    let names = [0, 1].map(|side| joined(&dotted(&around[side]), one.name()));
                    check.message(one, other, &names);
                }
            });
        }
    }

    fn message(&mut self, one: &'a DescriptorProto, other: &'a DescriptorProto, names: &[String; 2]) {
        if !self.met.insert((names[0].clone(), names[1].clone())) {
            return;
        }
        let (before, after) = (by_number(one), by_number(other));
        self.choices(one, other, &before);
        let numbers: BTreeSet<i32> = before.keys().chain(after.keys()).copied().collect();
        // Removing a whole oneof counts only as removing its fields.
        let remaining: HashSet<_> = other.field.iter().filter_map(|field| choice(other, field)).collect();
        let has_left = |field: &FieldDescriptorProto, now: Option<&FieldDescriptorProto>| {
            let is_in = now.and_then(|now| choice(other, now));
            choice(one, field).is_some_and(|name| remaining.contains(name) && is_in != Some(name))
        };
        for number in numbers {
            self.within(number.to_string(), |check| match (before.get(&number), after.get(&number)) {
                (Some(field), now) if has_left(field, now.copied()) => check.add("ONEOF_FIELD_REMOVED"),
                (Some(one_field), Some(other_field)) => check.field(one_field, other_field),
                (Some(field), None) if field.label() == Label::Required => {
                    check.add("REQUIRED_FIELD_REMOVED");
                }
                (None, Some(field)) if field.label() == Label::Required => check.add("REQUIRED_FIELD_ADDED"),
                _ => {}
            });
        }
        self.messages(&one.nested_type, &other.nested_type, names);
    }

    /// Existing fields may move into a oneof only one at a time, and only into a new one.
    fn choices(
        &mut self,
        one: &DescriptorProto,
        other: &DescriptorProto,
        before: &BTreeMap<i32, &FieldDescriptorProto>,
    ) {
        let mut known_by_choice: HashMap<_, Vec<&FieldDescriptorProto>> = HashMap::new();
        for field in &other.field {
            known_by_choice
                .entry(choice(other, field))
                .or_default()
                .extend(before.get(&field.number()).copied());
        }
        for declared in &other.oneof_decl {
            let known = known_by_choice.remove(&Some(declared.name())).unwrap_or_default();
            let moved = known.iter().filter(|field| choice(one, field).is_none()).count();
            self.within(declared.name(), |check| match (moved, known.len() - moved) {
                (0, _) | (1, 0) => {}
                (1, _) => check.add("FIELD_MOVED_TO_EXISTING_ONEOF"),
                _ => check.add("MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
            });
        }
    }

    fn field(&mut self, before: &'a FieldDescriptorProto, after: &'a FieldDescriptorProto) {
        match (self.original.entry(before), self.update.entry(after)) {
            (Some(before), Some(after)) => {
                for (before, after) in before.field.iter().zip(&after.field).take(2) {
                    self.single(before, after);
                }
            }
            (None, None) => self.single(before, after),
            _ => self.add("FIELD_KIND_CHANGED"),
        }
    }

    /// Compares fields that are not maps.
    fn single(&mut self, before: &'a FieldDescriptorProto, after: &'a FieldDescriptorProto) {
        let is_relabelled = before.label() != after.label()
            && !matches!(before.r#type(), Type::String | Type::Bytes)
            && self.original.has_label(before)
            && self.update.has_label(after);
        match (scalar(before), scalar(after)) {
            (Some(before), Some(after)) if before == after && is_relabelled => {
                self.add("FIELD_NUMERIC_LABEL_CHANGED");
            }
            (Some(before), Some(after)) if before == after => {}
            (Some(_), Some(_)) => self.add("FIELD_SCALAR_KIND_CHANGED"),
            (None, None) => self.named(before.type_name(), after.type_name()),
            _ => self.add("FIELD_KIND_CHANGED"),
        }
    }

    fn named(&mut self, before: &'a str, after: &'a str) {
        if self.original.local(before) != self.update.local(after) {
            return self.add("FIELD_NAMED_TYPE_CHANGED");
        }
        if self.path.len() >= PATH_STEPS_MAX {
            return self.deferred.push((before, after));
        }
        let (one, other) = (self.original.messages.get(before), self.update.messages.get(after));
        if let (Some(one), Some(other)) = (one.copied(), other.copied()) {
            self.message(one, other, &[before.to_owned(), after.to_owned()]);
        }
    }
}

/// A package or type as the beginning of a full name.
fn dotted(name: &str) -> String {
    if name.is_empty() || name.starts_with('.') { name.to_owned() } else { format!(".{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(original: &str, update: &str) -> Vec<&'static str> {
        let document =
            |body: &str| Document::parse(&format!("syntax = \"proto3\";\npackage a;\n{body}"), &[]).unwrap();
        let found =
            differences(&document(update), &document(original), Sides { reader: "new", writer: "old" });
        found.iter().map(|difference| difference.kind).collect()
    }

    #[test]
    fn fields_are_known_by_their_numbers() {
        for (original, update, expected) in [
            ("message M { int32 a = 1; }", "message M { int64 b = 1; string c = 2; }", &[][..]),
            ("message M { int32 a = 1; }", "message M {}", &[]),
            ("message M { int32 a = 1; }", "message M { string a = 1; }", &["FIELD_SCALAR_KIND_CHANGED"]),
            ("message M { int32 a = 1; }", "message M { N a = 1; } message N {}", &["FIELD_KIND_CHANGED"]),
            ("message M {} message N {}", "message M {}", &["MESSAGE_REMOVED"]),
            (
                "message M { N a = 1; } message N { int32 x = 1; }",
                "message M { O a = 1; } message N { int32 x = 1; } message O {}",
                &["FIELD_NAMED_TYPE_CHANGED"],
            ),
            ("message M { int32 a = 1; }", "message M { oneof o { int32 a = 1; string b = 2; } }", &[]),
            (
                "message M { int32 a = 1; int32 b = 2; }",
                "message M { oneof o { int32 a = 1; int32 b = 2; } }",
                &["MULTIPLE_FIELDS_MOVED_TO_ONEOF"],
            ),
            (
                "message M { oneof o { int32 a = 1; int32 b = 2; } }",
                "message M { oneof o { int32 a = 1; } }",
                &["ONEOF_FIELD_REMOVED"],
            ),
            ("message M { map<string, int32> a = 1; }", "message M { map<string, int64> a = 1; }", &[]),
            (
                "message M { map<string, int32> a = 1; }",
                "message M { map<string, string> a = 1; }",
                &["FIELD_SCALAR_KIND_CHANGED"],
            ),
            ("message M { M next = 1; }", "message M { M next = 1; int32 x = 2; }", &[]),
        ] {
            assert_eq!(kinds(original, update), expected, "{original} to {update}");
        }
    }
}
