//! The descriptor of a file. As in Confluent's registry, type names stay as they are written, and the entries of maps
//! follow the declared messages, so that a record's message indexes are those of the descriptor.
//!
//! The numbers are those of `descriptor.proto`. Options that nothing declares are left out.

use std::collections::HashSet;

use crate::exact::Token;
use crate::protobuf::layout::Member;
use crate::protobuf::record::{Writer, scalar_bytes};
use crate::protobuf::source::integer;
use crate::protobuf::symbols::{Id, Symbols, repeatable};
use crate::protobuf::tree::{
    Constant, Declarations, Enum, Field, File, Label, Message, NUMBER_MAX, NamedOption, Range, Ranges,
    Service, Syntax, Type, camel_case, capitalized, keyword, text_of, value_of,
};

/// The first edition, which has all the features that a stored text keeps.
const EDITION_2023: i32 = 1000;

pub(in crate::protobuf) fn write(symbols: &Symbols, package: Id, file: &File) -> Vec<u8> {
    let scope = Scope { symbols, id: package, is_proto3: file.syntax == Some(Syntax::Proto3) };
    let mut writer = named("default");
    if !file.package.is_empty() {
        writer.bytes(2, &file.package);
    }
    // A client cannot load a descriptor with an import that it has no file for.
    let mut known: HashSet<_> = symbols.files.iter().map(|(name, ..)| name).collect();
    let public = file.public_imports.iter().map(|path| (path, true));
    let imports = file.imports.iter().chain(&file.weak_imports).map(|path| (path, false)).chain(public);
    let imports: Vec<_> = imports.filter(|(path, _)| known.remove(path)).collect();
    imports.iter().for_each(|(path, _)| writer.bytes(3, path));
    let groups =
        file.declared.extends.iter().flat_map(|extend| &extend.fields).flat_map(|field| &field.group);
    file.declared.messages.iter().chain(groups).for_each(|message| writer.bytes(4, scope.message(message)));
    file.declared.enums.iter().for_each(|one| writer.bytes(5, scope.enumeration(one)));
    file.services.iter().for_each(|service| writer.bytes(6, scope.service(service)));
    scope.extensions(&file.declared, 7, &mut writer);
    scope.options(&file.options, "FileOptions", 8, &mut writer);
    for (at, _) in (0..).zip(&imports).filter(|(_, (_, is_public))| *is_public) {
        writer.integer(10, at);
    }
    match file.syntax {
        Some(syntax) => writer.bytes(12, syntax.name()),
        None if has_features(file) => {
            writer.bytes(12, "editions");
            writer.integer(14, EDITION_2023);
        }
        None => {}
    }
    writer.0
}

/// The text does not name an edition, but only editions have features.
pub(in crate::protobuf) fn has_features(file: &File) -> bool {
    let mut has_any = false;
    file.clone().change_options(&mut |options| has_any |= value_of(options, "features").is_some());
    has_any
}

fn named(name: &str) -> Writer {
    let mut writer = Writer::default();
    writer.bytes(1, name);
    writer
}

pub(in crate::protobuf) fn entry_name(field: &Field) -> String {
    capitalized(&camel_case(&field.name)) + "Entry"
}

fn range(first: i32, end: i32) -> Writer {
    let mut writer = Writer::default();
    writer.integer(1, first);
    writer.integer(2, end);
    writer
}

/// The ranges are field `number`, and the names the next one.
fn reserved(statements: &[Ranges], number: i32, end: impl Fn(i32) -> i32, writer: &mut Writer) {
    let items = || statements.iter().flat_map(|ranges| &ranges.items);
    items().filter_map(Range::bounds).for_each(|(first, last)| writer.bytes(number, range(first, end(last))));
    for item in items() {
        if let Range::Name(name) = item {
            writer.bytes(number + 1, name);
        }
    }
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    symbols: &'a Symbols,
    id: Id,
    is_proto3: bool,
}

impl Scope<'_> {
    fn message(self, message: &Message) -> Writer {
        let scope = Self { id: self.symbols.enter(self.id, &message.name), ..self };
        let mut writer = named(&message.name);
        let oneofs: Vec<_> = message.oneofs.iter().filter(|oneof| !oneof.fields.is_empty()).collect();
        // Each optional field of proto3 has a oneof of its own, after the declared ones.
        let is_optional = |field: &Field| self.is_proto3 && field.label == Some(Label::Optional);
        let mut implied = (0..).skip(oneofs.len());
        for field in &message.fields {
            writer.bytes(2, scope.field(field, None, is_optional(field).then(|| implied.next()).flatten()));
        }
        for (at, oneof) in (0..).zip(&oneofs) {
            oneof.fields.iter().for_each(|field| writer.bytes(2, scope.field(field, None, Some(at))));
        }
        message.children().for_each(|child| writer.bytes(3, scope.message(child)));
        message.all_fields().filter_map(|field| scope.entry(field)).for_each(|entry| writer.bytes(3, entry));
        message.declared.enums.iter().for_each(|one| writer.bytes(4, scope.enumeration(one)));
        for ranges in &message.extensions {
            for (first, last) in ranges.items.iter().filter_map(Range::bounds) {
                let mut range = range(first, last.saturating_add(1));
                scope.options(&ranges.options, "ExtensionRangeOptions", 3, &mut range);
                writer.bytes(5, range);
            }
        }
        scope.extensions(&message.declared, 6, &mut writer);
        scope.options(&message.options, "MessageOptions", 7, &mut writer);
        for oneof in oneofs {
            let mut declaration = named(&oneof.name);
            scope.options(&oneof.options, "OneofOptions", 2, &mut declaration);
            writer.bytes(8, declaration);
        }
        for field in message.fields.iter().filter(|field| is_optional(field)) {
            writer.bytes(8, named(&format!("_{}", field.name)));
        }
        reserved(&message.reserved, 9, |last| last.saturating_add(1), &mut writer);
        writer
    }

    /// The entry message, if `field` is a map.
    fn entry(self, field: &Field) -> Option<Writer> {
        let key = keyword(field.key?.as_str_name());
        let mut writer = named(&entry_name(field));
        for (number, name, type_name) in [(1, "key", key), (2, "value", field.type_name.clone())] {
            let field = Field { type_name, name: name.to_owned(), number, ..Field::default() };
            writer.bytes(2, self.field(&field, None, None));
        }
        let mut options = Writer::default();
        options.integer(7, true);
        writer.bytes(7, options);
        Some(writer)
    }

    fn extensions(self, declared: &Declarations, number: i32, writer: &mut Writer) {
        for extend in &declared.extends {
            let extendee = repeatable(&extend.extendee);
            extend
                .fields
                .iter()
                .for_each(|field| writer.bytes(number, self.field(field, Some(&extendee), None)));
        }
    }

    fn field(self, field: &Field, extendee: Option<&str>, oneof: Option<i32>) -> Writer {
        let (kind, target) = self.symbols.resolve(self.id, &field.type_name);
        let mut writer = named(&field.name);
        extendee.into_iter().for_each(|extendee| writer.bytes(2, extendee));
        writer.integer(3, field.number);
        let label =
            if field.key.is_some() { Label::Repeated } else { field.label.unwrap_or(Label::Optional) };
        writer.integer(4, label as i32);
        match kind {
            _ if field.key.is_some() => writer.integer(5, Type::Message as i32),
            _ if field.group.is_some() || self.symbols.is_group(self.id, field) => {
                writer.integer(5, Type::Group as i32);
            }
            Type::Message if target.is_none() => {}
            kind => writer.integer(5, kind as i32),
        }
        if field.key.is_some() {
            writer.bytes(6, entry_name(field));
        } else if matches!(kind, Type::Message | Type::Enum) {
            writer.bytes(6, &field.type_name);
        }
        text_of(&field.options, "default").into_iter().for_each(|default| writer.bytes(7, default));
        self.options(&field.options, "FieldOptions", 8, &mut writer);
        oneof.into_iter().for_each(|at| writer.integer(9, at));
        text_of(&field.options, "json_name").into_iter().for_each(|name| writer.bytes(10, name));
        if self.is_proto3 && field.label == Some(Label::Optional) {
            writer.integer(17, true);
        }
        writer
    }

    fn enumeration(self, one: &Enum) -> Writer {
        let mut writer = named(&one.name);
        for value in &one.values {
            let mut described = named(&value.name);
            described.integer(2, value.number);
            self.options(&value.options, "EnumValueOptions", 3, &mut described);
            writer.bytes(2, described);
        }
        self.options(&one.options, "EnumOptions", 3, &mut writer);
        reserved(&one.reserved, 4, |last| if last == NUMBER_MAX { i32::MAX } else { last }, &mut writer);
        writer
    }

    fn service(self, service: &Service) -> Writer {
        let mut writer = named(&service.name);
        for method in &service.methods {
            let mut described = named(&method.name);
            (2..)
                .zip(&method.messages)
                .for_each(|(number, message)| described.bytes(number, &message.type_name));
            self.options(&method.options, "MethodOptions", 4, &mut described);
            for (number, _) in (5..).zip(&method.messages).filter(|(_, message)| message.is_stream) {
                described.integer(number, true);
            }
            writer.bytes(2, described);
        }
        self.options(&service.options, "ServiceOptions", 3, &mut writer);
        writer
    }

    /// Adds the field `number`, whose type is the message `kind` of `descriptor.proto`.
    fn options(self, options: &[NamedOption], kind: &str, number: i32, writer: &mut Writer) {
        if options.is_empty() {
            return;
        }
        let Some(id) = self.symbols.find_message(&format!("google.protobuf.{kind}")) else { return };
        let mut all = Writer::default();
        for option in options {
            all.0.extend(
                self.option(id, &option.name, option.is_extension, &option.value).unwrap_or_default(),
            );
        }
        if !all.0.is_empty() {
            writer.bytes(number, all);
        }
    }

    /// The encoding of one field of the message `id`; `None` if it has no such field, or the value does not fit.
    fn option(self, id: Id, name: &str, is_extension: bool, value: &Constant) -> Option<Vec<u8>> {
        let bracketed = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
        let name = match bracketed.or(is_extension.then_some(name)) {
            Some(name) => {
                format!("[{}]", self.symbols.full_name(self.symbols.find_extension(self.id, name)?))
            }
            None => name.to_owned(),
        };
        let layout = self.symbols.layout(id);
        let member = &layout.members[*layout.by_name.get(&name).filter(|_| layout.error.is_none())?];
        let mut writer = Writer::default();
        for item in value.items() {
            match (member.key, item) {
                (None, _) => writer.field(member.number, member.kind, &self.value(member, item)?),
                (Some(kind), Constant::Map(parts)) => {
                    let mut entry = Writer::default();
                    for (name, part) in parts {
                        match name.as_str() {
                            "key" => entry.field(1, kind, &constant_bytes(kind, part)?),
                            "value" => entry.field(2, member.kind, &self.value(member, part)?),
                            _ => return None,
                        }
                    }
                    writer.bytes(member.number, entry);
                }
                _ => return None,
            }
        }
        Some(writer.0)
    }

    fn value(self, member: &Member, value: &Constant) -> Option<Vec<u8>> {
        match (member.target, value) {
            (Some(id), Constant::Part(part)) => self.option(id, &part.name, part.is_extension, &part.value),
            (Some(id), Constant::Map(fields)) if member.is_message() => Some(
                fields
                    .iter()
                    .filter_map(|(name, value)| self.option(id, name, false, value))
                    .flatten()
                    .collect(),
            ),
            (Some(id), Constant::Word(name)) => {
                let number = self.symbols.enum_layout(id).numbers.get(name)?;
                scalar_bytes(Type::Enum, &Token::Number(number.to_string().into())).ok()
            }
            _ => constant_bytes(member.kind, value),
        }
    }
}

fn constant_bytes(kind: Type, value: &Constant) -> Option<Vec<u8>> {
    let text = value.text()?;
    let json = match kind {
        // A numeric escape has become the character with its number.
        Type::Bytes => {
            return text
                .chars()
                .map(|one| u8::try_from(one).ok())
                .collect::<Option<_>>()
                .or_else(|| Some(text.into()));
        }
        Type::String => Token::String(text.into()),
        Type::Bool => Token::Bool(text.to_ascii_lowercase().parse().ok()?),
        _ => Token::Number(integer(text).map_or(text.into(), |number| number.to_string().into())),
    };
    scalar_bytes(kind, &json).ok()
}
