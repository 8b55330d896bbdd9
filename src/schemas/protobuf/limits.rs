//! Limits that are checked before the Protobuf libraries see a file. They follow nested options without a limit, and
//! some of their work is quadratic.

use std::collections::HashSet;

use prost_types::field_descriptor_proto::Type;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// The maximum nesting of brackets in a file, and in an option, where each part of its name counts too. protoc accepts
/// 32 nested messages.
const DEPTH_MAX: usize = 64;
/// For the fully qualified name of a package, message or enum.
const NAME_BYTES_MAX: usize = 1_024;
/// Fields, nested types, options and reserved ranges of one message, and the like of an enum.
const MEMBERS_MAX: usize = 10_000;

/// The uninterpreted options of a part of a descriptor.
macro_rules! options {
    ($part:expr) => {
        $part.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option)
    };
}

/// Checks a file's source, before it is parsed.
pub(super) fn check_source(text: &str) -> Result<(), String> {
    match depth(text) {
        0..=DEPTH_MAX => Ok(()),
        _ => Err(format!("messages or options are nested deeper than the limit of {DEPTH_MAX} levels")),
    }
}

/// Checks a file before its names and options are resolved.
pub(super) fn check_file(file: &FileDescriptorProto) -> Result<(), String> {
    // prost-reflect panics on any other syntax, which only a descriptor can have.
    if let Some(syntax) = file.syntax.as_deref().filter(|syntax| !["proto2", "proto3"].contains(syntax)) {
        return Err(format!("the syntax is {syntax:?}; klamm reads proto2 and proto3"));
    }
    check_options(options!(file))?;
    let scope = check_name(0, file.package())?;
    check_members(&file.message_type, &file.enum_type, &file.extension, scope)?;
    for service in &file.service {
        check_name(scope, service.name())?;
        check_options(options!(service))?;
        service.method.iter().try_for_each(|method| check_options(options!(method)))?;
    }
    Ok(())
}

fn check_members(
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    extensions: &[FieldDescriptorProto],
    scope: usize,
) -> Result<(), String> {
    messages.iter().try_for_each(|message| check_message(message, scope))?;
    extensions.iter().try_for_each(|extension| check_options(options!(extension)))?;
    for one in enums {
        check_name(scope, one.name())?;
        check_count(one.name(), one.reserved_range.len() + one.reserved_name.len())?;
        check_options(options!(one))?;
        one.value.iter().try_for_each(|value| check_options(options!(value)))?;
    }
    Ok(())
}

fn check_message(message: &DescriptorProto, scope: usize) -> Result<(), String> {
    let scope = check_name(scope, message.name())?;
    let ranges = message.reserved_range.len() + message.extension_range.len();
    for count in [message.field.len(), message.nested_type.len(), message.oneof_decl.len(), ranges] {
        check_count(message.name(), count)?;
    }
    check_options(options!(message))?;
    message.oneof_decl.iter().try_for_each(|oneof| check_options(options!(oneof)))?;
    message.extension_range.iter().try_for_each(|range| check_options(options!(range)))?;
    let mut groups = HashSet::new();
    for field in &message.field {
        check_options(options!(field))?;
        // Only a descriptor can express this; a group is printed in place of its field.
        if field.r#type == Some(Type::Group.into()) && !groups.insert(field.type_name().rsplit('.').next()) {
            return Err(format!("two fields of {} are the same group", message.name()));
        }
    }
    check_members(&message.nested_type, &message.enum_type, &message.extension, scope)
}

/// Returns the length of the full name, including a trailing dot.
fn check_name(scope: usize, name: &str) -> Result<usize, String> {
    if scope + name.len() > NAME_BYTES_MAX {
        let name = crate::beginning(name, 60);
        return Err(format!("the full name of {name} is longer than the limit of {NAME_BYTES_MAX} bytes"));
    }
    Ok(scope + name.len() + 1)
}

fn check_count(name: &str, count: usize) -> Result<(), String> {
    match count {
        0..=MEMBERS_MAX => Ok(()),
        _ => Err(format!(
            "{name} has more fields, nested types or reserved ranges than the limit of {MEMBERS_MAX}"
        )),
    }
}

fn check_options(options: &[UninterpretedOption]) -> Result<(), String> {
    match options.iter().map(|option| option.name.len() + depth(option.aggregate_value())).max() {
        None | Some(0..=DEPTH_MAX) => Ok(()),
        _ => Err(format!("an option is nested deeper than the limit of {DEPTH_MAX} levels")),
    }
}

/// The deepest nesting of brackets of any kind, outside strings and comments.
fn depth(text: &str) -> usize {
    let (mut open, mut most) = (0_usize, 0);
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        match (first, rest.first()) {
            (b'{' | b'<' | b'[' | b'(', _) => {
                open += 1;
                most = most.max(open);
            }
            (b'}' | b'>' | b']' | b')', _) => open = open.saturating_sub(1),
            (quote @ (b'"' | b'\''), _) => {
                while let Some((byte, after)) = rest.split_first() {
                    rest = if *byte == b'\\' { after.get(1..).unwrap_or_default() } else { after };
                    if byte == quote || *byte == b'\n' {
                        break;
                    }
                }
            }
            (b'#', _) | (b'/', Some(b'/')) => {
                rest = &rest[rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len())..];
            }
            (b'/', Some(b'*')) => {
                rest = &rest
                    [rest[1..].windows(2).position(|two| two == b"*/").map_or(rest.len(), |at| at + 3)..];
            }
            _ => {}
        }
    }
    most
}
