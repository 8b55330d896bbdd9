//! Parses an Avro schema by the rules of Avro's own parser: names inherit the enclosing namespace, a name has one
//! meaning wherever it is defined, and a union contains no union and no type twice.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};

use super::logical::Logical;
use super::print::double;
use super::{Body, Document, Field, Named, Schema, Shape};
use crate::budget::Budget;
use crate::exact::{Json, Members, Tape};
use crate::{Invalid, SCHEMA_DEPTH_MAX};

/// The attributes that Avro defines for a type; all others are properties.
const OF_TYPES: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const OF_FIELDS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];
/// The limit on the total size of all fully qualified type names, counting each use.
const NAME_BYTES_MAX: usize = 64 << 20;

/// `references` are the schemas whose types `text` may name, in dependency order. Defaults and namespaces are validated
/// only if `is_new`, because older Avro releases accepted invalid ones.
pub fn parse(text: &str, references: &[&str], is_new: bool) -> Result<Document, Invalid> {
    let mut reader = Reader::new();
    for reference in references {
        reader.whole(reference)?;
    }
    let own_from = reader.types.len();
    reader.is_new = is_new;
    let root = reader.whole(text)?;
    let document = reader.into_document(own_from, root)?;
    if is_new {
        super::defaults::check(&document)?;
    }
    Ok(document)
}

/// The JSON of a schema. Avro's parser allows comments, and keeps a number with a fraction or exponent as a double.
pub(super) fn json(text: &str) -> Result<Json, Invalid> {
    let text = text.trim_start_matches('\u{feff}');
    // Clients send `string` as often as `"string"`.
    if Schema::of_word(text.trim()).is_some() {
        return Ok(text.trim().into());
    }
    let mut json =
        Json::parse_with_comments(text, SCHEMA_DEPTH_MAX).map_err(|why| Invalid::not_json(&why))?;
    json.walk(&mut |part| {
        let inexact = part.as_number().filter(|text| text.contains(['.', 'e', 'E']));
        if let Some(number) = inexact.and_then(|text| text.parse().ok()) {
            *part = double(number);
        }
    });
    Ok(json)
}

pub(super) struct Reader {
    /// `None` until a type has been parsed; it may be used earlier.
    types: Vec<Option<Named>>,
    by_name: HashMap<String, usize>,
    /// The types whose definition has not begun, each with the error for its first use.
    undefined: HashMap<usize, Invalid>,
    /// Whether a type was used before its definition.
    is_reordered: bool,
    name_bytes: Budget,
    is_new: bool,
    /// If set, gets the full name and the JSON pointer of each definition that is read.
    pub(super) definitions: Option<Vec<(String, String)>>,
    /// The names that other files define. Like the types that are known, they are also found without a namespace.
    pub(super) elsewhere: HashSet<String>,
}

impl Schema {
    /// A primitive type.
    pub(super) fn of_word(word: &str) -> Option<Self> {
        Some(Self::plain(match word {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "int" => Shape::Int,
            "long" => Shape::Long,
            "float" => Shape::Float,
            "double" => Shape::Double,
            "bytes" => Shape::Bytes,
            "string" => Shape::String,
            _ => return None,
        }))
    }
}

impl Reader {
    pub(super) fn new() -> Self {
        Self {
            types: Vec::new(),
            by_name: HashMap::new(),
            undefined: HashMap::new(),
            is_reordered: false,
            name_bytes: Budget::new(NAME_BYTES_MAX),
            is_new: false,
            definitions: None,
            elsewhere: HashSet::new(),
        }
    }

    pub(super) fn into_document(self, own_from: usize, root: Schema) -> Result<Document, Invalid> {
        let types = self
            .types
            .into_iter()
            .map(|named| named.ok_or_else(|| Invalid::new("", "a type is not complete")));
        let document = Document { types: types.collect::<Result<_, _>>()?, own_from, root };
        if self.is_reordered {
            document.check_depth()?;
        }
        Ok(document)
    }

    /// The types that have been used but not defined, each with the JSON pointer of its first use, in the order of use.
    pub(super) fn undefined_types(&self) -> Vec<(&str, &str)> {
        let undefined = self
            .by_name
            .iter()
            .filter_map(|(name, at)| Some((*at, (name.as_str(), self.undefined.get(at)?.path.as_str()))));
        BTreeMap::from_iter(undefined).into_values().collect()
    }

    fn whole(&mut self, text: &str) -> Result<Schema, Invalid> {
        let schema = self.read(&json(text)?, "", "")?;
        self.undefined.drain().min_by_key(|(at, _)| *at).map_or(Ok(schema), |(_, error)| Err(error))
    }

    fn reserve(&mut self, name: String) -> usize {
        self.by_name.insert(name, self.types.len());
        self.types.push(None);
        self.types.len() - 1
    }

    pub(super) fn read(&mut self, value: &Json, space: &str, path: &str) -> Result<Schema, Invalid> {
        match value {
            Json::String(word) => self.named(word, space, path),
            Json::Array(branches) => self.union(branches, space, path),
            Json::Object(object) => self.object(object, space, path),
            _ => Err(Invalid::new(path, "a type is expected: a name, an object or an array")),
        }
    }

    fn full_name(&mut self, name: &str, space: &str) -> Result<String, Invalid> {
        let name = if space.is_empty() || name.contains('.') {
            name.trim_start_matches('.').to_owned()
        } else {
            format!("{space}.{name}")
        };
        if !self.name_bytes.spend(name.len()) {
            let what = format!(
                "the names of types, with their namespaces, pass the limit of {} MiB",
                NAME_BYTES_MAX >> 20
            );
            return Err(Invalid::new("", what));
        }
        Ok(name)
    }

    fn named(&mut self, word: &str, space: &str, path: &str) -> Result<Schema, Invalid> {
        if let Some(schema) = Schema::of_word(word) {
            return Ok(schema);
        }
        let mut name = self.full_name(word, space)?;
        if self.elsewhere.contains(word)
            && !self.elsewhere.contains(&name)
            && !self.by_name.contains_key(&name)
        {
            word.clone_into(&mut name);
        }
        let defined = |name: &str| self.by_name.get(name).filter(|at| !self.undefined.contains_key(at));
        let known = defined(&name).or_else(|| defined(word)).or_else(|| self.by_name.get(&name)).copied();
        let at = known.unwrap_or_else(|| {
            let at = self.reserve(name);
            let what = format!("Undefined schema: {word}; the type may be missing in the references");
            self.undefined.insert(at, Invalid::new(path, what));
            self.is_reordered = true;
            at
        });
        Ok(Schema::plain(Shape::Named(at)))
    }

    fn union(&mut self, branches: &[Json], space: &str, path: &str) -> Result<Schema, Invalid> {
        let mut read: Vec<Schema> = Vec::with_capacity(branches.len());
        let mut keys = HashSet::new();
        for (index, branch) in branches.iter().enumerate() {
            let path = format!("{path}/{index}");
            let branch = self.read(branch, space, &path)?;
            if matches!(branch.shape, Shape::Union(_)) {
                return Err(Invalid::new(&path, "a union cannot have a union in it"));
            }
            if !keys.insert(branch_key(&branch.shape)) {
                return Err(Invalid::new(&path, "a union cannot have the same type twice"));
            }
            read.push(branch);
        }
        Ok(Schema::plain(Shape::Union(read)))
    }

    fn object(&mut self, object: &Members, space: &str, path: &str) -> Result<Schema, Invalid> {
        let kind = match object.get("type") {
            Some(Json::String(kind)) => kind.as_str(),
            // {"type": {"type": "string"}} means the same as the inner object.
            Some(inner @ (Json::Object(_) | Json::Array(_))) => {
                return self.read(inner, space, &format!("{path}/type"));
            }
            _ => return Err(Invalid::new(path, "\"type\" is missing")),
        };
        let shape = match kind {
            "record" | "error" | "enum" | "fixed" => return self.definition(kind, object, space, path),
            "array" => Shape::Array(Box::new(self.part(object, "items", space, path)?)),
            "map" => Shape::Map(Box::new(self.part(object, "values", space, path)?)),
            word => {
                let schema = self.named(word, space, path)?;
                if matches!(schema.shape, Shape::Named(_)) {
                    return Ok(schema);
                }
                schema.shape
            }
        };
        Ok(Schema::new(shape, properties(object, OF_TYPES)))
    }

    fn part(&mut self, object: &Members, key: &str, space: &str, path: &str) -> Result<Schema, Invalid> {
        let part = object.get(key).ok_or_else(|| Invalid::new(path, format!("{key:?} is missing")))?;
        self.read(part, space, &format!("{path}/{key}"))
    }

    fn definition(
        &mut self,
        kind: &str,
        object: &Members,
        space: &str,
        path: &str,
    ) -> Result<Schema, Invalid> {
        let name = text(object, "name").ok_or_else(|| Invalid::new(path, "\"name\" is missing"))?;
        let space = match text(object, "namespace") {
            Some(own) if !name.contains('.') => own,
            _ => space,
        };
        let name = self.full_name(name, space)?;
        for part in name.rsplit('.').take(if self.is_new { usize::MAX } else { 1 }) {
            check_name(part, path)?;
        }
        if Schema::of_word(&name).is_some() {
            return Err(Invalid::new(path, format!("{name:?} is a word of Avro's own")));
        }
        if let Some(definitions) = &mut self.definitions {
            definitions.push((name.clone(), path.to_owned()));
        }
        let twice = || Invalid::new(path, format!("{name:?} is defined twice, in different ways"));
        let at = match self.by_name.get(&name).copied() {
            None => self.reserve(name.clone()),
            Some(at) if self.undefined.remove(&at).is_some() || self.types[at].is_some() => at,
            Some(_) => return Err(twice()),
        };
        let space = name.rsplit_once('.').map_or("", |(space, _)| space);
        let body = match kind {
            "enum" => enumeration(object, path)?,
            "fixed" => {
                let size = object.get("size").and_then(Json::as_integer);
                Body::Fixed { size: size.ok_or_else(|| Invalid::new(path, "\"size\" must be a number"))? }
            }
            _ => Body::Record { fields: self.fields(object, space, path)?, is_error: kind == "error" },
        };
        let aliases = texts(object, "aliases", path)?;
        let aliases =
            distinct(aliases.iter().map(|alias| self.full_name(alias, space)).collect::<Result<_, _>>()?);
        let reserved: Vec<&str> =
            OF_TYPES.iter().copied().chain((kind == "enum").then_some("default")).collect();
        let doc = text(object, "doc").map(str::to_owned);
        let properties = properties(object, &reserved);
        let logical = Logical::of(&properties, &Shape::Named(at));
        let positions = body.symbol_positions();
        let named = Named { name: name.clone(), aliases, doc, body, properties, logical, positions };
        match &self.types[at] {
            None => self.types[at] = Some(named),
            Some(first) if is_alike(first, &named) => {}
            Some(_) => return Err(twice()),
        }
        Ok(Schema::plain(Shape::Named(at)))
    }

    fn fields(&mut self, object: &Members, space: &str, path: &str) -> Result<Vec<Field>, Invalid> {
        let listed = object.get("fields").and_then(Json::as_array);
        let listed = listed.ok_or_else(|| Invalid::new(path, "\"fields\" must be an array"))?;
        let mut fields: Vec<Field> = Vec::with_capacity(listed.len());
        let mut names = HashSet::new();
        for (index, field) in listed.iter().enumerate() {
            let path = format!("{path}/fields/{index}");
            let field = field.as_object().ok_or_else(|| Invalid::new(&path, "a field must be an object"))?;
            let name = text(field, "name").ok_or_else(|| Invalid::new(&path, "\"name\" is missing"))?;
            check_name(name, &path)?;
            if !names.insert(name) {
                return Err(Invalid::new(&path, format!("duplicate field {name:?} in the record")));
            }
            let order = text(field, "order").map(str::to_lowercase).filter(|order| order != "ascending");
            if order.as_deref().is_some_and(|order| !["descending", "ignore"].contains(&order)) && self.is_new
            {
                return Err(Invalid::new(&path, "\"order\" is ascending, descending or ignore"));
            }
            let schema = self.part(field, "type", space, &path)?;
            let default = field.get("default").map(|default| field_default(&schema, default));
            fields.push(Field {
                name: name.to_owned(),
                doc: text(field, "doc").map(str::to_owned),
                default_tape: default.as_ref().map(Tape::from),
                default,
                schema,
                order,
                aliases: distinct(texts(field, "aliases", &path)?),
                properties: properties(field, OF_FIELDS),
            });
        }
        Ok(fields)
    }
}

/// The default of a `float` or `double` may be a number in a string.
fn field_default(schema: &Schema, default: &Json) -> Json {
    let text = default.as_str().filter(|_| matches!(schema.shape, Shape::Float | Shape::Double));
    let number = text.and_then(|text| text.trim().parse().ok()).filter(|number: &f64| number.is_finite());
    number.map_or_else(|| default.clone(), double)
}

/// Whether two definitions differ at most in documentation and aliases.
fn is_alike(one: &Named, other: &Named) -> bool {
    let is_same = |(one, other): (&Field, &Field)| {
        (&one.name, &one.schema, &one.default, &one.order, &one.properties)
            == (&other.name, &other.schema, &other.default, &other.order, &other.properties)
    };
    one.properties == other.properties
        && match (&one.body, &other.body) {
            (Body::Record { fields, .. }, Body::Record { fields: others, .. }) => {
                fields.len() == others.len() && fields.iter().zip(others).all(is_same)
            }
            (one, other) => one == other,
        }
}

fn distinct(names: Vec<String>) -> Vec<String> {
    indexmap::IndexSet::<String>::from_iter(names).into_iter().collect()
}

fn enumeration(object: &Members, path: &str) -> Result<Body, Invalid> {
    if !object.contains_key("symbols") {
        return Err(Invalid::new(path, "\"symbols\" is missing"));
    }
    let symbols = texts(object, "symbols", path)?;
    let mut seen = HashSet::with_capacity(symbols.len());
    for symbol in &symbols {
        check_name(symbol, path)?;
        if !seen.insert(symbol) {
            return Err(Invalid::new(path, format!("duplicate enum symbol {symbol:?}")));
        }
    }
    let default = text(object, "default").map(str::to_owned);
    if let Some(default) = default.as_ref().filter(|default| !symbols.contains(default)) {
        return Err(Invalid::new(path, format!("the default {default:?} is not one of the enum's symbols")));
    }
    Ok(Body::Enum { symbols, default })
}

/// Must be unique among the branches of a union.
fn branch_key(shape: &Shape) -> (Discriminant<Shape>, usize) {
    (discriminant(shape), if let Shape::Named(at) = shape { *at } else { 0 })
}

fn check_name(name: &str, path: &str) -> Result<(), Invalid> {
    let mut letters = name.chars();
    let is_first = |c: char| c.is_alphabetic() || c == '_';
    if letters.next().is_some_and(is_first) && letters.all(|c| is_first(c) || c.is_numeric()) {
        return Ok(());
    }
    Err(Invalid::new(path, format!("{name:?} is not a valid name: it must match [A-Za-z_][A-Za-z0-9_]*")))
}

fn text<'a>(object: &'a Members, key: &str) -> Option<&'a str> {
    object.get(key).and_then(Json::as_str)
}

fn texts(object: &Members, key: &str, path: &str) -> Result<Vec<String>, Invalid> {
    let Some(value) = object.get(key) else { return Ok(Vec::new()) };
    let all =
        value.as_array().and_then(|all| all.iter().map(|one| one.as_str().map(str::to_owned)).collect());
    all.ok_or_else(|| Invalid::new(path, format!("{key:?} must be an array of names")))
}

fn properties(object: &Members, reserved: &[&str]) -> Members {
    let own = object.iter().filter(|(key, _)| !reserved.contains(&key.as_str()));
    own.map(|(key, value)| (key.clone(), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stand_in_the_namespace_around_them() {
        let text = r#"{"type":"record","name":"A","namespace":"a.b","fields":[
            {"name":"x","type":{"type":"enum","name":"E","symbols":["P"]}},
            {"name":"y","type":["null","E","A"]},
            {"name":"z","type":{"type":"fixed","name":"c.F","size":3}}]}"#;
        let document = parse(text, &[], true).unwrap();
        let names: Vec<_> = document.types.iter().map(|named| named.name.as_str()).collect();
        assert_eq!(names, ["a.b.A", "a.b.E", "c.F"]);
    }

    #[test]
    fn an_invalid_schema_is_rejected_with_its_location() {
        for (text, word) in [
            (r#"{"type":"record","name":"A","fields":[{"name":"x","type":"strin"}]}"#, "/fields/0/type"),
            (r#"{"type":"record","name":"A","fields":[{"name":"x","type":"int","default":"1"}]}"#, "default"),
            (r#"{"type":"record","name":"1A","fields":[]}"#, "1A"),
            (r#"{"type":"record","fields":[]}"#, "name"),
            (r#"["int","int"]"#, "twice"),
            (r#"["int",["null"]]"#, "union"),
            (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "duplicate enum symbol"),
            (r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "not one of the enum's symbols"),
            ("{", "JSON"),
            ("7", "a type is expected"),
        ] {
            let message = parse(text, &[], true).unwrap_err().to_string();
            assert!(message.contains(word), "{text}: {message}");
        }
    }

    #[test]
    fn types_of_references_are_known() {
        let one = r#"{"type":"record","name":"a.One","fields":[]}"#;
        let text = r#"{"type":"record","name":"a.Two","fields":[{"name":"one","type":"One"}]}"#;
        assert!(parse(text, &[], true).is_err());
        assert_eq!(parse(text, &[one], true).unwrap().own_from, 1);
    }
}
