//! The groups of a schema that was registered as a descriptor.
//!
//! Confluent's text for a group is a nested message and a field of that type, which has another encoding. The registry
//! therefore stores the names of such fields beside the text.

use std::collections::{HashMap, HashSet};

use super::Document;
use super::symbols::{Groups, Id, Symbols};
use super::tree::{Field, Syntax};

impl Symbols {
    pub(super) fn declare_groups(&self, by_file: HashMap<String, Vec<String>>) {
        let (files, fields): (HashSet<_>, Vec<_>) = by_file.into_iter().unzip();
        let _ = self.groups.set(Groups { fields: fields.into_iter().flatten().collect(), files });
    }

    pub(super) fn is_group(&self, scope: Id, field: &Field) -> bool {
        let fields = self.groups.get().map(|groups| &groups.fields).filter(|fields| !fields.is_empty());
        fields.is_some_and(|fields| fields.contains(&self.field_name(scope, field)))
    }

    /// Whether the groups of the file that declares `message` are known.
    pub(super) fn knows_groups(&self, message: Id) -> bool {
        self.groups.get().is_some_and(|groups| groups.files.contains(&self.files[self[message].file].0))
    }

    fn field_name(&self, scope: Id, field: &Field) -> String {
        format!("{}.{}", self.full_name(scope), field.name).trim_start_matches('.').to_owned()
    }

    /// The fields that are named like a group's, with their messages. The text of a descriptor qualifies their types.
    fn named_like_groups(&self) -> impl Iterator<Item = (Id, &Field)> {
        let messages =
            self.messages().filter(|(id, _)| self.files[self[*id].file].1.syntax != Some(Syntax::Proto3));
        let fields = messages.flat_map(|(id, message)| message.all_fields().map(move |field| (id, field)));
        fields.filter(|(id, field)| {
            let short = field.type_name.rsplit('.').next().unwrap_or_default();
            field.group.is_none()
                && short.to_ascii_lowercase() == field.name
                && self
                    .find_type(*id, &field.type_name)
                    .is_some_and(|it| self.parent(it) == *id && self[it].message.is_some())
        })
    }
}

impl Document {
    /// What the registry stores beside the text; `None` if the text leaves no doubt, or the groups are unknown.
    pub fn groups(&self, is_normalized: bool) -> Option<Vec<String>> {
        let is_own = |(id, _): &(Id, &Field)| self.symbols[*id].file + 1 == self.symbols.files.len();
        let own: Vec<_> = self.symbols.named_like_groups().filter(is_own).collect();
        match &self.descriptor_groups {
            Some(groups) => (!groups.is_empty() || !own.is_empty()).then(|| groups.clone()),
            None => {
                let is_source = own.iter().all(|(_, field)| !field.type_name.starts_with('.'));
                (is_normalized && is_source && !own.is_empty()).then(Vec::new)
            }
        }
    }

    /// Takes the stored groups by the name of their file, which is empty for this one. Must precede the first record.
    pub fn declare_groups(&self, mut by_file: HashMap<String, Vec<String>>) {
        by_file.extend(self.descriptor_groups.clone().map(|own| (String::new(), own)));
        self.symbols.declare_groups(by_file);
    }

    /// The fields that may have been groups in a descriptor, and are encoded as messages.
    pub fn doubtful_groups(&self) -> Vec<String> {
        let symbols = &self.symbols;
        let doubtful = symbols
            .named_like_groups()
            .filter(|(id, field)| field.type_name.starts_with('.') && !symbols.knows_groups(*id));
        doubtful.map(|(id, field)| symbols.field_name(id, field)).collect()
    }
}
