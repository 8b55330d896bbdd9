//! Which message of a file a record has.
//!
//! A record names it by indexes: one among the file's messages, then one within that message, and so on. They count
//! the messages that are written in the stored text, as Confluent's Java serializer does.

use std::sync::Arc;

use super::Document;
use super::record::Message;
use super::symbols::Id;
use super::tree::{self, File};

impl Document {
    /// The file with the messages of records, and its package. One that only imports another publicly stands for it.
    pub(super) fn record_file(&self) -> (&File, Id) {
        let File { imports, public_imports, declared, services, .. } = &*self.file;
        let is_bare = imports.is_empty()
            && services.is_empty()
            && declared.messages.is_empty()
            && declared.enums.is_empty()
            && declared.extends.is_empty();
        let imported =
            self.symbols.files.iter().find(|(name, ..)| is_bare && *public_imports == [name.as_str()]);
        imported.map_or((&self.file, self.package), |(_, file, package)| (file, *package))
    }

    pub fn message(&self, indexes: &[usize]) -> Option<Message<'_>> {
        self.descend(indexes, |parent, index| parent.declared.messages.get(index))
    }

    /// The message at indexes that also count groups and the entries of maps, as earlier versions of klamm did.
    pub fn message_counting_map_entries(&self, indexes: &[usize]) -> Option<Message<'_>> {
        self.descend(indexes, |parent, index| parent.children().find(|child| child.compiled_index == index))
    }

    fn descend(
        &self,
        indexes: &[usize],
        child: impl Fn(&tree::Message, usize) -> Option<&Arc<tree::Message>>,
    ) -> Option<Message<'_>> {
        let (file, package) = self.record_file();
        let (first, rest) = indexes.split_first()?;
        let mut message = file.declared.messages.get(*first)?;
        let mut id = self.symbols.within(package, &message.name)?;
        for index in rest {
            message = child(message, *index)?;
            id = self.symbols.within(id, &message.name)?;
        }
        Some(Message { symbols: &self.symbols, id })
    }

    /// Splits the `data` after a schema id into the message's indexes and its bytes. Confluent's serializers write
    /// indexes; Apicurio's write a length-delimited message whose first field is the name.
    pub fn split_message<'a>(&self, data: &'a [u8]) -> Option<(Vec<usize>, &'a [u8])> {
        self.split_name(data).or_else(|| crate::prefix::split_indexes(data))
    }

    fn split_name<'a>(&self, data: &'a [u8]) -> Option<(Vec<usize>, &'a [u8])> {
        let (name, data) = crate::prefix::split_type_name(data)?;
        Some((self.named_message(&name)?, data))
    }

    /// The indexes of a message. `name` is tried as a full name, then as one without the package, and then as the end
    /// of one, among the outer messages first.
    pub fn named_message(&self, name: &str) -> Option<Vec<usize>> {
        let (file, _) = self.record_file();
        let unqualified = name.strip_prefix('.').unwrap_or(name).strip_prefix(&file.package);
        let local = unqualified
            .and_then(|rest| if file.package.is_empty() { Some(rest) } else { rest.strip_prefix('.') });
        if let Some(indexes) = local.and_then(|local| path(&file.declared.messages, local)) {
            return Some(indexes);
        }
        let mut scopes = std::collections::VecDeque::from([(Vec::new(), &file.declared.messages)]);
        while let Some((around, messages)) = scopes.pop_front() {
            if let Some(indexes) = path(messages, name) {
                return Some([around, indexes].concat());
            }
            let inner =
                messages.iter().enumerate().filter(|(_, message)| !message.declared.messages.is_empty());
            scopes.extend(
                inner.map(|(at, message)| ([&around[..], &[at]].concat(), &message.declared.messages)),
            );
        }
        None
    }
}

/// The indexes of the dotted `name` among `messages`.
pub(super) fn path(mut messages: &[Arc<tree::Message>], name: &str) -> Option<Vec<usize>> {
    let index = |part| {
        let at = messages.iter().position(|message| message.name == part)?;
        messages = &messages[at].declared.messages;
        Some(at)
    };
    name.split('.').map(index).collect()
}
