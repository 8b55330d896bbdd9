//! Builds jaq's values from JSON text.
//!
//! Strings share one copy of the text, which takes half as many allocations as jaq's parser. That parser gets what is not
//! strictly JSON, such as `NaN`.

use bytes::Bytes;
use jaq_json::{Map, Num, Val, read};
use klamm_json::scan::{self, skip_space};

use crate::QueryError;
use crate::limits::Budget;

/// Room for the members of the objects that are open in an ordinary record.
const MEMBERS_EXPECTED: usize = 24;

pub(crate) fn value(json: &[u8], budget: &Budget) -> Result<Val, QueryError> {
    if let Some(value) = strict(json, budget.depth_max()) {
        return Ok(value);
    }
    // Brackets in plain text are not nesting.
    let may_nest = matches!(json.trim_ascii_start().first(), Some(b'[' | b'{' | b'#'));
    if may_nest && !budget.admits(json) {
        return Err(QueryError::TooDeep);
    }
    read::parse_single(json).map_err(|_| QueryError::NotJson)
}

/// `None` unless [`scan::is_valid`]. Half a surrogate pair becomes U+FFFD.
pub(crate) fn strict(json: &[u8], depth_max: usize) -> Option<Val> {
    let text = Bytes::copy_from_slice(json);
    let mut reader = Reader { text: &text, rest: &text, members: Vec::new() };
    let value = reader.value(depth_max)?;
    skip_space(reader.rest).is_empty().then_some(value)
}

struct Reader<'a> {
    text: &'a Bytes,
    rest: &'a [u8],
    /// Those of all open objects. A map is built only when its size is known.
    members: Vec<(Val, Val)>,
}

impl Reader<'_> {
    fn value(&mut self, depth_max: usize) -> Option<Val> {
        self.rest = skip_space(self.rest);
        match self.rest.first()? {
            b'"' => self.string(),
            b'0'..=b'9' | b'-' => self.number(),
            b'{' => self.object(depth_max.checked_sub(1)?),
            b'[' => self.array(depth_max.checked_sub(1)?),
            _ => {
                let literal;
                (self.rest, literal) = scan::literal(self.rest)?;
                Some(literal.map_or(Val::Null, Val::Bool))
            }
        }
    }

    /// Consumes `byte` if it is the next one after white space.
    fn take(&mut self, byte: u8) -> bool {
        self.rest = skip_space(self.rest);
        let is_next = self.rest.first() == Some(&byte);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    fn string(&mut self) -> Option<Val> {
        let (rest, has_escapes) = scan::string(self.rest.strip_prefix(b"\"")?).ok()?;
        let quoted = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        if has_escapes {
            return scan::unescape_lossy(quoted).map(Val::utf8_str);
        }
        Some(Val::utf8_str(self.text.slice_ref(&quoted[1..quoted.len() - 1])))
    }

    fn number(&mut self) -> Option<Val> {
        let rest = scan::number(self.rest).ok()?;
        let digits = str::from_utf8(&self.rest[..self.rest.len() - rest.len()]).ok()?;
        self.rest = rest;
        Some(Val::Num(match digits.parse() {
            Ok(integer) => Num::Int(integer),
            Err(_) => read::parse_single_num(digits.as_bytes())?,
        }))
    }

    fn array(&mut self, depth_max: usize) -> Option<Val> {
        let mut items = Vec::new();
        self.rest = &self.rest[1..];
        while !self.take(b']') {
            if !items.is_empty() && !self.take(b',') {
                return None;
            }
            items.push(self.value(depth_max)?);
        }
        Some(Val::Arr(items.into()))
    }

    fn object(&mut self, depth_max: usize) -> Option<Val> {
        let start = self.members.len();
        self.members.reserve(MEMBERS_EXPECTED.saturating_sub(start));
        self.rest = &self.rest[1..];
        while !self.take(b'}') {
            if self.members.len() > start && !self.take(b',') {
                return None;
            }
            self.rest = skip_space(self.rest);
            let key = self.string()?;
            if !self.take(b':') {
                return None;
            }
            let value = self.value(depth_max)?;
            self.members.push((key, value));
        }
        Some(Val::obj(self.members.drain(start..).collect::<Map>()))
    }
}
