//! Presents a [`JsonRef`] to the validator library, so that it validates a record's numbers as they are written.

use std::borrow::Cow;
use std::collections::HashSet;

use jsonschema::JsonType;
use jsonschema::json::{self, JsonNumber, Node, NodeIdentity};
use klamm_json::Decimal;
use serde_json::{Number, Value};

use crate::exact::{Items, Json, JsonRef, MembersRef, Token};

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
    type Node<'a> = JsonRef<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), text: &str, work: impl FnOnce(JsonRef<'_>) -> T) -> T {
        work(Token::String(text.into()).value())
    }
}

impl<'a> Node<'a, Exact> for JsonRef<'a> {
    type Object = Self;
    type Array = Self;
    type Number = Digits<'a>;

    fn as_object(&self) -> Option<Self> {
        self.is_object().then_some(*self)
    }

    fn as_array(&self) -> Option<Self> {
        self.is_array().then_some(*self)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.as_str().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<Digits<'a>> {
        JsonRef::as_number(*self).map(Digits)
    }

    fn as_boolean(&self) -> Option<bool> {
        if let Token::Bool(value) = self.token() { Some(*value) } else { None }
    }

    fn is_null(&self) -> bool {
        JsonRef::is_null(*self)
    }

    fn json_type(&self) -> JsonType {
        match self.token() {
            Token::Null => JsonType::Null,
            Token::Bool(_) => JsonType::Boolean,
            Token::Number(_) => JsonType::Number,
            Token::String(_) => JsonType::String,
            Token::Array { .. } => JsonType::Array,
            Token::Object { .. } => JsonType::Object,
        }
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Owned(self.to_json().to_value())
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(self.address()))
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
        self.0.bytes().all(|byte| byte.is_ascii_digit())
            || Decimal::parse(self.0).is_some_and(|number| number.is_integer())
    }
}

impl<'a> json::Object<'a, Exact> for JsonRef<'a> {
    type Node = Self;
    type MemberName = &'a str;
    type MembersIter = MembersRef<'a>;

    fn len(&self) -> usize {
        self.count()
    }

    fn get(&self, key: &String) -> Option<Self> {
        JsonRef::get(*self, key)
    }

    fn members(&self) -> MembersRef<'a> {
        JsonRef::members(*self)
    }
}

impl<'a> json::Array<'a, Exact> for JsonRef<'a> {
    type Node = Self;
    type ElementsIter = Items<'a>;

    fn len(&self) -> usize {
        self.count()
    }

    fn elements(&self) -> Items<'a> {
        self.items()
    }

    fn is_unique(&self) -> bool {
        let mut seen = HashSet::new();
        self.items().all(|item| seen.insert(comparable(&item.to_json())))
    }
}
