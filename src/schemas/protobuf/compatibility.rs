//! Whether one Protobuf file can read records written with another. Fields are matched by number, not by name.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::Document;
use super::layout::{Layout, Member};
use super::symbols::{Id, Symbols};
use super::tree::{Declarations, Label, Type};
use crate::difference::{Difference, Sides};

/// The maximum number of differences to report.
const DIFFERENCES_MAX: usize = 100;
/// Fields are followed into their messages up to this path length. A deeper message is compared later, under its own
/// name.
const PATH_STEPS_MAX: usize = 200;

/// Why `reader` cannot read data written with `writer`.
pub fn differences(reader: &Document, writer: &Document, sides: Sides) -> Vec<Difference> {
    let mut check = Check {
        original: &writer.symbols,
        update: &reader.symbols,
        sides,
        path: Vec::new(),
        met: HashSet::new(),
        found: Vec::new(),
        deferred: Vec::new(),
    };
    if writer.file.package != reader.file.package {
        check.add("PACKAGE_CHANGED");
    }
    check.messages((writer.package, &writer.file.declared), (reader.package, &reader.file.declared));
    while let Some((before, after)) = check.deferred.pop() {
        check.within(check.original.local_name(before), |check| check.message(before, after));
    }
    check.found
}

struct Check<'a> {
    original: &'a Symbols,
    update: &'a Symbols,
    sides: Sides,
    path: Vec<String>,
    /// Pairs of messages that have been compared, or are being.
    met: HashSet<(Id, Id)>,
    found: Vec<Difference>,
    /// Pairs of messages that were too deep to compare in place.
    deferred: Vec<(Id, Id)>,
}

/// Groups the scalar types that are wire compatible with each other.
fn scalar(kind: Type) -> Option<u8> {
    Some(match kind {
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

fn by_number(layout: &Layout) -> BTreeMap<i32, &Member> {
    layout
        .members
        .iter()
        .filter(|member| !member.is_extension)
        .map(|member| (member.number, member))
        .collect()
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

    /// Compares the messages that two scopes declare.
    fn messages(&mut self, original: (Id, &Declarations), update: (Id, &Declarations)) {
        let mut remaining: HashSet<_> = update.1.messages.iter().map(|message| &message.name).collect();
        // The text of a descriptor has a message for each group of its source.
        let symbols: &'a Symbols = self.update;
        let fields = symbols[update.0].message.iter().flat_map(|message| message.all_fields());
        remaining.extend(fields.filter(|field| field.group.is_some()).map(|field| &field.type_name));
        for one in original.1.messages.iter().filter(|message| message.map_entry().is_none()) {
            self.within(&one.name, |check| {
                if remaining.contains(&one.name) {
                    check.message(
                        check.original.enter(original.0, &one.name),
                        check.update.enter(update.0, &one.name),
                    );
                } else {
                    check.add("MESSAGE_REMOVED");
                }
            });
        }
    }

    fn message(&mut self, original: Id, update: Id) {
        if !self.met.insert((original, update)) {
            return;
        }
        let symbols: (&'a Symbols, &'a Symbols) = (self.original, self.update);
        let one = symbols.0.layout(original);
        let other = symbols.1.layout(update);
        let before = by_number(one);
        let after = by_number(other);
        self.oneofs(other, &before);
        let numbers: BTreeSet<i32> = before.keys().chain(after.keys()).copied().collect();
        // Removing a whole oneof counts only as removing its fields.
        let indexes: HashMap<_, _> = other.oneofs.iter().enumerate().map(|(at, name)| (name, at)).collect();
        let remaining: Vec<_> = one.oneofs.iter().map(|name| indexes.get(name).copied()).collect();
        let has_left = |field: &Member, now: Option<&&Member>| {
            field
                .oneof
                .and_then(|at| remaining[at])
                .is_some_and(|at| now.and_then(|now| now.oneof) != Some(at))
        };
        let is_required = |field: &Member| field.label == Some(Label::Required);
        for number in numbers {
            self.within(number.to_string(), |check| match (before.get(&number), after.get(&number)) {
                (Some(field), now) if has_left(field, now) => check.add("ONEOF_FIELD_REMOVED"),
                (Some(one_field), Some(other_field)) => check.field(one_field, other_field),
                (Some(field), None) if is_required(field) => check.add("REQUIRED_FIELD_REMOVED"),
                (None, Some(field)) if is_required(field) => check.add("REQUIRED_FIELD_ADDED"),
                _ => {}
            });
        }
        if let (Some(one), Some(other)) = (&symbols.0[original].message, &symbols.1[update].message) {
            self.messages((original, &one.declared), (update, &other.declared));
        }
    }

    /// Existing fields may move into a oneof only one at a time, and only into a new one.
    fn oneofs(&mut self, other: &Layout, before: &BTreeMap<i32, &Member>) {
        let mut counts = vec![(0, 0); other.oneofs.len()];
        for field in &other.members {
            if let (Some(at), Some(known)) = (field.oneof, before.get(&field.number)) {
                let (moved, stayed) = &mut counts[at];
                *(if known.oneof.is_none() { moved } else { stayed }) += 1;
            }
        }
        for (name, counts) in other.oneofs.iter().zip(counts) {
            self.within(name, |check| match counts {
                (0, _) | (1, 0) => {}
                (1, _) => check.add("FIELD_MOVED_TO_EXISTING_ONEOF"),
                _ => check.add("MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
            });
        }
    }

    fn field(&mut self, before: &Member, after: &Member) {
        match (before.key, after.key) {
            (Some(_), None) | (None, Some(_)) => return self.add("FIELD_KIND_CHANGED"),
            (Some(one), Some(other)) if scalar(one) != scalar(other) => self.add("FIELD_SCALAR_KIND_CHANGED"),
            _ => {}
        }
        // Confluent's registry compares only labels that both files spell out.
        let is_relabeled = before.label.zip(after.label).is_some_and(|(before, after)| before != after)
            && !matches!(before.kind, Type::String | Type::Bytes);
        match (scalar(before.kind), scalar(after.kind)) {
            (Some(before), Some(after)) if before == after && is_relabeled => {
                self.add("FIELD_NUMERIC_LABEL_CHANGED");
            }
            (Some(before), Some(after)) if before == after => {}
            (Some(_), Some(_)) => self.add("FIELD_SCALAR_KIND_CHANGED"),
            (None, None) if !self.changes_encoding(before, after) => self.named(before, after),
            _ => self.add("FIELD_KIND_CHANGED"),
        }
    }

    /// Whether a group has become a message field, or the reverse. A text whose type names are qualified may be that of a
    /// descriptor, which shows both alike.
    fn changes_encoding(&self, before: &Member, after: &Member) -> bool {
        let is_certain = |symbols: &Symbols, field: &Member| {
            field.kind == Type::Group
                || !field.type_name.starts_with('.')
                || field.target.is_some_and(|message| symbols.knows_groups(message))
        };
        before.kind != after.kind && is_certain(self.original, before) && is_certain(self.update, after)
    }

    /// Types that are not defined are known only by their names.
    fn named(&mut self, before: &Member, after: &Member) {
        match before.target.zip(after.target) {
            None if before.type_name == after.type_name => {}
            Some((before, after)) if self.original.local_name(before) == self.update.local_name(after) => {
                match self.path.len() {
                    PATH_STEPS_MAX.. => self.deferred.push((before, after)),
                    _ => self.message(before, after),
                }
            }
            _ => self.add("FIELD_NAMED_TYPE_CHANGED"),
        }
    }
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

    #[test]
    fn a_group_and_a_message_field_differ_unless_the_text_may_be_of_a_descriptor() {
        let document =
            |field: &str| Document::parse(&format!("message M {{ optional {field} }}"), &[]).unwrap();
        let group = document("group Line = 2 { optional int32 n = 3; }");
        for (type_name, expected) in [("Line", &["FIELD_KIND_CHANGED"][..]), (".M.Line", &[])] {
            let message =
                document(&format!("{type_name} line = 2; message Line {{ optional int32 n = 3; }}"));
            for (reader, writer) in [(&group, &message), (&message, &group)] {
                let found = differences(reader, writer, Sides { reader: "new", writer: "old" });
                assert_eq!(Vec::from_iter(found.iter().map(|it| it.kind)), expected, "{type_name}");
            }
        }
    }
}
