//! Encodes JSON as a record.

use std::collections::{HashMap, HashSet};

use super::decode::{Form, decode_leniently};
use super::fields::Found;
use super::scalar::{base64_bytes, expected, scalar_bytes};
use super::well_known::{self, Special};
use super::wire::Writer;
use super::{DEPTH_MAX, Message, PACKED, TYPE, UNKNOWN, ValueError};
use crate::Unwritable;
use crate::exact::{Json, Members};
use crate::protobuf::layout::{Layout, Member};
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::Type;

pub fn encode(message: Message<'_>, value: &Json) -> Result<Vec<u8>, Unwritable> {
    let bytes = Encoder { symbols: message.symbols }.message(message.id, value, 0);
    bytes.map_err(|error| Unwritable::new(error.location(), error.why))
}

#[derive(Clone, Copy)]
struct Encoder<'a> {
    symbols: &'a Symbols,
}

impl Encoder<'_> {
    fn message(self, id: Id, value: &Json, depth: usize) -> Result<Vec<u8>, ValueError> {
        if depth > DEPTH_MAX {
            return Err(ValueError::too_deep());
        }
        let special = Special::of(self.symbols, id);
        if matches!(special, Some(Special::Struct | Special::List | Special::Value))
            && let Some(bytes) = self.as_bytes(id, value)
        {
            return Ok(bytes);
        }
        match (special, value) {
            (Some(Special::Any), Json::Object(members)) if members.contains_key(TYPE) => {
                self.any(members, depth)
            }
            (Some(Special::Struct), Json::Object(_)) => self.only_field(id, 1, value, depth),
            (Some(Special::List), Json::Array(_)) => self.only_field(id, 1, value, depth),
            (Some(Special::Value), _) => self.only_field(id, well_known::value_field(value)?, value, depth),
            (_, Json::Object(members)) => self.members(id, members.iter(), depth),
            (Some(Special::Wrapper), _) => self.only_field(id, 1, value, depth),
            (Some(special), _) => self.members(id, special.members(value)?.iter(), depth),
            (None, _) => {
                Err(expected(&format!("an object for {}", self.symbols.full_name(id)), value).into())
            }
        }
    }

    /// The bytes of a `Struct`, `ListValue` or `Value` that JSON cannot show, if `value` is how they are printed.
    fn as_bytes(self, id: Id, value: &Json) -> Option<Vec<u8>> {
        let bytes =
            base64_bytes(value.as_object().filter(|members| members.len() == 1)?.get(UNKNOWN)?).ok()?;
        let decoded = decode_leniently(Message { symbols: self.symbols, id }, &bytes, Form::Plain).ok()?;
        (decoded.value == *value).then_some(bytes)
    }

    /// A well-known type whose JSON is that of one of its fields.
    fn only_field(self, id: Id, number: i32, value: &Json, depth: usize) -> Result<Vec<u8>, ValueError> {
        let layout = self.symbols.layout(id);
        let mut writer = Writer::default();
        let at = layout.by_number.get(&number).ok_or_else(|| expected("an object", value))?;
        self.field(&layout.members[*at], value, depth, &mut writer)?;
        Ok(writer.0)
    }

    fn members<'v>(
        self,
        id: Id,
        members: impl Iterator<Item = (&'v String, &'v Json)>,
        depth: usize,
    ) -> Result<Vec<u8>, ValueError> {
        let layout = self.symbols.layout(id);
        if let Some(error) = &layout.error {
            return Err(error.into());
        }
        let mut given = Vec::new();
        let mut unknown = Vec::new();
        let mut hidden = HashSet::new();
        for (key, value) in members {
            match layout.by_name.get(key) {
                Some(at) if *value == Json::Null && !self.takes_null(&layout.members[*at]) => {}
                Some(at) => given.push((*at, key, value)),
                None if key == UNKNOWN => {
                    (unknown, hidden) = unknown_fields(layout, value).map_err(|it| it.in_key(key))?;
                }
                None => {
                    return Err(ValueError::from(format!(
                        "{} has no such field",
                        self.symbols.full_name(id)
                    ))
                    .in_key(key));
                }
            }
        }
        given.sort_by_key(|(at, ..)| *at);
        let is_missing =
            |at: &&usize| !hidden.contains(*at) && given.binary_search_by_key(*at, |(at, ..)| *at).is_err();
        let mut missing = layout.required.iter().filter(is_missing).map(|at| &layout.members[*at]);
        if let Some(member) = missing.find(|member| !member.is_undefined()) {
            return Err(ValueError::from("the field is required").in_key(&member.json_name));
        }
        let mut writer = Writer::default();
        let mut chosen = HashMap::new();
        for (index, (at, key, value)) in given.iter().enumerate() {
            let member = &layout.members[*at];
            let twin = given[..index].last().filter(|(before, ..)| before == at);
            let rival =
                member.oneof.and_then(|oneof| Some((&layout.oneofs[oneof], chosen.insert(oneof, key)?)));
            match (twin, rival) {
                (Some((_, other, _)), _) => Err(format!("the field is also given as {other}").into()),
                (_, Some((oneof, other))) => Err(format!("the oneof {oneof} already has {other}").into()),
                _ => self.field(member, value, depth, &mut writer),
            }
            .map_err(|error| error.in_key(key))?;
        }
        writer.0.append(&mut unknown);
        Ok(writer.0)
    }

    /// For other fields, `null` means unset.
    fn takes_null(self, member: &Member) -> bool {
        let name = member.target.and_then(|id| self.symbols.well_known_name(id));
        matches!(name, Some("Value" | "NullValue")) && !member.is_list() && member.key.is_none()
    }

    fn field(
        self,
        member: &Member,
        value: &Json,
        depth: usize,
        writer: &mut Writer,
    ) -> Result<(), ValueError> {
        if let Some(key_kind) = member.key {
            let mut keys = HashMap::new();
            for (key, value) in value.as_object().ok_or_else(|| expected("an object", value))? {
                let entry = self.entry(key_kind, key.as_str(), member, value, depth, &mut keys);
                writer.bytes(member.number, entry.map_err(|error| error.in_key(key))?);
            }
        } else if member.is_list() {
            let mut packed = Vec::new();
            for (index, item) in
                value.as_array().ok_or_else(|| expected("an array", value))?.iter().enumerate()
            {
                let mut bytes = self.single(member, item, depth).map_err(|error| error.in_item(index))?;
                if member.is_packed {
                    packed.append(&mut bytes);
                } else {
                    writer.field(member.number, member.kind, &bytes);
                }
            }
            if !packed.is_empty() {
                writer.bytes(member.number, packed);
            }
        } else {
            let bytes = self.single(member, value, depth)?;
            let is_default = match member.kind {
                Type::String | Type::Bytes => bytes.is_empty(),
                _ => bytes.iter().all(|byte| *byte == 0),
            };
            if member.has_presence || !is_default {
                writer.field(member.number, member.kind, &bytes);
            }
        }
        Ok(())
    }

    /// Readers would take an undeclared number for an unknown field.
    fn check_closed_enum(self, id: Id, value: &Json) -> Result<(), String> {
        let number = value.as_decimal().and_then(|number| i32::try_from(number.to_i128()?).ok());
        let layout = self.symbols.enum_layout(id);
        let is_declared =
            |number| layout.names.contains_key(&number) || layout.numbers.values().any(|it| *it == number);
        if number.is_none_or(is_declared) {
            return Ok(());
        }
        Err(expected(&format!("a value of the closed enum {}", self.symbols.full_name(id)), value))
    }

    /// `keys` has the map's earlier keys by their bytes, because a number has several spellings.
    fn entry<'v>(
        self,
        kind: Type,
        text: &'v str,
        member: &Member,
        value: &Json,
        depth: usize,
        keys: &mut HashMap<Vec<u8>, &'v str>,
    ) -> Result<Writer, ValueError> {
        let key = text.parse().ok().filter(|_| kind == Type::Bool).map_or_else(|| text.into(), Json::Bool);
        let key = scalar_bytes(kind, &key)?;
        let mut entry = Writer::default();
        entry.field(1, kind, &key);
        if let Some(other) = keys.insert(key, text) {
            return Err(format!("the key is also given as {:?}", crate::beginning(other, 60)).into());
        }
        entry.field(2, member.kind, &self.single(member, value, depth)?);
        Ok(entry)
    }

    fn single(self, member: &Member, value: &Json, depth: usize) -> Result<Vec<u8>, ValueError> {
        match (member.target, value) {
            (Some(id), _) if member.is_message() => self.message(id, value, depth + 1),
            (Some(id), Json::Null) if self.symbols.well_known_name(id) == Some("NullValue") => Ok(vec![0]),
            (Some(id), Json::String(name)) => {
                let number = self.symbols.enum_layout(id).numbers.get(name);
                let number = number
                    .ok_or_else(|| expected(&format!("a value of {}", self.symbols.full_name(id)), value))?;
                Ok(scalar_bytes(Type::Enum, &Json::Number(number.to_string()))?)
            }
            (Some(id), _) if member.has_closed_enum => {
                self.check_closed_enum(id, value)?;
                Ok(scalar_bytes(Type::Enum, value)?)
            }
            _ if member.is_undefined() => {
                Err(format!("the type {} is not defined; add a reference to the schema", member.type_name)
                    .into())
            }
            _ => Ok(scalar_bytes(member.kind, value)?),
        }
    }

    fn any(self, members: &Members, depth: usize) -> Result<Vec<u8>, ValueError> {
        let url = &members[TYPE];
        let url = url.as_str().ok_or_else(|| ValueError::from(expected("a type URL", url)).in_key(TYPE))?;
        let only = |key: &str| members.get(key).filter(|_| members.len() == 2);
        let content = match (only(PACKED), well_known::packed_type(self.symbols, url)) {
            (Some(content), _) => {
                base64_bytes(content).map_err(|why| ValueError::from(why).in_key(PACKED))?
            }
            (None, None) => {
                let url = crate::beginning(url, 200);
                let why = format!("the schema has no type {url}; give its bytes in base64 as \"{PACKED}\"");
                return Err(ValueError::from(why).in_key(TYPE));
            }
            (None, Some(id)) if Special::of(self.symbols, id).is_some() => {
                let value = only("value")
                    .ok_or("an Any with a well-known type has the keys \"@type\" and \"value\"")?;
                self.message(id, value, depth + 1).map_err(|error| error.in_key("value"))?
            }
            // Go's library and earlier versions of klamm print it so.
            (None, Some(id))
                if self.symbols.well_known_name(id) == Some("Empty") && only("value").is_some() =>
            {
                self.message(id, &members["value"], depth + 1).map_err(|error| error.in_key("value"))?
            }
            (None, Some(_)) if depth >= DEPTH_MAX => return Err(ValueError::too_deep()),
            (None, Some(id)) => {
                self.members(id, members.iter().filter(|(key, _)| *key != TYPE), depth + 1)?
            }
        };
        let mut writer = Writer::default();
        for (number, bytes) in [(1, url.as_bytes()), (2, &content)] {
            if !bytes.is_empty() {
                writer.bytes(number, bytes);
            }
        }
        Ok(writer.0)
    }
}

/// They must not replace a declared field, whose value would then go unchecked. Also returns [`Found::hidden`].
fn unknown_fields(layout: &Layout, value: &Json) -> Result<(Vec<u8>, HashSet<usize>), ValueError> {
    let bytes = base64_bytes(value)?;
    let Found { known, hidden, .. } = Found::read(layout, &[&bytes], true)?;
    match known.first().map(|(at, _)| &layout.members[*at]) {
        Some(Member { number, name, .. }) => {
            Err(format!("the field {number} is not unknown, but {name} in this schema").into())
        }
        None => Ok((bytes, hidden)),
    }
}
