//! The logic of the schema registry, without I/O. [`State`] is built from the records of `_schemas`, and
//! [`State::response`] decides an HTTP request: the response, and the records to write first.
//!
//! The API, the error codes and the records are those of Confluent's registry, so its clients work, and either can
//! serve the other's topic.

mod apicurio;
mod compatibility;
mod error;
mod index;
mod lookup;
mod metadata;
mod modes;
mod names;
mod read;
mod records;
mod references;
mod register;
mod remove;
mod requests;
mod rules;
mod settings;
mod state;
mod stored;
mod submission;
mod tags;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use error::ApiError;
pub use index::SubjectIndex;
use modes::Mode;
pub use names::Subject;
pub use records::{Key, Record};
pub use requests::{Decision, Method, Request};
pub use settings::Level;
use settings::Settings;
use state::{Ids, Version};
pub use stored::{Reference, Stored};

/// The registry's state as of one offset of `_schemas`.
#[derive(Debug, Clone, Default)]
pub struct State {
    subjects: BTreeMap<String, BTreeMap<i32, Version>>,
    /// By context, as [`Subject::context`] has it.
    ids: BTreeMap<String, Ids>,
    /// `None` is the global configuration.
    settings: BTreeMap<Option<String>, Settings>,
    modes: BTreeMap<Option<String>, Mode>,
    /// Contexts besides the default one, as `.NAME`.
    contexts: BTreeSet<String>,
}
