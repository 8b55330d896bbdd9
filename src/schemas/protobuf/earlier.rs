//! Recognizes the text that earlier versions of klamm stored for a file.
//!
//! They printed the file's compiled descriptor, which does not have all that the stored text has now. Both texts are
//! reduced to what they have in common.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use klamm_types::Order as _;

use super::normalize::{join_extends, number, sort_reserved, split};
use super::source::{constant_text, print};
use super::symbols::{Id, Symbols};
use super::tree::{Constant, Declarations, Field, File, Label, Message, NamedOption, Syntax, camel_case};

/// How the file that is looked up was sent.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) is_descriptor: bool,
    pub(super) is_normal: bool,
}

impl Sent {
    /// Whether options were printed from their decoded values, which have neither an order nor default values.
    fn was_decoded(self) -> bool {
        self.is_descriptor || self.is_normal
    }
}

/// Protobuf's options that were lost in decoding.
const NEWER_OPTIONS: [&str; 8] = [
    "debug_redact",
    "retention",
    "targets",
    "edition_defaults",
    "features",
    "feature_support",
    "unverified_lazy",
    "deprecated_legacy_json_field_conflicts",
];

/// Qualifies the type names of a descriptor, as compiling it did.
pub(super) fn qualify(symbols: &Symbols, package: Id, file: &mut File) {
    fn visit(symbols: &Symbols, scope: Id, declared: &mut Declarations) {
        for extend in &mut declared.extends {
            symbols.qualify(scope, &mut extend.extendee);
            extend.fields.iter_mut().for_each(|field| symbols.qualify(scope, &mut field.type_name));
        }
        for message in declared.messages.iter_mut().map(Arc::make_mut) {
            let scope = symbols.enter(scope, &message.name);
            message.all_fields_mut().for_each(|field| symbols.qualify(scope, &mut field.type_name));
            visit(symbols, scope, &mut message.declared);
        }
    }
    visit(symbols, package, &mut file.declared);
    let methods = file.services.iter_mut().flat_map(|service| &mut service.methods);
    for message in methods.flat_map(|method| &mut method.messages) {
        symbols.qualify(package, &mut message.type_name);
    }
}

pub(super) fn common_text(mut file: File, sent: Sent) -> String {
    file.syntax.get_or_insert(Syntax::Proto2);
    file.imports.append(&mut file.weak_imports);
    file.imports.order();
    file.change_messages(&mut |message| {
        sort_reserved(&mut message.reserved);
        split(&mut message.extensions);
        message.extensions.iter_mut().for_each(|ranges| ranges.options = Arc::default());
        if sent.is_descriptor {
            spell_groups(message);
            fold_maps(message);
        }
    });
    file.change_declarations(&mut |declared| {
        declared.enums.iter_mut().for_each(|one| sort_reserved(&mut Arc::make_mut(one).reserved));
        join_extends(&mut declared.extends);
    });
    file.change_fields(&mut |field| {
        let Field { name, type_name, options, .. } = field;
        options.retain(|option| match option.name.as_str() {
            "json_name" => option.value.text() != Some(&camel_case(name)),
            // They were escaped twice.
            "default" => type_name != "bytes",
            _ => true,
        });
    });
    file.change_options(&mut |options| reduce_options(options, sent));
    print(&file)
}

/// A descriptor's group is now a field and a nested message, whose place among the others is not known.
fn spell_groups(message: &mut Message) {
    let mut groups: Vec<_> = message.all_fields_mut().filter_map(|field| field.group.take()).collect();
    let nested = message.declared.messages.iter().chain(&groups);
    let names: HashSet<_> = nested.map(|nested| nested.name.clone()).collect();
    let mut spelled = HashSet::new();
    for field in message.all_fields_mut() {
        let name = field.type_name.rsplit('.').next().unwrap_or_default().to_owned();
        if names.contains(&name) && name.to_ascii_lowercase() == field.name {
            field.type_name.clone_from(&name);
            spelled.insert(name);
        }
    }
    groups.extend(message.declared.messages.extract_if(.., |nested| spelled.contains(&nested.name)));
    groups.order_by(|one, other| one.name.cmp(&other.name));
    message.declared.messages.append(&mut groups);
}

/// A descriptor's map is now a repeated entry message.
fn fold_maps(message: &mut Message) {
    let (entries, messages): (Vec<_>, _) =
        message.declared.messages.drain(..).partition(|nested| nested.map_entry().is_some());
    message.declared.messages = messages;
    let mut entries: HashMap<_, _> =
        entries.iter().filter_map(|entry| Some((entry.name.as_str(), entry.map_entry()?))).collect();
    for field in message.fields.iter_mut().filter(|field| field.label == Some(Label::Repeated)) {
        if let Some((key, value)) = field.type_name.rsplit('.').next().and_then(|name| entries.remove(name)) {
            field.label = None;
            field.key = Some(key);
            field.type_name = value.to_owned();
        }
    }
}

fn reduce_options(options: &mut Vec<NamedOption>, sent: Sent) {
    if sent.is_descriptor {
        options.retain(super::descriptor::keeps);
    }
    if sent.was_decoded() {
        options.retain(|option| option.is_extension || !NEWER_OPTIONS.contains(&option.name.as_str()));
    }
    options.iter_mut().for_each(|option| reduce(&mut option.value, sent));
    options.retain(|option| !matches!(&option.value, Constant::Map(entries) if entries.is_empty()));
    options.sort_by_cached_key(|option| (option.name.clone(), constant_text(&option.value)));
}

fn reduce(value: &mut Constant, sent: Sent) {
    match value {
        Constant::Word(_) => {}
        Constant::Number(literal) => {
            let exact = literal.parse::<f64>().ok().filter(|number| number.fract() != 0.0 && !sent.is_normal);
            *literal =
                exact.map(|it| it.to_string()).or_else(|| number(literal)).unwrap_or_else(|| literal.clone());
        }
        Constant::Text(text) => {
            // Numeric escapes were bytes of UTF-8.
            let bytes: Option<Vec<u8>> = text.chars().map(|one| u8::try_from(one).ok()).collect();
            if let Some(decoded) = bytes.and_then(|bytes| String::from_utf8(bytes).ok()) {
                *text = decoded;
            }
        }
        Constant::Part(part) => reduce(&mut part.value, sent),
        Constant::List(items) => {
            items.iter_mut().for_each(|item| reduce(item, sent));
            if sent.was_decoded()
                && matches!(items.first(), Some(Constant::Map(entry)) if entry.contains_key("key"))
            {
                items.sort_by_cached_key(constant_text);
            }
            if items.len() == 1 {
                *value = items.remove(0);
            }
        }
        Constant::Map(entries) => {
            entries.values_mut().for_each(|value| reduce(value, sent));
            if sent.was_decoded() {
                entries.retain(|_, value| !matches!(value.text(), Some("" | "0" | "false")));
                entries.sort_keys();
            }
        }
    }
}
