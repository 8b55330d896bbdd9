//! Imports point one way between sibling modules, at every depth. A module includes its children, and a child may use its parent.

use std::collections::{BTreeMap, BTreeSet};

use super::tidy::{Source, manifests, report, sources_below};

/// The siblings that need each other, and why.
const RECURSIVE: &[(&str, &str)] = &[
    ("client/cluster/{coordinator,request}", "a request goes to a coordinator, which is found by a request"),
    ("schemas/protobuf/{layout,symbols}", "a message's symbol caches its layout, whose fields name symbols"),
    (
        "server/coordinators/{load,shard,slot}",
        "a slot runs a shard and loads it again, and their effects use the slot",
    ),
    (
        "storage/disk/{location,templates}",
        "a new file takes its owner from a template, which is another location",
    ),
];

/// The segments of a path below a crate's root.
type Module<'a> = Vec<&'a str>;

/// The paths that `text` begins with, as their segments: `a::{b, c::D}` gives `[a, b]` and `[a, c, D]`. An alias is a last segment.
fn paths_at(text: &str) -> Vec<Vec<&str>> {
    let mut paths = Vec::new();
    let mut path = Vec::new();
    let mut prefix_lengths = Vec::new();
    for piece in text.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric() && c != '_');
        path.extend(Some(word).filter(|word| !word.is_empty()));
        match (&piece[word.len()..], prefix_lengths.last()) {
            (":", _) | (" ", Some(_)) => {}
            ("{", _) => prefix_lengths.push(path.len()),
            (end @ ("," | "}"), Some(&length)) => {
                if path.len() > length {
                    paths.push(path.clone());
                }
                if end == "}" {
                    prefix_lengths.pop();
                }
                path.truncate(prefix_lengths.last().copied().unwrap_or(0));
            }
            _ => break,
        }
    }
    paths.extend(Some(path).filter(|path| !path.is_empty()));
    paths
}

/// The paths in `code` that begin with `crate::` or `super::`.
fn relative_paths(code: &str) -> impl Iterator<Item = Vec<&str>> {
    let starts = code.match_indices("crate::").chain(code.match_indices("super::")).map(|(at, _)| at);
    let is_first = |at: &usize| !code[..*at].ends_with(|c: char| c.is_alphanumeric() || "_:".contains(c));
    starts.filter(is_first).flat_map(|at| paths_at(&code[at..]))
}

/// The module that defines what `path` names in `from`. It follows the imports and re-exports of other modules.
fn home_of<'a>(
    modules: &'a BTreeMap<Module<'a>, String>,
    from: &Module<'a>,
    path: &[&'a str],
) -> Option<Module<'a>> {
    let mut module = from.clone();
    for (index, &segment) in path.iter().enumerate() {
        let child = [&module[..], &[segment]].concat();
        match segment {
            "crate" => module.clear(),
            "super" => drop(module.pop()),
            "self" => {}
            _ if modules.contains_key(&child) => module = child,
            // It is from another crate.
            _ if index == 0 => return None,
            _ => {
                let mut imports = modules[&module].split("use ").skip(1).flat_map(paths_at);
                let import = imports.find(|import| import.len() > 1 && import.last() == Some(&segment));
                return import.map_or(Some(module.clone()), |import| home_of(modules, &module, &import));
            }
        }
    }
    Some(module)
}

/// For each module, the siblings that it or one of its children names.
fn imports<'a>(modules: &'a BTreeMap<Module<'a>, String>) -> BTreeMap<Module<'a>, BTreeSet<Module<'a>>> {
    let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
    for (module, code) in modules {
        for home in relative_paths(code).filter_map(|path| home_of(modules, module, &path)) {
            if let Some(depth) = module.iter().zip(&home).position(|(own, other)| own != other) {
                imports.entry(module[..=depth].to_vec()).or_default().insert(home[..=depth].to_vec());
            }
        }
    }
    imports
}

/// Each group of siblings that import each other, as in `parent/{a,b}`.
fn cycles(sources: &[Source]) -> BTreeSet<String> {
    let mut modules = BTreeMap::new();
    for source in sources.iter().filter(|it| !it.path.contains("tests") && !it.path.starts_with("build/")) {
        let mut module = Vec::from_iter(source.path.trim_end_matches(".rs").split('/'));
        module.pop_if(|last| ["mod", "lib"].contains(last));
        modules.insert(module, Vec::from_iter(source.code().into_iter().map(|(_, line)| line)).join(" "));
    }
    let imports = imports(&modules);
    let reached = |from: &Module<'_>| {
        let mut found = BTreeSet::new();
        let mut waiting =
            Vec::from_iter(imports.iter().filter(|(module, _)| *module == from).flat_map(|(_, named)| named));
        while let Some(module) = waiting.pop() {
            if found.insert(module) {
                waiting.extend(imports.get(module).into_iter().flatten());
            }
        }
        found
    };
    let mut cycles = BTreeSet::new();
    for module in imports.keys() {
        let group = reached(module).into_iter().filter(|other| reached(other).contains(module));
        let names = Vec::from_iter(group.map(|other| other[other.len() - 1]));
        if !names.is_empty() {
            let parent: String = module[..module.len() - 1].iter().map(|name| format!("{name}/")).collect();
            cycles.insert(format!("{parent}{{{}}}", names.join(",")));
        }
    }
    cycles
}

#[test]
fn cycles_are_found_at_every_depth_and_through_re_exports() {
    let sources = [
        ("lib.rs", "pub use b::{inner::Thing, Other};"),
        ("a.rs", "use crate::{c::{X, Y}, Thing};"),
        ("b/mod.rs", ""),
        ("b/inner.rs", "fn f() { super::super::a::g() }"),
        ("c/mod.rs", "use self::x::X; use y::Y; struct Shared;"),
        ("c/x.rs", "use super::Y;"),
        ("c/y.rs", "use crate::c::x::X;"),
        ("c/z.rs", "use super::{Shared, X};"),
        ("d.rs", "use crate::a;"),
    ];
    let sources = sources.map(|(path, text)| Source { path: path.to_owned(), text: text.to_owned() });
    assert_eq!(Vec::from_iter(cycles(&sources)), ["c/{x,y}", "{a,b}"]);
}

#[test]
fn sibling_modules_have_no_import_cycle() {
    let mut found = BTreeSet::new();
    for (name, _) in manifests() {
        found.extend(cycles(&sources_below(&format!("src/{name}"))).iter().map(|it| format!("{name}/{it}")));
    }
    let listed = BTreeSet::from_iter(RECURSIVE.iter().map(|(cycle, _)| (*cycle).to_owned()));
    let new = found.difference(&listed).map(|cycle| format!("src/{cycle}: these modules import each other"));
    let gone =
        listed.difference(&found).map(|cycle| format!("src/{cycle} is listed as a cycle, but is none"));
    report(&Vec::from_iter(new.chain(gone)));
}
