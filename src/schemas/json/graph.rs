//! The graph of which schemas apply which others, used to bound the work of the validator, which has no limits of its
//! own. It recurses once for each schema that `$ref`, `allOf` and the like apply to the same value, and follows every
//! path to explain a failure.

use std::collections::{HashMap, HashSet};

use jsonschema::{Draft, Registry, uri};
use klamm_types::Order as _;
use serde_json::Value;

use super::references::BASE;
use crate::Invalid;
use crate::budget::Budget;

/// The maximum nesting of schemas that apply to the same value.
const CHAIN_MAX: usize = 2_000;
/// The maximum number of branches in cycles that stay on the same value; each branch can double the work.
const CYCLE_BRANCHES_MAX: usize = 16;

/// A schema, by its address in memory, or all schemas that have a dynamic anchor.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Node<'a> {
    Schema(*const Value),
    Anchor(&'a str),
}

/// The schemas that one schema applies, by index.
#[derive(Debug, Default)]
struct Applied {
    to_same: Vec<usize>,
    /// By the name of a property, or the index of an item.
    to_named: HashMap<String, Vec<usize>>,
    /// Applied to the members that `to_named` does not list.
    to_others: Vec<usize>,
    to_all: Vec<usize>,
}

/// All schemas of a document and its references; the first is the root.
#[derive(Debug, Default)]
pub(super) struct Graph {
    nodes: Vec<Applied>,
}

#[derive(Default)]
struct Builder<'a> {
    numbers: HashMap<Node<'a>, usize>,
    graph: Graph,
}

impl<'a> Builder<'a> {
    fn number(&mut self, node: Node<'a>) -> usize {
        *self.numbers.entry(node).or_insert_with(|| {
            self.graph.nodes.push(Applied::default());
            self.graph.nodes.len() - 1
        })
    }

    fn link(&mut self, from: Node<'a>, to: Node<'a>) {
        let [from, to] = [from, to].map(|node| self.number(node));
        self.graph.nodes[from].to_same.push(to);
    }

    fn add_same(&mut self, schema: &'a Value) {
        let own = Node::Schema(schema);
        let text = |key: &str| schema.get(key).and_then(Value::as_str);
        for part in applied_in_place(schema) {
            self.link(own, Node::Schema(part));
        }
        // The recursive anchor of draft 2019-09 is a dynamic one without a name.
        let is_recursive = schema.get("$recursiveAnchor") == Some(&Value::Bool(true));
        for anchor in text("$dynamicAnchor").into_iter().chain(is_recursive.then_some("")) {
            self.link(Node::Anchor(anchor), own);
        }
        for target in text("$dynamicRef").into_iter().chain(text("$recursiveRef")) {
            self.link(own, Node::Anchor(target.rsplit('#').next().unwrap_or_default()));
        }
    }

    fn add_parts(&mut self, schema: &'a Value) {
        let own = self.number(Node::Schema(schema));
        let members = |key: &str| schema.get(key).and_then(Value::as_object).into_iter().flatten();
        let single = |key: &str| schema.get(key).filter(|part| part.is_object());
        let items = ["items", "prefixItems"].into_iter().filter_map(|key| schema.get(key)?.as_array());
        let items = items.flat_map(|all| all.iter().enumerate()).map(|(at, part)| (at.to_string(), part));
        for (name, part) in members("properties").map(|(name, part)| (name.clone(), part)).chain(items) {
            let part = self.number(Node::Schema(part));
            self.graph.nodes[own].to_named.entry(name).or_default().push(part);
        }
        let others = ["additionalProperties", "unevaluatedProperties", "additionalItems", "unevaluatedItems"];
        let others =
            others.into_iter().filter_map(single).map(|part| self.number(Node::Schema(part))).collect();
        let all = ["items", "contains", "propertyNames"].into_iter().filter_map(single);
        let all = all.chain(members("patternProperties").map(|(_, part)| part));
        let all = all.map(|part| self.number(Node::Schema(part))).collect();
        self.graph.nodes[own].to_others = others;
        self.graph.nodes[own].to_all = all;
    }
}

impl Graph {
    /// The graph of `root`, which `registry` has at [`BASE`]. Unresolved references are omitted; compiling reports
    /// them.
    pub(super) fn of(registry: &Registry<'_>, root: &Value, draft: Draft) -> Self {
        let mut builder = Builder::default();
        let mut seen = HashSet::new();
        builder.number(Node::Schema(root));
        let resolver = uri::from_str(BASE).ok().map(|base| registry.resolver(base));
        let resolver =
            resolver.and_then(|resolver| resolver.in_subresource(draft.create_resource_ref(root)).ok());
        let mut open: Vec<_> = resolver.map(|resolver| (root, resolver, draft)).into_iter().collect();
        while let Some((schema, resolver, draft)) = open.pop() {
            if !seen.insert(std::ptr::from_ref(schema)) {
                continue;
            }
            builder.add_same(schema);
            builder.add_parts(schema);
            for target in ["$ref", "$dynamicRef", "$recursiveRef"]
                .into_iter()
                .filter_map(|key| schema.get(key)?.as_str())
            {
                if let Ok(resolved) = resolver.lookup(target) {
                    builder.link(Node::Schema(schema), Node::Schema(resolved.contents()));
                    open.push(resolved.into_inner());
                }
            }
            for part in draft.subresources_of(schema).chain(applied_in_place(schema)) {
                let draft = draft.detect(part);
                open.extend(
                    resolver
                        .in_subresource(draft.create_resource_ref(part))
                        .ok()
                        .map(|inner| (part, inner, draft)),
                );
            }
        }
        builder.graph
    }

    /// Whether all paths through the schemas and `value` take at most `steps_max` steps together.
    pub(super) fn has_few_paths(&self, value: &Value, steps_max: usize) -> bool {
        let mut open = vec![(0, value)];
        let mut budget = Budget::new(steps_max);
        while let Some((node, value)) = open.pop() {
            let applied = &self.nodes[node];
            open.extend(applied.to_same.iter().map(|node| (*node, value)));
            if !applied.to_named.is_empty() || !applied.to_others.is_empty() || !applied.to_all.is_empty() {
                for (name, part) in super::parts(value) {
                    let named = applied.to_named.get(&*name).unwrap_or(&applied.to_others);
                    open.extend(named.iter().chain(&applied.to_all).map(|node| (*node, part)));
                    if !budget.spend(1 + named.len() + applied.to_all.len()) {
                        return false;
                    }
                }
            }
            if !budget.spend(applied.to_same.len()) {
                return false;
            }
        }
        true
    }

    /// An upper bound on the nesting of schemas that apply to the same value.
    pub(super) fn longest_chain(&self) -> Result<usize, Invalid> {
        let (chain, branches) = self.measure();
        let what = if chain > CHAIN_MAX {
            format!("a chain of schemas that refer to each other is longer than the limit of {CHAIN_MAX}")
        } else if branches > CYCLE_BRANCHES_MAX {
            format!(
                "references lead in cycles on the same value, with more branches than the limit of {CYCLE_BRANCHES_MAX}"
            )
        } else {
            return Ok(chain);
        };
        Err(Invalid::new("", what))
    }

    /// The longest chain, and the number of branches in cycles. Chains are peeled off at both ends; what remains are
    /// cycles, in which the validator applies each schema at most once.
    fn measure(&self) -> (usize, usize) {
        let count = self.nodes.len();
        let nodes = self.nodes.iter().enumerate();
        let mut edges: Vec<_> =
            nodes.flat_map(|(from, applied)| applied.to_same.iter().map(move |to| (from, *to))).collect();
        let from_ends = peel(&mut edges, count);
        if edges.is_empty() {
            return (from_ends.max(1), 0);
        }
        edges.iter_mut().for_each(|(from, to)| std::mem::swap(from, to));
        let from_starts = peel(&mut edges, count);
        let mut cyclic: Vec<_> = edges.iter().map(|(from, _)| *from).collect();
        cyclic.order();
        cyclic.dedup();
        (from_starts + cyclic.len() + from_ends, edges.len() - cyclic.len())
    }
}

/// Repeatedly removes the nodes without outgoing edges, and the edges to them. Returns the number of rounds.
fn peel(edges: &mut Vec<(usize, usize)>, count: usize) -> usize {
    let mut leaving = vec![0_usize; count];
    let mut sources = vec![Vec::new(); count];
    for &(from, to) in edges.iter() {
        leaving[from] += 1;
        sources[to].push(from);
    }
    let mut ends: Vec<_> = (0..count).filter(|node| leaving[*node] == 0).collect();
    let mut rounds = 0;
    while !ends.is_empty() {
        rounds += 1;
        for from in std::mem::take(&mut ends).into_iter().flat_map(|end| &sources[end]) {
            leaving[*from] -= 1;
            ends.extend((leaving[*from] == 0).then_some(*from));
        }
    }
    edges.retain(|(_, to)| leaving[*to] > 0);
    rounds
}

/// The subschemas that apply to the same value as `schema`.
fn applied_in_place(schema: &Value) -> impl Iterator<Item = &Value> {
    let single = ["not", "if", "then", "else"].into_iter().filter_map(|key| schema.get(key));
    let listed =
        ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| schema.get(key)?.as_array()).flatten();
    let named =
        ["dependencies", "dependentSchemas"].into_iter().filter_map(|key| schema.get(key)?.as_object());
    single.chain(listed).chain(named.flat_map(|all| all.values())).filter(|part| part.is_object())
}
