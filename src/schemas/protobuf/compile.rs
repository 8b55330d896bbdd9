//! From the source of a file to its descriptor.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::{Document, built_in, print};
use crate::Invalid;

/// Messages may stand so deep in each other; protoc takes 32.
const DEPTH_MAX: usize = 64;

/// Where imports are looked for.
struct Imports {
    files: HashMap<String, File>,
    google: GoogleFileResolver,
}

impl FileResolver for Imports {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if let Some(file) = self.files.get(name) {
            return Ok(file.clone());
        }
        match built_in::source(name) {
            Some(source) => File::from_source(name, &source),
            None => self.google.open_file(name),
        }
    }
}

pub(super) fn compile(text: &str, references: &[(&str, &str)]) -> Result<Document, Invalid> {
    let mut own_name = "schema.proto".to_owned();
    while references.iter().any(|(name, _)| *name == own_name) {
        own_name.insert(0, '_');
    }
    let mut files = HashMap::new();
    for (name, text) in references {
        files.insert((*name).to_owned(), file(name, text)?);
    }
    let own = file(&own_name, text)?;
    let written = own.source().map(|_| own.file_descriptor_proto().clone());
    files.insert(own_name.clone(), own);
    let mut compiler = Compiler::with_file_resolver(Imports { files, google: GoogleFileResolver::new() });
    compiler.open_file(&own_name).map_err(|error| Invalid::new("", said(&error)))?;
    let file = compiler.descriptor_pool().get_file_by_name(&own_name);
    let file = file.ok_or_else(|| Invalid::new("", "the file has no descriptor"))?;
    Ok(Document { written: written.unwrap_or_else(|| print::with_custom_options(&file)), file })
}

/// Reads one file, whatever its own name is.
fn file(name: &str, text: &str) -> Result<File, Invalid> {
    let wrong = |what: String| Invalid::new("", what);
    if let Ok(mut bytes) = STANDARD.decode(text.trim()) {
        // Of two names the later one counts. Custom options would not outlast decoding and encoding.
        bytes.extend(
            FileDescriptorProto { name: Some(name.to_owned()), ..Default::default() }.encode_to_vec(),
        );
        if let Ok(file) = File::decode_file_descriptor_proto(bytes.as_slice())
            && file.name() == name
        {
            return Ok(file);
        }
    }
    if depth(text) > DEPTH_MAX {
        return Err(wrong(format!("more than {DEPTH_MAX} messages stand in each other")));
    }
    File::from_source(name, text).map_err(|error| wrong(said(&error)))
}

/// The error behind its file, line and column, which protox prints in this form alone.
fn said(error: &protox::Error) -> String {
    format!("{error:?}")
}

/// How many braces are open at the most; those in strings and comments do not count.
fn depth(text: &str) -> usize {
    let (mut open, mut most) = (0_usize, 0);
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        match first {
            b'{' => {
                open += 1;
                most = most.max(open);
            }
            b'}' => open = open.saturating_sub(1),
            quote @ (b'"' | b'\'') => {
                while let Some((byte, after)) = rest.split_first() {
                    rest = if *byte == b'\\' { after.get(1..).unwrap_or_default() } else { after };
                    if byte == quote || *byte == b'\n' {
                        break;
                    }
                }
            }
            b'/' if rest.first() == Some(&b'/') => {
                let end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                rest = &rest[end..];
            }
            b'/' if rest.first() == Some(&b'*') => {
                let end = rest.windows(2).position(|two| two == b"*/").map_or(rest.len(), |at| at + 2);
                rest = &rest[end..];
            }
            _ => {}
        }
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_source_or_as_descriptor() {
        let source = "syntax = \"proto3\";\npackage a;\n\nmessage M {\n  int32 x = 1;\n}\n";
        let document = compile(source, &[]).unwrap();
        assert_eq!(document.canonical(), source);
        let again = compile(&document.serialized(), &[]).unwrap();
        assert_eq!(again.canonical(), source);
    }

    #[test]
    fn imports_are_found_among_the_references() {
        let other = "syntax = \"proto3\"; package b; message Other { int32 x = 1; }";
        let source = "syntax = \"proto3\"; import \"b/other.proto\"; import \"google/protobuf/timestamp.proto\"; \
            import \"confluent/meta.proto\"; message M { b.Other other = 1 [(confluent.field_meta).doc = \"d\"]; \
            google.protobuf.Timestamp at = 2; }";
        assert!(compile(source, &[("b/other.proto", other)]).is_ok());
        let said = compile(source, &[]).unwrap_err().to_string();
        assert!(said.contains("b/other.proto"), "{said}");
    }

    #[test]
    fn an_error_has_its_line_and_column() {
        for (field, place) in [("strin x = 1;", "schema.proto:3:1: "), ("int32 x 1;", "schema.proto:3:9: ")] {
            let said = compile(&format!("syntax = \"proto3\";\nmessage M {{\n{field}\n}}"), &[])
                .unwrap_err()
                .to_string();
            assert!(said.starts_with(place), "{said}");
        }
    }

    #[test]
    fn what_is_no_source_is_refused_in_time() {
        for source in [
            "message",
            "syntax = \"proto3\"; message M { strin x = 1; }",
            "{}",
            "",
            "message M {".repeat(100_000).as_str(),
        ] {
            let refused = compile(source, &[]);
            assert!(refused.is_err() || source.is_empty(), "{source:.40}");
        }
    }
}
