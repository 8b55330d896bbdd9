//! Decodes a record to JSON.

use prost::encoding::WireType;
use smallvec::SmallVec;

use super::fields::{Found, Occurrence, check_wire_type, only_field};
use super::map::{self, Entry, Order};
use super::scalar::{is_non_finite, print_base64, print_scalar};
use super::well_known;
use super::wire::{Raw, read_field, read_value, wire_type};
use super::{DEPTH_MAX, Message, PACKED, TYPE, UNKNOWN, ValueError};
use crate::Unreadable;
use crate::budget::Budget;
use crate::exact::append_string;
use crate::protobuf::layout::{DecimalMessage, Layout, Member, Special};
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::Type;

/// What the parts of a record take in memory once a query or the registry has parsed its JSON, without the letters of names.
const MEMBER_BYTES: usize = 216;
const ITEM_BYTES: usize = 176;
const ENTRY_BYTES: usize = 2 * MEMBER_BYTES;
/// The output begins with room for twice the record, and for this much of names and defaults.
const RESERVED_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// What is printed, and what [`super::encode`] reads.
    Plain,
    /// For filters: decimals, `NaN` and `Infinity` are numbers.
    Numbers,
    /// For queries that print JSON: decimals are numbers.
    Decimals,
}

pub struct Decoded {
    pub json: String,
    /// Whether [`Form::Numbers`] gives the same text.
    pub is_comparable: bool,
    pub has_decimals: bool,
    /// Whether a message has fields that its type does not declare, or declares otherwise.
    pub has_unknown_fields: bool,
    /// Whether one of those is declared with a type that no compatible version of the schema can have had.
    pub has_other_types: bool,
    /// The type URL of an `Any` whose content stays encoded, because the schema lacks that type.
    pub unknown_type: Option<String>,
}

/// Fails for a field that does not fit its declaration, which suggests that the bytes have another type.
pub fn decode(message: Message<'_>, bytes: &[u8], form: Form) -> Result<Decoded, Unreadable> {
    decode_with(message, bytes, form, false)
}

/// Like Protobuf's own parsers, takes such a field as an unknown one.
pub fn decode_leniently(message: Message<'_>, bytes: &[u8], form: Form) -> Result<Decoded, Unreadable> {
    decode_with(message, bytes, form, true)
}

fn decode_with(
    message: Message<'_>,
    bytes: &[u8],
    form: Form,
    is_lenient: bool,
) -> Result<Decoded, Unreadable> {
    let Message { symbols, id } = message;
    let mut decoder = Decoder {
        symbols,
        form,
        is_lenient,
        budget: Budget::of_record(bytes.len()),
        out: String::with_capacity(2 * bytes.len() + RESERVED_BYTES),
        is_comparable: true,
        has_decimals: false,
        has_unknown_fields: false,
        has_other_types: false,
        unknown_type: None,
    };
    decoder.message(id, &[bytes], 0).map_err(|error| {
        let location = if error.steps.is_empty() { String::new() } else { error.location() + ": " };
        Unreadable(format!("the data is not a valid {}: {location}{}", symbols.full_name(id), error.why))
    })?;
    Ok(Decoded {
        json: decoder.out,
        is_comparable: decoder.is_comparable && !decoder.has_decimals,
        has_decimals: decoder.has_decimals,
        has_unknown_fields: decoder.has_unknown_fields,
        has_other_types: decoder.has_other_types,
        unknown_type: decoder.unknown_type,
    })
}

impl<'a> Message<'a> {
    /// The first field on `path` that is called by its declared name although it is printed by another: both names. A step without a
    /// name is any element.
    pub fn misnamed_field(self, path: &[Option<String>]) -> Option<(&'a str, &'a str)> {
        let Self { symbols, mut id } = self;
        let mut steps = path.iter();
        while symbols.layout(id).special.is_none() {
            let name = steps.next()?.as_ref()?;
            let layout = symbols.layout(id);
            let member = &layout.members[*layout.by_name.get(name)?];
            if member.json_name != *name {
                return Some((&member.name, &member.json_name));
            }
            // The next step is a map's key or a list's index.
            if member.key.is_some() || member.is_list() {
                steps.next()?;
            }
            id = member.target.filter(|_| member.is_message())?;
        }
        None
    }
}

struct Decoder<'a> {
    symbols: &'a Symbols,
    form: Form,
    is_lenient: bool,
    budget: Budget,
    out: String,
    is_comparable: bool,
    has_decimals: bool,
    has_unknown_fields: bool,
    has_other_types: bool,
    unknown_type: Option<String>,
}

impl Decoder<'_> {
    #[inline]
    fn spend(&mut self, bytes: usize) -> Result<(), ValueError> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(Budget::record_limit_message().into()) }
    }

    /// Writes a comma, unless an array or an object has just begun.
    #[inline]
    fn separate(&mut self) {
        if !matches!(self.out.as_bytes().last(), Some(b'[' | b'{')) {
            self.out.push(',');
        }
    }

    /// Begins a member that is no field.
    fn name(&mut self, name: &str) {
        self.separate();
        append_string(name, &mut self.out);
        self.out.push(':');
    }

    /// A message that occurs several times is the merger of its `parts`.
    fn message(&mut self, id: Id, parts: &[&[u8]], depth: usize) -> Result<(), ValueError> {
        let layout = self.symbols.layout(id);
        match (layout.special, parts) {
            (Some(Special::Any), _) => self.any(layout, parts, depth),
            (Some(Special::Value | Special::Wrapper), [bytes])
                if !self.is_lenient
                    && let Some(only) = only_field(layout, bytes) =>
            {
                self.enter(layout, depth)?;
                self.spend(size_of_val(&only) + MEMBER_BYTES)?;
                self.bare_field(layout, &layout.members[only.0], &[only], parts, depth)
            }
            _ => self.merged(layout, parts, depth),
        }
    }

    /// Any message but an `Any`.
    fn merged(&mut self, layout: &Layout, parts: &[&[u8]], depth: usize) -> Result<(), ValueError> {
        let mut found = Found::default();
        let count = self.read(layout, parts, depth, &mut found)?;
        let start = self.out.len();
        if found.unknown.is_empty() && self.special_form(layout, &found, count, parts, depth)? {
            return Ok(());
        }
        self.out.push('{');
        self.members(layout, &found, depth)?;
        self.out.push('}');
        match (layout.special, layout.decimal) {
            // Its fields would be mistaken for a `Struct`.
            (Some(Special::Struct | Special::List | Special::Value), _) if !found.unknown.is_empty() => {
                self.replace_with_bytes(start, parts);
            }
            (Some(Special::FieldMask), _) if let Some(text) = well_known::mask_text(&self.out[start..]) => {
                self.out.truncate(start);
                append_string(&text, &mut self.out);
            }
            (_, Some(DecimalMessage::Standard)) => self.decimal(start)?,
            (_, Some(DecimalMessage::VariableScale)) if is_scaled(layout, &found, count) => {
                self.decimal(start)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Prints a well-known type with `count` fields without their names, if it has such a form, and returns whether it has.
    fn special_form(
        &mut self,
        layout: &Layout,
        found: &Found<'_>,
        count: usize,
        parts: &[&[u8]],
        depth: usize,
    ) -> Result<bool, ValueError> {
        match layout.special {
            Some(Special::Struct | Special::List | Special::Value | Special::Wrapper) if count <= 1 => {
                match found.printed(layout).next() {
                    Some((member, own)) => self.bare_field(layout, member, own, parts, depth)?,
                    None => self.out.push_str("null"),
                }
                Ok(true)
            }
            Some(special @ (Special::Timestamp | Special::Duration)) if count == 2 => {
                let Some((seconds, nanos)) = seconds_and_nanos(found) else { return Ok(false) };
                let is_printed = special.print_time(seconds, nanos, &mut self.out);
                if is_printed {
                    for member in &layout.members {
                        self.spend(member.json_name.len())
                            .map_err(|error| error.in_key(&member.json_name))?;
                    }
                }
                Ok(is_printed)
            }
            _ => Ok(false),
        }
    }

    #[inline]
    fn enter(&mut self, layout: &Layout, depth: usize) -> Result<(), ValueError> {
        if depth > DEPTH_MAX {
            return Err(ValueError::too_deep());
        } else if let Some(error) = &layout.error {
            return Err(error.into());
        }
        self.spend(layout.members.len() + layout.oneofs.len())
    }

    /// Fills `found`, and returns the number of fields to print.
    #[inline]
    fn read<'r>(
        &mut self,
        layout: &Layout,
        parts: &[&'r [u8]],
        depth: usize,
        found: &mut Found<'r>,
    ) -> Result<usize, ValueError> {
        self.enter(layout, depth)?;
        found.read(layout, parts, self.is_lenient)?;
        self.has_other_types |= found.has_other_type;
        let count = found.printed_count(layout);
        self.spend(size_of_val(&found.known[..]) + count * MEMBER_BYTES)?;
        Ok(count)
    }

    /// A well-known type whose JSON is that of its only field.
    fn bare_field(
        &mut self,
        layout: &Layout,
        member: &Member,
        own: &[Occurrence<'_>],
        parts: &[&[u8]],
        depth: usize,
    ) -> Result<(), ValueError> {
        let start = self.out.len();
        let order = if member.key == Some(Type::String) { Order::OfKeys } else { Order::OfRecord };
        self.field(member, own, order, depth)?;
        // "NaN" would be mistaken for a string.
        if layout.special == Some(Special::Value) && member.kind == Type::Double && self.out.ends_with('"') {
            self.replace_with_bytes(start, parts);
        }
        Ok(())
    }

    /// Replaces the message that is printed from `start` on.
    fn replace_with_bytes(&mut self, start: usize, parts: &[&[u8]]) {
        self.out.truncate(start);
        self.out.push('{');
        self.name(UNKNOWN);
        print_base64(&parts.concat(), &mut self.out);
        self.out.push('}');
    }

    /// The message that is printed from `start` on is a decimal.
    fn decimal(&mut self, start: usize) -> Result<(), ValueError> {
        self.has_decimals = true;
        if self.form == Form::Plain {
            return Ok(());
        }
        let Some(json) = well_known::decimal_json(&self.out[start..]) else { return Ok(()) };
        self.out.replace_range(start.., &json);
        // Only a number can be longer than its fields.
        if json.starts_with('{') { Ok(()) } else { self.spend(json.len()) }
    }

    /// Adds the fields to an object that has begun.
    fn members(&mut self, layout: &Layout, found: &Found<'_>, depth: usize) -> Result<(), ValueError> {
        for (member, own) in found.printed(layout) {
            self.separate();
            self.out.push_str(&member.printed_name);
            self.field(member, own, Order::OfRecord, depth)?;
        }
        if !found.unknown.is_empty() {
            self.has_unknown_fields = true;
            self.name(UNKNOWN);
            print_base64(&found.unknown, &mut self.out);
        }
        Ok(())
    }

    #[inline(always)]
    fn field(
        &mut self,
        member: &Member,
        own: &[Occurrence<'_>],
        order: Order,
        depth: usize,
    ) -> Result<(), ValueError> {
        self.spend(member.json_name.len())?;
        let printed = match member.key {
            Some(key) => self.map(key, member, own, order, depth),
            None if member.is_list() => self.list(member, own, depth),
            None => self.single(member, own, depth),
        };
        printed.map_err(|error| error.in_key(&member.json_name))
    }

    /// The last of the scalars, the merger of the messages, or the default value.
    #[inline(always)]
    fn single(&mut self, member: &Member, own: &[Occurrence<'_>], depth: usize) -> Result<(), ValueError> {
        for (_, raw) in own {
            check_wire_type(member.kind, raw)?;
        }
        match (own, member.target) {
            ([], _) => self.value(member, &Raw::zero(member.kind), depth),
            ([_, _, ..], Some(id)) if member.is_message() => {
                let parts: Vec<_> = own.iter().map(|(_, raw)| raw.bytes).collect();
                self.message(id, &parts, depth + 1)
            }
            ([.., (_, last)], _) => self.value(member, last, depth),
        }
    }

    fn value(&mut self, member: &Member, raw: &Raw<'_>, depth: usize) -> Result<(), ValueError> {
        match member.target {
            Some(id) if member.is_message() => self.message(id, &[raw.bytes], depth + 1),
            Some(id) => self.enum_value(id, raw),
            None if is_non_finite(member.kind, raw) => {
                self.is_comparable = false;
                if self.form == Form::Numbers {
                    self.scalar(member.kind, raw)
                } else {
                    self.quoted(member.kind, raw)
                }
            }
            None => Ok(print_scalar(member.kind, raw, &mut self.out)?),
        }
    }

    #[inline(never)]
    fn scalar(&mut self, kind: Type, raw: &Raw<'_>) -> Result<(), ValueError> {
        Ok(print_scalar(kind, raw, &mut self.out)?)
    }

    /// Prints a scalar as a string.
    fn quoted(&mut self, kind: Type, raw: &Raw<'_>) -> Result<(), ValueError> {
        if matches!(kind, Type::String | Type::Bytes | Type::Message | Type::Group) {
            return self.scalar(kind, raw);
        }
        self.out.push('"');
        self.scalar(kind, raw)?;
        self.out.push('"');
        Ok(())
    }

    /// A number without a name stays a number.
    fn enum_value(&mut self, id: Id, raw: &Raw<'_>) -> Result<(), ValueError> {
        let layout = self.symbols.enum_layout(id);
        match layout.names.get(&(raw.bits as u32).cast_signed()) {
            Some(_) if layout.is_null => self.out.push_str("null"),
            Some(name) => {
                self.spend(name.len())?;
                append_string(name, &mut self.out);
            }
            None => self.scalar(Type::Enum, raw)?,
        }
        Ok(())
    }

    fn list(&mut self, member: &Member, own: &[Occurrence<'_>], depth: usize) -> Result<(), ValueError> {
        self.out.push('[');
        let mut index = 0;
        let mut add = |raw: &Raw<'_>| {
            self.spend(ITEM_BYTES)?;
            self.separate();
            let printed = check_wire_type(member.kind, raw).and_then(|()| self.value(member, raw, depth));
            printed.map_err(|error| error.in_item(index))?;
            index += 1;
            Ok::<(), ValueError>(())
        };
        for (_, raw) in own {
            if member.is_packable() && raw.wire_type == WireType::LengthDelimited {
                let mut rest = raw.bytes;
                while !rest.is_empty() {
                    add(&read_value(&mut rest, wire_type(member.kind))?)?;
                }
            } else {
                add(raw)?;
            }
        }
        self.out.push(']');
        Ok(())
    }

    fn map(
        &mut self,
        key_kind: Type,
        member: &Member,
        own: &[Occurrence<'_>],
        order: Order,
        depth: usize,
    ) -> Result<(), ValueError> {
        self.out.push('{');
        let mut entries = SmallVec::<[_; 16]>::new();
        entries.reserve(own.len());
        let mut values = SmallVec::<[_; 1]>::new();
        for (at, entry) in own {
            check_wire_type(Type::Message, entry)?;
            self.spend(ENTRY_BYTES)?;
            let mut key = Raw::zero(key_kind);
            values.clear();
            let mut rest = entry.bytes;
            while !rest.is_empty() {
                match read_field(&mut rest)? {
                    (1, raw) => key = check_wire_type(key_kind, &raw).map(|()| raw)?,
                    (2, raw) => values.push((*at, raw)),
                    (number, _) => return Err(format!("an entry of the map has a field {number}").into()),
                }
            }
            self.separate();
            let start = self.out.len();
            self.quoted(key_kind, &key)?;
            let printed = start..self.out.len();
            self.out.push(':');
            self.single(member, &values, depth).map_err(|error| match key_kind {
                Type::String => error.in_key(&String::from_utf8_lossy(key.bytes)),
                _ => error.in_key(self.out[printed.clone()].trim_matches('"')),
            })?;
            entries.push(Entry { name: key.bytes, key: printed, end: self.out.len() });
        }
        map::arrange(&mut entries, order, &mut self.out);
        self.out.push('}');
        Ok(())
    }

    fn any(&mut self, layout: &Layout, parts: &[&[u8]], depth: usize) -> Result<(), ValueError> {
        self.out.push('{');
        match url_and_content(layout, parts)? {
            None => self.read_members(layout, parts, depth)?,
            Some(("", [])) => {}
            Some((url, content)) => self.packed(url, content, depth)?,
        }
        self.out.push('}');
        Ok(())
    }

    /// The members of an `Any`.
    fn packed(&mut self, url: &str, content: &[u8], depth: usize) -> Result<(), ValueError> {
        self.name(TYPE);
        append_string(url, &mut self.out);
        let Some(inner) = well_known::packed_type(self.symbols, url) else {
            self.unknown_type.get_or_insert_with(|| crate::beginning(url, 200));
            self.name(PACKED);
            print_base64(content, &mut self.out);
            return Ok(());
        };
        let layout = self.symbols.layout(inner);
        if depth >= DEPTH_MAX {
            Err(ValueError::too_deep())
        } else if layout.special.is_some() {
            self.name("value");
            self.message(inner, &[content], depth + 1)
        } else {
            self.read_members(layout, &[content], depth + 1)
        }
    }

    fn read_members(&mut self, layout: &Layout, parts: &[&[u8]], depth: usize) -> Result<(), ValueError> {
        let mut found = Found::default();
        self.read(layout, parts, depth, &mut found)?;
        self.members(layout, &found, depth)
    }
}

/// The fields of a `Timestamp` or a `Duration`. `None` if one does not fit.
fn seconds_and_nanos(found: &Found<'_>) -> Option<(i64, i32)> {
    let mut bits = [0; 2];
    for (at, raw) in &found.known {
        if raw.wire_type != WireType::Varint {
            return None;
        }
        bits[*at] = raw.bits;
    }
    Some((bits[0].cast_signed(), (bits[1] as u32).cast_signed()))
}

/// Whether a message with `count` known fields is printed with a scale and one other member.
fn is_scaled(layout: &Layout, found: &Found<'_>, count: usize) -> bool {
    count + usize::from(!found.unknown.is_empty()) == 2
        && found.printed(layout).any(|(member, _)| member.json_name == "scale")
}

/// The two fields of an `Any`. `None` if it has anything else.
fn url_and_content<'r>(
    layout: &Layout,
    parts: &[&'r [u8]],
) -> Result<Option<(&'r str, &'r [u8])>, ValueError> {
    let mut found = Found::default();
    found.read(layout, parts, false)?;
    let Found { known, unknown, .. } = &found;
    let is_plain = known.iter().all(|(at, raw)| *at < 2 && raw.wire_type == WireType::LengthDelimited);
    if !is_plain || !unknown.is_empty() {
        return Ok(None);
    }
    let field = |at: usize| known.iter().rfind(|(of, _)| *of == at).map_or(&[][..], |(_, raw)| raw.bytes);
    Ok(str::from_utf8(field(0)).ok().map(|url| (url, field(1))))
}
