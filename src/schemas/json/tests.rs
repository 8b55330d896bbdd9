//! Which schemas are accepted, their stored text, and the validation of records.

use super::{Document, Validator};
use crate::exact::Tape;

const DRAFT_4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#""#;

fn check(schema: &str, references: &[(&str, &str)], record: &str) -> Result<(), String> {
    let validator = Validator::of(&Document::parse(schema, references, true).unwrap()).unwrap();
    validator.check(Tape::parse(record.as_bytes(), 10).unwrap().root()).map_err(|error| error.to_string())
}

#[test]
fn the_stored_text_has_every_digit() {
    for (number, stored) in [
        ("99999999999999999999.99", "99999999999999999999.99"),
        ("-1.50", "-1.50"),
        ("1e20", "1E+20"),
        ("12.5e-1", "1.25"),
        ("0.000001", "0.000001"),
        ("0.00000012", "1.2E-7"),
        ("-0.0", "0.0"),
        ("1e400", "1E+400"),
    ] {
        let schema = |number| format!(r#"{{"maximum":{number}}}"#);
        assert_eq!(Document::parse(&schema(number), &[], true).unwrap().canonical(), schema(stored));
    }
}

#[test]
fn numbers_are_validated_with_all_their_digits() {
    for (schema, valid, invalid) in [
        (r#"{"maximum":99999999999999999999.99}"#, "99999999999999999999.990", "99999999999999999999.991"),
        (r#"{"exclusiveMinimum":0}"#, "1e-400", "-0.0"),
        (r#"{"multipleOf":0.01}"#, "123456789012345678.90", "123456789012345678.901"),
        (r#"{"type":"integer"}"#, "1e400", "1.0000000000000000001"),
        (r#"{"type":["integer","null"]}"#, "2.0", "1.0000000000000000001"),
        (r#"{"enum":["a",[0.1]]}"#, "[1e-1]", "[0.10000000000000000001]"),
        (r#"{"const":{"a":1,"b":2}}"#, r#"{"b":2.0,"a":1}"#, r#"{"a":1}"#),
        (r#"{"uniqueItems":true}"#, "[0.1,0.10000000000000000001]", "[1,1.0]"),
        (&format!(r#"{{{DRAFT_4},"maximum":5,"exclusiveMaximum":true}}"#), "4.99999999999999999999", "5"),
        (r#"{"properties":{"maximum":{"minimum":1}}}"#, r#"{"maximum":1}"#, r#"{"maximum":0}"#),
        (
            r##"{"items":{"$ref":"#/definitions/a","maximum":1},"definitions":{"a":{"maximum":2}}}"##,
            "[2]",
            "[3]",
        ),
    ] {
        assert_eq!(check(schema, &[], valid), Ok(()), "{schema}");
        assert!(check(schema, &[], invalid).is_err(), "{schema}");
    }
    let message = check(r#"{"properties":{"a":{"items":{"maximum":1.50}}}}"#, &[], r#"{"a":[1,1.51]}"#);
    assert_eq!(message.unwrap_err(), ".a[1]: 1.51 is greater than the maximum of 1.50");
}

#[test]
fn schemas_that_other_registries_accept_validate_records() {
    let other = [("other.json", r#"{"type":"string"}"#)];
    for (schema, valid, invalid) in [
        (r#"{"pattern":"^[\\w-.]+$"}"#, r#""a-b.c""#, r#""a b""#),
        (&format!(r#"{{{DRAFT_4},"type":"object","required":[]}}"#), "{}", "1"),
        (r#"{"required":["a","a"],"examples":{}}"#, r#"{"a":1}"#, "{}"),
        (r#"{"$schema":"https://example.org/own","enum":["a","a"]}"#, r#""a""#, r#""b""#),
        (r##"{"items":{"$ref":"#/$defs/a%20b"},"definitions":{"a b":{"type":"null"}}}"##, "[null]", "[1]"),
        (r#"{"items":{"$ref":"./other.json"}}"#, r#"["a"]"#, "[1]"),
        (r#"{"$id":"https://example.org/a/own.json","items":{"$ref":"other.json"}}"#, r#"["a"]"#, "[1]"),
    ] {
        assert_eq!(check(schema, &other, valid), Ok(()), "{schema}");
        assert!(check(schema, &other, invalid).is_err(), "{schema}");
    }
}

#[test]
fn a_malformed_keyword_is_rejected_with_its_location() {
    for (schema, words) in [
        (r#"{"type":"text"}"#, "/type"),
        (r#"{"properties":{"a":{"required":true}}}"#, "/properties/a/required"),
        (r#"{"properties":{"a":[]}}"#, "/properties/a"),
        (r#"{"if":{"properties":{"a":{"minLength":"1"}}}}"#, "/if/properties/a/minLength"),
        (r#"{"multipleOf":0}"#, "other than 0"),
        (r#"{"pattern":"("}"#, "regular expression"),
        (r##"{"$ref":"#/definitions/a"}"##, "there is no schema"),
    ] {
        let message = Document::parse(schema, &[], true).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
        assert!(Document::parse(schema, &[], false).is_ok());
    }
}

#[test]
fn a_pattern_may_quote_text_as_in_java() {
    for schema in [r#"{"pattern":"^\\Qa.b(\\E+$"}"#, r#"{"pattern":"\\Qa.b(("}"#] {
        assert_eq!(check(schema, &[], r#""a.b((""#), Ok(()));
        assert!(check(schema, &[], r#""axb((""#).is_err());
    }
}

#[test]
fn an_enum_stands_for_a_const_except_in_one_of() {
    let parse = |text: &str| crate::Parsed::read(crate::Kind::Json, text, &[], true).unwrap();
    let sides = crate::difference::Sides { reader: "new", writer: "old" };
    for (reader, is_compatible) in [
        (r#"{"enum":["x","y"]}"#, true),
        (r#"{"anyOf":[{"enum":["x","y"]},{"type":"string"}]}"#, true),
        (r#"{"oneOf":[{"const":"x"},{"const":"y"}]}"#, true),
        (r#"{"oneOf":[{"enum":["x","y"]},{"type":"string"}]}"#, false),
    ] {
        let found = parse(reader).differences(&parse(r#"{"const":"x"}"#), sides);
        assert_eq!(found.is_empty(), is_compatible, "{reader}");
    }
}

#[test]
fn bundles_and_references_validate_as_the_specification_says() {
    let embedded = r##"{"items":{"$ref":"#/$defs/a"},"$defs":{"a":
        {"$schema":"https://json-schema.org/draft/2020-12/schema","$id":"urn:a","type":"string"}}}"##;
    let unused = r#"{"items":{"type":"string"},"definitions":{"unused":{"$ref":"gone.json"}}}"#;
    let meta = r#"{"$ref":"http://json-schema.org/draft-07/schema#"}"#;
    let date = [("date.json", r#"{"format":"date"}"#)];
    for (schema, references, valid, invalid) in [
        (embedded, &[][..], r#"["a"]"#, "[1]"),
        (unused, &[], r#"["a"]"#, "[1]"),
        (meta, &[], r#"{"minLength":1}"#, r#"{"minLength":"a"}"#),
        (r#"{"$ref":"date.json"}"#, &date, r#""2026-01-02""#, r#""soon""#),
    ] {
        assert_eq!(check(schema, references, valid), Ok(()), "{schema}");
        assert!(check(schema, references, invalid).is_err(), "{schema}");
    }
}
