//! The normalized form of a file, as Confluent's registry has it: names are fully qualified, maps have no entry
//! messages, and whatever has no meaningful order is sorted.

use std::collections::HashSet;
use std::sync::Arc;

use indexmap::IndexMap;
use klamm_types::Order as _;

use super::source::{constant_text, integer};
use super::symbols::{Id, Symbols};
use super::tree::{
    Constant, Declarations, Extend, Field, File, Label, Message, NamedOption, Range, Ranges, Syntax,
};

/// Names that are not defined stay as they are.
pub(super) fn normalized(symbols: &Symbols, scope: Id, mut file: File) -> File {
    let scope = Scope { symbols, id: scope };
    file.syntax = file.syntax.filter(|syntax| *syntax == Syntax::Proto3);
    for imports in [&mut file.imports, &mut file.public_imports] {
        imports.order();
        imports.dedup();
    }
    scope.options(&mut file.options);
    scope.declarations(&mut file.declared);
    for service in &mut file.services {
        scope.options(&mut service.options);
        for method in &mut service.methods {
            scope.options(&mut method.options);
            method.messages.iter_mut().for_each(|message| scope.qualify(&mut message.type_name));
        }
    }
    file
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    symbols: &'a Symbols,
    id: Id,
}

impl Scope<'_> {
    fn qualify(self, name: &mut String) {
        self.symbols.qualify(self.id, name);
    }

    fn declarations(self, declared: &mut Declarations) {
        declared.messages.retain(|message| message.map_entry().is_none());
        declared.messages.iter_mut().for_each(|message| self.message(Arc::make_mut(message)));
        for one in declared.enums.iter_mut().map(Arc::make_mut) {
            sort_reserved(&mut one.reserved);
            self.options(&mut one.options);
            one.values.order_by(|one, other| (one.number, &one.name).cmp(&(other.number, &other.name)));
            one.values.iter_mut().for_each(|value| self.options(&mut value.options));
        }
        declared.extends.iter_mut().for_each(|extend| self.qualify(&mut extend.extendee));
        join_extends(&mut declared.extends);
        declared.extends.iter_mut().for_each(|extend| self.fields(&mut extend.fields));
    }

    fn message(self, message: &mut Message) {
        let scope = Self { id: self.symbols.enter(self.id, &message.name), ..self };
        sort_reserved(&mut message.reserved);
        scope.options(&mut message.options);
        scope.fields(&mut message.fields);
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for oneof in &mut message.oneofs {
            scope.options(&mut oneof.options);
            scope.fields(&mut oneof.fields);
        }
        message.oneofs.order_by_key(|oneof| {
            oneof.fields.iter().find(|field| field.group.is_none()).map(|field| field.number)
        });
        for ranges in &mut message.extensions {
            scope.options(Arc::make_mut(&mut ranges.options));
        }
        split(&mut message.extensions);
        message.extensions.order_by_key(|ranges| ranges.items[0].bounds().map(|(first, _)| first));
        scope.declarations(&mut message.declared);
    }

    fn fields(self, fields: &mut [Field]) {
        fields.order_by_key(|field| field.number);
        for field in fields {
            self.options(&mut field.options);
            if let Some(group) = &mut field.group {
                self.message(Arc::make_mut(group));
                continue;
            }
            let (_, target) = self.symbols.resolve(self.id, &field.type_name);
            if let Some(id) = target.filter(|_| field.key.is_none())
                && let Some((key, value)) = &self.symbols[id].map_entry
            {
                field.label = None;
                field.key = Some(*key);
                field.type_name.clone_from(value);
                Self { id, ..self }.qualify(&mut field.type_name);
            } else {
                self.qualify(&mut field.type_name);
            }
        }
    }

    /// The values of a declared option that is not repeated become one.
    fn options(self, options: &mut Vec<NamedOption>) {
        let mut single: IndexMap<Id, Vec<Constant>> = IndexMap::new();
        for option in std::mem::take(options) {
            match self.symbols.find_extension(self.id, &option.name).filter(|_| option.is_extension) {
                None => options.push(option),
                Some(id)
                    if self.symbols[id]
                        .extension
                        .as_ref()
                        .is_some_and(|it| it.label == Some(Label::Repeated)) =>
                {
                    options.push(self.extension(id, option.value.with_braces()));
                }
                Some(id) => single.entry(id).or_default().push(option.value),
            }
        }
        options
            .extend(single.into_iter().filter_map(|(id, values)| Some(self.extension(id, merged(values)?))));
        options.order_by(|one, other| one.name.cmp(&other.name));
        options.iter_mut().for_each(|option| self.option_value(&mut option.value));
    }

    fn extension(self, id: Id, value: Constant) -> NamedOption {
        NamedOption { name: self.symbols.full_name(id), is_extension: true, value }
    }

    /// A list that is the whole value of an option keeps its brackets.
    fn option_value(self, value: &mut Constant) {
        match value {
            Constant::List(items) => items.iter_mut().for_each(|item| self.constant(item)),
            value => self.constant(value),
        }
    }

    fn constant(self, value: &mut Constant) {
        match value {
            Constant::Text(_) | Constant::Word(_) => {}
            Constant::Number(literal) => *literal = number(literal).unwrap_or_else(|| literal.clone()),
            Constant::Part(part) => self.option_value(&mut part.value),
            Constant::List(items) => {
                items.iter_mut().for_each(|item| self.constant(item));
                if items.len() == 1 {
                    *value = items.remove(0);
                }
            }
            Constant::Map(entries) => {
                for (mut key, mut value) in std::mem::take(entries) {
                    let extension = key.strip_prefix('[').and_then(|key| key.strip_suffix(']'));
                    if let Some(id) = extension.and_then(|name| self.symbols.find_extension(self.id, name)) {
                        key = format!("[{}]", self.symbols.full_name(id));
                    }
                    if !value.items().is_empty() {
                        self.constant(&mut value);
                        entries.entry(key).or_insert(value);
                    }
                }
                entries.sort_keys();
            }
        }
    }
}

/// One value for an option that is given several times. The values of a key that several maps have become a list
/// without duplicates; of other values the last one counts.
pub(super) fn merged(values: Vec<Constant>) -> Option<Constant> {
    let mut last = None;
    let mut by_key: IndexMap<String, Vec<Constant>> = IndexMap::new();
    for value in values {
        match value.with_braces() {
            Constant::Map(entries) => {
                last = Some(Constant::Map(IndexMap::new()));
                entries.into_iter().for_each(|(key, value)| by_key.entry(key).or_default().push(value));
            }
            other => {
                last = Some(other);
                by_key = IndexMap::new();
            }
        }
    }
    if let Some(Constant::Map(entries)) = &mut last {
        for (key, mut values) in by_key {
            let mut seen = HashSet::new();
            let distinct =
                values.iter().flat_map(Constant::items).filter(|one| seen.insert(constant_text(one)));
            let value = if values.len() == 1 {
                values.remove(0)
            } else {
                Constant::List(distinct.cloned().collect())
            };
            entries.insert(key, value);
        }
    }
    last
}

/// Leaves one statement for each message that is extended.
fn join_extends(extends: &mut Vec<Extend>) {
    let mut joined: IndexMap<String, Vec<Field>> = IndexMap::new();
    for mut extend in extends.drain(..).filter(|extend| !extend.fields.is_empty()) {
        joined.entry(extend.extendee).or_default().append(&mut extend.fields);
    }
    extends.extend(joined.into_iter().map(|(extendee, fields)| Extend { extendee, fields }));
}

/// Gives each range a statement of its own.
fn split(statements: &mut Vec<Ranges>) {
    for Ranges { items, options } in std::mem::take(statements) {
        statements.extend(items.into_iter().map(|item| Ranges {
            items: vec![if let Range::Span(first, last) = item { Range::new(first, last) } else { item }],
            options: Arc::clone(&options),
        }));
    }
}

/// Numbers come before names.
fn sort_reserved(statements: &mut Vec<Ranges>) {
    split(statements);
    statements.sort_by_cached_key(|ranges| match &ranges.items[0] {
        Range::One(number) => (*number, number.to_string()),
        Range::Span(first, last) => (*first, format!("{first}..{last}")),
        Range::Name(name) => (i32::MAX, name.clone()),
    });
}

/// A number in decimal notation with at most three places, which is what Java's `DecimalFormat` leaves of it in
/// Confluent's registry. One that a `float` can hold passes through a `float`.
fn number(literal: &str) -> Option<String> {
    if let Some(number) = integer(literal) {
        return Some(number.to_string());
    }
    let digits = literal.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(literal);
    let double = digits.parse::<f64>().ok().filter(|double| double.is_finite())?;
    let float = digits.parse::<f32>().ok().filter(|float| float.to_string() == double.to_string());
    let number = float.map_or(double, f64::from);
    let shortest = number.to_string();
    if shortest.split_once('.').is_none_or(|(_, decimals)| decimals.len() <= 3) {
        return Some(shortest);
    }
    Some(format!("{number:.3}").trim_end_matches('0').trim_end_matches('.').to_owned())
}
