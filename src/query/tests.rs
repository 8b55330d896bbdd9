//! Conditions and fields on single values.

use klamm_record::{BatchBuilder, BatchRef, Compression, DecompressionLimits, HeaderRef, RecordRef, Scratch};

use super::*;

pub(crate) fn tested<'a>(record: &'a RecordRef<'a>) -> Tested<'a> {
    let origin = Origin { stored_bytes: 100, producer_id: Some(7), ..Origin::default() };
    Tested { topic: "orders", partition: 0, record, origin }
}

pub(crate) fn input<'a>(key: Option<&'a [u8]>, value: &'a [u8]) -> Input<'a> {
    Input {
        topic: "t",
        partition: 0,
        offset: 10,
        timestamp_ms: -1,
        key,
        value: Some(value),
        with_numbers: None,
        headers: &[],
        origin: Origin::default(),
    }
}

pub(crate) fn with_record<T>(value: &[u8], work: impl FnOnce(&RecordRef<'_>) -> T) -> T {
    let mut builder = BatchBuilder::new(Compression::NONE);
    let header = HeaderRef { key: b"source", value: Some(b"web") };
    builder.append(1, Some(b"user-7"), Some(value), [header]);
    let bytes = builder.build().unwrap();
    let mut scratch = Scratch::new();
    let batch = BatchRef::first(&bytes).unwrap();
    let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
    work(&records.next().unwrap().unwrap())
}

fn outcome(query: &str, value: &str) -> Result<Outcome, QueryError> {
    verdict(query, value).map(|verdict| verdict.outcome)
}

fn verdict(query: &str, value: &str) -> Result<Verdict, QueryError> {
    with_record(value.as_bytes(), |record| Query::compile(query).unwrap().test(&tested(record), None))
}

#[test]
fn ordering_another_type_against_a_number_is_noticed_unless_it_is_tried() {
    for (query, expected) in [
        (".text > 1", Some(Misorder::String)),
        ("1 <= .list", Some(Misorder::Array)),
        ("any(.[]; objects < 1)", Some(Misorder::Object)),
        ("try error catch .text > 1", Some(Misorder::String)),
        ("(.text > 1)?", None),
        (".text == 1 or .missing > 1 or .text > \"1\"", None),
        ("(.text | tonumber) > 1", None),
    ] {
        assert_eq!(
            verdict(query, r#"{"text":"5","list":[],"object":{}}"#).unwrap().misorder,
            expected,
            "{query}"
        );
    }
}

fn test(query: &str, value: &str) -> Result<bool, QueryError> {
    outcome(query, value).map(|outcome| outcome == Outcome::Selected)
}

#[test]
fn the_first_true_result_or_error_decides() {
    for (query, expected) in [
        (r#".tags[] == "x""#, Outcome::Selected),
        ("null, false, 0", Outcome::Selected),
        ("true, .tags.name", Outcome::Selected),
        ("false, .tags.name, true", Outcome::Failed),
        (r#".tags | contains("x")"#, Outcome::Failed),
        ("1 / (.tags | length - 2) > 0", Outcome::Failed),
        (r#".tags[] == "z""#, Outcome::Rejected),
        (".tags.name?", Outcome::Rejected),
        ("(1, 2) == (2, .tags.name)", Outcome::Selected),
    ] {
        assert_eq!(outcome(query, r#"{"tags":["y","x"]}"#), Ok(expected), "{query}");
    }
}

#[test]
fn a_long_error_keeps_both_of_its_ends() {
    let value = format!(r#"{{"items":[{}1]}}"#, "\"ä\",".repeat(1_000));
    let query = Query::compile(".items.sku").unwrap();
    let message = with_record(value.as_bytes(), |record| query.failure(&tested(record))).unwrap();
    assert!(message.starts_with("cannot index [") && message.ends_with(r#"with "sku""#), "{message}");
    assert!(message.chars().count() < 200, "{message}");
}

#[test]
fn functions_give_the_results_of_jq() {
    for yes in [
        r#""timeout" | test("time(?=out)")"#,
        r#""GRÖSSE" | test("^grö\\w+$"; "i")"#,
        r#""done\n" | test("done$") and (test("done[$]") | not)"#,
        r#""ab" | test(["A", "i"]) and test("a"; null)"#,
        r#""äb" | [match("(x)?(b)").captures[].offset] == [-1, 1]"#,
        r#""ba" | [match("(?:(a)|(b))+").captures[].offset] == [1, 0]"#,
        r#""b" | [scan("(a)?(b)")] == [[null, "b"]]"#,
        r#""a1b22" | gsub("(?<n>\\d+)"; "<\(.n)>") == "a<1>b<22>" and [splits("\\d+")] == ["a", "b", ""]"#,
        r#"([{"Key": "a", "Value": 1}] | from_entries) == {"a": 1} and (".5" | tonumber | tojson) == "0.5""#,
        r#"["", "1 2"] | map(try fromjson catch "no") == ["no", "no"]"#,
        r#"["a", null, 1] | join("-") == "a--1""#,
        r#"(null | index("x")) == null and 5.5 % 2 == 1 and IN(0, 1) and IN(1, 2; 2, 3)"#,
        r#"["007", ".5", "+1.", "1e2"] | map(tonumber) == [7, 0.5, 1, 100]"#,
        r#"["", "1 2", "[1]"] | map(try tonumber catch "no") == ["no", "no", "no"]"#,
    ] {
        assert_eq!(outcome(yes, "1"), Ok(Outcome::Selected), "{yes}");
    }
}

#[test]
fn a_query_that_can_never_run_is_rejected() {
    for (query, word) in [
        (r#".a | test("[e")"#, "invalid regular expression \"[e\""),
        (r#".a and any(.b[]; try capture("a", "(" + "b"))"#, "\"(b\""),
        (r#"gsub("("; "x"; .flags)"#, "invalid regular expression"),
        (r#"split(.pattern; "q")"#, "'q' is not a flag"),
        (r#"test(["a", "q"])"#, "'q' is not a flag"),
        (r#"match("a|ab"; "l")"#, "not supported"),
        (r#". as {(scan("(")): $x} | $x"#, "invalid regular expression"),
        (r#"test("[z-a]")"#, "class range"),
        ("test(1)", "not a string"),
        ("startswith(5)", "needs a string"),
        (".level == error", "quotes"),
        ("halt", "halt"),
    ] {
        let message = Query::compile(query).unwrap_err();
        assert!(message.contains(word), "{query}: {message}");
    }
    for fine in [r#"split("[")"#, r#"test("[\(.a)]")"#, r#"def test(f): f; test("[")"#, r#"test("a #("; .x)"#]
    {
        assert!(Query::compile(fine).is_ok(), "{fine}");
    }
}

#[test]
fn a_test_that_cannot_mean_what_it_says_is_refused() {
    let as_condition = |query| Query::compile(query).and_then(Query::checked_as_condition);
    for mistake in [".a = 1", "(.a = 1)?", ".b | .a = 1", ".a == 1, 2, 3"] {
        assert!(Query::compile(mistake).is_ok() && as_condition(mistake).is_err(), "{mistake}");
    }
    for (mistake, word) in [
        (".b and (.a = 1)", "assigns"),
        (".b | any(.a = 1)", "assigns"),
        ("(.a = 1) | not", "assigns"),
        ("{b: (if .a = 1 then 1 end)}", "assigns"),
        (".a == 1 or 2", "by itself"),
        (".b and .a == 1 or 2 or 3", "by itself"),
        (r#".a == ("x" or "y")"#, "by itself"),
        ("select(.a == 1, 2)", "by itself"),
        (".a // 0 > 100", "parentheses"),
        (r#".a // "x" == "y" and .b"#, "parentheses"),
        ("$key == 5", "write \"5\""),
        ("5 != $headers.n", "write \"5\""),
        (r#"$partition == "0""#, "omit the quotes"),
    ] {
        let message = Query::compile(mistake).unwrap_err();
        assert!(message.contains(word), "{mistake}: {message}");
    }
    for meant in [
        ".a == 1",
        ".a = 1 | .a == .b",
        "(.a = 1) == .b",
        ".a == (1, 2) or true",
        ".a and 1",
        "(.a // 0) > 100",
        ".a // .b > 100",
        "any(keys[] as $key | $key == 0; .)",
    ] {
        assert!(as_condition(meant).is_ok(), "{meant}");
    }
}

#[test]
fn numbers_are_compared_by_every_digit_wherever_the_comparison_is() {
    let value = r#"{"sum":1234567890123.4567,"parts":[0.1]}"#;
    for yes in [
        ".sum < 1234567890123.4568 and .sum == 1234567890123.45670",
        "[.[]] | any(. == 1234567890123.4568) | not",
        "def small: . < 1234567890123.4568; .sum | small",
        ".parts[0] * 2 == 0.2",
    ] {
        assert_eq!(test(yes, value), Ok(true), "{yes}");
    }
}

#[test]
fn conditions_see_the_value_and_the_record() {
    let value = r#"{"amount":120,"country":"DE","lines":[{"sku":"a"}]}"#;
    for yes in [
        r#".amount > 100 and .country == "DE""#,
        r#".lines | any(.sku == "a")"#,
        r#"$key == "user-7" and $topic == "orders" and $headers.source == "web""#,
        "$size == 109 and $producer == 7 and $type == null and .amount",
        ".country | test(\"^D\")",
    ] {
        assert_eq!(test(yes, value), Ok(true), "{yes}");
    }
    for no in [".amount > 200", ".missing", ".amount.cents", "empty"] {
        assert_eq!(test(no, value), Ok(false), "{no}");
    }
    assert_eq!(test("true", "no JSON"), Err(QueryError::NotJson));
    assert_eq!(test("$size > 100", "no JSON"), Ok(true));
    assert_eq!(test("$size > 100 or .amount", "no JSON"), Err(QueryError::NotJson));
}

fn nested(depth: usize) -> String {
    format!("{}1{}", "{\"a\":".repeat(depth), "}".repeat(depth))
}

#[test]
fn values_are_read_up_to_the_limit_of_depth_and_rejected_beyond() {
    let deepest = nested(DEPTH_MAX);
    let found = Query::compile(".a").unwrap().find(Some(deepest.as_bytes()), 0);
    assert_eq!(found, Ok(Ok(Some(nested(DEPTH_MAX - 1).into_bytes()))));
    assert_eq!(test(". == . and ([..] | length) > 1", &deepest), Ok(true));
    assert_eq!(test(".a", &nested(DEPTH_MAX + 1)), Err(QueryError::TooDeep));
    assert_eq!(test(".", &"[".repeat(100_000)), Err(QueryError::TooDeep));
    assert_eq!(test(".", &format!("text {}", "[".repeat(100_000))), Err(QueryError::NotJson));
}

#[test]
fn json_within_a_string_has_the_same_limit() {
    let inner = |depth| format!("\"{}{}\"", "[".repeat(depth), "]".repeat(depth));
    assert_eq!(test("fromjson | length == 1", &inner(DEPTH_MAX)), Ok(true));
    for query in ["fromjson", "try fromjson catch true"] {
        assert_eq!(test(query, &inner(100_000)), Err(QueryError::TooDeep), "{query}");
    }
}

#[test]
fn queries_without_end_are_stopped_and_long_ones_are_not() {
    for endless in ["def f: [f]; f", "def f: 1 + f; f", "def f: f; f", "def f: [.] | f; f"] {
        assert_eq!(test(endless, "1"), Err(QueryError::Endless), "{endless}");
    }
    assert_eq!(test("last(range(.)) > 0", "1e12"), Err(QueryError::Endless));
    assert_eq!(test("last(range(.)) == 99999", "100000"), Ok(true));
    assert_eq!(test("def f: if . == 0 then 0 else 1 + (. - 1 | f) end; f == .", "1000"), Ok(true));
    assert_eq!(test(&format!("{}.{}", "(".repeat(1_000), ")".repeat(1_000)), "1"), Ok(true));
    assert!(Query::compile(&"(".repeat(100_000)).unwrap_err().contains("nested"));
}

#[test]
fn fields_are_found_as_text() {
    let find =
        |query: &str| Query::compile(query).unwrap().find(Some(br#"{"a":"x","b":{"c":[1,2]}}"#), 0).unwrap();
    assert_eq!(find(".a").unwrap().as_deref(), Some(&b"x"[..]));
    assert_eq!(find(".b.c").unwrap().as_deref(), Some(&b"[1,2]"[..]));
    assert_eq!(find(".d"), Ok(None));
    assert_eq!(find("first(.b.d | ascii_downcase) | tojson"), Ok(None));
    assert!(find(".b | ascii_downcase").is_err());
    assert!(find(".a.d").unwrap_err().contains("cannot index"));
}

#[test]
fn an_invalid_query_is_explained() {
    for (query, word) in [(".a ==", "expected"), ("nosuch", "nosuch"), ("$x", "x"), (".a | (", "expected")] {
        let message = Query::compile(query).unwrap_err();
        assert!(message.contains(word), "{query}: {message}");
    }
}
