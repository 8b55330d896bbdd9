//! Converts between a file and its `FileDescriptorProto`, which some clients send and request in base64.

mod read;
mod write;

pub(super) use read::read;
pub(super) use write::{entry_name, has_features, write};
