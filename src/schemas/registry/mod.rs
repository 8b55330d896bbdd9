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

pub use error::ApiError;
pub use index::SubjectIndex;
pub use names::Subject;
pub use records::{Key, Record};
pub use requests::{Decision, Method, Request};
pub use settings::Level;
pub use state::State;
pub use stored::{Reference, Stored};
