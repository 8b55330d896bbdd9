//! Assigns the fields of an encoded message to the members of its type.

use std::collections::HashSet;

use prost::encoding::WireType;

use super::ValueError;
use super::wire::{Raw, read_field, wire_type};
use crate::protobuf::layout::{Layout, Member};
use crate::protobuf::tree::{Type, keyword};

/// The fields in the bytes of a message.
#[derive(Default)]
pub(super) struct Found<'a> {
    /// Each with the index of its member, sorted by it.
    pub(super) known: Vec<(usize, Raw<'a>)>,
    pub(super) unknown: Vec<u8>,
    /// The members with a string that is not UTF-8. All their occurrences are in `unknown`, to keep their order.
    pub(super) hidden: HashSet<usize>,
}

impl<'a> Found<'a> {
    /// With `is_lenient`, a field that does not fit its declaration counts as unknown.
    pub(super) fn read(layout: &Layout, parts: &[&'a [u8]], is_lenient: bool) -> Result<Self, ValueError> {
        let mut found = Self::default();
        if is_lenient {
            found.hidden = with_invalid_text(layout, parts)?;
        }
        // For each oneof, the member that was set last, and since which field.
        let mut chosen = vec![(usize::MAX, 0); layout.oneofs.len()];
        for mut rest in parts.iter().copied() {
            while !rest.is_empty() {
                let before = rest;
                let (number, raw) = read_field(&mut rest)?;
                let is_known = |at: &&usize| {
                    let member = &layout.members[**at];
                    !member.is_undefined()
                        && (!is_lenient || (!found.hidden.contains(*at) && fits(member, &raw)))
                };
                let Some(&at) = layout.by_number.get(&number).filter(is_known) else {
                    found.unknown.extend(&before[..before.len() - rest.len()]);
                    continue;
                };
                if let Some(oneof) = layout.members[at].oneof.filter(|oneof| chosen[*oneof].0 != at) {
                    chosen[oneof] = (at, found.known.len());
                }
                found.known.push((at, raw));
            }
        }
        let mut position = 0;
        found.known.retain(|(at, _)| {
            position += 1;
            layout.members[*at].oneof.is_none_or(|oneof| position > chosen[oneof].1)
        });
        found.known.sort_by_key(|(at, _)| *at);
        Ok(found)
    }
}

/// A message may also have the encoding of a group: the text of a descriptor does not tell them apart.
pub(super) fn check_wire_type(kind: Type, raw: &Raw<'_>) -> Result<(), ValueError> {
    let is_message = matches!(kind, Type::Message | Type::Group)
        && matches!(raw.wire_type, WireType::LengthDelimited | WireType::StartGroup);
    if is_message || raw.wire_type == wire_type(kind) {
        return Ok(());
    }
    Err(format!("the wire type is {}, which no {} has", raw.wire_type as u8, keyword(kind.as_str_name()))
        .into())
}

fn is_invalid_text(kind: Type, raw: &Raw<'_>) -> bool {
    kind == Type::String
        && raw.wire_type == WireType::LengthDelimited
        && std::str::from_utf8(raw.bytes).is_err()
}

fn with_invalid_text(layout: &Layout, parts: &[&[u8]]) -> Result<HashSet<usize>, ValueError> {
    let mut members = HashSet::new();
    for mut rest in parts.iter().copied() {
        while !rest.is_empty() {
            let (number, raw) = read_field(&mut rest)?;
            let is_invalid = |at: &&usize| {
                layout.members[**at].key.is_none() && is_invalid_text(layout.members[**at].kind, &raw)
            };
            members.extend(layout.by_number.get(&number).filter(is_invalid));
        }
    }
    Ok(members)
}

/// Whether the wire type is the member's, and an entry of a map has only a key and a value that JSON can show.
fn fits(member: &Member, raw: &Raw<'_>) -> bool {
    let Some(key) = member.key else {
        let is_packed = member.is_packable() && raw.wire_type == WireType::LengthDelimited;
        return is_packed || check_wire_type(member.kind, raw).is_ok();
    };
    let mut rest = raw.bytes;
    while !rest.is_empty() {
        let (kind, part) = match read_field(&mut rest) {
            Ok((1, part)) => (key, part),
            Ok((2, part)) => (member.kind, part),
            Ok(_) => return false,
            // No parser reads it, so decoding reports it.
            Err(_) => return true,
        };
        if check_wire_type(kind, &part).is_err() || is_invalid_text(kind, &part) {
            return false;
        }
    }
    check_wire_type(Type::Message, raw).is_ok()
}
