//! The paths of tags in JSON Schema, such as `object.items.array.oneof.1.object.price`. Their steps are:
//!
//! ```text
//! object                           the object itself, at the end of a record's path
//! object.NAME                      a property
//! object.definitions.NAME          a definition; also with $defs
//! array, not                       the schema of the items, or the negated schema
//! allof.N, anyof.N, oneof.N        a subschema, counted in sorted order
//! conditional.if                   also with then and else
//! ```
//!
//! A schema with several types counts as an `anyof`, and one with several of these parts as an `allof`.

use klamm_types::Order as _;

use super::{Entity, Route, Tagged, enter};
use crate::Invalid;
use crate::exact::Json;

const COMBINATIONS: [(&str, &str); 3] = [("allof", "allOf"), ("anyof", "anyOf"), ("oneof", "oneOf")];
const DEFINITIONS: [&str; 2] = ["definitions", "$defs"];
/// How deeply subschemas are compared to sort them.
const SORT_DEPTH_MAX: usize = 4;

/// One of the things that a schema demands, in the order in which subschemas are sorted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Array,
    Boolean,
    /// An index into [`COMBINATIONS`].
    Combination(usize),
    /// Several types.
    Types,
    Conditional,
    Const,
    Empty,
    Enum,
    Not,
    Null,
    Number,
    Object,
    Reference,
    String,
}

fn of_type(name: &Json) -> Part {
    match name.as_str().unwrap_or_default() {
        "array" => Part::Array,
        "boolean" => Part::Boolean,
        "null" => Part::Null,
        "number" | "integer" => Part::Number,
        "object" => Part::Object,
        _ => Part::String,
    }
}

/// Sorted.
fn parts(node: &Json) -> Vec<Part> {
    let has = |keyword: &str| node.get(keyword).is_some();
    let typed = match node.get("type") {
        Some(Json::Array(_)) => Some(Part::Types),
        Some(name) => Some(of_type(name)),
        None if has("properties") => Some(Part::Object),
        None => has("items").then_some(Part::Array),
    };
    let keywords = [
        ("if", Part::Conditional),
        ("const", Part::Const),
        ("enum", Part::Enum),
        ("not", Part::Not),
        ("$ref", Part::Reference),
    ];
    let combinations =
        COMBINATIONS.iter().enumerate().map(|(at, (_, keyword))| (*keyword, Part::Combination(at)));
    let others = keywords.into_iter().chain(combinations).filter(|(keyword, _)| has(keyword));
    let mut all: Vec<_> = others.map(|(_, part)| part).chain(typed).collect();
    all.order();
    all
}

/// What subschemas are sorted by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey<'a> {
    part: Part,
    annotations: [Option<&'a str>; 3],
    /// The properties and the required ones, each with their count.
    names: [(usize, Vec<&'a str>); 2],
    inner: (usize, Vec<SortKey<'a>>),
}

impl<'a> SortKey<'a> {
    fn of(node: &'a Json, depth: usize) -> Self {
        let part = match parts(node)[..] {
            [] => Part::Empty,
            [Part::Types] => Part::Combination(1),
            [part] => part,
            _ => Part::Combination(0),
        };
        let list = |keyword: &str| node.get(keyword).and_then(Json::as_array).unwrap_or_default();
        let subschemas = match part {
            _ if depth == SORT_DEPTH_MAX => &[],
            Part::Combination(at) => list(COMBINATIONS[at].1),
            _ => node.get("items").or(node.get("not")).map(std::slice::from_ref).unwrap_or_default(),
        };
        let properties =
            node.get("properties").and_then(Json::as_object).into_iter().flat_map(|it| it.keys());
        Self {
            part,
            annotations: ["title", "description", "default"].map(|name| node.get(name)?.as_str()),
            names: [
                counted(properties.map(String::as_str)),
                counted(list("required").iter().filter_map(Json::as_str)),
            ],
            inner: counted(subschemas.iter().map(|inner| Self::of(inner, depth + 1))),
        }
    }
}

fn counted<T: Ord>(all: impl Iterator<Item = T>) -> (usize, Vec<T>) {
    let mut all: Vec<_> = all.collect();
    all.order();
    (all.len(), all)
}

/// The subschemas of a combination with their positions, in the order in which paths count them.
fn sorted(list: &Json) -> Vec<(usize, &Json)> {
    let mut all: Vec<_> = list.as_array().unwrap_or_default().iter().enumerate().collect();
    all.sort_by_cached_key(|(_, node)| SortKey::of(node, 0));
    all
}

struct Collector<'a> {
    found: &'a mut Tagged,
    /// The steps to the current schema.
    steps: Vec<String>,
}

impl Collector<'_> {
    fn within(
        &mut self,
        step: String,
        work: impl FnOnce(&mut Self) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        self.steps.push(step);
        work(self)?;
        self.steps.pop();
        Ok(())
    }

    fn add(&mut self, node: &Json, is_field: bool) -> Result<(), Invalid> {
        self.found.add(node, is_field, || self.steps.join("."))
    }

    fn subschema(&mut self, step: String, node: Option<&Json>) -> Result<(), Invalid> {
        node.map_or(Ok(()), |node| self.within(step, |this| this.schema(node, false)))
    }

    /// The tags of a property are those of a field, even if it is an object.
    fn schema(&mut self, node: &Json, is_property: bool) -> Result<(), Invalid> {
        let parts = parts(node);
        // Beside the keyword, `allof` could not be told from it.
        let is_combined = parts.len() > 1 && node.get("allOf").is_none();
        parts.iter().enumerate().try_for_each(|(at, part)| {
            let visit = |this: &mut Self| this.part(node, *part, is_property);
            if is_combined { self.within(format!("allof.{at}"), visit) } else { visit(self) }
        })
    }

    fn part(&mut self, node: &Json, part: Part, is_property: bool) -> Result<(), Invalid> {
        match part {
            Part::Object => self.within("object".into(), |this| this.object(node, is_property)),
            Part::Array => self.subschema("array".into(), node.get("items")),
            Part::Not => self.subschema("not".into(), node.get("not")),
            Part::Conditional => ["if", "then", "else"]
                .iter()
                .try_for_each(|keyword| self.subschema(format!("conditional.{keyword}"), node.get(keyword))),
            Part::Combination(at) => {
                let (step, keyword) = COMBINATIONS[at];
                let mut all = node.get(keyword).map(sorted).into_iter().flatten().enumerate();
                all.try_for_each(|(at, (_, inner))| self.subschema(format!("{step}.{at}"), Some(inner)))
            }
            Part::Types => {
                let names = node.get("type").and_then(Json::as_array).unwrap_or_default();
                let (_, mut types) = counted(names.iter().map(of_type));
                types.dedup();
                types.iter().enumerate().try_for_each(|(at, part)| {
                    self.within(format!("anyof.{at}"), |this| this.part(node, *part, is_property))
                })
            }
            _ => Ok(()),
        }
    }

    fn object(&mut self, node: &Json, is_property: bool) -> Result<(), Invalid> {
        if !is_property {
            self.add(node, false)?;
        }
        let members = |keyword: &str| node.get(keyword).and_then(Json::as_object).into_iter().flatten();
        for (name, property) in members("properties") {
            self.within(name.clone(), |this| {
                this.add(property, true)?;
                this.schema(property, true)
            })?;
        }
        DEFINITIONS.iter().try_for_each(|keyword| {
            members(keyword)
                .try_for_each(|(name, inner)| self.subschema(format!("{keyword}.{name}"), Some(inner)))
        })
    }
}

pub(super) fn collect(root: &Json, found: &mut Tagged) -> Result<(), Invalid> {
    Collector { found, steps: Vec::new() }.schema(root, false)
}

/// The member of `list` that the next steps name; a name may contain dots.
fn named<'a, 's>(
    list: &'a Json,
    steps: &mut impl Iterator<Item = &'s str>,
    route: &mut Route,
) -> Option<&'a Json> {
    let mut name = steps.next()?.to_owned();
    while list.get(&name).is_none() {
        name = format!("{name}.{}", steps.next()?);
    }
    enter(list, &name, route)
}

pub(super) fn find(root: &Json, entity: &Entity) -> Option<Route> {
    let mut node = root;
    let mut route = Route::new();
    let mut steps = entity.path.split('.').peekable();
    loop {
        node = match steps.next()? {
            "object" => {
                let Some(next) = steps.peek() else { return (!entity.is_field).then_some(route) };
                let is_definition = DEFINITIONS.contains(next) && node.get(next).is_some();
                let keyword = if is_definition { steps.next()? } else { "properties" };
                let inner = named(enter(node, keyword, &mut route)?, &mut steps, &mut route)?;
                if steps.peek().is_none() {
                    return Some(route);
                }
                inner
            }
            "array" => enter(node, "items", &mut route)?,
            "not" => enter(node, "not", &mut route)?,
            "conditional" => enter(node, steps.next()?, &mut route)?,
            step => {
                let (_, keyword) = COMBINATIONS.iter().find(|(name, _)| *name == step)?;
                let index: usize = steps.next()?.parse().ok()?;
                // Without the keyword, the step selects a part of this schema.
                let Some(list) = enter(node, keyword, &mut route) else { continue };
                let (at, inner) = *sorted(list).get(index)?;
                route.push(at);
                inner
            }
        };
    }
}
