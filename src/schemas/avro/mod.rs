//! Avro schemas: parsing ([`parse`]), canonical text ([`print`]), [`compatibility`], and conversion of records to and
//! from JSON ([`decode`], [`encode`]).

mod ambiguity;
pub mod compatibility;
pub mod decode;
mod defaults;
pub mod encode;
pub mod files;
pub(crate) mod logical;
pub mod parse;
pub mod print;
#[cfg(test)]
mod tests;

use logical::Logical;

use crate::VALUE_DEPTH_MAX;
use crate::exact::{Json, Members, Tape};

/// The maximum nesting of types, following names.
const TYPE_DEPTH_MAX: usize = 5_000;

/// A schema with all named types that it mentions.
#[derive(Debug, Clone)]
pub struct Document {
    /// Named types in order of first mention, those of the references first.
    pub types: Vec<Named>,
    /// The index of the first type that the schema's own text defines.
    pub own_from: usize,
    pub root: Schema,
}

/// One use of a type.
#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    pub shape: Shape,
    /// Attributes that Avro does not define, including `logicalType`.
    pub properties: Members,
    logical: Option<Logical>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Box<Schema>),
    Map(Box<Schema>),
    Union(Vec<Schema>),
    /// One of [`Document::types`].
    Named(usize),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Named {
    /// With its namespace.
    pub name: String,
    pub aliases: Vec<String>,
    pub doc: Option<String>,
    pub body: Body,
    pub properties: Members,
    logical: Option<Logical>,
    /// The positions of an enum's symbols.
    positions: foldhash::HashMap<String, usize>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Body {
    Record { fields: Vec<Field>, is_error: bool },
    Enum { symbols: Vec<String>, default: Option<String> },
    Fixed { size: usize },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    pub name: String,
    pub doc: Option<String>,
    pub schema: Schema,
    pub default: Option<Json>,
    /// The default in the form in which records are encoded.
    default_tape: Option<Tape<'static>>,
    /// `descending` or `ignore`; `None` is ascending.
    pub order: Option<String>,
    pub aliases: Vec<String>,
    pub properties: Members,
}

impl Schema {
    /// A type without properties.
    pub fn plain(shape: Shape) -> Self {
        Self::new(shape, Members::new())
    }

    fn new(shape: Shape, properties: Members) -> Self {
        Self { logical: Logical::of(&properties, &shape), shape, properties }
    }

    /// What it adds to the nesting of a value. A union cannot be a branch of another.
    fn levels(&self) -> usize {
        usize::from(!matches!(self.shape, Shape::Union(_)))
    }
}

impl Body {
    fn symbol_positions(&self) -> foldhash::HashMap<String, usize> {
        let Self::Enum { symbols, .. } = self else { return foldhash::HashMap::default() };
        // Of equal symbols, the first counts.
        symbols.iter().cloned().enumerate().rev().map(|(at, symbol)| (symbol, at)).collect()
    }
}

impl Named {
    /// The name without its namespace.
    pub fn short_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }
}

impl Document {
    /// The fields of the outermost record.
    pub fn field_names(&self) -> Vec<String> {
        let Shape::Named(at) = self.root.shape else { return Vec::new() };
        let Body::Record { fields, .. } = &self.types[at].body else { return Vec::new() };
        fields.iter().map(|field| field.name.clone()).collect()
    }

    /// A type's name in messages, and in JSON that names a union branch.
    pub fn type_name<'a>(&'a self, schema: &'a Schema) -> &'a str {
        match &schema.shape {
            Shape::Null => "null",
            Shape::Boolean => "boolean",
            Shape::Int => "int",
            Shape::Long => "long",
            Shape::Float => "float",
            Shape::Double => "double",
            Shape::Bytes => "bytes",
            Shape::String => "string",
            Shape::Array(_) => "array",
            Shape::Map(_) => "map",
            Shape::Union(_) => "union",
            Shape::Named(at) => &self.types[*at].name,
        }
    }
}
