//! Rules out a value by a search for the strings that a query needs, which is several times faster than a scan.
//!
//! Such a value could not be selected. It is not checked either, so only what looks like a JSON object is ruled out. Text,
//! binary data and most lines that were cut off still reach the query, which reports them.

use std::cmp::Reverse;

use aho_corasick::{AhoCorasick, MatchKind};
use klamm_json::scan;
use memchr::memmem::Finder;

use crate::needed_strings::{Choice, shortest_length};
use crate::{LineFormat, Query};

/// Each costs a search, also in the values that have them all.
const CHOICES_MAX: usize = 4;
/// Escapes often follow each other so closely that a call of `memchr` would cost more.
const NEAR_BYTES: usize = 8;

#[derive(Clone, Default)]
pub struct StringSearch {
    /// Each is needed. The first is probably the rarest.
    choices: Vec<Searcher>,
}

#[derive(Clone)]
struct Searcher {
    texts: Texts,
    /// The UTF-16 code units of the texts, sorted.
    units: Vec<u32>,
}

#[derive(Clone)]
enum Texts {
    One(Box<Finder<'static>>),
    Several(AhoCorasick),
}

impl StringSearch {
    /// For conditions that must all hold.
    pub fn of_conditions(conditions: &[Query]) -> Self {
        Self::of(needed_by_all(conditions))
    }

    /// Like [`Self::of_conditions`], but rules out only the values that have none of the strings.
    pub fn of_any_string(conditions: &[Query]) -> Self {
        let texts = needed_by_all(conditions).concat();
        if texts.is_empty() { Self::default() } else { Self::of(vec![texts]) }
    }

    /// For a program that has results only for what it selects.
    pub fn of_program(program: &Query) -> Self {
        if !Self::applies_to(program.lines.as_ref()) {
            return Self::default();
        }
        Self::of(program.needed_strings.to_print.clone())
    }

    fn of(mut choices: Vec<Choice>) -> Self {
        choices.sort_by_key(|choice| Reverse(shortest_length(choice)));
        Self { choices: choices.iter().filter_map(|texts| Searcher::of(texts)).take(CHOICES_MAX).collect() }
    }

    /// Whether it rules out nothing.
    pub fn is_empty(&self) -> bool {
        self.choices.is_empty()
    }

    /// Whether values of this format can be searched. Others have escapes of their own, and fields that are computed.
    #[inline]
    pub fn applies_to(lines: Option<&LineFormat>) -> bool {
        matches!(lines, None | Some(LineFormat::Json))
    }

    /// Whether `value` is certainly not selected. `lines` is the format of its topic.
    #[inline]
    pub fn rules_out(&self, value: &[u8], lines: Option<&LineFormat>) -> bool {
        !self.choices.is_empty()
            && Self::applies_to(lines)
            && looks_like_object(value)
            && self.choices.iter().any(|choice| !choice.may_be_in(value))
    }
}

fn needed_by_all(conditions: &[Query]) -> Vec<Choice> {
    let plain = conditions.iter().filter(|condition| StringSearch::applies_to(condition.lines.as_ref()));
    plain.flat_map(|condition| condition.needed_strings.to_hold.clone()).collect()
}

#[inline]
fn looks_like_object(value: &[u8]) -> bool {
    let [b'{', members @ .., b'}'] = value.trim_ascii() else { return false };
    scan::skip_space(members).starts_with(b"\"")
}

impl Searcher {
    /// `None` if there are too many texts.
    fn of(texts: &[String]) -> Option<Self> {
        let mut units: Vec<u32> = texts.iter().flat_map(|text| text.encode_utf16()).map(u32::from).collect();
        units.sort_unstable();
        units.dedup();
        let texts = match texts {
            [text] => Texts::One(Box::new(Finder::new(text).into_owned())),
            // Only the leftmost kinds are searched with vector instructions.
            _ => {
                Texts::Several(AhoCorasick::builder().match_kind(MatchKind::LeftmostFirst).build(texts).ok()?)
            }
        };
        Some(Self { texts, units })
    }

    /// A text is in a string either as it is, or with an escape for at least one of its characters.
    #[inline]
    fn may_be_in(&self, json: &[u8]) -> bool {
        let is_found = match &self.texts {
            Texts::One(finder) => finder.find(json).is_some(),
            Texts::Several(finder) => finder.is_match(json),
        };
        is_found || memchr::memchr(b'\\', json).is_some_and(|at| self.may_be_escaped_in(&json[at + 1..]))
    }

    /// Starts after a backslash. An escape that JSON lacks may mean anything.
    fn may_be_escaped_in(&self, mut json: &[u8]) -> bool {
        loop {
            let Some((unit, rest)) = scan::escape(json) else { return true };
            if self.units.binary_search(&unit).is_ok() {
                return true;
            }
            let near = rest.iter().take(NEAR_BYTES).position(|byte| *byte == b'\\');
            let Some(at) = near.or_else(|| memchr::memchr(b'\\', rest)) else { return false };
            json = &rest[at + 1..];
        }
    }
}

#[cfg(test)]
mod tests;
