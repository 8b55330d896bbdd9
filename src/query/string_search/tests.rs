//! A value that is ruled out must be one that the query does not select, however its strings are spelled.

use std::fmt::Write as _;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;
use crate::Outcome;
use crate::tests::{input, tested, with_record};

const TEXTS: &[&str] = &["ab", "a", "b/", "ä", "🙂", "a\"", "\\u", "\n", "\u{fffd}", ""];
/// `S` and `T` stand for strings.
const TESTS: &[&str] = &[
    ".a == S",
    "S == .b[0].c",
    ".a != S",
    ".a >= S",
    ".b[].c == S",
    ".a | contains(S)",
    r#".b[1] // "" | startswith(S)"#,
    ".x // T | endswith(S)",
    "(.b[] | endswith(S))?",
    "try (.b | endswith(S)) catch true",
    ".a | IN(S, T)",
    ".x | IN(S, null)",
    "IN(.b[]; S, T)",
    "any(.b[]; . == S)",
    "any(T; . == S)",
    "all(.x[]?; . == S)",
    ".b | any(.c? == S)",
    ".b | index(S)",
    ".a | contains(S) | not",
    ".a + .b[1] == S",
    ".a | tojson | contains(S)",
    "$topic | startswith(\"o\")",
];
const CONDITIONS: &[&str] = &["L", "L", "(L) and (R)", "(L) or (R)", "((L) or (R)) and (L)", "(L), (R)"];
const PROGRAMS: &[&str] = &[
    "select(C)",
    ". | select(C) | .a",
    "(select(C) | 1)?",
    "select(C), 1",
    "select(C) // 1",
    "[select(C)]",
    "C",
];

/// A string in which each character is written in one of the ways that JSON has for it.
fn spelled() -> impl Strategy<Value = String> {
    let texts = prop::collection::vec(select(TEXTS), 1..3);
    (texts, prop::collection::vec(0..5, 4)).prop_map(|(texts, ways)| {
        let mut json = "\"".to_owned();
        for (character, way) in texts.concat().chars().zip(ways) {
            let units = character.encode_utf16(&mut [0; 2]).to_vec();
            match (character, way) {
                (_, 0) => units.iter().for_each(|unit| write!(json, "\\u{unit:04x}").unwrap()),
                (_, 1) => units.iter().for_each(|unit| write!(json, "\\u{unit:04X}").unwrap()),
                ('\u{fffd}', 2) => json.push_str("\\udc00"),
                ('/', 2) | ('"' | '\\', _) => json.extend(['\\', character]),
                ('\n', _) => json.push_str("\\n"),
                _ => json.push(character),
            }
        }
        json + "\""
    })
}

fn value() -> impl Strategy<Value = String> {
    (spelled(), spelled(), spelled())
        .prop_map(|(one, two, three)| format!(r#"{{"a":{one}, "b":[{{"c":{two}}},{three}]}}"#))
}

fn condition() -> impl Strategy<Value = String> {
    let test = || {
        let literal = || {
            select(TEXTS).prop_map(|text| {
                let mut json = Vec::new();
                klamm_json::write_string(text, &mut json);
                String::from_utf8(json).unwrap()
            })
        };
        (select(TESTS), literal(), literal())
            .prop_map(|(form, one, other)| form.replace('S', &one).replace('T', &other))
    };
    (select(CONDITIONS), test(), test())
        .prop_map(|(form, left, right)| form.replace('L', &left).replace('R', &right))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(120) })]

    #[test]
    fn what_is_ruled_out_is_not_selected(
        text in condition(),
        form in select(PROGRAMS),
        values in prop::collection::vec(value(), 40),
    ) {
        let conditions = [Query::compile(&text).unwrap()];
        let program = Query::compile(&form.replace('C', &text)).unwrap();
        let searches = [StringSearch::of_conditions(&conditions), StringSearch::of_any_string(&conditions)];
        let program_search = StringSearch::of_program(&program);
        for value in values {
            let json = value.as_bytes();
            if searches.iter().any(|search| search.rules_out(json, None)) {
                let verdict = with_record(json, |record| conditions[0].test(&tested(record), None));
                prop_assert_ne!(verdict.unwrap().outcome, Outcome::Selected, "{} on {}", text, value);
            }
            if program_search.rules_out(json, None) {
                let mut results = 0;
                let _ = program.each(&input(None, json), |_| results += 1);
                prop_assert_eq!(results, 0, "{:?} on {}", program, value);
            }
        }
    }
}

fn rules_out(condition: &str, value: &str) -> bool {
    StringSearch::of_conditions(&[Query::compile(condition).unwrap()]).rules_out(value.as_bytes(), None)
}

#[test]
fn ordinary_conditions_and_programs_are_searched_for() {
    let value = r#"{"user": "bob", "level": "info", "city": "K\u00f6ln", "note": "\"\/\\u0061"}"#;
    for condition in [
        r#".user == "anna""#,
        r#".ms > 1 and .level == "info" and (.user | startswith("an"))"#,
        r#".user == "anna" or (.level | IN("warn", "fatal"))"#,
        r#"(.text // "" | contains("anna"))?"#,
        r#"any(.items[]; .sku == "anna")"#,
    ] {
        assert!(rules_out(condition, value), "{condition}");
        let program = Query::compile(&format!("select({condition}) | .id")).unwrap();
        assert!(StringSearch::of_program(&program).rules_out(value.as_bytes(), None), "{condition}");
    }
}

#[test]
fn a_value_that_is_evidently_no_object_or_has_the_string_is_left_to_the_query() {
    for value in
        ["text", "", "[1]", r#"{"user": "bo"#, "{'user': 1}", r#"{"user": anna}"#, r#"{"user": b"\x61nna"}"#]
    {
        assert!(!rules_out(r#".user == "anna""#, value), "{value}");
    }
}

#[test]
fn lines_of_other_formats_are_not_searched() {
    let text = r#".user == "anna""#;
    let value = br#"{"user": "bob"}"#;
    for (format, expected) in [(LineFormat::Json, true), (LineFormat::Logfmt, false)] {
        let own = StringSearch::of_conditions(&[Query::compile_for(text, Some(&format)).unwrap()]);
        assert_eq!(own.rules_out(value, None), expected);
        let of_topic = StringSearch::of_conditions(&[Query::compile(text).unwrap()]);
        assert_eq!(of_topic.rules_out(value, Some(&format)), expected);
    }
}
