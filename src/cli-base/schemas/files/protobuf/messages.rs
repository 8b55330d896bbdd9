//! The Protobuf message that decodes a record: the user's choice, or the one that the record's prefix names.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use klamm_schemas::prefix::{Claim, Position};
use klamm_schemas::protobuf::Document;
use klamm_schemas::protobuf::files::{ProtoFile, is_built_in_message};
use klamm_schemas::protobuf::record::Message;
use klamm_types::abbreviated_list;
use parking_lot::Mutex;

use super::Gathered;
use crate::exit::usage;
use crate::schemas::files::choice::Choices;
use crate::schemas::on_deep_stack;

pub(in crate::schemas) struct MessageType {
    pub(in crate::schemas) document: Document,
    pub(in crate::schemas) indexes: Vec<usize>,
    /// As in [`Position::Rank`]. A built-in message has none.
    pub(in crate::schemas) rank: Option<usize>,
    pub(in crate::schemas) name: Arc<str>,
}

/// Files with several messages, none of which the user has chosen.
pub(in crate::schemas) struct Messages {
    gathered: Arc<Gathered>,
    choices: Arc<Choices>,
    /// The file in which positions count. Among several, a position could be in any.
    only_file: Option<usize>,
    /// Asks the user to choose.
    refusal: String,
    /// A folder can have thousands of messages, so each is linked when a record first names it.
    linked: Mutex<HashMap<Claim, Arc<MessageType>>>,
}

/// Apicurio's serializers write a name with or without its package.
fn is_name_of(name: &str, full_name: &str) -> bool {
    let before = full_name.strip_suffix(name.trim_start_matches('.'));
    before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
}

impl MessageType {
    pub(in crate::schemas) fn copy(&self) -> Self {
        Self {
            document: self.document.clone(),
            indexes: self.indexes.clone(),
            rank: self.rank,
            name: Arc::from(&*self.name),
        }
    }

    pub(in crate::schemas) fn message(&self) -> anyhow::Result<Message<'_>> {
        self.document.message(&self.indexes).context("the Protobuf schema has no message")
    }

    /// Fails if a prefix names another message.
    pub(in crate::schemas) fn check_name(&self, claim: &Claim) -> anyhow::Result<()> {
        match claim {
            Claim::Name(name) if !is_name_of(name, &self.name) => {
                bail!("its prefix names the type {name}, and not {}", self.name)
            }
            _ => Ok(()),
        }
    }
}

impl Messages {
    pub(super) fn new(gathered: Gathered, choices: Choices, refusal: String) -> Self {
        let has_messages =
            |file: &ProtoFile| file.top_level_messages().any(|name| !is_built_in_message(&name));
        let candidates = Vec::from_iter((0..gathered.named).filter(|at| has_messages(&gathered.files[*at])));
        let only_file = match candidates[..] {
            [only] if gathered.is_complete => Some(only),
            _ => None,
        };
        Self {
            gathered: Arc::new(gathered),
            choices: Arc::new(choices),
            only_file,
            refusal,
            linked: Mutex::default(),
        }
    }

    pub(in crate::schemas) fn copy(&self) -> Self {
        let linked = self.linked.lock();
        Self {
            gathered: Arc::clone(&self.gathered),
            choices: Arc::clone(&self.choices),
            only_file: self.only_file,
            refusal: self.refusal.clone(),
            linked: Mutex::new(
                linked.iter().map(|(claim, chosen)| (claim.clone(), Arc::new(chosen.copy()))).collect(),
            ),
        }
    }

    /// The usage error for work that needs one message.
    pub(in crate::schemas) fn refusal(&self) -> anyhow::Error {
        usage(&self.refusal)
    }

    pub(in crate::schemas) fn has_indexes(&self, indexes: &[usize]) -> bool {
        self.only_file.is_some_and(|at| self.gathered.files[at].message_at(indexes).is_some())
    }

    /// Fails with a usage error if `claim` cannot choose among these files.
    pub(in crate::schemas) fn chosen_by(&self, claim: &Claim) -> anyhow::Result<Arc<MessageType>> {
        let mut linked = self.linked.lock();
        if let Some(known) = linked.get(claim) {
            return Ok(Arc::clone(known));
        }
        let name = match claim {
            Claim::Name(name) => self.named(name)?,
            Claim::Position(position) => self.at(position)?,
            _ => return Err(usage(format!("no prefix names its message, and {}", self.refusal))),
        };
        let chosen = Arc::new(on_deep_stack(|| self.gathered.link(&name))??);
        linked.insert(claim.clone(), Arc::clone(&chosen));
        Ok(chosen)
    }

    /// The outermost messages of what the user has named come before nested and imported ones.
    fn named(&self, name: &str) -> anyhow::Result<String> {
        for names in [&self.choices.top_level, &self.choices.all] {
            let matching = Vec::from_iter(names.iter().filter(|full_name| is_name_of(name, full_name)));
            match matching[..] {
                [] => {}
                [only] => return Ok(only.clone()),
                _ => bail!(
                    "its prefix names the type {name}, which may be {}",
                    abbreviated_list(matching.iter())
                ),
            }
        }
        bail!("its prefix names the type {name}, which no file defines")
    }

    fn at(&self, position: &Position) -> anyhow::Result<String> {
        let Some(at) = self.only_file else {
            let refusal = &self.refusal;
            return Err(usage(format!(
                "its prefix has {position} and names no file, so give one .proto file; {refusal}"
            )));
        };
        let file = &self.gathered.files[at];
        let name = match position {
            Position::Indexes(indexes) => file.message_at(indexes),
            Position::Rank(rank) => file.ranked_messages().into_iter().nth(*rank),
        };
        // The entry of a map is no record.
        let name = name.filter(|name| self.choices.all.contains(name));
        name.with_context(|| format!("its prefix has {position}, where {} has no message", file.name()))
    }
}
