//! If two JSON Schemas are compatible under the strict policy, what is valid under the writer's is valid under the
//! reader's. The generated schemas avoid the changes in [`EXCEPTIONS`].

use klamm_schemas::difference::Sides;
use klamm_schemas::exact::{Json, Tape};
use klamm_schemas::json::changes::Policy;
use klamm_schemas::json::compatibility::differences_under;
use klamm_schemas::json::{Document, Validator};
use serde_json::{Value, json};

use crate::support::random::Random;

/// A change, the writer's and the reader's schema, and a document that only the writer's accepts.
const EXCEPTIONS: &str = include_str!("../../../../testdata/schemas/json-exceptions.tsv");
const NAMES: [&str; 3] = ["a", "b", "c"];

fn document(text: &str) -> Document {
    Document::parse(text, &[], true).unwrap()
}

fn is_compatible(policy: Policy, writer: &Document, reader: &Document) -> bool {
    differences_under(policy, reader, writer, Sides { reader: "new", writer: "old" }).is_empty()
}

/// Builds a schema from a list of random decisions, so that a changed decision gives a similar schema.
struct Generator {
    seed: u64,
    changed: Option<u64>,
    is_modern: bool,
    /// The places of all decisions so far.
    locations: Vec<u64>,
}

fn within(location: u64, step: u64) -> u64 {
    Random::from_seed(location.wrapping_mul(64).wrapping_add(step)).next()
}

impl Generator {
    fn decide(&mut self, location: u64, count: usize) -> usize {
        self.locations.push(location);
        let mut random = Random::from_seed(self.seed ^ location);
        let first = random.below(count);
        if self.changed == Some(location) { (first + 1 + random.below(count - 1)) % count } else { first }
    }

    /// Sets `key` to one of `values`, or leaves it out.
    fn maybe(&mut self, schema: &mut Value, location: u64, key: &str, values: &[Value]) {
        let location = key.bytes().fold(location, |location, byte| within(location, byte.into()));
        if let Some(value) = values.get(self.decide(location, 2 * values.len() + 1)) {
            schema[key] = value.clone();
        }
    }

    fn root(&mut self) -> Document {
        let mut root = self.schema(1, 2, false);
        root["definitions"] = json!({"x": self.schema(2, 2, false), "y": self.schema(3, 2, false)});
        if self.is_modern {
            root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
        }
        document(&root.to_string())
    }

    /// References occur only within an object or array, so that each cycle consumes part of the document.
    fn schema(&mut self, location: u64, depth: usize, may_refer: bool) -> Value {
        let parts = |this: &mut Self| {
            let count = 1 + this.decide(within(location, 1), 3);
            (2..)
                .take(count)
                .map(|step| this.schema(within(location, step), depth - 1, may_refer))
                .collect::<Value>()
        };
        match self.decide(location, if depth == 0 { 7 } else { 16 }) {
            0 => json!({}),
            5 | 6 if may_refer => {
                json!({"$ref": (["#", "#/definitions/x", "#/definitions/y"][self.decide(within(location, 9), 3)])})
            }
            1..=6 => self.leaf(location),
            7..=10 => self.object(location, depth),
            11 => self.array(location, depth),
            12 => json!({"not": self.schema(within(location, 2), depth - 1, may_refer)}),
            13 => json!({"allOf": parts(self)}),
            _ => json!({"anyOf": parts(self)}),
        }
    }

    fn leaf(&mut self, location: u64) -> Value {
        let types =
            [json!("string"), json!("integer"), json!("number"), json!(["string", "null"]), json!("null")];
        let kind = self.decide(within(location, 10), types.len());
        let mut schema = json!({"type": types[kind]});
        let keywords: &[&str] = match kind {
            1 | 2 => &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"],
            0 | 3 => &["maxLength", "minLength"],
            _ => &[],
        };
        for key in keywords {
            self.maybe(&mut schema, location, key, &[json!(1), json!(2)]);
        }
        self.maybe(&mut schema, location, "enum", &[json!(["a", 1]), json!(["a", 1, null, 2])]);
        schema
    }

    fn object(&mut self, location: u64, depth: usize) -> Value {
        let mut schema = json!({"type": "object", "properties": {}});
        let mut required = Vec::new();
        for (step, name) in (11..).zip(NAMES) {
            let presence = self.decide(within(location, step), 4);
            if presence > 1 {
                schema["properties"][name] = self.schema(within(location, step + 5), depth - 1, true);
                required.extend((presence == 3).then_some(name));
            }
        }
        // A property that is required and may have any value is one of the exceptions.
        required.retain(|name| {
            schema["properties"][name] != json!({}) && schema["properties"][name].get("$ref").is_none()
        });
        schema["required"] = json!(required);
        let is_unevaluated = self.is_modern && self.decide(within(location, 20), 2) == 0;
        let key = if is_unevaluated { "unevaluatedProperties" } else { "additionalProperties" };
        let others = [json!(false), self.schema(within(location, 21), 0, true)];
        self.maybe(&mut schema, location, key, &others);
        self.maybe(&mut schema, location, "maxProperties", &[json!(1), json!(2)]);
        let key = if self.is_modern { "dependentRequired" } else { "dependencies" };
        self.maybe(&mut schema, location, key, &[json!({"a": ["b"]})]);
        if self.decide(within(location, 22), 6) == 0 {
            schema["if"] = json!({"required": ["b"]});
            schema["then"] = json!({"required": ["c"]});
        }
        schema
    }

    fn array(&mut self, location: u64, depth: usize) -> Value {
        let mut schema = json!({"type": "array"});
        let items = [23, 24, 25].map(|step| self.schema(within(location, step), depth - 1, true));
        match self.decide(within(location, 26), 3) {
            0 => self.maybe(&mut schema, location, "items", &items[..1]),
            count => {
                let (first, rest) =
                    if self.is_modern { ("prefixItems", "items") } else { ("items", "additionalItems") };
                schema[first] = json!(items[..count]);
                self.maybe(&mut schema, location, rest, &[json!(false), items[2].clone()]);
            }
        }
        self.maybe(&mut schema, location, "minItems", &[json!(1), json!(2)]);
        self.maybe(&mut schema, location, "uniqueItems", &[json!(true)]);
        schema
    }
}

fn value(random: &mut Random, depth: usize) -> Value {
    let leaves = [
        json!(null),
        json!(""),
        json!("a"),
        json!("abc"),
        json!(0),
        json!(1),
        json!(1.5),
        json!(2),
        json!(3),
    ];
    match random.below(if depth == 0 { 1 } else { 4 }) {
        0 | 1 => leaves[random.below(leaves.len())].clone(),
        2 => (0..random.below(4)).map(|_| value(random, depth - 1)).collect(),
        _ => {
            let member = |name: &&'static str| {
                if random.one_in(2) { Some((*name, value(random, depth - 1))) } else { None }
            };
            NAMES.iter().filter_map(member).collect()
        }
    }
}

#[test]
fn a_compatible_schema_accepts_the_documents_of_the_earlier_one() {
    let mut random = Random::new();
    let values: Vec<_> =
        (0..600).map(|at| Tape::from(&Json::from(&value(&mut random, 1 + at % 3)))).collect();
    let mut pairs = 0;
    let mut documents = 0;
    for _ in 0..1_500 {
        let mut generator = Generator {
            seed: random.next(),
            changed: None,
            is_modern: random.one_in(2),
            locations: Vec::new(),
        };
        let one = generator.root();
        generator.changed = Some(generator.locations[random.below(generator.locations.len())]);
        let other = generator.root();
        assert!(is_compatible(Policy::Strict, &one, &one), "{}", one.root);
        for (writer, reader) in [(&one, &other), (&other, &one)] {
            if one.root == other.root || !is_compatible(Policy::Strict, writer, reader) {
                continue;
            }
            let [writes, reads] = [writer, reader].map(|document| Validator::of(document).unwrap());
            for value in values.iter().map(Tape::root).filter(|value| writes.is_valid(*value)) {
                assert!(reads.is_valid(value), "{value}\nfits {}\nbut not {}", writer.root, reader.root);
                documents += 1;
            }
            pairs += 1;
        }
    }
    assert!(pairs > 300 && documents > 10_000, "{pairs} pairs, {documents} documents");
}

#[test]
fn the_listed_exceptions_are_compatible_though_they_reject_a_document() {
    for line in EXCEPTIONS.lines().filter(|line| !line.starts_with('#')) {
        let [change, writer, reader, value] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let schemas = [writer, reader].map(document);
        let value = Tape::parse(value.as_bytes(), 5).unwrap();
        assert!(is_compatible(Policy::Strict, &schemas[0], &schemas[1]), "{change}");
        assert_eq!(
            schemas.map(|schema| Validator::of(&schema).unwrap().is_valid(value.root())),
            [true, false],
            "{change}"
        );
    }
}

#[test]
fn the_lenient_policy_allows_optional_properties_in_any_content_model() {
    let object = |more: &str, rest: &str| {
        document(&format!(r#"{{"properties":{{"a":{{"type":"null"}}{more}}}{rest}}}"#))
    };
    let added = r#","b":{"type":"string"}"#;
    let closed = r#","additionalProperties":false"#;
    for (writer, reader, is_allowed) in [
        (object("", ""), object(added, ""), true),
        (object(added, closed), object("", closed), true),
        (object("", ""), object("", closed), true),
        (object("", ""), object(r#","b":{"type":"string","default":""}"#, r#","required":["b"]"#), true),
        (object("", ""), object(added, r#","required":["b"]"#), false),
        (object(added, ""), object(r#","b":{"type":"null"}"#, ""), false),
    ] {
        let verdicts =
            [Policy::Strict, Policy::Lenient].map(|policy| is_compatible(policy, &writer, &reader));
        assert_eq!(verdicts, [false, is_allowed], "{} to {}", writer.root, reader.root);
    }
}
