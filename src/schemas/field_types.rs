//! The JSON types that a field of a record accepts, for input that has only text.

use std::slice;

use percent_encoding::percent_decode_str;

use crate::avro::decode::is_variable_scale_decimal;
use crate::avro::{self, Body, Schema, Shape, logical};
use crate::exact::Json;
use crate::json;

/// References are followed this many times.
const DEPTH_MAX: usize = 16;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FieldTypes {
    pub null: bool,
    pub boolean: bool,
    /// Also a decimal.
    pub number: bool,
    /// Whether every number is a date, in days since 1970.
    pub days: bool,
    pub string: bool,
    /// An array or an object.
    pub nested: bool,
}

impl FieldTypes {
    fn add_numbers(&mut self) {
        (self.number, self.days) = (true, false);
    }
}

impl avro::Document {
    /// `None` if the outermost record has no such field.
    pub fn field_types(&self, name: &str) -> Option<FieldTypes> {
        let mut types = FieldTypes::default();
        let roots = if let Shape::Union(branches) = &self.root.shape {
            branches
        } else {
            slice::from_ref(&self.root)
        };
        for schema in roots.iter().filter_map(|root| self.field_of(root, name)) {
            self.add_types(schema, &mut types);
        }
        (types != FieldTypes::default()).then_some(types)
    }

    fn field_of<'a>(&'a self, object: &'a Schema, name: &str) -> Option<&'a Schema> {
        match &object.shape {
            Shape::Map(values) => Some(values),
            Shape::Named(at) => {
                let Body::Record { fields, .. } = &self.types[*at].body else { return None };
                Some(&fields.iter().find(|field| field.name == name)?.schema)
            }
            _ => None,
        }
    }

    /// A time is also accepted as a string, which is what a cell that has no other type becomes.
    fn add_types(&self, schema: &Schema, types: &mut FieldTypes) {
        let is_decimal = |properties| logical::DecimalType::of(properties).is_some();
        match &schema.shape {
            Shape::Null => types.null = true,
            Shape::Boolean => types.boolean = true,
            Shape::Int if logical::name(&schema.properties) == Some("date") => {
                (types.number, types.days) = (true, types.days || !types.number);
            }
            Shape::Int | Shape::Long | Shape::Float | Shape::Double => types.add_numbers(),
            Shape::Bytes if is_decimal(&schema.properties) || logical::is_big_decimal(&schema.properties) => {
                types.add_numbers();
            }
            Shape::Bytes | Shape::String => types.string = true,
            Shape::Array(_) | Shape::Map(_) => types.nested = true,
            Shape::Union(branches) => branches.iter().for_each(|branch| self.add_types(branch, types)),
            Shape::Named(at) => match self.types[*at].body {
                Body::Record { .. } if is_variable_scale_decimal(&self.types[*at]) => {
                    types.nested = true;
                    types.add_numbers();
                }
                Body::Record { .. } => types.nested = true,
                Body::Fixed { .. } if is_decimal(&self.types[*at].properties) => types.add_numbers(),
                Body::Fixed { .. } | Body::Enum { .. } => types.string = true,
            },
        }
    }
}

impl json::Document {
    /// `None` if the schema says nothing about the type of that property.
    pub fn field_types(&self, name: &str) -> Option<FieldTypes> {
        let mut types = FieldTypes::default();
        self.visit(&self.root, &self.root, DEPTH_MAX, &mut |root, object| {
            if let Some(property) = object.get("properties").and_then(|properties| properties.get(name)) {
                self.visit(root, property, DEPTH_MAX, &mut |_, schema| add_json_types(schema, &mut types));
            }
        });
        (types != FieldTypes::default()).then_some(types)
    }

    /// Calls `each` with `schema` and the schemas that it combines or refers to, each with the root of its document.
    fn visit<'a>(
        &'a self,
        root: &'a Json,
        schema: &'a Json,
        depth: usize,
        each: &mut dyn FnMut(&'a Json, &'a Json),
    ) {
        let Some(depth) = depth.checked_sub(1) else { return };
        each(root, schema);
        for keyword in ["allOf", "anyOf", "oneOf"] {
            for part in schema.get(keyword).and_then(Json::as_array).unwrap_or_default() {
                // Halving bounds the work for schemas that refer to themselves.
                self.visit(root, part, depth / 2, each);
            }
        }
        if let Some((root, target)) =
            schema.get("$ref").and_then(Json::as_str).and_then(|it| self.target(root, it))
        {
            self.visit(root, target, depth, each);
        }
    }

    fn target<'a>(&'a self, root: &'a Json, reference: &str) -> Option<(&'a Json, &'a Json)> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let other = || self.references.iter().find(|(known, _)| known == name).map(|(_, other)| other);
        let root = if name.is_empty() { root } else { other()? };
        let pointer = percent_decode_str(pointer).decode_utf8_lossy();
        let mut keys = pointer.split('/').skip(1).map(|key| key.replace("~1", "/").replace("~0", "~"));
        Some((root, keys.try_fold(root, |schema, key| schema.get(&key))?))
    }
}

fn add_json_types(schema: &Json, types: &mut FieldTypes) {
    let all =
        |keyword| schema.get(keyword).map_or(&[][..], |it| it.as_array().unwrap_or(slice::from_ref(it)));
    for name in all("type").iter().filter_map(Json::as_str) {
        types.null |= name == "null";
        types.boolean |= name == "boolean";
        types.number |= matches!(name, "number" | "integer");
        types.string |= name == "string";
        types.nested |= matches!(name, "array" | "object");
    }
    for value in all("enum").iter().chain(schema.get("const")) {
        match value {
            Json::Null => types.null = true,
            Json::Bool(_) => types.boolean = true,
            Json::Number(_) => types.number = true,
            Json::String(_) => types.string = true,
            Json::Array(_) | Json::Object(_) => types.nested = true,
        }
    }
}
