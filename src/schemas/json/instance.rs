//! Presents a [`Json`] to the validator library, so that it validates a record's numbers as they are written.

use std::borrow::Cow;
use std::collections::HashSet;

use jsonschema::JsonType;
use jsonschema::json::{self, JsonNumber, Node, NodeIdentity};
use klamm_json::Decimal;
use serde_json::{Number, Value};

use crate::exact::{Json, Members};

/// A text that two values share if JSON Schema considers them equal.
pub(super) fn comparable(value: &Json) -> String {
    let mut sorted = value.sorted();
    sorted.walk(&mut |part| {
        if let Some(number) = Json::as_decimal(part) {
            *part = Json::Number(number.to_string());
        }
    });
    sorted.to_string()
}

pub(super) struct Exact;

impl json::Json for Exact {
    type Node<'a> = &'a Json;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), text: &str, work: impl FnOnce(&Json) -> T) -> T {
        work(&text.into())
    }
}

impl<'a> Node<'a, Exact> for &'a Json {
    type Object = &'a Members;
    type Array = &'a [Json];
    type Number = Digits<'a>;

    fn as_object(&self) -> Option<&'a Members> {
        Json::as_object(self)
    }

    fn as_array(&self) -> Option<&'a [Json]> {
        Json::as_array(self)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        Json::as_str(self).map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<Digits<'a>> {
        Json::as_number(self).map(Digits)
    }

    fn as_boolean(&self) -> Option<bool> {
        if let Json::Bool(value) = self { Some(*value) } else { None }
    }

    fn is_null(&self) -> bool {
        matches!(self, Json::Null)
    }

    fn json_type(&self) -> JsonType {
        match self {
            Json::Null => JsonType::Null,
            Json::Bool(_) => JsonType::Boolean,
            Json::Number(_) => JsonType::Number,
            Json::String(_) => JsonType::String,
            Json::Array(_) => JsonType::Array,
            Json::Object(_) => JsonType::Object,
        }
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Owned(Json::to_value(self))
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(std::ptr::from_ref::<Json>(self).addr()))
    }
}

pub(super) struct Digits<'a>(&'a str);

impl JsonNumber for Digits<'_> {
    fn as_u64(&self) -> Option<u64> {
        self.0.parse().ok()
    }

    fn as_i64(&self) -> Option<i64> {
        self.0.parse().ok()
    }

    fn as_f64(&self) -> Option<f64> {
        self.to_number().as_f64()
    }

    fn as_str(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.0)
    }

    fn to_number(&self) -> Cow<'_, Number> {
        Cow::Owned(crate::exact::rounded(self.0))
    }

    fn is_integer(&self) -> bool {
        Decimal::parse(self.0).is_some_and(|number| number.is_integer())
    }
}

impl<'a> json::Object<'a, Exact> for &'a Members {
    type Node = &'a Json;
    type MemberName = &'a String;
    type MembersIter = indexmap::map::Iter<'a, String, Json>;

    fn len(&self) -> usize {
        Members::len(self)
    }

    fn get(&self, key: &String) -> Option<&'a Json> {
        Members::get(self, key)
    }

    fn members(&self) -> Self::MembersIter {
        Members::iter(self)
    }
}

impl<'a> json::Array<'a, Exact> for &'a [Json] {
    type Node = &'a Json;
    type ElementsIter = std::slice::Iter<'a, Json>;

    fn len(&self) -> usize {
        <[Json]>::len(self)
    }

    fn elements(&self) -> Self::ElementsIter {
        <[Json]>::iter(self)
    }

    fn is_unique(&self) -> bool {
        let mut seen = HashSet::new();
        self.iter().all(|item| seen.insert(comparable(item)))
    }
}
