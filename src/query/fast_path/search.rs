//! `contains`, `startswith`, `endswith` and `test` of a string, with literal arguments.

use jaq_json::Val;
use memchr::memmem::Finder;

use super::Scalar;
use crate::patterns::Pattern;
use crate::syntax::{Term, constant_string};

pub(super) enum Search {
    Contains(Box<Finder<'static>>),
    StartsWith(String),
    EndsWith(String),
    Test(Box<Pattern>),
}

impl Search {
    pub(super) fn of(name: &str, arguments: &[Term<'_>]) -> Option<Self> {
        let literals = arguments.iter().map(constant_string).collect::<Option<Vec<String>>>()?;
        let test = |source: &String, flags: Val| {
            Some(Self::Test(Box::new(Pattern::new(&source.clone().into(), &flags).ok()?)))
        };
        match (name, &literals[..]) {
            ("contains", [part]) => Some(Self::Contains(Box::new(Finder::new(part).into_owned()))),
            ("startswith", [start]) => Some(Self::StartsWith(start.clone())),
            ("endswith", [end]) => Some(Self::EndsWith(end.clone())),
            ("test", [source]) => test(source, Val::Null),
            ("test", [source, flags]) => test(source, flags.clone().into()),
            _ => None,
        }
    }

    pub(super) fn finds(&self, value: Scalar<'_>) -> Option<bool> {
        let Scalar::String(text) = value else { return None };
        match self {
            Self::Contains(finder) => Some(finder.find(text).is_some()),
            Self::StartsWith(start) => Some(text.starts_with(start.as_bytes())),
            Self::EndsWith(end) => Some(text.ends_with(end.as_bytes())),
            Self::Test(pattern) => pattern.is_match(str::from_utf8(text).ok()?).ok(),
        }
    }
}
