//! Converts Protobuf records to and from JSON. Names are in camel case as in Protobuf's JSON mapping, unset fields are
//! omitted if they track presence, and 64-bit integers stay numbers, so that filters can compare them.

use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage as _, SerializeOptions};
use serde_json::{Value, json};

use super::Document;
use crate::budget::{Budget, VALUE_BYTES};
use crate::{Unreadable, Unwritable};

/// The maximum nesting of messages, including those in a `google.protobuf.Any`. Without an `Any`, the decoder itself
/// stops at 100.
const DEPTH_MAX: usize = 128;

impl Document {
    /// The message at `indexes`: one of the file, then one within it, and so on.
    #[must_use]
    pub fn message(&self, indexes: &[usize]) -> Option<MessageDescriptor> {
        let (first, rest) = indexes.split_first()?;
        let mut message = self.file.messages().nth(*first)?;
        for index in rest {
            let child = message.child_messages().nth(*index)?;
            message = child;
        }
        Some(message)
    }

    /// Splits the `data` after a schema id into the message's indexes and its bytes. Confluent's serializers write
    /// indexes; Apicurio's write a length-delimited message whose first field is the name.
    #[must_use]
    pub fn split_message<'a>(&self, data: &'a [u8]) -> Option<(Vec<usize>, &'a [u8])> {
        let mut rest = data;
        let name = String::decode_length_delimited(&mut rest).ok().filter(|name| !name.is_empty());
        let named = name.and_then(|name| self.named_message(&name));
        named.map(|indexes| (indexes, rest)).or_else(|| crate::prefix::split_indexes(data))
    }

    /// The indexes of the message with this name, with or without its package.
    #[must_use]
    pub fn named_message(&self, name: &str) -> Option<Vec<usize>> {
        fn search(
            messages: impl Iterator<Item = MessageDescriptor>,
            is_meant: &impl Fn(&MessageDescriptor) -> bool,
        ) -> Option<Vec<usize>> {
            messages.enumerate().find_map(|(index, message)| {
                if is_meant(&message) {
                    return Some(vec![index]);
                }
                let mut path = search(message.child_messages(), is_meant)?;
                path.insert(0, index);
                Some(path)
            })
        }
        search(self.file.messages(), &|message| message.full_name() == name || message.name() == name)
    }
}

pub fn decode(message: MessageDescriptor, bytes: &[u8]) -> Result<Value, Unreadable> {
    let name = message.full_name().to_owned();
    let wrong =
        |error: &dyn std::fmt::Display| Unreadable(format!("the data is not a valid {name}: {error}"));
    let message = DynamicMessage::decode(message, bytes).map_err(|error| wrong(&error))?;
    measure(&message, 0, &mut Budget::of_record(bytes.len())).map_err(Unreadable)?;
    let options = SerializeOptions::new().skip_default_fields(false).stringify_64_bit_integers(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).map_err(|error| wrong(&error))
}

/// Charges the size of the JSON of `message`, which includes unset fields and the content of each `Any`.
fn measure(message: &DynamicMessage, depth: usize, budget: &mut Budget) -> Result<(), String> {
    if depth > DEPTH_MAX {
        return Err(format!("messages are nested deeper than the limit of {DEPTH_MAX} levels"));
    }
    let cost = |field: prost_reflect::FieldDescriptor| match !field.supports_presence()
        || message.has_field(&field)
    {
        true => VALUE_BYTES + field.json_name().len(),
        false => 1,
    };
    if !budget.spend(message.descriptor().fields().map(cost).sum()) {
        return Err(Budget::record_refusal());
    }
    let values = message.fields().map(|(_, value)| value).chain(message.extensions().map(|(_, value)| value));
    for value in values {
        let (list, map) = (value.as_list().unwrap_or(std::slice::from_ref(value)), value.as_map());
        for inner in
            list.iter().chain(map.into_iter().flat_map(|map| map.values())).filter_map(|one| one.as_message())
        {
            measure(inner, depth + 1, budget)?;
        }
    }
    packed(message).map_or(Ok(()), |inner| measure(&inner, depth + 1, budget))
}

/// The content of a `google.protobuf.Any`. Errors in it are reported when it is serialized.
fn packed(message: &DynamicMessage) -> Option<DynamicMessage> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != "google.protobuf.Any" {
        return None;
    }
    let any: prost_types::Any = message.transcode_to().ok()?;
    let inner = descriptor.parent_pool().get_message_by_name(any.type_url.rsplit('/').next()?)?;
    DynamicMessage::decode(inner, any.value.as_slice()).ok()
}

pub fn encode(message: &MessageDescriptor, value: &Value) -> Result<Vec<u8>, Unwritable> {
    match DynamicMessage::deserialize(message.clone(), value) {
        Ok(message) => Ok(message.encode_to_vec()),
        Err(error) => Err(Unwritable::new(misfit(message, value).unwrap_or_default(), error.to_string())),
    }
}

/// The first invalid field of `value`, in jq syntax. The library's errors name none, so each field is tried alone.
fn misfit(message: &MessageDescriptor, value: &Value) -> Option<String> {
    let is_wrong = |name: &str, part: Value| {
        DynamicMessage::deserialize(message.clone(), &Value::from_iter([(name, part)])).is_err()
    };
    let (name, part) = value.as_object()?.iter().find(|(name, part)| is_wrong(name, (*part).clone()))?;
    let field = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name))?;
    let (step, part, kind) = match (part, field.kind()) {
        (Value::Array(all), kind) if field.is_list() => {
            let at = all.iter().position(|one| is_wrong(name, json!([one])))?;
            (format!("[{at}]"), &all[at], kind)
        }
        (Value::Object(all), Kind::Message(entry)) if field.is_map() => {
            let (key, one) = all.iter().find(|(key, one)| is_wrong(name, json!({ *key: one })))?;
            (format!(".{key}"), one, entry.map_entry_value_field().kind())
        }
        (_, kind) => (String::new(), part, kind),
    };
    let within = kind.as_message().and_then(|inner| misfit(inner, part));
    Some(format!(".{name}{step}{}", within.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_any_message_comes_back() {
        let source = "syntax = \"proto3\"; package a; message M { int64 id = 1; message Inner { string full_name = 1; \
            repeated int32 n = 2; } } message Other { M.Inner inner = 1; }";
        let document = Document::parse(source, &[]).unwrap();
        assert_eq!(document.named_message("Inner"), Some(vec![0, 0]));
        assert_eq!(document.named_message("a.Other"), Some(vec![1]));
        for (indexes, value) in [
            (&[0][..], json!({"id": 9_007_199_254_740_993_i64})),
            (&[0, 0], json!({"fullName": "x", "n": [1, 2]})),
            (&[1], json!({"inner": {"fullName": "", "n": []}})),
        ] {
            let message = document.message(indexes).unwrap();
            let bytes = encode(&message, &value).unwrap();
            assert_eq!(decode(message, &bytes).unwrap(), value);
        }
        let said = encode(&document.message(&[0]).unwrap(), &json!({"ids": 1})).unwrap_err().to_string();
        assert!(said.contains("ids"), "{said}");
        assert!(document.message(&[7]).is_none());
        let refused =
            encode(&document.message(&[1]).unwrap(), &json!({"inner": {"fullName": "x", "n": [1, true]}}));
        assert_eq!(refused.unwrap_err().place, ".inner.n[1]");
        for data in [&b"\x07\x0a\x05Other!"[..], b"\x02\x02!"] {
            assert_eq!(document.split_message(data), Some((vec![1], &b"!"[..])));
        }
    }
}
