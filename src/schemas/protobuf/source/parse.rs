//! Parses the declarations of a Protobuf file.

use std::collections::HashSet;
use std::sync::Arc;

use super::DEPTH_MAX;
use super::scanner::{Escapes, Scanned, Scanner, SyntaxError};
use crate::protobuf::tree::{
    Declarations, Enum, EnumValue, Extend, Field, File, Label, Message, Method, MethodMessage, NUMBER_MAX,
    Oneof, Range, Ranges, Service, Syntax, key_scalar,
};

/// For the options of an `extensions` statement, counted once for each range after the first.
const REPEATED_BYTES_MAX: usize = 1_024;

/// Parses a registry's text. An error begins with its line and column.
pub(in crate::protobuf) fn parse(text: &str) -> Result<File, String> {
    parse_with(text, Escapes::Registry)
}

/// Like [`parse`], for a file that is meant for protoc.
pub(in crate::protobuf) fn parse_as_protoc(text: &str) -> Result<File, String> {
    parse_with(text, Escapes::Protoc)
}

fn parse_with(text: &str, escapes: Escapes) -> Result<File, String> {
    let text = text.trim_start_matches('\u{feff}');
    let mut parser = Parser { scanner: Scanner::new(text, escapes), is_proto3: false, depth: 0, siblings: 0 };
    parser.file().map_err(|SyntaxError { at, what }| {
        let line = text[..at].matches('\n').count() + 1;
        let column = text[..at].chars().rev().take_while(|one| *one != '\n').count() + 1;
        format!("{line}:{column}: {what}")
    })
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    is_proto3: bool,
    depth: usize,
    /// How many messages, groups and maps the current scope has so far.
    siblings: usize,
}

impl Parser<'_> {
    fn file(&mut self) -> Scanned<File> {
        let mut file = File { syntax: self.syntax()?, ..File::default() };
        self.is_proto3 = file.syntax == Some(Syntax::Proto3);
        let mut names = HashSet::new();
        while self.scanner.peek().is_some() {
            let at = self.scanner.position();
            let keyword = self.scanner.peek_word();
            if self.scanner.take_word("package") {
                file.package = self.scanner.name("the name of the package")?;
                self.scanner.require(b';')?;
            } else if self.scanner.take_word("import") {
                self.import(&mut file)?;
            } else if self.scanner.take_word("option") {
                file.options.push(self.scanner.option_statement()?);
            } else if self.scanner.take_word("service") {
                file.services.push(self.service()?);
            } else if keyword == "edition" {
                return Err(self
                    .scanner
                    .error("editions are accepted only as descriptors, as 'protoc --include_imports -o FILE' writes them; or use proto2 or proto3"));
            } else if !self.scanner.take(b';') && !self.declaration(&mut file.declared)? {
                return Err(self
                    .scanner
                    .expected("message, enum, service, extend, import, option or package"));
            }
            let name = match keyword {
                "message" => file.declared.messages.last().map(|message| &message.name),
                "enum" => file.declared.enums.last().map(|one| &one.name),
                "service" => file.services.last().map(|service| &service.name),
                _ => None,
            };
            if let Some(name) = name.filter(|name| !names.insert((keyword == "service", (*name).clone()))) {
                return Err(SyntaxError { at, what: format!("'{name}' is defined twice") });
            }
        }
        Ok(file)
    }

    fn syntax(&mut self) -> Scanned<Option<Syntax>> {
        if !self.scanner.take_word("syntax") {
            return Ok(None);
        }
        self.scanner.require(b'=')?;
        let at = self.scanner.position();
        let name = self.scanner.string()?;
        let what = || format!("the syntax is {name:?}; klamm reads proto2 and proto3");
        let syntax = Syntax::of_name(&name).ok_or_else(|| SyntaxError { at, what: what() })?;
        self.scanner.require(b';')?;
        Ok(Some(syntax))
    }

    fn import(&mut self, file: &mut File) -> Scanned<()> {
        let imports = if self.scanner.take_word("public") {
            &mut file.public_imports
        } else if self.scanner.take_word("weak") {
            &mut file.weak_imports
        } else {
            &mut file.imports
        };
        let path = if self.scanner.is_at_string() {
            self.scanner.string()?
        } else {
            self.scanner.word("the name of a file")?.to_owned()
        };
        imports.push(plain_path(&path));
        self.scanner.require(b';')
    }

    /// Parses a message, an enum or an `extend`, if one is next.
    fn declaration(&mut self, declared: &mut Declarations) -> Scanned<bool> {
        if self.scanner.take_word("message") {
            let name = self.scanner.word("the name of the message")?;
            declared.messages.push(self.message(name)?);
        } else if self.scanner.take_word("enum") {
            declared.enums.push(Arc::new(self.enumeration()?));
        } else if self.scanner.take_word("extend") {
            let mut extend = Extend { extendee: self.scanner.name("a message")?, fields: Vec::new() };
            self.block(|parser| {
                extend.fields.push(parser.labeled_field()?);
                Ok(())
            })?;
            declared.extends.push(extend);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Calls `statement` for each statement within braces.
    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Scanned<()>) -> Scanned<()> {
        self.scanner.require(b'{')?;
        while !self.scanner.take(b'}') {
            if self.scanner.peek().is_none() {
                return Err(self.scanner.expected("'}'"));
            }
            if !self.scanner.take(b';') {
                statement(self)?;
            }
        }
        Ok(())
    }

    /// The body of a message or a group.
    fn message(&mut self, name: &str) -> Scanned<Arc<Message>> {
        if self.depth == DEPTH_MAX {
            let what = format!("messages are nested deeper than the limit of {DEPTH_MAX} levels");
            return Err(self.scanner.error(what));
        }
        let compiled_index = std::mem::take(&mut self.siblings);
        let position = self.scanner.position();
        let mut message = Message { name: name.to_owned(), position, compiled_index, ..Message::default() };
        self.depth += 1;
        self.block(|parser| {
            if parser.scanner.take_word("option") {
                message.options.push(parser.scanner.option_statement()?);
            } else if parser.scanner.take_word("reserved") {
                message.reserved.push(parser.ranges(true)?);
            } else if parser.scanner.take_word("extensions") {
                message.extensions.push(parser.ranges(false)?);
            } else if parser.scanner.take_word("oneof") {
                message.oneofs.push(parser.oneof()?);
            } else if !parser.declaration(&mut message.declared)? {
                message.fields.push(parser.labeled_field()?);
            }
            Ok(())
        })?;
        self.depth -= 1;
        self.siblings = compiled_index + 1;
        message.fields.shrink_to_fit();
        Ok(Arc::new(message))
    }

    fn oneof(&mut self) -> Scanned<Oneof> {
        let mut oneof =
            Oneof { name: self.scanner.word("the name of the oneof")?.to_owned(), ..Oneof::default() };
        self.block(|parser| {
            if parser.scanner.take_word("option") {
                oneof.options.push(parser.scanner.option_statement()?);
            } else {
                oneof.fields.push(parser.field(None)?);
            }
            Ok(())
        })?;
        Ok(oneof)
    }

    fn labeled_field(&mut self) -> Scanned<Field> {
        let at = self.scanner.position();
        let labels =
            [("optional", Label::Optional), ("repeated", Label::Repeated), ("required", Label::Required)];
        let label = labels.into_iter().find(|(word, _)| self.scanner.take_word(word)).map(|(_, label)| label);
        let field = self.field(label)?;
        let what = match (label, field.key) {
            (Some(_), Some(_)) => "a map cannot have a label",
            (Some(Label::Required), _) if self.is_proto3 => "proto3 has no required fields",
            (None, None) if !self.is_proto3 => {
                "a field of proto2 needs optional, required or repeated; for proto3, begin with syntax = \"proto3\";"
            }
            _ => return Ok(field),
        };
        Err(SyntaxError { at, what: what.to_owned() })
    }

    fn field(&mut self, label: Option<Label>) -> Scanned<Field> {
        let position = self.scanner.position();
        let mut field =
            Field { position, label, type_name: self.scanner.name("a type")?, ..Field::default() };
        if field.type_name == "map" && self.scanner.take(b'<') {
            let key = key_scalar(self.scanner.peek_word());
            field.key = Some(key.ok_or_else(|| self.scanner.expected("an integer type, bool or string"))?);
            self.scanner.word("a type")?;
            self.scanner.require(b',')?;
            field.type_name = self.scanner.name("a type")?;
            self.scanner.require(b'>')?;
            self.siblings += 1;
        }
        field.name = self.identifier("the name of the field")?;
        self.scanner.require(b'=')?;
        field.number = self.scanner.integer()?;
        field.options = self.scanner.bracketed_options()?;
        field.arrange_options();
        if field.type_name == "group" && field.key.is_none() {
            field.group = Some(self.message(&field.name)?);
            field.type_name.clone_from(&field.name);
            field.name.make_ascii_lowercase();
        } else {
            self.scanner.require(b';')?;
        }
        Ok(field)
    }

    fn identifier(&mut self, what: &str) -> Scanned<String> {
        match self.scanner.peek() {
            Some(b'0'..=b'9') => Err(self.scanner.expected(what)),
            _ => self.scanner.word(what).map(str::to_owned),
        }
    }

    fn ranges(&mut self, is_reserved: bool) -> Scanned<Ranges> {
        let mut items = Vec::new();
        while items.is_empty() || self.scanner.take(b',') {
            if is_reserved && self.scanner.is_at_string() {
                items.push(Range::Name(self.scanner.string()?));
                continue;
            }
            let first = self.scanner.integer()?;
            items.push(if !self.scanner.take_word("to") {
                Range::One(first)
            } else if self.scanner.take_word("max") {
                Range::Span(first, NUMBER_MAX)
            } else {
                Range::Span(first, self.scanner.integer()?)
            });
        }
        let at = self.scanner.position();
        let options = if is_reserved { Vec::new() } else { self.scanner.bracketed_options()? };
        // The normalized text and the descriptor repeat the options for each range.
        if (items.len() - 1).saturating_mul(self.scanner.position() - at) > REPEATED_BYTES_MAX {
            let what = format!(
                "the ranges repeat more than the limit of {REPEATED_BYTES_MAX} bytes of options; separate them"
            );
            return Err(SyntaxError { at, what });
        }
        self.scanner.require(b';')?;
        Ok(Ranges { items, options: Arc::new(options) })
    }

    fn enumeration(&mut self) -> Scanned<Enum> {
        let mut one = Enum { name: self.scanner.word("the name of the enum")?.to_owned(), ..Enum::default() };
        self.block(|parser| {
            let name = parser.identifier("an enum value")?;
            if parser.scanner.take(b'=') {
                let number = parser.scanner.integer()?;
                let options = parser.scanner.bracketed_options()?;
                one.values.push(EnumValue { name, number, options });
                return parser.scanner.require(b';');
            }
            match name.as_str() {
                "option" => one.options.push(parser.scanner.option_statement()?),
                "reserved" => one.reserved.push(parser.ranges(true)?),
                _ => return Err(parser.scanner.expected("'='")),
            }
            Ok(())
        })?;
        Ok(one)
    }

    fn service(&mut self) -> Scanned<Service> {
        let name = self.scanner.word("the name of the service")?.to_owned();
        let mut service = Service { name, ..Service::default() };
        self.block(|parser| {
            if parser.scanner.take_word("option") {
                service.options.push(parser.scanner.option_statement()?);
            } else {
                service.methods.push(parser.method()?);
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn keyword(&mut self, word: &str) -> Scanned<()> {
        if self.scanner.take_word(word) { Ok(()) } else { Err(self.scanner.expected(word)) }
    }

    fn method(&mut self) -> Scanned<Method> {
        self.keyword("rpc")?;
        let name = self.scanner.word("the name of the method")?.to_owned();
        let request = self.method_message()?;
        self.keyword("returns")?;
        let mut method = Method { name, messages: [request, self.method_message()?], options: Vec::new() };
        if !self.scanner.take(b';') {
            self.block(|parser| {
                parser.keyword("option")?;
                method.options.push(parser.scanner.option_statement()?);
                Ok(())
            })?;
        }
        Ok(method)
    }

    fn method_message(&mut self) -> Scanned<MethodMessage> {
        self.scanner.require(b'(')?;
        let is_stream = self.scanner.take_word("stream");
        let type_name = self.scanner.name("a message")?;
        self.scanner.require(b')')?;
        Ok(MethodMessage { is_stream, type_name })
    }
}

/// `path` with forward slashes, and without `.` and empty parts, as Confluent's registry stores it.
fn plain_path(path: &str) -> String {
    let parts: Vec<_> = path.split(['/', '\\']).filter(|part| !matches!(*part, "" | ".")).collect();
    format!("{}{}", if path.starts_with('/') { "/" } else { "" }, parts.join("/"))
}
