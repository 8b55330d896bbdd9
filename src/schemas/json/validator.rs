//! Validates records against a JSON Schema.

use std::collections::HashSet;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Registry};
use serde_json::Value;

use super::graph::Graph;
use super::instance::Exact;
use super::numbers::{self, Rules};
use super::references::BASE;
use super::{Document, draft_of, linking, standard};
use crate::exact::JsonRef;
use crate::{Invalid, MESSAGE_CHARACTERS_MAX, Unwritable};

/// The maximum nesting of schemas applied to a record and its members.
const LEVELS_MAX: usize = 20_000;
/// This nesting fits on the stack of any thread.
const SHALLOW_LEVELS_MAX: usize = 200;
/// The step limit for locating a failure: the first number plus ten per value of the record, and at most the second.
const EXPLAINING_STEPS: (usize, usize) = (50_000, 1_000_000);
/// The maximum nesting of schemas that have `unevaluatedProperties` or `unevaluatedItems` beside a combination; each
/// doubles the work.
const UNEVALUATED_DEPTH_MAX: usize = 12;
/// The memory limits of one compiled pattern and of all together.
const PATTERN_BYTES_MAX: usize = 10 << 20;
const PATTERNS_BYTES_MAX: usize = 512 << 20;

#[derive(Debug)]
pub struct Validator {
    compiled: jsonschema::Validator<Exact>,
    graph: Graph,
    /// The deepest nesting of schemas that apply to one value.
    chain: usize,
}

impl Validator {
    /// Fails for an unresolved reference or an exceeded limit.
    pub fn of(document: &Document) -> Result<Self, Invalid> {
        let linked = linking::link(document)?;
        let all: Vec<Value> = linked.documents.into_iter().map(standard::schema).collect();
        let root = &all[0];
        let mut patterns = HashSet::new();
        for schema in &all {
            if unevaluated_depth(schema, &mut patterns) > UNEVALUATED_DEPTH_MAX {
                return Err(invalid(format_args!(
                    "unevaluatedProperties and unevaluatedItems are nested deeper than the limit of {UNEVALUATED_DEPTH_MAX} levels"
                )));
            }
        }
        let pattern_bytes = (PATTERNS_BYTES_MAX / patterns.len().max(1)).min(PATTERN_BYTES_MAX);
        let draft = draft_of(&document.root).detect(root);
        let mut registry = Registry::new();
        let documents = (0..all.len()).map(|at| (linking::document_address(at), (at, String::new())));
        for (address, (at, path)) in documents.chain(linked.resources) {
            let Some(schema) = all[at].pointer(&path) else { continue };
            let resource = draft.detect(&all[at]).detect(schema).create_resource_ref(schema);
            registry = registry.add(address, resource).map_err(invalid)?;
        }
        let registry = registry.prepare().map_err(invalid)?;
        let graph = Graph::of(&registry, root, draft);
        let chain = graph.longest_chain()?;
        let mut options = jsonschema::options_for::<Exact>()
            .with_keyword(numbers::KEYWORD, |_, text, _| {
                Ok(Box::new(Rules::of(text.as_str().unwrap_or_default())))
            })
            .with_registry(&registry)
            .with_base_uri(BASE)
            .with_pattern_options(PatternOptions::fancy_regex().size_limit(pattern_bytes));
        if root.get("$schema").is_none() {
            options = options.with_draft(draft);
        }
        let compiled = options.build(root).map_err(|error| match error.kind() {
            ValidationErrorKind::Format { format } if format == "regex" => invalid(format_args!(
                "a pattern is wrong, or compiles to more than the limit of {} KiB: {error}",
                pattern_bytes >> 10
            )),
            _ => invalid(error),
        })?;
        Ok(Self { compiled, graph, chain })
    }

    /// Whether [`Self::check`] of this value needs [`crate::STACK_BYTES`].
    pub fn needs_deep_stack(&self, value: JsonRef<'_>) -> bool {
        self.chain * (1 + value.depth()) > SHALLOW_LEVELS_MAX
    }

    /// Faster than [`Self::check`], but without its limits on depth.
    pub fn is_valid(&self, value: JsonRef<'_>) -> bool {
        self.compiled.is_valid(value)
    }

    pub fn check(&self, value: JsonRef<'_>) -> Result<(), Unwritable> {
        let depth = 1 + value.depth();
        if self.chain * depth > LEVELS_MAX {
            let why = format!(
                "{depth} levels of the record, each with up to {} schemas that refer to each other, pass the limit of {LEVELS_MAX}",
                self.chain
            );
            return Err(Unwritable::new(String::new(), why));
        }
        if self.is_valid(value) {
            return Ok(());
        }
        let steps_max = (EXPLAINING_STEPS.0 + 10 * value.size()).min(EXPLAINING_STEPS.1);
        if !self.graph.has_few_paths(&value.to_json().to_value(), steps_max) {
            let why = format!(
                "the record does not fit the schema; finding the place would pass the limit of {steps_max} steps"
            );
            return Err(Unwritable::new(String::new(), why));
        }
        self.compiled.validate(value).map_err(|error| {
            let mut location = String::new();
            for step in error.instance_path().to_string().split('/').skip(1) {
                let step = step.replace("~1", "/").replace("~0", "~");
                location +=
                    &step.parse::<usize>().map_or_else(|_| format!(".{step}"), |index| format!("[{index}]"));
            }
            Unwritable::new(location, crate::beginning(&error.to_string(), MESSAGE_CHARACTERS_MAX))
        })
    }
}

fn invalid(error: impl std::fmt::Display) -> Invalid {
    Invalid::new("", error.to_string())
}

/// Collects the patterns in `schema`, and returns the depth that [`UNEVALUATED_DEPTH_MAX`] limits.
fn unevaluated_depth<'a>(schema: &'a Value, patterns: &mut HashSet<&'a str>) -> usize {
    let of_properties =
        schema.get("patternProperties").and_then(Value::as_object).into_iter().flat_map(|all| all.keys());
    patterns.extend(of_properties.map(String::as_str).chain(schema.get("pattern").and_then(Value::as_str)));
    let has = |keys: &[&str]| keys.iter().any(|key| schema.get(key).is_some());
    let doubles = has(&["unevaluatedProperties", "unevaluatedItems"])
        && has(&["allOf", "anyOf", "oneOf", "if", "dependentSchemas"]);
    usize::from(doubles)
        + super::parts(schema).map(|(_, part)| unevaluated_depth(part, patterns)).max().unwrap_or(0)
}
