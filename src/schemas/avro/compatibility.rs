//! Whether an Avro reader schema can read data of a writer schema, by Avro's schema resolution rules.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use super::{Body, Document, Field, Named, Schema, Shape, TYPE_DEPTH_MAX};
use crate::budget::Budget;
use crate::difference::{Difference, Sides};

/// The maximum number of type pairs to compare.
const STEPS_MAX: usize = 5_000_000;
/// The maximum number of differences to report.
const DIFFERENCES_MAX: usize = 1_000;

/// Why `reader` cannot read data written with `writer`.
pub fn differences(reader: &Document, writer: &Document, sides: Sides) -> Vec<Difference> {
    let mut check = Check {
        reader,
        writer,
        sides,
        path: Vec::new(),
        met: HashSet::new(),
        judged: None,
        verdicts: HashMap::new(),
        unions: HashMap::new(),
        found: Vec::new(),
        count: 0,
        depth: 0,
        is_too_deep: false,
        budget: Budget::new(STEPS_MAX),
    };
    check.schemas(&reader.root, &writer.root);
    let limit = if check.is_too_deep {
        format!("{TYPE_DEPTH_MAX} levels of nested types")
    } else if check.budget.is_exceeded() {
        format!("{STEPS_MAX} pairs of types")
    } else {
        return check.found;
    };
    let what = format!("The schemas cannot be compared within the limit of {limit}");
    vec![Difference::avro("TYPE_MISMATCH", what, limit)]
}

/// The places of a union's branches, by what a writer's type must be called to match them.
#[derive(Default)]
struct Branches<'a> {
    unnamed: Vec<usize>,
    /// Includes aliases.
    by_full_name: HashMap<&'a str, Vec<usize>>,
    by_short_name: HashMap<&'a str, Vec<usize>>,
}

impl<'a> Branches<'a> {
    fn of(document: &'a Document, branches: &[Schema], budget: &mut Budget) -> Self {
        let mut all = Self::default();
        for (index, branch) in branches.iter().enumerate() {
            let Shape::Named(at) = branch.shape else {
                all.unnamed.push(index);
                continue;
            };
            let named = &document.types[at];
            all.by_short_name.entry(named.short_name()).or_default().push(index);
            for name in std::iter::once(&named.name).chain(&named.aliases) {
                if !budget.spend(1 + name.len() / 256) {
                    return all;
                }
                all.by_full_name.entry(name.as_str()).or_default().push(index);
            }
        }
        all
    }

    /// The branches that may read `writer`, a type of `document`. The likeliest come first.
    fn candidates(&self, document: &Document, writer: &Schema) -> [&[usize]; 2] {
        let Shape::Named(at) = writer.shape else { return [self.unnamed.as_slice(), &[]] };
        let named = &document.types[at];
        [self.by_full_name.get(named.name.as_str()), self.by_short_name.get(named.short_name())]
            .map(|found| found.map(Vec::as_slice).unwrap_or_default())
    }
}

struct Check<'a> {
    reader: &'a Document,
    writer: &'a Document,
    sides: Sides,
    path: Vec<String>,
    /// Pairs of named types that have been or are being compared; types can be recursive.
    met: HashSet<(usize, usize)>,
    /// Set while only a verdict is needed: the cached verdict of each pair.
    judged: Option<HashMap<(usize, usize), bool>>,
    /// That cache, while `judged` is `None`.
    verdicts: HashMap<(usize, usize), bool>,
    /// The reader's unions, by the address of their branches.
    unions: HashMap<*const Schema, Rc<Branches<'a>>>,
    found: Vec<Difference>,
    /// The number of differences, including unreported ones.
    count: usize,
    depth: usize,
    is_too_deep: bool,
    budget: Budget,
}

impl Check<'_> {
    fn add(&mut self, kind: &'static str, description: &str, info: String) {
        self.count += 1;
        self.budget.spend(info.len() / 64);
        if self.judged.is_some() || self.found.len() >= DIFFERENCES_MAX {
            return;
        }
        let path = format!("/{}", self.path.join("/"));
        let Sides { reader, writer } = self.sides;
        let description =
            description.replace("{path}", &path).replace("{reader}", reader).replace("{writer}", writer);
        self.found.push(Difference::avro(kind, description.replace("{info}", &info), info));
    }

    fn within(&mut self, step: impl Into<String>, work: impl FnOnce(&mut Self)) {
        self.path.push(step.into());
        work(self);
        self.path.pop();
    }

    /// Whether the two are compatible, without reporting differences.
    fn fits(&mut self, reader: &Schema, writer: &Schema) -> bool {
        let before = self.count;
        let is_first = self.judged.is_none();
        if is_first {
            self.judged = Some(std::mem::take(&mut self.verdicts));
        }
        self.schemas(reader, writer);
        if is_first {
            self.verdicts = self.judged.take().unwrap_or_default();
        }
        let fits = self.count == before;
        self.count = before;
        fits
    }

    /// Beyond a limit everything counts as compatible, to end the comparison quickly; its result is then discarded.
    fn schemas(&mut self, reader: &Schema, writer: &Schema) {
        self.is_too_deep |= self.depth >= TYPE_DEPTH_MAX;
        if !self.is_too_deep && self.budget.spend(1) {
            self.depth += 1;
            self.shapes(reader, writer);
            self.depth -= 1;
        }
    }

    fn shapes(&mut self, reader: &Schema, writer: &Schema) {
        use Shape::{Array, Boolean, Bytes, Double, Float, Int, Long, Map, Named, Null, String, Union};
        match (&reader.shape, &writer.shape) {
            (Union(_), Union(branches)) => {
                for (index, branch) in branches.iter().enumerate() {
                    if !self.fits(reader, branch) {
                        self.within(index.to_string(), |check| check.lacks_branch(branch));
                    }
                }
            }
            (_, Union(branches)) => {
                for branch in branches {
                    self.schemas(reader, branch);
                }
            }
            (Union(branches), _) => {
                if !self.has_branch(branches, writer) {
                    self.lacks_branch(writer);
                }
            }
            (Array(reader), Array(writer)) => self.within("items", |check| check.schemas(reader, writer)),
            (Map(reader), Map(writer)) => self.within("values", |check| check.schemas(reader, writer)),
            (Named(one), Named(other)) => self.named(*one, *other),
            (Null, Null)
            | (Boolean, Boolean)
            | (Int, Int)
            | (Long, Int | Long)
            | (Float, Int | Long | Float)
            | (Double, Int | Long | Float | Double)
            | (Bytes | String, Bytes | String) => {}
            _ => self.mismatch(reader, writer),
        }
    }

    fn has_branch(&mut self, branches: &[Schema], writer: &Schema) -> bool {
        let document = self.reader;
        let budget = &mut self.budget;
        let known = self.unions.entry(branches.as_ptr());
        let known = Rc::clone(known.or_insert_with(|| Rc::new(Branches::of(document, branches, budget))));
        self.budget.spend(self.writer.type_name(writer).len() / 256);
        let candidates = known.candidates(self.writer, writer);
        candidates.into_iter().flatten().any(|at| self.fits(&branches[*at], writer))
    }

    fn lacks_branch(&mut self, writer: &Schema) {
        let info =
            format!("reader union lacking writer type: {}", self.writer.type_name(writer).to_uppercase());
        self.add(
            "MISSING_UNION_BRANCH",
            "The {reader} schema lacks a type in the union at path '{path}' that the {writer} schema has",
            info,
        );
    }

    fn mismatch(&mut self, reader: &Schema, writer: &Schema) {
        let info = format!(
            "reader type: {} not compatible with writer type: {}",
            kind_word(self.reader, reader),
            kind_word(self.writer, writer)
        );
        self.add(
            "TYPE_MISMATCH",
            "The type at path '{path}' of the {reader} schema does not match the {writer} schema's",
            info,
        );
    }

    fn named(&mut self, reader: usize, writer: usize) {
        let pair = (reader, writer);
        // A pair with different names is not worth caching.
        if self.judged.is_some() && !self.has_same_name(reader, writer) {
            self.count += 1;
            return;
        }
        let Some(judged) = &mut self.judged else {
            if self.met.insert(pair) {
                self.definitions(reader, writer);
            }
            return;
        };
        match judged.insert(pair, true) {
            Some(true) => {}
            Some(false) => {
                judged.insert(pair, false);
                self.add("TYPE_MISMATCH", "", String::new());
            }
            None => {
                let before = self.count;
                self.definitions(reader, writer);
                let fits = self.count == before;
                self.judged.as_mut().and_then(|judged| judged.insert(pair, fits));
            }
        }
    }

    fn has_same_name(&mut self, reader: usize, writer: usize) -> bool {
        let one = &self.reader.types[reader];
        let other = &self.writer.types[writer];
        self.budget.spend(one.aliases.len() / 16 + (one.name.len() + other.name.len()) / 256);
        one.short_name() == other.short_name() || one.aliases.contains(&other.name)
    }

    fn definitions(&mut self, reader: usize, writer: usize) {
        let one = &self.reader.types[reader];
        let other = &self.writer.types[writer];
        if std::mem::discriminant(&one.body) != std::mem::discriminant(&other.body) {
            let of = |at| Schema::plain(Shape::Named(at));
            return self.mismatch(&of(reader), &of(writer));
        }
        if !self.has_same_name(reader, writer) {
            let info = format!("expected: {}", other.name);
            self.within("name", |check| {
                check.add("NAME_MISMATCH", "The name of the type has changed (path '{path}')", info);
            });
        }
        match (&one.body, &other.body) {
            (Body::Fixed { size }, Body::Fixed { size: written }) if size != written => {
                let info = format!("expected: {written}, found: {size}");
                self.within("size", |check| {
                    let what =
                        "The size at path '{path}' of the {reader} schema is not that of the {writer} schema";
                    check.add("FIXED_SIZE_MISMATCH", what, info);
                });
            }
            (Body::Enum { symbols, default }, Body::Enum { symbols: written, .. }) => {
                self.budget.spend(symbols.len() + written.len());
                let symbols: HashSet<_> = symbols.iter().collect();
                let missing: Vec<_> =
                    written.iter().filter(|symbol| !symbols.contains(symbol)).cloned().collect();
                if !missing.is_empty() && default.is_none() {
                    let info = format!("[{}]", missing.join(", "));
                    self.within("symbols", |check| {
                        let what =
                            "The {reader} schema lacks the symbols {info} that the {writer} schema has at path '{path}'";
                        check.add("MISSING_ENUM_SYMBOLS", what, info);
                    });
                }
            }
            (Body::Record { fields, .. }, Body::Record { .. }) => {
                self.within("fields", |check| check.fields(fields, other));
            }
            _ => {}
        }
    }

    fn fields(&mut self, fields: &[Field], writer: &Named) {
        let Body::Record { fields: written, .. } = &writer.body else { return };
        self.budget.spend(written.len() + fields.iter().map(|field| 1 + field.aliases.len()).sum::<usize>());
        let positions: HashMap<_, _> =
            written.iter().enumerate().map(|(at, field)| (&field.name, at)).collect();
        for (index, field) in fields.iter().enumerate() {
            let names = std::iter::once(&field.name).chain(&field.aliases);
            match names.filter_map(|name| positions.get(name)).min().map(|at| &written[*at]) {
                Some(other) => self.within(index.to_string(), |check| {
                    check.within("type", |check| check.schemas(&field.schema, &other.schema));
                }),
                None if field.default.is_some() => {}
                None => self.within(index.to_string(), |check| {
                    check.add(
                        "READER_FIELD_MISSING_DEFAULT_VALUE",
                        "The field '{info}' at path '{path}' in the {reader} schema has no default value and is missing in \
                        the {writer} schema",
                        field.name.clone(),
                    );
                }),
            }
        }
    }
}

/// Avro's name for the kind of a type, in upper case.
fn kind_word(document: &Document, schema: &Schema) -> String {
    match schema.shape {
        Shape::Named(at) => match document.types[at].body {
            Body::Record { .. } => "RECORD".to_owned(),
            Body::Enum { .. } => "ENUM".to_owned(),
            Body::Fixed { .. } => "FIXED".to_owned(),
        },
        _ => document.type_name(schema).to_uppercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::avro::parse::parse;

    /// The kinds of what keeps the first from reading what the second wrote.
    fn kinds(reader: &str, writer: &str) -> Vec<&'static str> {
        let [reader, writer] = [reader, writer].map(|text| parse(text, &[], true).unwrap());
        let found = differences(&reader, &writer, Sides { reader: "new", writer: "old" });
        found.iter().map(|difference| difference.kind).collect()
    }

    fn record(fields: &str) -> String {
        format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
    }

    #[test]
    fn a_type_with_itself_in_it_is_compared_once() {
        let list = record(r#"{"name":"x","type":"int"},{"name":"next","type":["null","R"]}"#);
        assert_eq!(kinds(&list, &list), Vec::<&str>::new());
        let other = record(r#"{"name":"x","type":"string"},{"name":"next","type":["null","R"]}"#);
        assert_eq!(kinds(&other, &list), ["TYPE_MISMATCH", "MISSING_UNION_BRANCH"]);
    }

    #[test]
    fn the_branches_of_a_large_union_are_found_by_name_and_alias() {
        let union = |count: usize, name: fn(usize) -> String| {
            let fixed = |n| format!(r#"{{"type":"fixed","size":1,{}}}"#, name(n));
            format!("[{}]", (0..count).map(fixed).collect::<Vec<_>>().join(","))
        };
        let old = union(4_000, |n| format!(r#""name":"a.F{n}""#));
        assert!(kinds(&union(4_001, |n| format!(r#""name":"b.F{n}""#)), &old).is_empty());
        assert!(kinds(&union(4_001, |n| format!(r#""name":"G{n}","aliases":["a.F{n}"]"#)), &old).is_empty());
        assert_eq!(kinds(&union(3_999, |n| format!(r#""name":"a.F{n}""#)), &old), ["MISSING_UNION_BRANCH"]);
    }

    #[test]
    fn many_unions_in_each_other_take_no_longer_than_they_are() {
        let level = |n: usize, last: &str| {
            let next =
                if n == 0 { last.to_owned() } else { format!(r#"["null","R{}","S{}"]"#, n - 1, n - 1) };
            ["R", "S"].map(|kind| {
                format!(r#"{{"type":"record","name":"{kind}{n}","fields":[{{"name":"a","type":{next}}}]}}"#)
            })
        };
        let schema = |last: &str| {
            let parts: Vec<_> = (0..60).flat_map(|n| level(n, last)).collect();
            let references: Vec<_> = parts.iter().map(String::as_str).collect();
            parse(r#"["null","R59","S59"]"#, &references, false).unwrap()
        };
        let sides = Sides { reader: "new", writer: "old" };
        assert!(!differences(&schema(r#""int""#), &schema(r#""string""#), sides).is_empty());
        assert!(differences(&schema(r#""long""#), &schema(r#""int""#), sides).is_empty());
    }
}
