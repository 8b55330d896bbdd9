//! Why a record cannot be decoded, and whether later records would fail too.

#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Undecodable {
    pub(super) why: String,
    pub cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The record does not fit the user's file.
    File,
    /// It does not fit the schema that it names, or there is no such schema.
    Record,
    /// Later records would fail too.
    Registry,
    /// A query does not fit the schema that the record names, and so it would not fit later records either.
    Query,
    /// The user has to choose a message, or to mend the file of the one that the record names.
    Usage,
}

impl Undecodable {
    /// The error of a [copy](crate::changes), which nobody is shown.
    pub(super) fn refused() -> Self {
        Self { why: String::new(), cause: Cause::Record }
    }
}
