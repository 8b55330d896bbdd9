//! Assigns the fields of an encoded message to the members of its type.

use prost::encoding::WireType;
use smallvec::SmallVec;

use super::ValueError;
use super::wire::{Raw, read_field, wire_type};
use crate::protobuf::layout::{Layout, Member};
use crate::protobuf::tree::{Type, keyword};

/// One occurrence of a field, with the index of its member.
pub(super) type Occurrence<'a> = (usize, Raw<'a>);

/// The fields in the bytes of a message.
#[derive(Default)]
pub(super) struct Found<'a> {
    /// Sorted by member.
    pub(super) known: SmallVec<[Occurrence<'a>; 24]>,
    pub(super) unknown: Vec<u8>,
    /// Whether one of `unknown` is declared, but with another type.
    pub(super) has_other_type: bool,
    /// The members with a string that is not UTF-8, sorted. All their occurrences are in `unknown`, to keep their order.
    hidden: Vec<usize>,
}

impl<'a> Found<'a> {
    /// Fills an empty one, which is too large to be returned. With `is_lenient`, a field that does not fit its declaration counts as
    /// unknown.
    pub(super) fn read(
        &mut self,
        layout: &Layout,
        parts: &[&'a [u8]],
        is_lenient: bool,
    ) -> Result<(), ValueError> {
        if is_lenient {
            self.hidden = with_invalid_text(layout, parts)?;
        }
        let mut is_sorted = true;
        let mut in_oneofs = 0;
        let mut last = 0;
        for mut rest in parts.iter().copied() {
            while !rest.is_empty() {
                let before = rest;
                let (number, raw) = read_field(&mut rest)?;
                let is_known = |at: &usize| {
                    let member = &layout.members[*at];
                    !member.is_undefined() && (!is_lenient || (!self.is_hidden(*at) && fits(member, &raw)))
                };
                let Some(at) = layout.position(number).filter(is_known) else {
                    self.has_other_type |= is_declared_otherwise(layout, number, &raw);
                    self.unknown.extend_from_slice(&before[..before.len() - rest.len()]);
                    continue;
                };
                in_oneofs += usize::from(layout.members[at].oneof.is_some());
                is_sorted &= last <= at;
                last = at;
                self.known.push((at, raw));
            }
        }
        if in_oneofs > 1 {
            self.remove_replaced(layout);
        }
        if !is_sorted {
            self.known.sort_by_key(|(at, _)| *at);
        }
        Ok(())
    }

    /// Setting a member of a oneof clears the others.
    #[inline(never)]
    fn remove_replaced(&mut self, layout: &Layout) {
        // For each oneof, the member that was set last, and since which field.
        let mut chosen = SmallVec::<[_; 8]>::from_elem((usize::MAX, 0), layout.oneofs.len());
        for (position, (at, _)) in self.known.iter().enumerate() {
            if let Some(oneof) = layout.members[*at].oneof.filter(|oneof| chosen[*oneof].0 != *at) {
                chosen[oneof] = (*at, position);
            }
        }
        let mut position = 0;
        self.known.retain(|(at, _)| {
            position += 1;
            layout.members[*at].oneof.is_none_or(|oneof| position > chosen[oneof].1)
        });
    }

    #[inline]
    pub(super) fn is_hidden(&self, at: usize) -> bool {
        self.hidden.binary_search(&at).is_ok()
    }

    /// The number of [`Self::printed`].
    pub(super) fn printed_count(&self, layout: &Layout) -> usize {
        let has_default = |at: usize| layout.members[at].has_default();
        let hidden = self.hidden.iter().filter(|at| has_default(**at)).count();
        let others = self.known.chunk_by(|one, next| one.0 == next.0).filter(|own| !has_default(own[0].0));
        layout.with_default.len() - hidden + others.count()
    }

    /// The members that occur or have a default, each with its occurrences.
    #[inline]
    pub(super) fn printed<'f>(
        &'f self,
        layout: &'f Layout,
    ) -> impl Iterator<Item = (&'f Member, &'f [Occurrence<'a>])> {
        let mut defaults = &layout.with_default[..];
        let mut known = &self.known[..];
        std::iter::from_fn(move || {
            loop {
                let at = match (defaults.first(), known.first()) {
                    (Some(default), Some((given, _))) => *default.min(given),
                    (Some(at), None) | (None, Some((at, _))) => *at,
                    (None, None) => return None,
                };
                defaults = defaults.strip_prefix(&[at]).unwrap_or(defaults);
                let own = known.split_off(..known.iter().take_while(|(of, _)| *of == at).count())?;
                if !self.is_hidden(at) {
                    return Some((&layout.members[at], own));
                }
            }
        })
    }
}

/// The field of a message that consists of one known field and has no other to print. It needs no [`Found`].
#[inline]
pub(super) fn only_field<'a>(layout: &Layout, mut bytes: &'a [u8]) -> Option<Occurrence<'a>> {
    if bytes.is_empty() {
        return None;
    }
    let (number, raw) = read_field(&mut bytes).ok()?;
    let at = layout.position(number)?;
    let is_alone = bytes.is_empty() && layout.with_default.iter().all(|other| *other == at);
    (is_alone && !layout.members[at].is_undefined()).then_some((at, raw))
}

/// A message may also have the encoding of a group: the text of a descriptor does not tell them apart.
#[inline]
pub(super) fn check_wire_type(kind: Type, raw: &Raw<'_>) -> Result<(), ValueError> {
    let is_message = matches!(kind, Type::Message | Type::Group)
        && matches!(raw.wire_type, WireType::LengthDelimited | WireType::StartGroup);
    if is_message || raw.wire_type == wire_type(kind) {
        return Ok(());
    }
    Err(wrong_wire_type(kind, raw.wire_type))
}

#[cold]
fn wrong_wire_type(kind: Type, found: WireType) -> ValueError {
    format!("the wire type is {}, which no {} has", found as u8, keyword(kind.as_str_name())).into()
}

fn is_invalid_text(kind: Type, raw: &Raw<'_>) -> bool {
    kind == Type::String
        && raw.wire_type == WireType::LengthDelimited
        && std::str::from_utf8(raw.bytes).is_err()
}

#[cold]
fn with_invalid_text(layout: &Layout, parts: &[&[u8]]) -> Result<Vec<usize>, ValueError> {
    let mut members = Vec::new();
    for mut rest in parts.iter().copied() {
        while !rest.is_empty() {
            let (number, raw) = read_field(&mut rest)?;
            let is_invalid = |at: &usize| {
                layout.members[*at].key.is_none() && is_invalid_text(layout.members[*at].kind, &raw)
            };
            members.extend(layout.position(number).filter(is_invalid));
        }
    }
    members.sort_unstable();
    members.dedup();
    Ok(members)
}

#[cold]
fn is_declared_otherwise(layout: &Layout, number: i32, raw: &Raw<'_>) -> bool {
    let member = layout.position(number).map(|at| &layout.members[at]);
    member.is_some_and(|member| !member.is_undefined() && !fits(member, raw))
}

/// Whether the wire type is the member's, and an entry of a map has only a key and a value that JSON can show.
#[cold]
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
