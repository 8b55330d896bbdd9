//! Encodes JSON in Avro's binary encoding. Missing fields get their defaults. A union's value goes to the first branch
//! that gives it back unchanged, or else to the one that changes it least; it may also name its branch, as in Avro's
//! JSON encoding.

use std::collections::HashSet;

use foldhash::HashMap;
use klamm_json::Decimal;
use smallvec::SmallVec;

use super::decode::{is_big_decimal_encoding, is_variable_scale_decimal};
use super::logical::{self, Logical, Temporal};
use super::{Body, Document, Field, Named, Schema, Shape, VALUE_DEPTH_MAX};
use crate::budget::Budget;
use crate::exact::{JsonRef, Token};
use crate::{ENCODED_BYTES_RESERVED, Unwritable};

/// The step budget of a record, and the addition per value. It bounds defaults and failed union branches.
const STEPS_MIN: usize = 1 << 20;
const STEPS_PER_VALUE: usize = 1_000;
/// A step is one value, or this many bytes or branches.
const ITEMS_PER_STEP: usize = 16;
/// Defaults may fill a record up to this size.
const FILLED_BYTES_MAX: usize = 256 << 20;
/// The maximum number of symbols or branches in a message.
const LISTED_MAX: usize = 50;

/// How much a value changes when it is written and read again. Each kind outweighs any realistic count of the former.
const RESPELLED: u64 = 1;
/// A float that is printed as it was written, but that other programs widen to another double.
const WIDENED: u64 = 1 << 16;
const ROUNDED_TO_DOUBLE: u64 = 1 << 32;
const ROUNDED_TO_FLOAT: u64 = 1 << 48;

/// Whether a union's value is `{"BRANCH":value}`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Naming {
    Never,
    Preferred,
    Always,
}

/// Whether errors have a text. Most come from the branches that a union's value does not take, and nobody reads them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Errors {
    Blank,
    Explained,
}

/// With `has_branches`, every union value other than null must name its branch. Otherwise names are recognized only if
/// the record does not fit without them, because a map can look the same. An error names the field that does not match.
pub fn encode(document: &Document, value: JsonRef<'_>, has_branches: bool) -> Result<Vec<u8>, Unwritable> {
    let write = |naming, errors| {
        let mut writer = Writer::new(document, naming, errors, value);
        let root = &document.root;
        match root.shape {
            // Confluent's serializers write no length here.
            Shape::Bytes => {
                writer.binary(root.logical, value).map_err(|it| writer.misfit(&it, value, &ValuePath::Root))
            }
            _ => writer.value(root, value, &ValuePath::Root).map(|()| writer.bytes),
        }
    };
    let (first, second) =
        if has_branches { (Naming::Always, Naming::Always) } else { (Naming::Never, Naming::Preferred) };
    write(first, Errors::Blank).or_else(|_| write(second, Errors::Explained))
}

/// The encoding of the defaults of `fields`. `None` if one has no valid default.
pub fn encode_defaults(document: &Document, fields: &[Field]) -> Option<Vec<u8>> {
    let nothing = Token::Null;
    let mut writer =
        Writer { is_default: true, ..Writer::new(document, Naming::Never, Errors::Blank, nothing.value()) };
    for field in fields {
        writer.value(&field.schema, field.default_tape.as_ref()?.root(), &ValuePath::Root).ok()?;
    }
    Some(writer.bytes)
}

/// Turns the result of [`encode`] for the schema `bytes` into Avro's own encoding.
pub fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    // Doubling gives the zigzag form of a positive number.
    prost::encoding::encode_varint(2 * bytes.len() as u64, &mut encoded);
    encoded.extend_from_slice(bytes);
    encoded
}

/// The path to the value being written.
enum ValuePath<'a> {
    Root,
    Field(&'a ValuePath<'a>, &'a str),
    Item(&'a ValuePath<'a>, usize),
}

impl std::fmt::Display for ValuePath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(around, name) => write!(f, "{around}.{name}"),
            Self::Item(around, index) => write!(f, "{around}[{index}]"),
        }
    }
}

fn bytes_of(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|one| u8::try_from(one).ok()).collect()
}

/// A union's branch by its index, and the value to write with it.
type Attempt<'v> = (usize, JsonRef<'v>);

struct Writer<'a> {
    document: &'a Document,
    naming: Naming,
    errors: Errors,
    bytes: Vec<u8>,
    /// The sum of the changes to the values written so far.
    change: u64,
    /// Set while branches are compared, the only time that `change` must be right.
    is_choosing: bool,
    /// Set while writing a field's default, which is given in its underlying type.
    is_default: bool,
    depth: usize,
    budget: Budget,
    /// The whole value, until its size has been added to the budget.
    uncounted: Option<JsonRef<'a>>,
    /// Once a limit is exceeded, no other union branch is tried.
    beyond_limit: Option<Unwritable>,
    /// By the addresses of a union and a value: the attempt that was chosen, or the error. Without this cache, a value
    /// in nested unions of similar records is written once per combination of branches.
    choices: HashMap<(*const Schema, usize), Result<usize, Unwritable>>,
}

impl<'a> Writer<'a> {
    fn new(document: &'a Document, naming: Naming, errors: Errors, value: JsonRef<'a>) -> Self {
        Self {
            document,
            naming,
            errors,
            bytes: Vec::with_capacity(ENCODED_BYTES_RESERVED),
            change: 0,
            is_choosing: false,
            is_default: false,
            depth: 0,
            budget: Budget::new(STEPS_MIN),
            uncounted: Some(value),
            beyond_limit: None,
            choices: HashMap::default(),
        }
    }

    fn error(&self, location: &ValuePath<'_>, why: impl FnOnce() -> String) -> Unwritable {
        match self.errors {
            Errors::Blank => Unwritable::new(String::new(), String::new()),
            Errors::Explained => Unwritable::new(location.to_string(), why()),
        }
    }

    fn misfit(&self, expected: &str, value: JsonRef<'_>, location: &ValuePath<'_>) -> Unwritable {
        self.error(location, || format!("{expected} is expected, not {}", value.shortened()))
    }

    /// A zigzag varint.
    fn long(&mut self, value: i64) {
        let mut left = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while left >= 0x80 {
            self.bytes.push((left & 0x7f) as u8 | 0x80);
            left >>= 7;
        }
        self.bytes.push(left as u8);
    }

    fn count(&mut self, count: usize) {
        self.long(i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn counted(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.bytes.extend_from_slice(bytes);
    }

    /// Adds to `change`. A default takes the first branch that fits, as Avro specifies.
    fn changed(&mut self, amount: impl FnOnce() -> u64) {
        if self.is_choosing && !self.is_default {
            self.change = self.change.saturating_add(amount());
        }
    }

    fn value(
        &mut self,
        schema: &Schema,
        value: JsonRef<'_>,
        location: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        let length = value.as_str().or(value.as_number()).map_or(0, str::len);
        if let Some(why) = self.exceeded_limit(1 + length / ITEMS_PER_STEP) {
            let location = crate::beginning(&location.to_string(), 100);
            return Err(self.beyond_limit.insert(Unwritable::new(location, why)).clone());
        }
        self.depth += schema.levels();
        let written = self.shape(schema, value, location);
        self.depth -= schema.levels();
        written
    }

    /// Spends `steps`, and returns the limit that is exceeded, if any.
    #[inline]
    fn exceeded_limit(&mut self, steps: usize) -> Option<String> {
        if !self.budget.spend(steps)
            && let Some(whole) = self.uncounted.take()
        {
            self.budget.raise(whole.size().saturating_mul(STEPS_PER_VALUE));
        }
        if self.depth >= VALUE_DEPTH_MAX {
            Some(format!(
                "values and their defaults are nested deeper than the limit of {VALUE_DEPTH_MAX} levels"
            ))
        } else if self.budget.is_exceeded() {
            Some(format!(
                "defaults and unions take more than the limit of {STEPS_MIN} steps and {STEPS_PER_VALUE} for each value"
            ))
        } else if self.is_default && self.bytes.len() > FILLED_BYTES_MAX {
            Some(format!("defaults fill the record beyond the limit of {} MiB", FILLED_BYTES_MAX >> 20))
        } else {
            None
        }
    }

    fn shape(
        &mut self,
        schema: &Schema,
        value: JsonRef<'_>,
        location: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        match (&schema.shape, value.token()) {
            (Shape::Array(items), Token::Array { count, .. }) => {
                if *count > 0 {
                    self.count(*count);
                    for (index, value) in value.items().enumerate() {
                        self.value(items, value, &ValuePath::Item(location, index))?;
                    }
                }
                self.bytes.push(0);
                Ok(())
            }
            (Shape::Map(items), Token::Object { count, .. }) => {
                if *count > 0 {
                    self.count(*count);
                    for (key, value) in value.members() {
                        self.counted(key.as_bytes());
                        self.value(items, value, &ValuePath::Field(location, key))?;
                    }
                }
                self.bytes.push(0);
                Ok(())
            }
            (Shape::Union(branches), _) => self.union(branches, value, location),
            (Shape::Named(at), _) => self.named(*at, value, location),
            _ => self.primitive(schema, value).map_err(|expected| self.misfit(&expected, value, location)),
        }
    }

    /// The error says what is expected, here and in the functions that this one calls.
    fn primitive(&mut self, schema: &Schema, value: JsonRef<'_>) -> Result<(), String> {
        match (&schema.shape, value.token()) {
            (Shape::Null, Token::Null) => {}
            (Shape::Boolean, Token::Bool(value)) => self.bytes.push((*value).into()),
            (Shape::Int | Shape::Long, _) => self.integer(schema, value)?,
            (Shape::Float | Shape::Double, _) => self.float(schema.shape == Shape::Double, value)?,
            (Shape::Bytes, _) => self.binary(schema.logical, value).map(|bytes| self.counted(&bytes))?,
            (Shape::String, Token::String(text)) => {
                if schema.logical == Some(Logical::Uuid) && !logical::is_uuid(text) {
                    return Err("a UUID such as \"0f8fad5b-d9cb-469f-a165-70867728950e\"".to_owned());
                }
                self.counted(text.as_bytes());
            }
            _ => return Err(self.document.type_name(schema).to_owned()),
        }
        Ok(())
    }

    fn integer(&mut self, schema: &Schema, value: JsonRef<'_>) -> Result<(), String> {
        let is_long = schema.shape == Shape::Long;
        let temporal =
            if let Some(Logical::Temporal(temporal)) = schema.logical { Some(temporal) } else { None };
        let number = value.as_number().and_then(|text| text.parse().ok()).or_else(|| {
            self.changed(|| RESPELLED);
            match value.token() {
                Token::String(text) => temporal.filter(|_| !self.is_default)?.count(text),
                _ => value.as_decimal()?.to_i128()?.try_into().ok(),
            }
        });
        let is_allowed = |number: &i64| {
            (is_long || i32::try_from(*number).is_ok()) && temporal.is_none_or(|it| it.allows(*number))
        };
        let expected =
            || temporal.map_or_else(|| self.document.type_name(schema).to_owned(), Temporal::expected);
        let number = number.filter(is_allowed).ok_or_else(expected)?;
        self.long(number);
        Ok(())
    }

    fn float(&mut self, is_double: bool, value: JsonRef<'_>) -> Result<(), String> {
        let name = if is_double { "double" } else { "float" };
        let text = value.as_number().or(value.as_str().filter(|text| is_non_finite(text))).ok_or(name)?;
        // Each type is parsed by itself, since rounding twice can give another result.
        let stored = if is_double { text.parse::<f64>() } else { text.parse::<f32>().map(f64::from) };
        let stored = stored.map_err(|_| name)?;
        if value.as_number().is_some() {
            if stored.is_infinite() || (stored == 0.0 && value.as_decimal().is_some_and(|it| !it.is_zero())) {
                return Err(format!("a number in the range of {name}"));
            }
            self.changed(|| float_change(text, stored, is_double));
        }
        if is_double {
            self.bytes.extend_from_slice(&stored.to_le_bytes());
        } else {
            let narrow = if stored.is_nan() { f32::NAN } else { stored as f32 };
            self.bytes.extend_from_slice(&narrow.to_le_bytes());
        }
        Ok(())
    }

    /// The content of a `bytes`, or of a `fixed` before it is padded.
    fn binary(&mut self, logical: Option<Logical>, value: JsonRef<'_>) -> Result<Vec<u8>, String> {
        if logical == Some(Logical::BigDecimal) {
            return self.big_decimal(value).ok_or_else(|| "a decimal number".to_owned());
        }
        let (Some(Logical::Decimal(decimal)), false) = (logical, self.is_default) else {
            let bytes = bytes_of(value.as_str().ok_or("bytes")?);
            return Ok(bytes.ok_or("a string with one character up to U+00FF for each byte")?);
        };
        let bytes = decimal.bytes(value)?;
        self.budget.spend(bytes.len());
        self.changed(|| {
            u64::from(value.as_str() != Some(&logical::decimal_text(&bytes, decimal.scale))) * RESPELLED
        });
        Ok(bytes)
    }

    /// From a number, or from its bytes as they are printed.
    fn big_decimal(&mut self, value: JsonRef<'_>) -> Option<Vec<u8>> {
        let text = value.as_str().or(value.as_number())?;
        let Some((unscaled, scale)) = logical::big_decimal(text) else {
            return bytes_of(value.as_str()?).filter(|bytes| is_big_decimal_encoding(self.document, bytes));
        };
        self.budget.spend(unscaled.len());
        self.changed(|| RESPELLED);
        let start = self.bytes.len();
        self.counted(&unscaled);
        self.long(scale.into());
        Some(self.bytes.split_off(start))
    }

    /// From the number that a query prints for it.
    fn variable_scale_decimal(&mut self, fields: &[Field], number: &str) -> Result<(), String> {
        let (unscaled, scale) = logical::big_decimal(number).ok_or("a decimal number")?;
        self.budget.spend(unscaled.len());
        self.changed(|| RESPELLED);
        for field in fields {
            if field.name == "scale" {
                self.long(scale.into());
            } else {
                self.counted(&unscaled);
            }
        }
        Ok(())
    }

    fn fixed(&mut self, named: &Named, size: usize, value: JsonRef<'_>) -> Result<(), String> {
        let uuid = value
            .as_str()
            .filter(|_| !self.is_default && named.logical == Some(Logical::Uuid))
            .and_then(logical::uuid);
        let bytes = if let Some(uuid) = uuid {
            self.changed(|| RESPELLED);
            Some(uuid.to_vec())
        } else if matches!(named.logical, Some(Logical::Decimal(_))) && !self.is_default {
            logical::widened(&self.binary(named.logical, value)?, size)
        } else {
            value.as_str().and_then(bytes_of)
        };
        let bytes = bytes.filter(|bytes| bytes.len() == size);
        self.bytes.extend(bytes.ok_or_else(|| format!("{} of {size} bytes", named.name))?);
        Ok(())
    }

    fn union(
        &mut self,
        branches: &[Schema],
        value: JsonRef<'_>,
        location: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        let mut attempts = SmallVec::new();
        self.find_attempts(branches, value, &mut attempts);
        match attempts[..] {
            [] => {
                let names = listed(branches.iter().map(|branch| self.document.type_name(branch)), " or ");
                let is_unnamed = self.naming == Naming::Always && !self.is_default;
                let expected = if is_unnamed { format!("{{\"BRANCH\":value}} with {names}") } else { names };
                return Err(self.misfit(&expected, value, location));
            }
            [only] => return self.branch(branches, only, location),
            _ => {}
        }
        let key = (branches.as_ptr(), value.address());
        if let Some(chosen) = self.choices.get(&key).cloned() {
            return self.branch(branches, attempts[chosen?], location);
        }
        let was_choosing = std::mem::replace(&mut self.is_choosing, true);
        let chosen = self.choose(branches, &attempts, location);
        self.is_choosing = was_choosing;
        let may_be_written_again = was_choosing || self.is_default;
        if value.is_object() && may_be_written_again {
            self.choices.insert(key, chosen.clone());
        }
        chosen.map(|_| ())
    }

    fn branch(
        &mut self,
        branches: &[Schema],
        (index, value): Attempt<'_>,
        location: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        self.count(index);
        self.value(&branches[index], value, location)
    }

    /// Writes the attempt that changes the value least, and returns its index. The error is that of the first.
    fn choose(
        &mut self,
        branches: &[Schema],
        attempts: &[Attempt<'_>],
        location: &ValuePath<'_>,
    ) -> Result<usize, Unwritable> {
        let start = self.bytes.len();
        let before = self.change;
        let mut best: Option<(u64, usize, Vec<u8>)> = None;
        let mut why = None;
        for (number, attempt) in attempts.iter().enumerate() {
            self.change = 0;
            match self.branch(branches, *attempt, location) {
                // A branch that the value names is taken whenever it fits.
                Ok(())
                    if self.change == 0
                        || attempts.last().is_some_and(|last| last.1.address() != attempt.1.address()) =>
                {
                    self.change = self.change.saturating_add(before);
                    return Ok(number);
                }
                Ok(()) if best.as_ref().is_none_or(|(least, ..)| self.change < *least) => {
                    best = Some((self.change, number, self.bytes.split_off(start)));
                }
                Ok(()) => {}
                Err(error) => {
                    self.beyond_limit.clone().map_or(Ok(()), Err)?;
                    self.budget
                        .spend((error.location.len() + error.why.len()) / ITEMS_PER_STEP / ITEMS_PER_STEP);
                    why = why.or(Some(error));
                }
            }
            self.bytes.truncate(start);
        }
        let Some((change, number, bytes)) = best else { return why.map_or(Ok(0), Err) };
        self.change = change.saturating_add(before);
        self.bytes.extend(bytes);
        Ok(number)
    }

    /// The candidate branches. One that the value names comes first.
    fn find_attempts<'v>(
        &mut self,
        branches: &[Schema],
        value: JsonRef<'v>,
        attempts: &mut SmallVec<[Attempt<'v>; 4]>,
    ) {
        self.budget.spend(branches.len() / ITEMS_PER_STEP);
        let naming = if self.is_default { Naming::Never } else { self.naming };
        if naming != Naming::Never
            && value.count() == 1
            && let Some((name, inner)) = value.members().next()
        {
            let named =
                branches.iter().enumerate().filter(|(_, branch)| self.document.type_name(branch) == name);
            attempts.extend(named.map(|(index, _)| (index, inner)));
        }
        if naming == Naming::Always && !value.is_null() {
            return;
        }
        for (index, branch) in branches.iter().enumerate() {
            if self.may_be(branch, value) {
                attempts.push((index, value));
            }
        }
    }

    fn symbol(named: &Named, value: JsonRef<'_>) -> Option<usize> {
        named.positions.get(value.as_str()?).copied()
    }

    /// Whether the JSON type of `value` suits a branch, so that an error can name what is wrong inside it.
    fn may_be(&self, branch: &Schema, value: JsonRef<'_>) -> bool {
        match (&branch.shape, value.token()) {
            (Shape::Null, Token::Null)
            | (Shape::Boolean, Token::Bool(_))
            | (Shape::Int | Shape::Long | Shape::Float | Shape::Double, Token::Number(_))
            | (Shape::Bytes | Shape::String, Token::String(_))
            | (Shape::Array(_), Token::Array { .. })
            | (Shape::Map(_), Token::Object { .. }) => true,
            (Shape::Int | Shape::Long, Token::String(_)) => {
                matches!(branch.logical, Some(Logical::Temporal(_)))
            }
            (Shape::Float | Shape::Double, Token::String(text)) => is_non_finite(text),
            (Shape::Bytes, Token::Number(_)) => {
                matches!(branch.logical, Some(Logical::Decimal(_) | Logical::BigDecimal))
            }
            (Shape::Named(at), _) => match &self.document.types[*at].body {
                Body::Record { .. } if value.as_number().is_some() => {
                    is_variable_scale_decimal(&self.document.types[*at])
                }
                Body::Record { .. } => value.is_object(),
                Body::Enum { .. } => Self::symbol(&self.document.types[*at], value).is_some(),
                Body::Fixed { .. } => matches!(value.token(), Token::String(_) | Token::Number(_)),
            },
            _ => false,
        }
    }

    fn named(&mut self, at: usize, value: JsonRef<'_>, location: &ValuePath<'_>) -> Result<(), Unwritable> {
        let named = &self.document.types[at];
        let written = match (&named.body, value.token()) {
            (Body::Record { fields, .. }, Token::Object { .. }) => {
                return self.record(fields, value, location);
            }
            (Body::Record { fields, .. }, Token::Number(text)) if is_variable_scale_decimal(named) => {
                self.variable_scale_decimal(fields, text)
            }
            (Body::Record { .. }, _) => Err(format!("an object ({})", named.name)),
            (Body::Enum { symbols, .. }, _) => {
                let expected = || format!("one of {}", listed(symbols.iter().map(String::as_str), ", "));
                Self::symbol(named, value).map(|index| self.count(index)).ok_or_else(expected)
            }
            (Body::Fixed { size }, _) => self.fixed(named, *size, value),
        };
        written.map_err(|expected| self.misfit(&expected, value, location))
    }

    fn record(
        &mut self,
        fields: &[Field],
        values: JsonRef<'_>,
        location: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        let mut given = 0;
        // Members in the order of the fields need no search.
        let mut in_order = values.members().peekable();
        for field in fields {
            let here = ValuePath::Field(location, &field.name);
            self.budget.spend(field.name.len() / ITEMS_PER_STEP / ITEMS_PER_STEP);
            let next = in_order.next_if(|(name, _)| *name == field.name).map(|(_, value)| value);
            match (next.or_else(|| values.get(&field.name)), &field.default_tape) {
                (Some(value), _) => {
                    given += 1;
                    self.value(&field.schema, value, &here)?;
                }
                (None, Some(default)) => {
                    self.changed(|| RESPELLED);
                    let was_default = std::mem::replace(&mut self.is_default, true);
                    let written = self.value(&field.schema, default.root(), &here);
                    self.is_default = was_default;
                    written.map_err(|mut error| {
                        if !was_default && self.beyond_limit.is_none() {
                            error.why.insert_str(0, "the field is missing and its default is invalid: ");
                        }
                        error
                    })?;
                }
                (None, None) => {
                    self.budget.spend(values.count() / ITEMS_PER_STEP);
                    return Err(self.error(&here, || absence(field, fields, values)));
                }
            }
        }
        if given == values.count() {
            return Ok(());
        }
        if self.errors == Errors::Blank {
            return Err(self.error(location, String::new));
        }
        let known: HashSet<_> = fields.iter().map(|field| field.name.as_str()).collect();
        match values.members().find(|(name, _)| !known.contains(name)) {
            Some((name, _)) => {
                Err(self
                    .error(&ValuePath::Field(location, name), || "the schema has no such field".to_owned()))
            }
            None => Ok(()),
        }
    }
}

/// How much the number `text` changes if it is `stored`.
fn float_change(text: &str, stored: f64, is_double: bool) -> u64 {
    // A normal double keeps any number of so few digits.
    let is_short = is_double && stored.is_normal() && text.len() <= f64::DIGITS as usize;
    let shortest = || if is_double { format!("{stored:e}") } else { format!("{:e}", stored as f32) };
    if !is_short && Decimal::parse(&shortest()) != Decimal::parse(text) {
        if is_double { ROUNDED_TO_DOUBLE } else { ROUNDED_TO_FLOAT }
    } else if !is_double && text.parse() != Ok(stored) {
        WIDENED
    } else {
        u64::from(!text.contains(['.', 'e', 'E'])) * RESPELLED
    }
}

/// Why `field` cannot be written. Another spelling of its name among `values` is the likely cause.
fn absence(field: &Field, fields: &[Field], values: JsonRef<'_>) -> String {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|one| one.is_alphanumeric()).flat_map(char::to_lowercase)
    }
    let why = "the field is missing and has no default";
    match values.members().map(|(name, _)| name).find(|name| letters(name).eq(letters(&field.name))) {
        Some(name) if fields.iter().all(|other| other.name != name) => {
            format!(
                "{why}; the input has {:?}, but names must be spelled as in the schema",
                crate::beginning(name, 60)
            )
        }
        _ => why.to_owned(),
    }
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>, separator: &str) -> String {
    let more = (names.len() > LISTED_MAX).then_some("…");
    names.take(LISTED_MAX).chain(more).collect::<Vec<_>>().join(separator)
}

/// JSON has no NaN or infinity, so these are strings.
pub(super) fn is_non_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}
