//! The registry of schemas, without its sockets and its log: [`State`] is what the records of `_schemas` come to, and
//! [`State::answer`] decides about a request of the HTTP API: what to say, and which records to write before.
//!
//! The API, the error codes and the records are those of Confluent's registry, so that its clients work, and a topic of either
//! can be served by the other.

mod apicurio;
mod compatibility;
mod contracts;
mod index;
mod names;
mod read;
mod records;
mod refusal;
mod register;
mod remove;
mod requests;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use index::SubjectIndex;
pub use names::Subject;
pub use records::{Key, Record};
pub use refusal::Refusal;
pub use requests::{Decision, Method, Request};
pub use settings::Level;
pub use state::{Reference, State, Stored};
