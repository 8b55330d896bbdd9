//! Protobuf schemas: compiling ([`compile`]), canonical text ([`print`]), [`compatibility`], and conversion of records
//! to and from JSON ([`record`]).

mod built_in;
pub mod compatibility;
mod compile;
mod limits;
mod print;
pub mod record;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage as _};
use prost_types::FileDescriptorProto;

use crate::Invalid;

/// A file, with all that it imports.
#[derive(Debug, Clone)]
pub struct Document {
    /// As written: type names and options are not resolved.
    written: FileDescriptorProto,
    file: FileDescriptor,
}

impl Document {
    /// `text` is a file's source, or its descriptor in base64, which some clients send. `references` are keyed by
    /// import name.
    pub fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, Invalid> {
        compile::compile(text, references)
    }

    /// The text that is stored.
    #[must_use]
    pub fn canonical(&self) -> String {
        print::text(&self.written, false)
    }

    /// The canonical text with sorted fields, options and imports.
    #[must_use]
    pub fn normalized(&self) -> String {
        print::text(&print::with_custom_options(&self.file), true)
    }

    /// The file's descriptor in base64.
    #[must_use]
    pub fn serialized(&self) -> String {
        let Some(mut descriptor) = whole_descriptor(&self.file) else {
            return STANDARD.encode(self.file.encode_to_vec());
        };
        descriptor.clear_field_by_name("source_code_info");
        STANDARD.encode(descriptor.encode_to_vec())
    }

    /// The fields of the file's outermost messages.
    pub(crate) fn field_names(&self) -> Vec<String> {
        let fields = self.written.message_type.iter().flat_map(|message| &message.field);
        fields.map(|field| field.name().to_owned()).collect()
    }

    fn pool(&self) -> &DescriptorPool {
        self.file.parent_pool()
    }
}

/// The file's descriptor including custom options, which `FileDescriptorProto` cannot hold.
fn whole_descriptor(file: &FileDescriptor) -> Option<DynamicMessage> {
    let plain = file.file_descriptor_proto().descriptor();
    let extended = file.parent_pool().get_message_by_name(plain.full_name());
    DynamicMessage::decode(extended.unwrap_or(plain), file.encode_to_vec().as_slice()).ok()
}
