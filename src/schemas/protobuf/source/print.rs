//! The stored text of a Protobuf file. It is the same as in Confluent's registry, byte for byte, because a schema's
//! GUID is a hash of it. Messages keep their order, because records name theirs by index.

use std::fmt::Write as _;

use super::ESCAPES;
use crate::protobuf::tree::{
    Constant, Declarations, Enum, Extend, Field, File, Message, Method, NUMBER_MAX, NamedOption, Range,
    Ranges, Service, keyword,
};

pub(in crate::protobuf) fn print(file: &File) -> String {
    let mut printer = Printer::default();
    if let Some(syntax) = file.syntax {
        printer.put(&["syntax = \"", syntax.name(), "\";\n"]);
    }
    if !file.package.is_empty() {
        printer.put(&["package ", &file.package, ";\n"]);
    }
    let plain = file.imports.iter().map(|path| ("import ", path));
    let public = file.public_imports.iter().map(|path| ("import public ", path));
    printer.section(plain.chain(public), |printer, (head, path)| printer.put(&[head, &quoted(path), ";"]));
    printer.section(&file.options, Printer::option_statement);
    printer.types(&file.declared);
    printer.section(&file.declared.extends, Printer::extend);
    printer.section(&file.services, Printer::service);
    printer.text
}

/// The text of a value, by which equal ones are recognized.
pub(in crate::protobuf) fn constant_text(value: &Constant) -> String {
    let mut printer = Printer::default();
    printer.constant(value);
    printer.text
}

#[derive(Default)]
struct Printer {
    text: String,
    depth: usize,
}

impl Printer {
    fn put(&mut self, parts: &[&str]) {
        self.text.extend(parts.iter().copied());
    }

    fn indent(&mut self) {
        self.text.extend(std::iter::repeat_n("  ", self.depth));
    }

    /// Prints each item on lines of its own.
    fn lines<T>(&mut self, items: impl IntoIterator<Item = T>, mut print: impl FnMut(&mut Self, T)) {
        for item in items {
            self.indent();
            print(self, item);
            self.text.push('\n');
        }
    }

    /// Ends the line of an opening brace, or leaves an empty one.
    fn begin_section(&mut self) {
        if self.text.ends_with('\n') {
            // The empty lines of a block are indented like its braces.
            self.text.extend(std::iter::repeat_n("  ", self.depth.saturating_sub(1)));
        }
        self.text.push('\n');
    }

    fn section<T>(&mut self, items: impl IntoIterator<Item = T>, print: impl FnMut(&mut Self, T)) {
        let mut items = items.into_iter().peekable();
        if items.peek().is_some() {
            self.begin_section();
            self.lines(items, print);
        }
    }

    fn block(&mut self, head: &[&str], body: impl FnOnce(&mut Self)) {
        self.put(head);
        self.text.push_str(" {");
        self.depth += 1;
        body(self);
        self.depth -= 1;
        if self.text.ends_with('\n') {
            self.indent();
        }
        self.text.push('}');
    }

    fn types(&mut self, declared: &Declarations) {
        if !declared.messages.is_empty() || !declared.enums.is_empty() {
            self.begin_section();
        }
        self.lines(&declared.messages, |printer, message| {
            printer.block(&["message ", &message.name], |printer| printer.message_body(message));
        });
        self.lines(&declared.enums, |printer, one| printer.enumeration(one));
    }

    fn message_body(&mut self, message: &Message) {
        self.section(&message.reserved, |printer, ranges| printer.ranges("reserved ", ranges));
        self.section(&message.options, Self::option_statement);
        self.fields(&message.fields, false);
        self.section(&message.oneofs, |printer, oneof| {
            printer.block(&["oneof ", &oneof.name], |printer| {
                printer.section(&oneof.options, Self::option_statement);
                printer.fields(&oneof.fields, false);
                printer.fields(&oneof.fields, true);
            });
        });
        self.fields(&message.fields, true);
        self.section(&message.extensions, |printer, ranges| printer.ranges("extensions ", ranges));
        self.section(&message.declared.extends, Self::extend);
        self.types(&message.declared);
    }

    fn fields(&mut self, fields: &[Field], are_groups: bool) {
        self.section(fields.iter().filter(|field| field.group.is_some() == are_groups), Self::field);
    }

    fn field(&mut self, field: &Field) {
        if let Some(label) = field.label {
            self.put(&[&keyword(label.as_str_name()), " "]);
        }
        match (&field.group, field.key) {
            (Some(group), _) => self.put(&["group ", &group.name]),
            (None, Some(key)) => {
                self.put(&["map<", &keyword(key.as_str_name()), ", ", &field.type_name, "> ", &field.name]);
            }
            (None, None) => self.put(&[&field.type_name, " ", &field.name]),
        }
        let _ = write!(self.text, " = {}", field.number);
        self.bracketed(&field.options);
        match &field.group {
            Some(group) => self.block(&[], |printer| printer.message_body(group)),
            None => self.text.push(';'),
        }
    }

    fn extend(&mut self, extend: &Extend) {
        self.block(&["extend ", &extend.extendee], |printer| printer.section(&extend.fields, Self::field));
    }

    fn ranges(&mut self, head: &str, ranges: &Ranges) {
        let text = |range: &Range| match range {
            Range::One(number) => number.to_string(),
            Range::Span(first, NUMBER_MAX..) => format!("{first} to max"),
            Range::Span(first, last) => format!("{first} to {last}"),
            Range::Name(name) => quoted(name),
        };
        self.put(&[head, &ranges.items.iter().map(text).collect::<Vec<_>>().join(", ")]);
        self.bracketed(&ranges.options);
        self.text.push(';');
    }

    fn enumeration(&mut self, one: &Enum) {
        self.block(&["enum ", &one.name], |printer| {
            if !(one.reserved.is_empty() && one.options.is_empty() && one.values.is_empty()) {
                printer.begin_section();
            }
            printer.lines(&one.reserved, |printer, ranges| printer.ranges("reserved ", ranges));
            printer.lines(&one.options, Self::option_statement);
            printer.lines(&one.values, |printer, value| {
                let _ = write!(printer.text, "{} = {}", value.name, value.number);
                printer.bracketed(&value.options);
                printer.text.push(';');
            });
        });
    }

    fn service(&mut self, service: &Service) {
        self.block(&["service ", &service.name], |printer| {
            printer.section(&service.options, Self::option_statement);
            printer.section(&service.methods, Self::method);
        });
    }

    fn method(&mut self, method: &Method) {
        self.put(&["rpc ", &method.name]);
        for (head, message) in [" (", " returns ("].into_iter().zip(&method.messages) {
            self.put(&[head, if message.is_stream { "stream " } else { "" }, &message.type_name, ")"]);
        }
        if !method.options.is_empty() {
            self.block(&[], |printer| printer.section(&method.options, Self::option_statement));
        }
        self.text.push(';');
    }

    fn option_statement(&mut self, option: &NamedOption) {
        self.text.push_str("option ");
        self.option(option);
        self.text.push(';');
    }

    fn bracketed(&mut self, options: &[NamedOption]) {
        if !options.is_empty() {
            self.text.push(' ');
            self.short_list(options, Self::option);
        }
    }

    /// A list that stays on its line if it has one item.
    fn short_list<T>(&mut self, items: &[T], print: impl Fn(&mut Self, &T)) {
        if let [one] = items {
            self.text.push('[');
            print(self, one);
            self.text.push(']');
        } else {
            self.separated(['[', ']'], items.iter(), print);
        }
    }

    fn separated<T>(
        &mut self,
        [open, close]: [char; 2],
        items: impl ExactSizeIterator<Item = T>,
        print: impl Fn(&mut Self, T),
    ) {
        let count = items.len();
        self.text.extend([open, '\n']);
        self.depth += 1;
        self.lines(items.enumerate(), |printer, (index, item)| {
            print(printer, item);
            printer.text.extend((index + 1 < count).then_some(','));
        });
        self.depth -= 1;
        self.indent();
        self.text.push(close);
    }

    fn option(&mut self, option: &NamedOption) {
        if option.is_extension {
            self.put(&["(", &option.name, ")"]);
        } else {
            self.put(&[&option.name]);
        }
        if !matches!(option.value, Constant::Part(_)) {
            self.text.push_str(" = ");
        }
        match &option.value {
            Constant::List(items) => self.short_list(items, Self::constant),
            value => self.constant(value),
        }
    }

    fn constant(&mut self, value: &Constant) {
        match value {
            Constant::Text(text) => self.put(&[&quoted(text)]),
            Constant::Word(word) | Constant::Number(word) => self.put(&[word]),
            Constant::List(items) => self.separated(['[', ']'], items.iter(), Self::constant),
            Constant::Map(entries) => self.separated(['{', '}'], entries.iter(), |printer, (key, value)| {
                printer.put(&[key, ": "]);
                printer.constant(value);
            }),
            Constant::Part(part) => {
                self.text.push('.');
                self.option(part);
            }
        }
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for one in text.chars() {
        match ESCAPES.iter().find(|(_, escaped)| *escaped == one) {
            Some((letter, _)) => quoted.extend(['\\', *letter]),
            None => quoted.push(one),
        }
    }
    quoted + "\""
}
