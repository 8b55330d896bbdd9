//! Decodes a record to JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::WireType;

use super::fields::{Found, check_wire_type};
use super::scalar::scalar_json;
use super::well_known::{self, Special};
use super::wire::{Raw, read_field, read_value, wire_type};
use super::{DEPTH_MAX, Message, PACKED, TYPE, UNKNOWN, ValueError};
use crate::Unreadable;
use crate::avro::decode::{VARIABLE_SCALE_DECIMAL, without_exponent};
use crate::budget::Budget;
use crate::exact::{Json, Members};
use crate::protobuf::layout::Member;
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::Type;

/// What the allocator takes for a short name or number.
const TEXT_BYTES: usize = 32;
const SLOTS_BYTES: usize = 3 * size_of::<usize>();
/// What a member takes in memory besides its name's letters: its entry with the hash, its slots in the table, and two texts.
/// The allocator rounds up by an eighth.
const MEMBER_BYTES: usize = (size_of::<(u64, String, Json)>() + SLOTS_BYTES + 2 * TEXT_BYTES) * 9 / 8;
/// A list or a map that grows has room for up to twice its content.
const ITEM_BYTES: usize = 2 * size_of::<Json>() + TEXT_BYTES;
const ENTRY_BYTES: usize = 2 * MEMBER_BYTES;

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
    pub value: Json,
    /// Whether [`Form::Numbers`] gives the same value.
    pub is_comparable: bool,
    pub has_decimals: bool,
    /// Whether a message has fields that its type does not declare, or declares otherwise.
    pub has_unknown_fields: bool,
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
        is_comparable: true,
        has_decimals: false,
        has_unknown_fields: false,
        unknown_type: None,
    };
    let value = decoder.message(id, &[bytes], 0).map_err(|error| {
        let location = if error.steps.is_empty() { String::new() } else { error.location() + ": " };
        Unreadable(format!("the data is not a valid {}: {location}{}", symbols.full_name(id), error.why))
    })?;
    Ok(Decoded {
        value,
        is_comparable: decoder.is_comparable && !decoder.has_decimals,
        has_decimals: decoder.has_decimals,
        has_unknown_fields: decoder.has_unknown_fields,
        unknown_type: decoder.unknown_type,
    })
}

/// Kafka Connect declares Debezium's type within each schema, so only its last name is known.
fn is_variable_scale_decimal(symbols: &Symbols, id: Id, members: &Members) -> bool {
    symbols[id].message.as_ref().is_some_and(|message| message.name == VARIABLE_SCALE_DECIMAL)
        && members.len() == 2
        && members.contains_key("scale")
}

impl<'a> Message<'a> {
    /// The first field on `path` that is called by its declared name although it is printed by another: both names. A step without a
    /// name is any element.
    pub fn misnamed_field(self, path: &[Option<String>]) -> Option<(&'a str, &'a str)> {
        let Self { symbols, mut id } = self;
        let mut steps = path.iter();
        while Special::of(symbols, id).is_none() {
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
    is_comparable: bool,
    has_decimals: bool,
    has_unknown_fields: bool,
    unknown_type: Option<String>,
}

impl Decoder<'_> {
    fn spend(&mut self, bytes: usize) -> Result<(), ValueError> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(Budget::record_limit_message().into()) }
    }

    /// A message that occurs several times is the merger of its `parts`.
    fn message(&mut self, id: Id, parts: &[&[u8]], depth: usize) -> Result<Json, ValueError> {
        let special = Special::of(self.symbols, id);
        if special == Some(Special::Any) {
            return self.any(id, parts, depth);
        }
        let members = self.members(id, parts, depth)?;
        if let Some(special) = special {
            let as_bytes =
                || Members::from([(UNKNOWN.to_owned(), Json::String(STANDARD.encode(parts.concat())))]);
            return Ok(special.json(members).unwrap_or_else(|| Json::Object(as_bytes())));
        }
        if well_known::is_decimal(self.symbols, id) || is_variable_scale_decimal(self.symbols, id, &members) {
            self.has_decimals = true;
            if self.form != Form::Plain
                && let Some(number) = well_known::decimal_number(&members)
            {
                let Json::Number(text) = number else { return Ok(number) };
                let text = without_exponent(text);
                self.spend(text.len())?;
                return Ok(Json::Number(text));
            }
        }
        Ok(Json::Object(members))
    }

    fn members(&mut self, id: Id, parts: &[&[u8]], depth: usize) -> Result<Members, ValueError> {
        let layout = self.symbols.layout(id);
        if depth > DEPTH_MAX {
            return Err(ValueError::too_deep());
        } else if let Some(error) = &layout.error {
            return Err(error.into());
        }
        self.spend(layout.members.len() + layout.oneofs.len())?;
        let Found { known, unknown, hidden } = Found::read(layout, parts, self.is_lenient)?;
        self.spend(size_of_val(&known[..]))?;
        let has_default = |at: usize| {
            let member = &layout.members[at];
            !(member.has_presence || member.is_extension || member.is_undefined() || hidden.contains(&at))
        };
        let with_default = (0..layout.members.len()).filter(|at| has_default(*at));
        let others = known.chunk_by(|one, next| one.0 == next.0).filter(|own| !has_default(own[0].0));
        let count = with_default.count() + others.count();
        self.spend(count * MEMBER_BYTES)?;
        let mut members = Members::with_capacity(count);
        let mut rest = &known[..];
        for (at, member) in layout.members.iter().enumerate() {
            let (own, after) = rest.split_at(rest.iter().take_while(|(of, _)| *of == at).count());
            rest = after;
            if own.is_empty() && !has_default(at) {
                continue;
            }
            self.spend(member.json_name.len())?;
            let raws = own.iter().map(|(_, raw)| *raw);
            let value = match member.key {
                Some(key) => self.map(key, member, raws, depth),
                None if member.is_list() => self.list(member, raws, depth),
                None => self.single(member, raws, depth),
            };
            members.insert(member.json_name.clone(), value.map_err(|error| error.in_key(&member.json_name))?);
        }
        if !unknown.is_empty() {
            self.has_unknown_fields = true;
            members.insert(UNKNOWN.to_owned(), Json::String(STANDARD.encode(unknown)));
        }
        Ok(members)
    }

    /// The last of the scalars, the merger of the messages, or the default value.
    fn single<'r>(
        &mut self,
        member: &Member,
        raws: impl Iterator<Item = Raw<'r>>,
        depth: usize,
    ) -> Result<Json, ValueError> {
        let mut last = Raw::zero(member.kind);
        let mut parts = Vec::new();
        for raw in raws {
            check_wire_type(member.kind, &raw)?;
            last = raw;
            parts.extend(member.is_message().then_some(raw.bytes));
        }
        match member.target {
            Some(id) if member.is_message() => self.message(id, &parts, depth + 1),
            Some(id) => self.enum_value(id, last),
            None => match scalar_json(member.kind, last)? {
                Json::String(word) if matches!(member.kind, Type::Float | Type::Double) => {
                    self.is_comparable = false;
                    Ok(if self.form == Form::Numbers { Json::Number(word) } else { Json::String(word) })
                }
                value => Ok(value),
            },
        }
    }

    /// A number without a name stays a number.
    fn enum_value(&mut self, id: Id, raw: Raw<'_>) -> Result<Json, ValueError> {
        let number = (raw.bits as u32).cast_signed();
        match self.symbols.enum_layout(id).names.get(&number) {
            Some(_) if self.symbols.well_known_name(id) == Some("NullValue") => Ok(Json::Null),
            Some(name) => self.spend(name.len()).map(|()| name.as_str().into()),
            None => Ok(Json::Number(number.to_string())),
        }
    }

    fn list<'r>(
        &mut self,
        member: &Member,
        raws: impl Iterator<Item = Raw<'r>>,
        depth: usize,
    ) -> Result<Json, ValueError> {
        let mut items = Vec::new();
        let mut add = |raw: Raw<'_>| {
            self.spend(ITEM_BYTES)?;
            let item = self.single(member, std::iter::once(raw), depth);
            items.push(item.map_err(|error| error.in_item(items.len()))?);
            Ok::<(), ValueError>(())
        };
        for raw in raws {
            if member.is_packable() && raw.wire_type == WireType::LengthDelimited {
                let mut rest = raw.bytes;
                while !rest.is_empty() {
                    add(read_value(&mut rest, wire_type(member.kind))?)?;
                }
            } else {
                add(raw)?;
            }
        }
        Ok(Json::Array(items))
    }

    fn map<'r>(
        &mut self,
        key_kind: Type,
        member: &Member,
        entries: impl Iterator<Item = Raw<'r>>,
        depth: usize,
    ) -> Result<Json, ValueError> {
        let mut members = Members::new();
        for entry in entries {
            check_wire_type(Type::Message, &entry)?;
            self.spend(ENTRY_BYTES)?;
            let mut key = Raw::zero(key_kind);
            let mut values = Vec::new();
            let mut rest = entry.bytes;
            while !rest.is_empty() {
                match read_field(&mut rest)? {
                    (1, raw) => key = check_wire_type(key_kind, &raw).map(|()| raw)?,
                    (2, raw) => values.push(raw),
                    (number, _) => return Err(format!("an entry of the map has a field {number}").into()),
                }
            }
            let key = match scalar_json(key_kind, key)? {
                Json::String(text) => text,
                other => other.to_string(),
            };
            let value = self.single(member, values.into_iter(), depth).map_err(|error| error.in_key(&key))?;
            members.insert(key, value);
        }
        Ok(Json::Object(members))
    }

    fn any(&mut self, id: Id, parts: &[&[u8]], depth: usize) -> Result<Json, ValueError> {
        let Found { known, unknown, .. } = Found::read(self.symbols.layout(id), parts, false)?;
        let field = |at: usize| known.iter().rfind(|(of, _)| *of == at).map_or(&[][..], |(_, raw)| raw.bytes);
        let is_plain = known.iter().all(|(at, raw)| *at < 2 && raw.wire_type == WireType::LengthDelimited);
        let Some(url) = std::str::from_utf8(field(0)).ok().filter(|_| is_plain && unknown.is_empty()) else {
            return self.members(id, parts, depth).map(Json::Object);
        };
        let content = field(1);
        let mut members = Members::from([(TYPE.to_owned(), url.into())]);
        match well_known::packed_type(self.symbols, url) {
            None if url.is_empty() && content.is_empty() => members.clear(),
            None => {
                self.unknown_type.get_or_insert_with(|| crate::beginning(url, 200));
                members.insert(PACKED.to_owned(), Json::String(STANDARD.encode(content)));
            }
            Some(_) if depth >= DEPTH_MAX => return Err(ValueError::too_deep()),
            Some(inner) if Special::of(self.symbols, inner).is_some() => {
                members.insert("value".to_owned(), self.message(inner, &[content], depth + 1)?);
            }
            Some(inner) => members.extend(self.members(inner, &[content], depth + 1)?),
        }
        Ok(Json::Object(members))
    }
}
