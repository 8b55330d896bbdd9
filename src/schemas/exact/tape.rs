//! A JSON value as one list of tokens, which borrow from its text. Records have this form, because a tree would cost an allocation for
//! each of their values.

use std::borrow::Cow;
use std::fmt;
use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use klamm_json::Decimal;

use super::Json;
use super::text::{Escapes, shortened, write_string};

/// An object with more members has an [`Index`].
pub(super) const SEARCHED_MEMBERS_MAX: usize = 16;

/// No object in it has a name twice.
#[derive(Debug, Clone)]
pub struct Tape<'a>(pub(super) Vec<Token<'a>>);

/// An array is followed by its items, and an object by the name and the value of each member. `tokens` counts all that follow it so.
#[derive(Debug, Clone)]
pub(crate) enum Token<'a> {
    Null,
    Bool(bool),
    /// The number as it is written.
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array {
        count: usize,
        tokens: usize,
    },
    Object {
        count: usize,
        tokens: usize,
        index: Option<Box<Index>>,
    },
}

impl Token<'_> {
    /// The value of a token that is no array or object.
    pub(crate) fn value(&self) -> JsonRef<'_> {
        JsonRef(std::slice::from_ref(self))
    }

    fn name(&self) -> &str {
        if let Self::String(name) = self { name } else { "" }
    }
}

/// For each name of an object, its hash and its position among the tokens of the members.
#[derive(Debug, Clone)]
pub(crate) struct Index {
    hasher: RandomState,
    names: HashTable<(u64, usize)>,
}

impl Index {
    /// `members` are the tokens of whole members.
    pub(super) fn of(members: &[Token<'_>]) -> Box<Self> {
        let names = HashTable::with_capacity(4 * SEARCHED_MEMBERS_MAX);
        let mut index = Box::new(Self { hasher: RandomState::default(), names });
        let mut rest = Members(members);
        while let Some(name) = rest.0.first() {
            index.add(name.name(), &members[..members.len() - rest.0.len()]);
            rest.next();
        }
        index
    }

    /// Adds the name that follows `members`, and returns whether it is new.
    #[inline]
    pub(super) fn add(&mut self, name: &str, members: &[Token<'_>]) -> bool {
        let hash = self.hasher.hash_one(name);
        let is_same = |(other, at): &(u64, usize)| *other == hash && members[*at].name() == name;
        let Entry::Vacant(entry) = self.names.entry(hash, is_same, |(hash, _)| *hash) else { return false };
        entry.insert((hash, members.len()));
        true
    }

    fn find(&self, name: &str, members: &[Token<'_>]) -> Option<usize> {
        let found = self.names.find(self.hasher.hash_one(name), |(_, at)| members[*at].name() == name);
        found.map(|(_, at)| *at)
    }
}

impl Tape<'_> {
    pub fn root(&self) -> JsonRef<'_> {
        JsonRef(&self.0)
    }

    fn push(&mut self, value: &Json) {
        let at = self.0.len();
        self.0.push(Token::Null);
        self.0[at] = match value {
            Json::Null => Token::Null,
            Json::Bool(value) => Token::Bool(*value),
            Json::Number(text) => Token::Number(text.clone().into()),
            Json::String(text) => Token::String(text.clone().into()),
            Json::Array(items) => {
                for item in items {
                    self.push(item);
                }
                Token::Array { count: items.len(), tokens: self.0.len() - at - 1 }
            }
            Json::Object(members) => {
                for (name, part) in members {
                    self.0.push(Token::String(name.clone().into()));
                    self.push(part);
                }
                let tokens = &self.0[at + 1..];
                let index = (members.len() > SEARCHED_MEMBERS_MAX).then(|| Index::of(tokens));
                Token::Object { count: members.len(), tokens: tokens.len(), index }
            }
        };
    }
}

impl From<&Json> for Tape<'static> {
    fn from(value: &Json) -> Self {
        let mut tape = Self(Vec::new());
        tape.push(value);
        tape
    }
}

impl PartialEq for Tape<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.root().to_json() == other.root().to_json()
    }
}

/// One value of a [`Tape`], with all its tokens.
#[derive(Debug, Clone, Copy)]
pub struct JsonRef<'a>(&'a [Token<'a>]);

impl<'a> JsonRef<'a> {
    #[inline]
    pub(crate) fn token(self) -> &'a Token<'a> {
        &self.0[0]
    }

    /// No other value has the same one while the tape lives.
    pub(crate) fn address(self) -> usize {
        self.0.as_ptr().addr()
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(self.token(), Token::Null)
    }

    pub(crate) fn is_array(self) -> bool {
        matches!(self.token(), Token::Array { .. })
    }

    pub(crate) fn is_object(self) -> bool {
        matches!(self.token(), Token::Object { .. })
    }

    pub(crate) fn as_str(self) -> Option<&'a str> {
        if let Token::String(text) = self.token() { Some(text) } else { None }
    }

    /// The text of a number.
    pub(crate) fn as_number(self) -> Option<&'a str> {
        if let Token::Number(text) = self.token() { Some(text) } else { None }
    }

    pub(crate) fn as_decimal(self) -> Option<Decimal> {
        Decimal::parse(self.as_number()?)
    }

    /// The number of items or members.
    pub(crate) fn count(self) -> usize {
        match self.token() {
            Token::Array { count, .. } | Token::Object { count, .. } => *count,
            _ => 0,
        }
    }

    /// Empty unless it is an array.
    pub(crate) fn items(self) -> Items<'a> {
        Items(if self.is_array() { &self.0[1..] } else { &[] })
    }

    /// Empty unless it is an object.
    pub(crate) fn members(self) -> Members<'a> {
        Members(if self.is_object() { &self.0[1..] } else { &[] })
    }

    pub(crate) fn get(self, name: &str) -> Option<Self> {
        let mut members = self.members();
        match self.token() {
            Token::Object { index: Some(index), .. } => {
                Items(&members.0[index.find(name, members.0)? + 1..]).next()
            }
            _ => members.find(|(other, _)| *other == name).map(|(_, value)| value),
        }
    }

    /// Its items, or the values of its members.
    fn parts(self) -> impl Iterator<Item = Self> {
        self.items().chain(self.members().map(|(_, value)| value))
    }

    /// How many values this one consists of; a long string or number counts as several.
    pub(crate) fn size(self) -> usize {
        let length = self.as_str().or(self.as_number()).map_or(0, str::len);
        1 + length / 16 + self.parts().map(Self::size).sum::<usize>()
    }

    /// The number of arrays and objects around the innermost value.
    pub(crate) fn depth(self) -> usize {
        if !self.is_array() && !self.is_object() {
            return 0;
        }
        1 + self.parts().map(Self::depth).max().unwrap_or(0)
    }

    pub(crate) fn to_json(self) -> Json {
        match self.token() {
            Token::Null => Json::Null,
            Token::Bool(value) => Json::Bool(*value),
            Token::Number(text) => Json::Number(text.as_ref().to_owned()),
            Token::String(text) => text.as_ref().into(),
            Token::Array { .. } => self.items().map(Self::to_json).collect(),
            Token::Object { .. } => {
                Json::Object(self.members().map(|(name, part)| (name.to_owned(), part.to_json())).collect())
            }
        }
    }

    /// The beginning of the value, for a message.
    pub(crate) fn shortened(self) -> String {
        shortened(self)
    }

    /// Appends the value without white space.
    pub fn append_to(self, text: &mut String) {
        // Writing to a string cannot fail.
        let _ = self.write(text);
    }

    fn write(self, out: &mut impl fmt::Write) -> fmt::Result {
        match self.token() {
            Token::Null => out.write_str("null"),
            Token::Bool(value) => out.write_str(if *value { "true" } else { "false" }),
            Token::Number(text) => out.write_str(text),
            Token::String(text) => write_string(text, out, Escapes::Lower),
            Token::Array { .. } => {
                out.write_char('[')?;
                for (index, item) in self.items().enumerate() {
                    if index > 0 {
                        out.write_char(',')?;
                    }
                    item.write(out)?;
                }
                out.write_char(']')
            }
            Token::Object { .. } => {
                out.write_char('{')?;
                for (index, (name, part)) in self.members().enumerate() {
                    if index > 0 {
                        out.write_char(',')?;
                    }
                    write_string(name, out, Escapes::Lower)?;
                    out.write_char(':')?;
                    part.write(out)?;
                }
                out.write_char('}')
            }
        }
    }
}

/// The value without white space.
impl fmt::Display for JsonRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f)
    }
}

/// The items of an array.
pub struct Items<'a>(&'a [Token<'a>]);

impl<'a> Iterator for Items<'a> {
    type Item = JsonRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<JsonRef<'a>> {
        let inner = match self.0.first()? {
            Token::Array { tokens, .. } | Token::Object { tokens, .. } => *tokens,
            _ => 0,
        };
        self.0.split_off(..=inner).map(JsonRef)
    }
}

/// The names and values of an object.
pub struct Members<'a>(pub(super) &'a [Token<'a>]);

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, JsonRef<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, rest) = self.0.split_first()?;
        let mut rest = Items(rest);
        let value = rest.next()?;
        self.0 = rest.0;
        Some((name.name(), value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(count: usize, last: &str) -> String {
        let members: Vec<_> = (0..count).map(|n| format!(r#""n{n}":[{{"n{n}":{n}}}]"#)).collect();
        format!("{{{}{last}}}", members.join(","))
    }

    #[test]
    fn members_are_found_in_objects_of_any_size() {
        for count in [1, SEARCHED_MEMBERS_MAX, SEARCHED_MEMBERS_MAX + 1, 500] {
            let text = object(count, "");
            let parsed = Tape::parse(text.as_bytes(), 3).unwrap();
            for tape in [&parsed, &Tape::from(&parsed.root().to_json())] {
                assert_eq!(tape.root().to_string(), text);
                for n in 0..count {
                    let found = tape.root().get(&format!("n{n}")).unwrap();
                    assert_eq!(found.to_string(), format!(r#"[{{"n{n}":{n}}}]"#));
                }
                assert!(tape.root().get("n").is_none());
            }
        }
    }

    #[test]
    fn a_repeated_name_is_refused_in_objects_of_any_size_however_it_is_spelled() {
        for count in [1, SEARCHED_MEMBERS_MAX - 1, SEARCHED_MEMBERS_MAX, SEARCHED_MEMBERS_MAX + 1, 500] {
            for n in [0, count - 1] {
                let text = object(count, &format!(r#","\u006e{n}""#));
                let expected = format!("the name \"n{n}\" is repeated at line 1 column {}", text.len());
                assert_eq!(Tape::parse(text.as_bytes(), 3).unwrap_err(), expected);
            }
        }
    }
}
