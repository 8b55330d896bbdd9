//! The model by which JSON Schemas are compared: the kinds of values that a schema accepts, with all references
//! resolved.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use jsonschema::Draft;
use klamm_json::Decimal;

use super::instance::comparable;
use super::references::{Resolver, SchemaLocation};
use super::{Document, check, draft_at, draft_of, escaped, is_modern, members};
use crate::Invalid;
use crate::exact::{Json, Members};

/// The maximum number of subschemas, including those of references.
const NODES_MAX: usize = 1_000_000;

/// The maximum nesting of subschemas, following references.
const DEPTH_MAX: usize = 5_000;

/// All subschemas of a schema; they refer to each other by index.
#[derive(Debug)]
pub struct Model {
    pub nodes: Vec<Node>,
    pub root: usize,
    /// For the subschemas that a combination lists: a hash of their JSON.
    pub fingerprints: HashMap<usize, u64>,
    /// The subschemas with `"connect.type": "bytes"`.
    pub connect_bytes: HashSet<usize>,
}

/// What a subschema accepts.
#[derive(Debug, Clone, PartialEq)]
pub enum Node {
    Anything,
    Nothing,
    Null,
    Boolean,
    Text(Box<Text>),
    Number(Box<Number>),
    Object(Box<Object>),
    Array(Box<Array>),
    /// One of these values, each as a text that equal values share, and whether the keyword is `const`.
    Values(BTreeSet<String>, bool),
    Not(usize),
    /// `if`, `then` and `else`.
    Conditional,
    Combined(Criterion, Vec<usize>),
    /// A reference.
    Same(usize),
}

/// How many subschemas of a combination a value must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Criterion {
    All,
    Any,
    One,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Text {
    pub length_max: Option<f64>,
    pub length_min: Option<f64>,
    pub pattern: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Number {
    pub maximum: Option<f64>,
    pub minimum: Option<f64>,
    pub exclusive_maximum: Option<f64>,
    pub exclusive_minimum: Option<f64>,
    pub multiple_of: Option<Decimal>,
    pub is_whole: bool,
}

/// The rule for additional properties or items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Additional {
    #[default]
    Allowed,
    Forbidden,
    Fitting(usize),
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Object {
    pub properties: BTreeMap<String, usize>,
    /// Names of properties with a default.
    pub with_default: BTreeSet<String>,
    pub required: BTreeSet<String>,
    pub patterns: Vec<(String, usize)>,
    pub beyond: Additional,
    pub unevaluated: Additional,
    pub count_max: Option<f64>,
    pub count_min: Option<f64>,
    /// `dependentRequired`
    pub needed_names: BTreeMap<String, BTreeSet<String>>,
    pub needed_schemas: BTreeMap<String, usize>,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Array {
    pub every: Option<usize>,
    pub first: Vec<usize>,
    pub beyond: Additional,
    pub unevaluated: Additional,
    pub count_max: Option<f64>,
    pub count_min: Option<f64>,
    pub contains_max: Option<f64>,
    pub contains_min: Option<f64>,
    pub is_unique: bool,
}

struct Loader<'a> {
    resolver: Resolver<'a>,
    /// That of the schema itself, which registries apply to its references too.
    draft: Draft,
    is_checking: bool,
    model: Model,
    depth: usize,
    /// The targets that have been loaded.
    known: HashMap<SchemaLocation, usize>,
    /// The fingerprints of the arrays and objects that have been hashed, by address.
    hashed: HashMap<*const Json, u64>,
}

impl Model {
    pub fn of(document: &Document) -> Result<Self, Invalid> {
        Self::load(document, false)
    }

    /// Also fails for a malformed keyword in the schema's own text.
    pub fn checked(document: &Document) -> Result<Self, Invalid> {
        Self::load(document, true)
    }

    fn load(document: &Document, is_checking: bool) -> Result<Self, Invalid> {
        let mut loader = Loader {
            resolver: Resolver::new(document),
            draft: draft_of(&document.root),
            is_checking,
            model: Self {
                nodes: Vec::new(),
                root: 0,
                fingerprints: HashMap::new(),
                connect_bytes: HashSet::new(),
            },
            depth: 0,
            known: HashMap::from([((0, String::new()), 0)]),
            hashed: HashMap::new(),
        };
        loader.add(&document.root, 0, "")?;
        loader.model.shorten_references();
        Ok(loader.model)
    }

    /// Points each reference directly at the end of its chain. A circular one accepts anything.
    fn shorten_references(&mut self) {
        let mut met_from = vec![usize::MAX; self.nodes.len()];
        for start in 0..self.nodes.len() {
            let mut chain = Vec::new();
            let mut at = start;
            while let Node::Same(next) = self.nodes[at] {
                if std::mem::replace(&mut met_from[at], start) == start {
                    self.nodes[at] = Node::Anything;
                    break;
                }
                chain.push(at);
                at = next;
            }
            for link in chain.into_iter().filter(|link| *link != at) {
                self.nodes[link] = Node::Same(at);
            }
        }
    }

    /// The subschema at `at`, following a reference.
    pub fn at(&self, at: usize) -> (usize, &Node) {
        match &self.nodes[at] {
            Node::Same(other) => (*other, &self.nodes[*other]),
            node => (at, node),
        }
    }
}

impl Loader<'_> {
    fn push(&mut self, node: Node) -> Result<usize, Invalid> {
        if self.model.nodes.len() >= NODES_MAX {
            return Err(Invalid::new("", format!("the schema has more parts than the limit of {NODES_MAX}")));
        }
        self.model.nodes.push(node);
        Ok(self.model.nodes.len() - 1)
    }

    /// The index of the subschema is the number of nodes before the call.
    fn add(&mut self, value: &Json, document: usize, path: &str) -> Result<usize, Invalid> {
        let at = self.push(Node::Anything)?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Invalid::new(
                "",
                format!("schemas and references are nested deeper than the limit of {DEPTH_MAX} levels"),
            ));
        }
        self.resolver.spend(path)?;
        if value.get("connect.type").and_then(Json::as_str) == Some("bytes") {
            self.model.connect_bytes.insert(at);
        }
        self.model.nodes[at] = match value {
            Json::Bool(true) => Node::Anything,
            Json::Bool(false) => Node::Nothing,
            Json::Object(object) => self.node(object, document, path)?,
            _ => return Err(Invalid::new(path, "a schema is expected: an object, true or false")),
        };
        self.depth -= 1;
        Ok(at)
    }

    /// A keyword's value, unless the draft does not have that keyword.
    fn keyword<'v>(&self, object: &'v Members, key: &str) -> Option<&'v Json> {
        let is_known = match key {
            "const" | "contains" | "propertyNames" => self.draft != Draft::Draft4,
            "if" | "then" | "else" => !matches!(self.draft, Draft::Draft4 | Draft::Draft6),
            "dependencies" => !is_modern(self.draft),
            "additionalItems" => self.draft != Draft::Draft202012,
            "$dynamicRef"
            | "prefixItems"
            | "dependentRequired"
            | "dependentSchemas"
            | "unevaluatedItems"
            | "unevaluatedProperties" => is_modern(self.draft),
            _ => true,
        };
        object.get(key).filter(|_| is_known)
    }

    fn node(&mut self, object: &Members, document: usize, path: &str) -> Result<Node, Invalid> {
        let mut parts = Vec::new();
        if let Some(target) =
            object.get("$ref").or(self.keyword(object, "$dynamicRef")).and_then(Json::as_str)
        {
            let reference = Node::Same(self.reference(target, document, path)?);
            // Up to draft 7, the keywords beside a reference have no effect.
            if !is_modern(self.draft) {
                return Ok(reference);
            }
            parts.push(reference);
        }
        if self.is_checking && document == 0 {
            check::keywords(object, self.draft, path)?;
        }
        for (key, criterion) in
            [("allOf", Criterion::All), ("anyOf", Criterion::Any), ("oneOf", Criterion::One)]
        {
            if let Some(listed) = object.get(key).and_then(Json::as_array) {
                parts.push(Node::Combined(
                    criterion,
                    self.distinct(listed, document, &format!("{path}/{key}"))?,
                ));
            }
        }
        if let Some(not) = object.get("not") {
            parts.push(Node::Not(self.add(not, document, &format!("{path}/not"))?));
        }
        let values = [
            object.get("enum").and_then(Json::as_array),
            self.keyword(object, "const").map(std::slice::from_ref),
        ];
        for (values, is_const) in values.into_iter().zip([false, true]) {
            parts
                .extend(values.map(|values| Node::Values(values.iter().map(comparable).collect(), is_const)));
        }
        if ["if", "then", "else"].iter().any(|key| self.keyword(object, key).is_some()) {
            parts.push(Node::Conditional);
        }
        parts.extend(self.types(object, document, path)?);
        self.combined(Criterion::All, parts)
    }

    fn combined(&mut self, criterion: Criterion, mut parts: Vec<Node>) -> Result<Node, Invalid> {
        if parts.len() < 2 {
            return Ok(parts.pop().unwrap_or(Node::Anything));
        }
        Ok(Node::Combined(
            criterion,
            parts.into_iter().map(|part| self.push(part)).collect::<Result<_, _>>()?,
        ))
    }

    /// The subschemas of a combination, without repetitions.
    fn distinct(&mut self, listed: &[Json], document: usize, path: &str) -> Result<Vec<usize>, Invalid> {
        let mut parts = Vec::new();
        let mut seen = HashSet::new();
        for (index, value) in listed.iter().enumerate() {
            let fingerprint = self.fingerprint(value);
            if seen.insert(fingerprint) {
                let at = self.add(value, document, &format!("{path}/{index}"))?;
                self.model.fingerprints.insert(at, fingerprint);
                parts.push(at);
            }
        }
        Ok(parts)
    }

    /// A hash that does not depend on the order of members.
    fn fingerprint(&mut self, value: &Json) -> u64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        if let Some(known) = self.hashed.get(&std::ptr::from_ref(value)) {
            return *known;
        }
        let parts: Vec<_> = match value {
            Json::Array(items) => items.iter().map(|item| (None, self.fingerprint(item))).collect(),
            Json::Object(all) => {
                let sorted: BTreeMap<_, _> =
                    all.iter().map(|(name, part)| (Some(name), self.fingerprint(part))).collect();
                sorted.into_iter().collect()
            }
            _ => return hasher.hash_one(value.to_string()),
        };
        let fingerprint = hasher.hash_one((value.as_array().is_some(), parts));
        self.hashed.insert(value, fingerprint);
        fingerprint
    }

    /// The types that `type` lists; without it, those that the keywords imply.
    fn types(&mut self, object: &Members, document: usize, path: &str) -> Result<Vec<Node>, Invalid> {
        let listed: BTreeSet<&str> = match object.get("type") {
            Some(Json::String(one)) => [one.as_str()].into(),
            Some(Json::Array(all)) => all.iter().filter_map(Json::as_str).collect(),
            _ => {
                let about = [("string", TEXT), ("number", NUMBER), ("object", OBJECT), ("array", ARRAY)];
                let is_meant = |words: &[&str]| words.iter().any(|word| self.keyword(object, word).is_some());
                let meant: Vec<_> = about.into_iter().filter(|(_, words)| is_meant(words)).collect();
                return meant
                    .into_iter()
                    .map(|(kind, _)| self.of_type(kind, object, document, path))
                    .collect();
            }
        };
        let types = listed.into_iter().map(|kind| self.of_type(kind, object, document, path));
        let types = types.collect::<Result<_, _>>()?;
        Ok(vec![self.combined(Criterion::Any, types)?])
    }

    fn of_type(
        &mut self,
        kind: &str,
        object: &Members,
        document: usize,
        path: &str,
    ) -> Result<Node, Invalid> {
        Ok(match kind {
            "null" => Node::Null,
            "boolean" => Node::Boolean,
            "string" => Node::Text(Text::of(object)),
            "integer" | "number" => Node::Number(Number::of(object, kind == "integer")),
            "object" => Node::Object(self.object(object, document, path)?),
            "array" => Node::Array(self.array(object, document, path)?),
            other => return Err(Invalid::new(path, format!("there is no type {other:?}"))),
        })
    }

    fn named<C: FromIterator<(String, usize)>>(
        &mut self,
        object: &Members,
        key: &str,
        document: usize,
        path: &str,
    ) -> Result<C, Invalid> {
        let mut named = Vec::new();
        // An array in `dependencies` names properties.
        for (name, value) in
            members(object.get(key)).filter(|(_, value)| key != "dependencies" || value.as_array().is_none())
        {
            named
                .push((name.clone(), self.add(value, document, &format!("{path}/{key}/{}", escaped(name)))?));
        }
        Ok(named.into_iter().collect())
    }

    fn beyond(
        &mut self,
        object: &Members,
        key: &str,
        document: usize,
        path: &str,
    ) -> Result<Additional, Invalid> {
        Ok(match self.keyword(object, key) {
            None | Some(Json::Bool(true)) => Additional::Allowed,
            Some(Json::Bool(false)) => Additional::Forbidden,
            Some(Json::Object(empty)) if empty.is_empty() && key.starts_with("unevaluated") => {
                Additional::Allowed
            }
            Some(value) => Additional::Fitting(self.add(value, document, &format!("{path}/{key}"))?),
        })
    }

    fn object(&mut self, object: &Members, document: usize, path: &str) -> Result<Box<Object>, Invalid> {
        let is_modern = is_modern(self.draft);
        let (of_names, of_schemas) = if is_modern {
            ("dependentRequired", "dependentSchemas")
        } else {
            ("dependencies", "dependencies")
        };
        let mut node = Object::of(object, of_names);
        // Confluent's registry counts a default of null only up to draft 7.
        let has_default =
            |value: &Json| value.get("default").is_some_and(|it| !is_modern || *it != Json::Null);
        let defaults = members(object.get("properties")).filter(|(_, value)| has_default(value));
        node.with_default = defaults.map(|(name, _)| name.clone()).collect();
        node.properties = self.named(object, "properties", document, path)?;
        node.patterns = self.named(object, "patternProperties", document, path)?;
        node.beyond = self.beyond(object, "additionalProperties", document, path)?;
        node.unevaluated = self.beyond(object, "unevaluatedProperties", document, path)?;
        node.needed_schemas = self.named(object, of_schemas, document, path)?;
        Ok(node)
    }

    fn array(&mut self, object: &Members, document: usize, path: &str) -> Result<Box<Array>, Invalid> {
        let mut array = Array::of(object, is_modern(self.draft));
        array.beyond = self.beyond(object, "additionalItems", document, path)?;
        array.unevaluated = self.beyond(object, "unevaluatedItems", document, path)?;
        let (key, first) = match (self.keyword(object, "prefixItems"), object.get("items")) {
            (Some(Json::Array(first)), _) => {
                array.beyond = self.beyond(object, "items", document, path)?;
                ("prefixItems", &first[..])
            }
            (_, Some(Json::Array(first))) => ("items", &first[..]),
            (_, Some(Json::Bool(_))) if is_modern(self.draft) => {
                array.beyond = self.beyond(object, "items", document, path)?;
                return Ok(array);
            }
            (_, every) => {
                if every.is_some() && array.beyond == Additional::Forbidden {
                    array.beyond = Additional::Allowed;
                }
                array.every =
                    every.map(|every| self.add(every, document, &format!("{path}/items"))).transpose()?;
                return Ok(array);
            }
        };
        for (index, value) in first.iter().enumerate() {
            array.first.push(self.add(value, document, &format!("{path}/{key}/{index}"))?);
        }
        Ok(array)
    }

    fn reference(&mut self, target: &str, document: usize, path: &str) -> Result<usize, Invalid> {
        let Some((location, value)) = self.resolver.resolve(target, document, path)? else {
            // The validator has the meta-schema built in. Like the schemas of a conditional, it is not compared.
            if draft_at(target) == Some(self.draft) {
                return self.push(Node::Conditional);
            }
            return Err(Invalid::new(
                path,
                format!("there is no schema {target:?}; it may be missing in the references"),
            ));
        };
        if let Some(at) = self.known.get(&location) {
            return Ok(*at);
        }
        self.known.insert(location.clone(), self.model.nodes.len());
        self.add(value, location.0, &location.1)
    }
}

impl Text {
    fn of(object: &Members) -> Box<Self> {
        Box::new(Self {
            length_max: number(object, "maxLength"),
            length_min: number(object, "minLength"),
            pattern: object.get("pattern").and_then(Json::as_str).map(str::to_owned),
        })
    }
}

impl Number {
    fn of(object: &Members, is_whole: bool) -> Box<Self> {
        Box::new(Self {
            maximum: number(object, "maximum"),
            minimum: number(object, "minimum"),
            exclusive_maximum: number(object, "exclusiveMaximum"),
            exclusive_minimum: number(object, "exclusiveMinimum"),
            multiple_of: object.get("multipleOf").and_then(Json::as_decimal),
            is_whole,
        })
    }
}

impl Object {
    /// Without its subschemas. `needed` is the draft's keyword for properties that require others.
    fn of(object: &Members, needed: &str) -> Box<Self> {
        let names = |value: &Json| {
            Some(value.as_array()?.iter().filter_map(Json::as_str).map(str::to_owned).collect())
        };
        Box::new(Self {
            required: object.get("required").and_then(names).unwrap_or_default(),
            count_max: number(object, "maxProperties"),
            count_min: number(object, "minProperties"),
            needed_names: members(object.get(needed))
                .filter_map(|(name, value)| Some((name.clone(), names(value)?)))
                .filter(|(_, names): &(_, BTreeSet<_>)| !names.is_empty())
                .collect(),
            ..Self::default()
        })
    }
}

impl Array {
    /// Without its subschemas.
    fn of(object: &Members, is_modern: bool) -> Box<Self> {
        let counts = is_modern && object.contains_key("contains");
        Box::new(Self {
            count_max: number(object, "maxItems"),
            count_min: number(object, "minItems"),
            contains_max: number(object, "maxContains").filter(|_| counts),
            contains_min: counts.then(|| number(object, "minContains").unwrap_or(1.0)),
            is_unique: object.get("uniqueItems") == Some(&Json::Bool(true)),
            ..Self::default()
        })
    }
}

const TEXT: &[&str] = &["maxLength", "minLength", "pattern"];
const NUMBER: &[&str] = &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"];
const OBJECT: &[&str] = &[
    "properties",
    "required",
    "patternProperties",
    "additionalProperties",
    "unevaluatedProperties",
    "maxProperties",
    "minProperties",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "propertyNames",
];
const ARRAY: &[&str] = &[
    "items",
    "prefixItems",
    "additionalItems",
    "unevaluatedItems",
    "maxItems",
    "minItems",
    "uniqueItems",
    "contains",
];

/// Bounds are compared as doubles, as by Confluent's registry.
fn number(object: &Members, key: &str) -> Option<f64> {
    object.get(key)?.as_number()?.parse().ok()
}
