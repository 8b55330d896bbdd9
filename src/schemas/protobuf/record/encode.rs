//! Encodes JSON as a record.

use foldhash::HashMap;
use smallvec::SmallVec;

use super::decode::{Form, decode_leniently};
use super::fields::Found;
use super::scalar::{base64_bytes, expected, write_scalar};
use super::well_known::{self, Fields};
use super::wire::Writer;
use super::{DEPTH_MAX, Message, PACKED, TYPE, UNKNOWN, ValueError};
use crate::exact::{JsonRef, Tape, Token};
use crate::protobuf::layout::{Layout, Member, Special};
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::Type;
use crate::{ENCODED_BYTES_RESERVED, Unwritable};

pub fn encode(message: Message<'_>, value: JsonRef<'_>) -> Result<Vec<u8>, Unwritable> {
    let mut encoder =
        Encoder { symbols: message.symbols, out: Writer(Vec::with_capacity(ENCODED_BYTES_RESERVED)) };
    encoder.message(message.id, value, 0).map_err(|error| Unwritable::new(error.location(), error.why))?;
    Ok(encoder.out.0)
}

/// The index of a member, with its key and its value.
type Given<'v> = (usize, &'v str, JsonRef<'v>);

/// The content of [`UNKNOWN`].
#[derive(Default)]
struct Unknown {
    bytes: Vec<u8>,
    /// The required members that it has, because they are [hidden](Found::is_hidden).
    required: Vec<usize>,
}

/// A map's keys by their bytes, because a number has several spellings.
type Keys<'v> = HashMap<SmallVec<[u8; 16]>, &'v str>;

struct Encoder<'a> {
    symbols: &'a Symbols,
    out: Writer,
}

impl Encoder<'_> {
    fn message(&mut self, id: Id, value: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        if depth > DEPTH_MAX {
            return Err(ValueError::too_deep());
        }
        let layout = self.symbols.layout(id);
        if matches!(layout.special, Some(Special::Struct | Special::List | Special::Value))
            && let Some(bytes) = self.as_bytes(id, value)
        {
            self.out.0.extend_from_slice(&bytes);
            return Ok(());
        }
        if let Some(fields) = well_known::decimal_fields(layout, value) {
            let fields = Tape::parse(fields.as_bytes(), 1)?;
            return self.members(id, fields.root().members(), depth);
        }
        match (layout.special, value.token()) {
            (Some(Special::Any), _) if let Some(url) = value.get(TYPE) => self.any(url, value, depth),
            (Some(Special::Struct), Token::Object { .. }) => self.only_field(layout, 1, value, depth),
            (Some(Special::List), Token::Array { .. }) => self.only_field(layout, 1, value, depth),
            (Some(Special::Value), _) => {
                self.only_field(layout, well_known::value_field(value)?, value, depth)
            }
            (_, Token::Object { .. }) => self.members(id, value.members(), depth),
            (Some(Special::Wrapper), _) => self.only_field(layout, 1, value, depth),
            (Some(special), _) => self.fields_of_string(id, special.fields(value)?, depth),
            (None, _) => {
                Err(expected(&format!("an object for {}", self.symbols.full_name(id)), value).into())
            }
        }
    }

    /// The bytes of a `Struct`, `ListValue` or `Value` that JSON cannot show, if `value` is how they are printed.
    fn as_bytes(&self, id: Id, value: JsonRef<'_>) -> Option<Vec<u8>> {
        if value.count() != 1 {
            return None;
        }
        let bytes = base64_bytes(value.get(UNKNOWN)?).ok()?;
        let decoded = decode_leniently(Message { symbols: self.symbols, id }, &bytes, Form::Plain).ok()?;
        (decoded.json == value.to_string()).then_some(bytes)
    }

    /// A well-known type whose JSON is that of one of its fields.
    fn only_field(
        &mut self,
        layout: &Layout,
        number: i32,
        value: JsonRef<'_>,
        depth: usize,
    ) -> Result<(), ValueError> {
        let at = layout.position(number).ok_or_else(|| expected("an object", value))?;
        self.field(&layout.members[at], value, depth)
    }

    fn fields_of_string(&mut self, id: Id, fields: Fields, depth: usize) -> Result<(), ValueError> {
        match fields {
            Fields::Time { seconds, nanos } => {
                let layout = self.symbols.layout(id);
                if let Some(error) = &layout.error {
                    return Err(error.into());
                }
                for (member, number) in layout.members.iter().zip([seconds, nanos.into()]) {
                    if member.has_presence || number != 0 {
                        self.out.integer(member.number, number);
                    }
                }
                Ok(())
            }
            Fields::Paths(paths) => self.members(id, std::iter::once(("paths", paths.root())), depth),
        }
    }

    fn members<'v>(
        &mut self,
        id: Id,
        members: impl Iterator<Item = (&'v str, JsonRef<'v>)>,
        depth: usize,
    ) -> Result<(), ValueError> {
        let layout = self.symbols.layout(id);
        if let Some(error) = &layout.error {
            return Err(error.into());
        }
        let mut given = SmallVec::<[Given<'v>; 24]>::new();
        let mut unknown = Unknown::default();
        for (key, value) in members {
            // Most objects have their members in the order of the fields.
            let next = given.last().map_or(0, |(at, ..)| at + 1);
            let is_next = layout.members.get(next).is_some_and(|member| member.json_name == key);
            let position = if is_next { Some(next) } else { layout.by_name.get(key).copied() };
            match position {
                Some(at) if value.is_null() && !self.takes_null(&layout.members[at]) => {}
                Some(at) => given.push((at, key, value)),
                None if key == UNKNOWN => {
                    unknown = unknown_fields(layout, value).map_err(|it| it.in_key(key))?;
                }
                None => {
                    let why = format!("{} has no such field", self.symbols.full_name(id));
                    return Err(ValueError::from(why).in_key(key));
                }
            }
        }
        if !given.is_sorted_by_key(|(at, ..)| *at) {
            given.sort_by_key(|(at, ..)| *at);
        }
        check_required(layout, &given, &unknown)?;
        self.fields(layout, &given, depth)?;
        self.out.0.append(&mut unknown.bytes);
        Ok(())
    }

    /// `given` is sorted by member.
    fn fields(&mut self, layout: &Layout, given: &[Given<'_>], depth: usize) -> Result<(), ValueError> {
        // For each oneof, the key that has set it.
        let mut chosen = SmallVec::<[Option<&str>; 8]>::new();
        for (index, (at, key, value)) in given.iter().enumerate() {
            let member = &layout.members[*at];
            let twin = given[..index].last().filter(|(before, ..)| before == at);
            let rival = member.oneof.and_then(|oneof| {
                chosen.resize(chosen.len().max(oneof + 1), None);
                Some((&layout.oneofs[oneof], chosen[oneof].replace(key)?))
            });
            match (twin, rival) {
                (Some((_, other, _)), _) => Err(format!("the field is also given as {other}").into()),
                (_, Some((oneof, other))) => Err(format!("the oneof {oneof} already has {other}").into()),
                _ => self.field(member, *value, depth),
            }
            .map_err(|error| error.in_key(key))?;
        }
        Ok(())
    }

    /// For other fields, `null` means unset.
    fn takes_null(&self, member: &Member) -> bool {
        let name = member.target.and_then(|id| self.symbols.well_known_name(id));
        matches!(name, Some("Value" | "NullValue")) && !member.is_list() && member.key.is_none()
    }

    #[inline]
    fn field(&mut self, member: &Member, value: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        if let Some(key_kind) = member.key {
            return self.map(key_kind, member, value, depth);
        }
        if member.is_list() {
            return self.list(member, value, depth);
        }
        let field = self.out.open(member.number, member.kind);
        self.single(member, value, depth)?;
        let is_default = |bytes: &[u8]| match member.kind {
            Type::String | Type::Bytes => bytes.is_empty(),
            _ => bytes.iter().all(|byte| *byte == 0),
        };
        if !member.has_presence && is_default(self.out.value_of(&field)) {
            self.out.remove(&field);
        } else {
            self.out.close(&field);
        }
        Ok(())
    }

    fn list(&mut self, member: &Member, value: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        if !value.is_array() {
            return Err(expected("an array", value).into());
        }
        if member.is_packed && value.count() > 0 {
            let all = self.out.open(member.number, Type::Bytes);
            for (index, item) in value.items().enumerate() {
                self.single(member, item, depth).map_err(|error| error.in_item(index))?;
            }
            self.out.close(&all);
            return Ok(());
        }
        for (index, item) in value.items().enumerate() {
            let field = self.out.open(member.number, member.kind);
            self.single(member, item, depth).map_err(|error| error.in_item(index))?;
            self.out.close(&field);
        }
        Ok(())
    }

    fn map(
        &mut self,
        key_kind: Type,
        member: &Member,
        value: JsonRef<'_>,
        depth: usize,
    ) -> Result<(), ValueError> {
        if !value.is_object() {
            return Err(expected("an object", value).into());
        }
        let mut keys = Keys::default();
        if key_kind != Type::String {
            keys.reserve(value.count());
        }
        for (key, value) in value.members() {
            let entry = self.out.open(member.number, Type::Message);
            self.entry_key(key_kind, key, &mut keys).map_err(|error| error.in_key(key))?;
            let field = self.out.open(2, member.kind);
            self.single(member, value, depth).map_err(|error| error.in_key(key))?;
            self.out.close(&field);
            self.out.close(&entry);
        }
        Ok(())
    }

    /// Readers would take an undeclared number for an unknown field.
    fn check_closed_enum(&self, id: Id, value: JsonRef<'_>) -> Result<(), String> {
        let number = value.as_decimal().and_then(|number| i32::try_from(number.to_i128()?).ok());
        let layout = self.symbols.enum_layout(id);
        let is_declared =
            |number| layout.names.contains_key(&number) || layout.numbers.values().any(|it| *it == number);
        if number.is_none_or(is_declared) {
            return Ok(());
        }
        Err(expected(&format!("a value of the closed enum {}", self.symbols.full_name(id)), value))
    }

    fn entry_key<'v>(&mut self, kind: Type, text: &'v str, keys: &mut Keys<'v>) -> Result<(), ValueError> {
        let key = match (kind, text.parse()) {
            (Type::Bool, Ok(value)) => Token::Bool(value),
            _ => Token::String(text.into()),
        };
        let field = self.out.open(1, kind);
        write_scalar(kind, key.value(), &mut self.out)?;
        // The names of an object differ.
        if kind != Type::String
            && let Some(other) = keys.insert(SmallVec::from_slice(self.out.value_of(&field)), text)
        {
            return Err(format!("the key is also given as {:?}", crate::beginning(other, 60)).into());
        }
        self.out.close(&field);
        Ok(())
    }

    fn single(&mut self, member: &Member, value: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        match member.target {
            Some(id) if member.is_message() => self.message(id, value, depth + 1),
            Some(id) => self.enum_value(member, id, value),
            None if member.is_undefined() => {
                Err(format!("the type {} is not defined; add a reference to the schema", member.type_name)
                    .into())
            }
            None => Ok(write_scalar(member.kind, value, &mut self.out)?),
        }
    }

    fn enum_value(&mut self, member: &Member, id: Id, value: JsonRef<'_>) -> Result<(), ValueError> {
        let layout = self.symbols.enum_layout(id);
        match value.token() {
            Token::Null if layout.is_null => self.out.varint(0),
            Token::String(name) => {
                let number = layout.numbers.get(name.as_ref());
                let number = number
                    .ok_or_else(|| expected(&format!("a value of {}", self.symbols.full_name(id)), value))?;
                self.out.varint(i64::from(*number).cast_unsigned());
            }
            _ => {
                if member.has_closed_enum {
                    self.check_closed_enum(id, value)?;
                }
                write_scalar(Type::Enum, value, &mut self.out)?;
            }
        }
        Ok(())
    }

    fn any(&mut self, url: JsonRef<'_>, object: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        let url = url.as_str().ok_or_else(|| ValueError::from(expected("a type URL", url)).in_key(TYPE))?;
        if !url.is_empty() {
            self.out.bytes(1, url);
        }
        let content = self.out.open(2, Type::Bytes);
        self.packed(url, object, depth)?;
        if self.out.value_of(&content).is_empty() {
            self.out.remove(&content);
        } else {
            self.out.close(&content);
        }
        Ok(())
    }

    /// The content of an `Any`.
    fn packed(&mut self, url: &str, object: JsonRef<'_>, depth: usize) -> Result<(), ValueError> {
        let only = |key: &str| if object.count() == 2 { object.get(key) } else { None };
        if let Some(content) = only(PACKED) {
            return write_scalar(Type::Bytes, content, &mut self.out)
                .map_err(|why| ValueError::from(why).in_key(PACKED));
        }
        let Some(id) = well_known::packed_type(self.symbols, url) else {
            let url = crate::beginning(url, 200);
            let why = format!("the schema has no type {url}; give its bytes in base64 as \"{PACKED}\"");
            return Err(ValueError::from(why).in_key(TYPE));
        };
        let is_special = self.symbols.layout(id).special.is_some();
        match only("value") {
            // Go's library prints `Empty` so.
            Some(value) if is_special || self.symbols.well_known_name(id) == Some("Empty") => {
                self.message(id, value, depth + 1).map_err(|error| error.in_key("value"))
            }
            _ if is_special => {
                Err("an Any with a well-known type has the keys \"@type\" and \"value\"".into())
            }
            _ if depth >= DEPTH_MAX => Err(ValueError::too_deep()),
            _ => self.members(id, object.members().filter(|(key, _)| *key != TYPE), depth + 1),
        }
    }
}

/// `given` is sorted by member.
fn check_required(layout: &Layout, given: &[Given<'_>], unknown: &Unknown) -> Result<(), ValueError> {
    for at in &layout.required {
        let member = &layout.members[*at];
        let is_given = given.binary_search_by_key(at, |(at, ..)| *at).is_ok()
            || unknown.required.binary_search(at).is_ok();
        if !is_given && !member.is_undefined() {
            return Err(ValueError::from("the field is required").in_key(&member.json_name));
        }
    }
    Ok(())
}

/// They must not replace a declared field, whose value would then go unchecked.
fn unknown_fields(layout: &Layout, value: JsonRef<'_>) -> Result<Unknown, ValueError> {
    let bytes = base64_bytes(value)?;
    let mut found = Found::default();
    found.read(layout, &[&bytes], true)?;
    if let Some(Member { number, name, .. }) = found.known.first().map(|(at, _)| &layout.members[*at]) {
        return Err(format!("the field {number} is not unknown, but {name} in this schema").into());
    }
    let required = layout.required.iter().copied().filter(|at| found.is_hidden(*at)).collect();
    drop(found);
    Ok(Unknown { bytes, required })
}
