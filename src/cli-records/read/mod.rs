//! The path from a cluster or log directory to standard output, which `consume`, `tail` and `get` share.

pub(crate) mod backward;
pub(crate) mod decoding;
pub(crate) mod filter;
pub(crate) mod flags;
pub(crate) mod held;
pub(crate) mod interrupt;
pub(crate) mod merge;
pub(crate) mod notices;
pub(crate) mod pipeline;
pub(crate) mod range;
pub(crate) mod reader;
pub(crate) mod single;
pub(crate) mod sink;
pub(crate) mod source;
pub(crate) mod view;
