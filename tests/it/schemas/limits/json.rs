//! JSON Schema.

use klamm_schemas::exact::Tape;
use klamm_schemas::{Kind, Parsed, VALUE_DEPTH_MAX};

use super::{assert_rejected, differences, joined, nested, on_deep_stack, read};

/// A schema that is the first of `count` definitions. In `link`, NEXT stands for a reference to the next one; `last` is behind them.
pub(super) fn chain(count: usize, link: &str, last: &str) -> String {
    let next = |n: usize| format!(r##"{{"$ref":"#/definitions/d{}"}}"##, n + 1);
    let links = joined(count, ",", |n| format!(r#""d{n}":{}"#, link.replace("NEXT", &next(n))));
    format!(r##"{{"allOf":[{{"$ref":"#/definitions/d0"}}],"definitions":{{{links},"d{count}":{last}}}}}"##)
}

/// As `produce` checks a record, by a schema that another registry may have taken.
fn check(schema: &str, record: &str) -> Result<(), String> {
    let schema = Parsed::read(Kind::Json, schema, &[], false).unwrap();
    let validator = on_deep_stack(|| schema.validator()).map_err(|error| error.to_string())?.unwrap();
    let tape = Tape::parse(record.as_bytes(), VALUE_DEPTH_MAX).unwrap();
    let value = tape.root();
    let check = || validator.check(value).map_err(|error| error.to_string());
    if validator.needs_deep_stack(value) { on_deep_stack(check) } else { check() }
}

#[test]
fn chains_of_references_work_up_to_the_limit() {
    let schema = read(Kind::Json, &chain(900, "NEXT", r#"{"type":"integer"}"#)).unwrap();
    assert_eq!(differences(&schema, &schema), [""; 0]);
    assert_rejected(check(&schema.canonical(), "true"), "integer");
    for link in ["NEXT", r#"{"if":NEXT,"then":false}"#] {
        assert_rejected(check(&chain(30_000, link, "{}"), "1"), "limit of 2000");
    }
    assert_rejected(read(Kind::Json, &chain(30_000, "NEXT", "{}")), "limit of 5000 levels");
    assert_rejected(read(Kind::Json, &nested(100_000, r#"{"not":"#, "{}", "}")), "limit");
}

#[test]
fn the_deepest_schemas_are_compared_and_validate_records() {
    let link = r#"{"type":["object","null"],"enum":[{},null],"properties":{"next":NEXT}}"#;
    let [whole, any] =
        ["integer", "number"].map(|kind| chain(2_490, link, &format!(r#"{{"type":"{kind}"}}"#)));
    let [old, new] = [&whole, &any].map(|text| read(Kind::Json, text).unwrap());
    assert_eq!(differences(&new, &old), [""; 0]);
    assert!(differences(&old, &new)[0].contains("COMBINED_TYPE_SUBSCHEMAS_CHANGED"));
    assert_eq!(check(&whole, "{}"), Ok(()));
    let text = nested(499, r#"{"properties":{"a":"#, r#"{"type":"null"}"#, "}}");
    let schema = read(Kind::Json, &text).unwrap();
    assert_eq!((differences(&schema, &schema), check(&text, r#"{"a":1}"#)), (vec![], Ok(())));
}

#[test]
fn a_cycle_of_references_takes_anything_unless_it_branches_too_often() {
    let cycle = chain(500, "NEXT", r##"{"$ref":"#/definitions/d0"}"##);
    let schema = read(Kind::Json, &cycle).unwrap();
    assert_eq!((differences(&schema, &schema), check(&cycle, "1")), (vec![], Ok(())));
    assert_rejected(check(&chain(60, r#"{"allOf":[NEXT,NEXT]}"#, r##"{"$ref":"#"}"##), "1"), "limit of 16");
}

#[test]
fn a_deep_record_of_a_recursive_schema_is_checked_up_to_the_limit() {
    let recursive =
        |length| chain(length, r#"{"anyOf":[NEXT]}"#, r##"{"type":"array","items":{"$ref":"#"}}"##);
    for (length, depth) in [(1, 30), (1, 127), (70, 127)] {
        assert_eq!(check(&recursive(length), &nested(depth, "[", "", "]")), Ok(()));
        assert!(check(&recursive(length), &nested(depth, "[", "1", "]")).is_err());
    }
    assert_rejected(check(&recursive(400), &nested(127, "[", "", "]")), "limit of 20000");
}

#[test]
fn alternatives_that_double_at_each_level_are_not_all_tried() {
    for keyword in ["allOf", "anyOf", "oneOf"] {
        let schema = chain(60, &format!(r#"{{"{keyword}":[NEXT,NEXT]}}"#), r#"{"type":"object"}"#);
        assert_eq!(check(&schema, "{}").is_ok(), keyword != "oneOf");
        assert!(check(&schema, "1").is_err() && check(&schema, "[]").is_err());
    }
    let branch = r##"{"type":"array","items":{"$ref":"#"}}"##;
    assert!(check(&format!(r#"{{"anyOf":[{branch},{branch}]}}"#), &nested(100, "[", "1", "]")).is_err());
}

#[test]
fn unevaluated_properties_and_patterns_have_limits() {
    let unevaluated = |depth| {
        let inner =
            nested(depth, r#""unevaluatedProperties":false,"anyOf":[{"#, r#""properties":{"a":{}}"#, "}]");
        format!(r#"{{"$schema":"https://json-schema.org/draft/2020-12/schema",{inner}}}"#)
    };
    assert_eq!(check(&unevaluated(12), r#"{"a":1}"#), Ok(()));
    assert_rejected(check(&unevaluated(40), r#"{"a":1}"#), "limit of 12 levels");
    let patterns = |pattern: &str| {
        format!(r#"{{"allOf":[{}]}}"#, joined(1_024, ",", |n| format!(r#"{{"pattern":"{pattern}|{n}"}}"#)))
    };
    assert_eq!(check(&patterns("^[a-z]{1,9}$"), r#""a""#), Ok(()));
    assert_rejected(check(&patterns(r"\\p{L}{100}"), r#""a""#), "limit of 512 KiB");
}

#[test]
fn wide_schemas_are_read_and_compared() {
    let values = format!(r#"{{"enum":[{}]}}"#, joined(100_000, ",", |n| format!(r#""v{n}""#)));
    let anchors = format!(
        r#"{{"properties":{{{}}},"definitions":{{{}}}}}"#,
        joined(20_000, ",", |n| format!(r##""p{n}":{{"$ref":"#a{n}"}}"##)),
        joined(20_000, ",", |n| format!(r##""d{n}":{{"$id":"#a{n}"}}"##))
    );
    for text in [values, anchors] {
        let schema = read(Kind::Json, &text).unwrap();
        assert_eq!(differences(&schema, &schema), [""; 0]);
    }
    let alternatives = |count, title: &str| {
        let parts = joined(count, ",", |n| format!(r#"{{"title":"{title}","const":{n}}}"#));
        read(Kind::Json, &format!(r#"{{"anyOf":[{parts}]}}"#)).unwrap()
    };
    let old = alternatives(20_000, "a");
    let new = alternatives(20_001, "b");
    assert_eq!(differences(&new, &old), [""; 0]);
    assert!(differences(&old, &new)[0].contains("SUM_TYPE_NARROWED"));
}

#[test]
fn a_long_name_is_not_repeated_without_limit() {
    let text = format!(
        r#"{{"properties":{{"{}":{{"allOf":[{}]}}}}}}"#,
        "n".repeat(1 << 20),
        joined(50_000, ",", |n| format!(r#"{{"const":{n}}}"#))
    );
    assert_rejected(read(Kind::Json, &text), "limit of 128 MiB");
}
