//! Compiles a Protobuf file to its descriptor.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use miette::Diagnostic as _;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::{Document, built_in, limits, print};
use crate::Invalid;

/// Errors get a line and column only while their number times the source size is below this, because protox scans the
/// whole source for each.
const LOCATING_WORK_MAX: usize = 100_000_000;
/// The number of `FileDescriptorProto.source_code_info`.
const SOURCE_CODE_INFO: u32 = 9;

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
    let bare = files.iter().map(|(name, file)| (name.clone(), without_source(file))).collect();
    let pool = resolve(bare, &own_name).or_else(|error| {
        let errors = 1 + error.related().map_or(0, Iterator::count);
        let source = error.file().and_then(|name| files.get(name)?.source());
        let is_cheap = source.map_or(0, str::len).saturating_mul(errors) <= LOCATING_WORK_MAX;
        if is_cheap { resolve(files, &own_name) } else { Err(error) }
    });
    let file = pool.map_err(|error| Invalid::new("", said(&error)))?.get_file_by_name(&own_name);
    let file = file.ok_or_else(|| Invalid::new("", "the file has no descriptor"))?;
    Ok(Document { written: written.unwrap_or_else(|| print::with_custom_options(&file)), file })
}

fn resolve(files: HashMap<String, File>, name: &str) -> Result<DescriptorPool, protox::Error> {
    let mut compiler = Compiler::with_file_resolver(Imports { files, google: GoogleFileResolver::new() });
    Ok(compiler.open_file(name)?.descriptor_pool())
}

fn without_source(file: &File) -> File {
    if file.source().is_none() {
        return file.clone();
    }
    File::from_file_descriptor_proto(FileDescriptorProto {
        source_code_info: None,
        ..file.file_descriptor_proto().clone()
    })
}

/// Removes `source_code_info` from an encoded descriptor, whose source is not available.
fn without_locations(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut kept = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let field = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        if number != SOURCE_CODE_INFO {
            kept.extend(&field[..field.len() - rest.len()]);
        }
    }
    Some(kept)
}

/// Parses one file as `name`, whatever name it declares.
fn file(name: &str, text: &str) -> Result<File, Invalid> {
    let file = unchecked_file(name, text)
        .and_then(|file| limits::check_file(file.file_descriptor_proto()).map(|()| file));
    file.map_err(|what| Invalid::new("", what))
}

fn unchecked_file(name: &str, text: &str) -> Result<File, String> {
    if let Some(mut bytes) = STANDARD.decode(text.trim()).ok().and_then(|bytes| without_locations(&bytes)) {
        // The later of two names wins. Decoding and encoding again would lose custom options.
        bytes.extend(
            FileDescriptorProto { name: Some(name.to_owned()), ..Default::default() }.encode_to_vec(),
        );
        if let Ok(file) = File::decode_file_descriptor_proto(bytes.as_slice())
            && file.name() == name
        {
            return Ok(file);
        }
    }
    limits::check_source(text)?;
    File::from_source(name, text).map_err(|error| said(&error))
}

/// The error with its file, line and column, which protox prints only in its `Debug` form.
fn said(error: &protox::Error) -> String {
    format!("{error:?}")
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
