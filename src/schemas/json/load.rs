//! The model by which JSON Schemas are compared: the kinds of values that a schema accepts, with all references
//! resolved.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Map, Value};

use super::Document;
use crate::Invalid;
use crate::budget::Budget;

/// The maximum number of subschemas, including those of references.
const NODES_MAX: usize = 200_000;

/// The maximum nesting of subschemas, following references.
const DEPTH_MAX: usize = 1_000;

/// The limit on the total size of all subschema paths and reference URIs.
const PATH_BYTES_MAX: usize = 128 << 20;

/// All subschemas of a schema; they refer to each other by index.
#[derive(Debug)]
pub struct Model {
    pub nodes: Vec<Node>,
    pub root: usize,
}

/// What a subschema accepts.
#[derive(Debug, Clone, PartialEq)]
pub enum Node {
    Anything,
    Nothing,
    Null,
    Boolean,
    Text(Text),
    Number(Number),
    Object(Box<Object>),
    Array(Box<Array>),
    /// One of these values.
    Values(Vec<Value>),
    Not(usize),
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
    pub multiple_of: Option<f64>,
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
    pub needed_names: Vec<(String, Vec<String>)>,
    pub needed_schemas: Vec<(String, usize)>,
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

/// The target of a reference: a document (0 is the schema itself) and a JSON pointer.
type SchemaLocation = (usize, String);

struct Loader<'a> {
    documents: Vec<(&'a str, &'a Value)>,
    nodes: Vec<Node>,
    depth: usize,
    /// The targets that have been loaded.
    known: HashMap<SchemaLocation, usize>,
    /// Built when a reference first needs it.
    names: Option<Names<'a>>,
    path_bytes: Budget,
}

/// The locations of named subschemas; the first of several with the same name.
#[derive(Default)]
struct Names<'a> {
    /// Documents, by the names of references and by their `$id`.
    documents: HashMap<&'a str, usize>,
    /// Any part, by its `$id`.
    ids: HashMap<&'a str, SchemaLocation>,
    /// Paths, by the document and an anchor in it.
    anchors: HashMap<(usize, &'a str), String>,
}

impl Model {
    pub fn of(document: &Document) -> Result<Self, Invalid> {
        let own = std::iter::once(("", &document.root));
        let others = document.references.iter().map(|(name, value)| (name.as_str(), value));
        let mut loader = Loader {
            documents: own.chain(others).collect(),
            nodes: Vec::new(),
            depth: 0,
            known: HashMap::new(),
            names: None,
            path_bytes: Budget::new(PATH_BYTES_MAX),
        };
        let root = loader.reserve()?;
        loader.known.insert((0, String::new()), root);
        loader.nodes[root] = loader.node(&document.root, 0, "")?;
        let mut model = Self { nodes: loader.nodes, root };
        model.shorten_references();
        Ok(model)
    }

    /// Points each reference directly at the end of its chain. A circular one accepts anything.
    fn shorten_references(&mut self) {
        let mut met_from = vec![usize::MAX; self.nodes.len()];
        for start in 0..self.nodes.len() {
            let (mut chain, mut at) = (Vec::new(), start);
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
    #[must_use]
    pub fn at(&self, at: usize) -> (usize, &Node) {
        match &self.nodes[at] {
            Node::Same(other) => (*other, &self.nodes[*other]),
            node => (at, node),
        }
    }
}

impl Loader<'_> {
    fn reserve(&mut self) -> Result<usize, Invalid> {
        if self.nodes.len() >= NODES_MAX {
            return Err(Invalid::new("", format!("the schema has more parts than the limit of {NODES_MAX}")));
        }
        self.nodes.push(Node::Anything);
        Ok(self.nodes.len() - 1)
    }

    fn add(&mut self, value: &Value, document: usize, path: &str) -> Result<usize, Invalid> {
        let at = self.reserve()?;
        self.nodes[at] = self.node(value, document, path)?;
        Ok(at)
    }

    fn node(&mut self, value: &Value, document: usize, path: &str) -> Result<Node, Invalid> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Invalid::new(
                "",
                format!("schemas and references are nested deeper than the limit of {DEPTH_MAX} levels"),
            ));
        }
        spend(&mut self.path_bytes, path.len())?;
        let node = self.part(value, document, path)?;
        self.depth -= 1;
        Ok(node)
    }

    fn part(&mut self, value: &Value, document: usize, path: &str) -> Result<Node, Invalid> {
        let object = match value {
            Value::Bool(true) => return Ok(Node::Anything),
            Value::Bool(false) => return Ok(Node::Nothing),
            Value::Object(object) => object,
            _ => return Err(Invalid::new(path, "a schema is expected: an object, true or false")),
        };
        let mut parts = Vec::new();
        if let Some(target) = object.get("$ref").or_else(|| object.get("$dynamicRef")).and_then(Value::as_str)
        {
            parts.push(Node::Same(self.reference(target, document, path)?));
        }
        for (key, criterion) in
            [("allOf", Criterion::All), ("anyOf", Criterion::Any), ("oneOf", Criterion::One)]
        {
            if let Some(listed) = object.get(key).and_then(Value::as_array) {
                parts.push(Node::Combined(criterion, self.list(listed, document, &format!("{path}/{key}"))?));
            }
        }
        if let Some(not) = object.get("not") {
            parts.push(Node::Not(self.add(not, document, &format!("{path}/not"))?));
        }
        if let Some(values) = object.get("enum").and_then(Value::as_array) {
            parts.push(Node::Values(values.clone()));
        }
        if let Some(value) = object.get("const") {
            parts.push(Node::Values(vec![value.clone()]));
        }
        parts.extend(self.types(object, document, path)?);
        if parts.len() > 1 {
            let parts = parts.into_iter().map(|part| {
                let at = self.reserve()?;
                self.nodes[at] = part;
                Ok(at)
            });
            return Ok(Node::Combined(Criterion::All, parts.collect::<Result<_, Invalid>>()?));
        }
        Ok(parts.pop().unwrap_or(Node::Anything))
    }

    fn list(&mut self, listed: &[Value], document: usize, path: &str) -> Result<Vec<usize>, Invalid> {
        let one = |(index, value)| self.add(value, document, &format!("{path}/{index}"));
        listed.iter().enumerate().map(one).collect()
    }

    /// The types that `type` lists; without it, those that the keywords imply.
    fn types(
        &mut self,
        object: &Map<String, Value>,
        document: usize,
        path: &str,
    ) -> Result<Vec<Node>, Invalid> {
        let listed: Vec<&str> = match object.get("type") {
            Some(Value::String(one)) => vec![one],
            Some(Value::Array(all)) => {
                let mut seen = BTreeSet::new();
                all.iter().filter_map(Value::as_str).filter(|kind| seen.insert(*kind)).collect()
            }
            _ => {
                let about = [("string", TEXT), ("number", NUMBER), ("object", OBJECT), ("array", ARRAY)];
                let is_meant = |words: &[&str]| words.iter().any(|word| object.contains_key(*word));
                let meant = about.into_iter().filter(|(_, words)| is_meant(words)).map(|(kind, _)| kind);
                return meant.map(|kind| self.of_type(kind, object, document, path)).collect();
            }
        };
        let mut types = Vec::new();
        for kind in &listed {
            types.push(self.of_type(kind, object, document, path)?);
        }
        if listed.len() < 2 {
            return Ok(types);
        }
        let mut parts = Vec::new();
        for kind in types {
            let at = self.reserve()?;
            self.nodes[at] = kind;
            parts.push(at);
        }
        Ok(vec![Node::Combined(Criterion::Any, parts)])
    }

    fn of_type(
        &mut self,
        kind: &str,
        object: &Map<String, Value>,
        document: usize,
        path: &str,
    ) -> Result<Node, Invalid> {
        Ok(match kind {
            "null" => Node::Null,
            "boolean" => Node::Boolean,
            "string" => Node::Text(Text {
                length_max: number(object, "maxLength"),
                length_min: number(object, "minLength"),
                pattern: object.get("pattern").and_then(Value::as_str).map(str::to_owned),
            }),
            "integer" | "number" => Node::Number(Number::of(object, kind == "integer")),
            "object" => Node::Object(Box::new(self.object(object, document, path)?)),
            "array" => Node::Array(Box::new(self.array(object, document, path)?)),
            other => return Err(Invalid::new(path, format!("there is no type {other:?}"))),
        })
    }

    fn named(
        &mut self,
        object: &Map<String, Value>,
        key: &str,
        document: usize,
        path: &str,
    ) -> Result<Vec<(String, usize)>, Invalid> {
        let Some(parts) = object.get(key).and_then(Value::as_object) else { return Ok(Vec::new()) };
        let mut named = Vec::with_capacity(parts.len());
        // An array in `dependencies` names properties.
        for (name, value) in parts.iter().filter(|(_, value)| !value.is_array()) {
            let path = format!("{path}/{key}/{}", escaped(name));
            named.push((name.clone(), self.add(value, document, &path)?));
        }
        Ok(named)
    }

    fn beyond(
        &mut self,
        object: &Map<String, Value>,
        key: &str,
        document: usize,
        path: &str,
    ) -> Result<Additional, Invalid> {
        Ok(match object.get(key) {
            None | Some(Value::Bool(true)) => Additional::Allowed,
            Some(Value::Bool(false)) => Additional::Forbidden,
            Some(value) => Additional::Fitting(self.add(value, document, &format!("{path}/{key}"))?),
        })
    }

    fn object(
        &mut self,
        object: &Map<String, Value>,
        document: usize,
        path: &str,
    ) -> Result<Object, Invalid> {
        let names = |value: &Value| -> Vec<String> {
            value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
        };
        let needed = ["dependencies", "dependentRequired"].into_iter();
        let needed = needed.filter_map(|key| object.get(key)?.as_object()).flatten();
        let mut needed_schemas = self.named(object, "dependencies", document, path)?;
        needed_schemas.extend(self.named(object, "dependentSchemas", document, path)?);
        let has_default = |(_, value): &(&String, &Value)| value.get("default").is_some();
        let properties = object.get("properties").and_then(Value::as_object).into_iter().flatten();
        Ok(Object {
            with_default: properties.filter(has_default).map(|(name, _)| name.clone()).collect(),
            properties: self.named(object, "properties", document, path)?.into_iter().collect(),
            required: object.get("required").map(names).unwrap_or_default().into_iter().collect(),
            patterns: self.named(object, "patternProperties", document, path)?,
            beyond: self.beyond(object, "additionalProperties", document, path)?,
            unevaluated: self.beyond(object, "unevaluatedProperties", document, path)?,
            count_max: number(object, "maxProperties"),
            count_min: number(object, "minProperties"),
            needed_names: needed
                .filter(|(_, value)| value.is_array())
                .map(|(name, value)| (name.clone(), names(value)))
                .collect(),
            needed_schemas,
        })
    }

    fn array(&mut self, object: &Map<String, Value>, document: usize, path: &str) -> Result<Array, Invalid> {
        let mut array = Array {
            beyond: self.beyond(object, "additionalItems", document, path)?,
            unevaluated: self.beyond(object, "unevaluatedItems", document, path)?,
            count_max: number(object, "maxItems"),
            count_min: number(object, "minItems"),
            contains_max: number(object, "maxContains"),
            contains_min: number(object, "minContains"),
            is_unique: object.get("uniqueItems") == Some(&Value::Bool(true)),
            ..Array::default()
        };
        match (object.get("prefixItems"), object.get("items")) {
            (Some(Value::Array(first)), _) => {
                array.first = self.list(first, document, &format!("{path}/prefixItems"))?;
                array.beyond = self.beyond(object, "items", document, path)?;
            }
            (_, Some(Value::Array(first))) => {
                array.first = self.list(first, document, &format!("{path}/items"))?;
            }
            (_, Some(every)) => array.every = Some(self.add(every, document, &format!("{path}/items"))?),
            _ => {}
        }
        Ok(array)
    }

    fn reference(&mut self, target: &str, document: usize, path: &str) -> Result<usize, Invalid> {
        let missing = || {
            Invalid::new(path, format!("there is no schema {target:?}; it may be missing in the references"))
        };
        let (address, fragment) = target.split_once('#').unwrap_or((target, ""));
        let place = self.find(address, fragment, document)?.ok_or_else(missing)?;
        if let Some(at) = self.known.get(&place) {
            return Ok(*at);
        }
        let value = self.documents[place.0].1.pointer(&place.1).ok_or_else(missing)?;
        let at = self.reserve()?;
        self.known.insert(place.clone(), at);
        self.nodes[at] = self.node(value, place.0, &place.1)?;
        Ok(at)
    }

    fn find(
        &mut self,
        address: &str,
        fragment: &str,
        document: usize,
    ) -> Result<Option<SchemaLocation>, Invalid> {
        let is_pointer = fragment.is_empty() || fragment.starts_with('/');
        if address.is_empty() && is_pointer {
            return Ok(Some((document, crate::percent::decode_lossy(fragment))));
        }
        let names = match &mut self.names {
            Some(names) => names,
            none => none.insert(Names::of(&self.documents, &mut self.path_bytes)?),
        };
        let base = self.documents[document].1.get("$id").and_then(Value::as_str).unwrap_or_default();
        let around =
            if address.is_empty() { Some((document, String::new())) } else { names.place(address, base) };
        let place = around.and_then(|(document, around)| match is_pointer {
            true => Some((document, around + &crate::percent::decode_lossy(fragment))),
            false => Some((document, names.anchors.get(&(document, fragment))?.clone())),
        });
        spend(&mut self.path_bytes, base.len() + place.as_ref().map_or(0, |(_, path)| path.len()))?;
        Ok(place)
    }
}

fn spend(path_bytes: &mut Budget, bytes: usize) -> Result<(), Invalid> {
    if path_bytes.spend(bytes) {
        return Ok(());
    }
    Err(Invalid::new(
        "",
        format!("the paths of the schema's parts pass the limit of {} MiB", PATH_BYTES_MAX >> 20),
    ))
}

impl<'a> Names<'a> {
    fn of(documents: &[(&'a str, &'a Value)], path_bytes: &mut Budget) -> Result<Self, Invalid> {
        let mut names = Self::default();
        for (at, (name, value)) in documents.iter().enumerate() {
            let id = value.get("$id").and_then(Value::as_str).map(|id| id.trim_end_matches('#'));
            for name in std::iter::once(*name).chain(id) {
                names.documents.entry(name).or_insert(at);
            }
            names.add(value, at, &mut String::new(), path_bytes)?;
        }
        Ok(names)
    }

    fn add(
        &mut self,
        value: &'a Value,
        document: usize,
        path: &mut String,
        path_bytes: &mut Budget,
    ) -> Result<(), Invalid> {
        let said = |key: &str| value.get(key).and_then(Value::as_str);
        if let Some(id) = said("$id") {
            spend(path_bytes, path.len())?;
            self.ids.entry(id).or_insert_with(|| (document, path.clone()));
        }
        let anchors =
            [said("$anchor"), said("$dynamicAnchor"), said("$id").and_then(|id| id.strip_prefix('#'))];
        for anchor in anchors.into_iter().flatten() {
            spend(path_bytes, path.len())?;
            self.anchors.entry((document, anchor)).or_insert_with(|| path.clone());
        }
        for (step, part) in super::parts(value) {
            let length = path.len();
            path.extend(["/", &escaped(&step)]);
            self.add(part, document, path, path_bytes)?;
            path.truncate(length);
        }
        Ok(())
    }

    /// Resolves `address` in a document whose `$id` is `base`, to a document or to a subschema with its own `$id`.
    fn place(&self, address: &str, base: &str) -> Option<SchemaLocation> {
        let joined = base.rsplit_once('/').map(|(folder, _)| format!("{folder}/{address}"));
        let forms = || std::iter::once(address).chain(joined.as_deref());
        let document = forms().filter_map(|name| self.documents.get(name)).min();
        document
            .map(|at| (*at, String::new()))
            .or_else(|| forms().filter_map(|name| self.ids.get(name)).min().cloned())
    }
}

impl Number {
    fn of(object: &Map<String, Value>, is_whole: bool) -> Self {
        let mut number_of = Self {
            maximum: number(object, "maximum"),
            minimum: number(object, "minimum"),
            exclusive_maximum: number(object, "exclusiveMaximum"),
            exclusive_minimum: number(object, "exclusiveMinimum"),
            multiple_of: number(object, "multipleOf"),
            is_whole,
        };
        // In draft 4 a flag makes the bound an exclusive one.
        if object.get("exclusiveMaximum") == Some(&Value::Bool(true)) {
            number_of.exclusive_maximum = number_of.maximum.take();
        }
        if object.get("exclusiveMinimum") == Some(&Value::Bool(true)) {
            number_of.exclusive_minimum = number_of.minimum.take();
        }
        number_of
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

fn number(object: &Map<String, Value>, key: &str) -> Option<f64> {
    object.get(key).and_then(Value::as_f64)
}

fn escaped(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}
