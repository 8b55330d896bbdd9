//! The tags of messages and fields, which are in the options `confluent.message_meta` and `confluent.field_meta`.

use std::sync::Arc;

use indexmap::IndexMap;
use klamm_types::Order as _;

use super::normalize::merged;
use super::tree::{Constant, File, Message, NamedOption};

const MESSAGE_META: &str = "confluent.message_meta";
const FIELD_META: &str = "confluent.field_meta";

/// A path without the package, whether it names a field, and the tags.
pub(super) type Tagged = (String, bool, Vec<String>);

/// Adds the messages and fields that have tags. `around` is empty, or ends with a dot.
pub(super) fn collect(messages: &[Arc<Message>], around: &str, all: &mut Vec<Tagged>) {
    for message in messages {
        let path = format!("{around}{}", message.name);
        let mut add = |field: Option<&str>, options: &[NamedOption]| {
            let meta = if field.is_some() { FIELD_META } else { MESSAGE_META };
            let own = options.iter().filter(|option| option.name.trim_start_matches('.') == meta);
            let tags = tags_of(merged(own.map(|option| option.value.clone()).collect()).as_ref());
            if !tags.is_empty() {
                all.push((
                    field.map_or_else(|| path.clone(), |name| format!("{path}.{name}")),
                    field.is_some(),
                    tags,
                ));
            }
        };
        add(None, &message.options);
        message.all_fields().for_each(|field| add(Some(&field.name), &field.options));
        collect(&message.declared.messages, &format!("{path}."), all);
    }
}

fn tags_of(meta: Option<&Constant>) -> Vec<String> {
    let Some(Constant::Map(entries)) = meta else { return Vec::new() };
    entries
        .get("tags")
        .into_iter()
        .flat_map(Constant::items)
        .filter_map(Constant::text)
        .map(str::to_owned)
        .collect()
}

/// `None` if there is no such message or field. The path of a field may include its oneof.
pub(super) fn edit(
    file: &mut File,
    path: &str,
    is_field: bool,
    edit: impl FnOnce(&mut Vec<String>),
) -> Option<()> {
    let mut names: Vec<_> = path.strip_prefix('.').unwrap_or(path).split('.').collect();
    let field_name = if is_field { names.pop() } else { None };
    let position =
        |messages: &[Arc<Message>], name: &str| messages.iter().position(|message| message.name == name);
    let (first, mut rest) = names.split_first()?;
    let at = position(&file.declared.messages, first)?;
    let mut message = Arc::make_mut(&mut file.declared.messages[at]);
    while let Some(at) = rest.first().and_then(|name| position(&message.declared.messages, name)) {
        message = Arc::make_mut(&mut message.declared.messages[at]);
        rest = &rest[1..];
    }
    let field = match (field_name, rest) {
        (None, []) => {
            edit_options(&mut message.options, MESSAGE_META, edit);
            return Some(());
        }
        (Some(name), []) => message.all_fields_mut().find(|field| field.name == name)?,
        (Some(name), [oneof]) => {
            let oneof = message.oneofs.iter_mut().find(|other| other.name == *oneof)?;
            oneof.fields.iter_mut().find(|field| field.name == name)?
        }
        _ => return None,
    };
    edit_options(&mut field.options, FIELD_META, edit);
    field.arrange_options();
    Some(())
}

fn edit_options(options: &mut Vec<NamedOption>, meta: &str, edit: impl FnOnce(&mut Vec<String>)) {
    let (own, others): (Vec<_>, Vec<_>) =
        std::mem::take(options).into_iter().partition(|option| option.name.trim_start_matches('.') == meta);
    options
        .extend(others.into_iter().map(|option| NamedOption { value: option.value.with_braces(), ..option }));
    let value = merged(own.into_iter().map(|option| option.value).collect());
    let mut tags = tags_of(value.as_ref());
    edit(&mut tags);
    let mut entries = if let Some(Constant::Map(entries)) = value { entries } else { IndexMap::new() };
    if tags.is_empty() {
        entries.shift_remove("tags");
    } else {
        entries.insert("tags".to_owned(), Constant::List(tags.into_iter().map(Constant::Text).collect()));
    }
    if !entries.is_empty() {
        options.insert(
            0,
            NamedOption { name: meta.to_owned(), is_extension: true, value: Constant::Map(entries) },
        );
    }
    options.order_by_key(|option| java_bucket(&option.name));
}

/// Confluent's registry prints the options of what it has tagged in the order of a Java `HashMap` of their names.
fn java_bucket(name: &str) -> u32 {
    let hash = name.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    (hash ^ hash >> 16) % 16
}
