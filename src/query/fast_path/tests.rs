//! Generated queries and values must give the results and errors that jaq gives.

use std::sync::LazyLock;

use klamm_json::scan;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use crate::tests::{input, tested, with_record};
use crate::{DEPTH_MAX, Query, SharedScan, StringSearch, read};

const SCALARS: &[&str] = &[
    "null",
    "true",
    "false",
    "0",
    "-0",
    "1",
    "-1",
    "10",
    "1.0",
    "2.50",
    "1e1",
    "-1E-2",
    "1e999",
    "1e99999999999",
    "9007199254740993",
    "9007199254740992.5",
    "123456789012345678901234567890",
    r#""""#,
    r#""x""#,
    r#""\u0078""#,
    r#""\u00e4x\/\n\"\ud83d\ude42""#,
    r#""x\u0001\b\u007f""#,
    r#""x\ud83d""#,
    r#""\ude42x""#,
    r#""größe and more text""#,
    r#""a\"b\\""#,
    r#""\ud83d\ude42""#,
    r#""\/\b\f""#,
    r#""x\n\t\r""#,
    "\"\u{7f}\"",
    r#""user-7""#,
];
/// jaq accepts some of these.
const NOT_JSON: &[&str] = &["NaN", "+1", "007", "1.", "-", "tru", r#"b"x""#, r#""\q""#, "\"\t\"", "1 # c\n"];
const KEYS: &[&str] = &[r#""a""#, r#""a""#, r#""b""#, r#""b""#, r#""c""#, r#""c""#, r#""ä""#, r#""\u0061""#];
const PATHS: &[&str] = &[".a", ".b", ".c", ".a.b", ".b.a?", ".a.c[]?", r#"."ä""#, r#".["c"].a.b"#];
const ITERATIONS: &[&str] =
    &[".a[]", ".a[]", ".b[]?", ".a[].b", ".a[]?.a?", ".b[].a.c", ".a[].b[]?", ".b[].a[]?.c"];
const OTHER_TERMS: &[&str] = &[
    ".",
    ".a[0]",
    ".a[.b]",
    ".a[]",
    ".[]",
    ".a[.c:]",
    "$key",
    "$offset",
    "$size",
    "$producer",
    "$timestamp",
    "length",
    r#"has("b")"#,
    "{a}",
    "{x:.a}",
    "empty",
    r#""\(.a)""#,
    "007",
    "-007",
    "@json",
    r#"{a, "ä": .b}"#,
    "..",
];
const COMBINATIONS: &[&str] = &[
    "L == R",
    "L != R",
    "L < R",
    "L >= R",
    "L > R",
    "L <= R",
    "L and R",
    "L or R",
    "L | not",
    "L == R",
    "L and R",
    "L | R",
    "L // R",
    "L + R",
    "[L, R]",
    "L, R",
    "L / R",
    "try L catch R",
    "if L then R end",
    "if L then R else 0 end",
    "L as $x | [$x, R]",
    "L |= R",
    "L | contains(R)",
    r#"L | contains("ö")"#,
    r#"L | contains("") | not"#,
    r#"L | startswith("gr")"#,
    r#"L | endswith("x")"#,
    r#"L | test("^x$")"#,
    r#"L | test("GRÖ.*(?=x)"; "i")"#,
    r#"L | IN("x", 1, null, 10, 0)"#,
    "L | IN(R, 9007199254740992)",
    "IN(L; R, true)",
    "L | IN(1.0, 9007199254740992.4)",
    ". | L",
    "first(L)",
    "last(L)",
    "isempty(L)",
    "add(L)",
    "[limit(2; L, R)]",
    "any(L; R)",
    "all(L; R)",
    "L | any(R)",
    "reduce L as $x (R; [$x, .a?])",
    "foreach L as $x (R; .; .b?)",
];
const PROGRAMS: &[&str] = &[
    "L",
    ".",
    "select(L)",
    "select(L) | R",
    "select(L) | select(R) | .a",
    ". | select(. | L) | R",
    "select(L) | select(R) | length",
    "select(L, true) | keys",
    "{a, b}",
    "{}",
    "{a, x: L, a: R}",
    r#"select(L) | {c, "ä", "\"": R}"#,
    "select(L) | {b, key: $key, x: R}",
];

fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let member = (select(KEYS), select(&[":", " : "][..]), value);
    let member = member.prop_map(|(key, colon, value)| format!("{key}{colon}{value}"));
    prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(",")))
}

fn record_value() -> impl Strategy<Value = Vec<u8>> {
    let leaf = prop_oneof![30 => select(SCALARS), 1 => select(NOT_JSON)].prop_map(str::to_owned);
    let value = leaf.prop_recursive(2, 8, 3, |inner| {
        let array =
            prop::collection::vec(inner.clone(), 0..3).prop_map(|all| format!("[{}]", all.join(", ")));
        prop_oneof![inner.clone(), object(inner), array]
    });
    let damage = prop::option::weighted(0.25, (any::<Index>(), 0..3, select(&b"\"\\{}[],: 0e.\n\xff#"[..])));
    (prop_oneof![9 => object(value.clone()), 1 => value], damage).prop_map(|(text, damage)| {
        let mut bytes = text.into_bytes();
        match damage {
            Some((at, 0, byte)) => bytes.insert(at.index(bytes.len() + 1), byte),
            Some((at, 1, _)) => drop(bytes.remove(at.index(bytes.len()))),
            Some((at, _, _)) => bytes.truncate(at.index(bytes.len())),
            None => {}
        }
        bytes
    })
}

/// Its members are mostly arrays, and their elements mostly objects.
fn value_with_arrays() -> impl Strategy<Value = Vec<u8>> {
    let array = |element: BoxedStrategy<String>| {
        prop::collection::vec(element, 0..4).prop_map(|all| format!("[{}]", all.join(" ,"))).boxed()
    };
    let scalar = || select(SCALARS).prop_map(str::to_owned).boxed();
    let objects = array(
        object(prop_oneof![4 => scalar(), 1 => array(scalar()), 1 => array(object(scalar()).boxed())])
            .boxed(),
    );
    let member =
        || prop_oneof![3 => objects.clone(), 2 => array(scalar()), 1 => scalar(), 1 => object(scalar())];
    (member(), member(), scalar())
        .prop_map(|(a, b, c)| format!(r#"{{"a":{a},"b":{b},"c":{c}}}"#).into_bytes())
}

/// An iteration, and what is done with its results.
fn query_of_arrays() -> impl Strategy<Value = String> {
    let forms =
        [&COMBINATIONS[..12], &["L", "any(L; R)", ".a | any(R)", "IN(L; 1, null)", r#"L | endswith("x")"#]]
            .concat();
    let other =
        select([ITERATIONS, &[".a", ".c", ".b == .c", "1", r#""x""#, "null", "false", "$offset"]].concat());
    let first = select(ITERATIONS).prop_map(str::to_owned);
    first.prop_recursive(2, 4, 1, move |inner| {
        (select(forms.clone()), inner, other.clone(), any::<bool>()).prop_map(
            |(form, inner, other, is_left)| {
                if is_left { fill(form, &inner, other) } else { fill(form, other, &inner) }
            },
        )
    })
}

fn query() -> impl Strategy<Value = String> {
    let literals: Vec<_> = SCALARS.iter().copied().filter(|text| !text.contains("\\ud")).collect();
    let leaf = prop_oneof![4 => select(PATHS), 3 => select(literals), 1 => select(OTHER_TERMS)];
    leaf.prop_map(str::to_owned).prop_recursive(3, 6, 2, |inner| {
        (select(COMBINATIONS), inner.clone(), inner).prop_map(|(form, left, right)| fill(form, &left, &right))
    })
}

/// Replaces the `L` and `R` that stand alone.
fn fill(form: &str, left: &str, right: &str) -> String {
    static WORDS: LazyLock<regex::Regex> = LazyLock::new(|| regex::Regex::new(r"\b[LR]\b").unwrap());
    let term = |word: &regex::Captures<'_>| format!("({})", if &word[0] == "L" { left } else { right });
    WORDS.replace_all(form, term).into_owned()
}

/// Generated queries have what would be refused as a mistake, such as `.a == 1 or 2`.
fn unchecked(text: &str) -> Query {
    Query::analyzed(text, crate::compile::parse(text).unwrap()).unwrap()
}

/// A definition hides the query from all that is done for speed, except the replacement of constants.
fn general(text: &str) -> Query {
    let query = unchecked(&format!("def query: {text}; query"));
    assert!(query.fast_path.is_none() && query.program.is_none() && query.selection.is_none());
    Query { text: text.to_owned(), ..query }
}

/// Forms that [`crate::constants`] replaces, and equal ones that it leaves to jaq.
const CONSTANT_FORMS: &[(&str, &str)] = &[
    ("L | .a.b", r#"L | .["a" + ""]["b" + ""]"#),
    ("path(.a.b[L])", r#"path(.["a" + ""]["b" + ""][L])"#),
    ("{x: L, y: R, x: 1}", r#"{("x" + ""): L, ("y" + ""): R, ("x" + ""): 1}"#),
    (
        r#""<\(L)\n\(R)""#,
        r#"L as $left | R as $right | "<" + ($left | tostring) + "\n" + ($right | tostring)"#,
    ),
];

/// Native functions, and their definitions.
const NATIVE_FORMS: &[(&str, &str)] = &[
    ("[.., path(..)]", "def all: ., (.[]? | all); [all, path(all)]"),
    ("[paths, paths(L)]", "def all: .[]? | ., all; [path(all), path(all | if L then . else empty end)]"),
    ("[select(L), path(select(L))]", "def kept: if L then . else empty end; [kept, path(kept)]"),
    ("any(L; R)", "first((L | if R then true else empty end), false)"),
    ("all(L; R)", "first((L | if R then empty else false end), true)"),
    ("map(L)", "[.[] | L]"),
    ("add(L)", "reduce L as $x (null; . + $x)"),
];

fn printed(query: &Query, value: &[u8]) -> Option<Vec<String>> {
    let mut printed = Vec::new();
    query.each(&input(None, value), |result| printed.push(format!("{result:?}"))).ok()?.ok().map(|_| printed)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(100) })]

    #[test]
    fn replacements_give_the_results_of_what_they_replace(
        ((form, definition), left, right) in (select([CONSTANT_FORMS, NATIVE_FORMS].concat()), query(), query()),
        values in prop::collection::vec(record_value(), 20),
    ) {
        let text = fill(form, &left, &right);
        let (replaced, defined) = (general(&text), general(&fill(definition, &left, &right)));
        // jaq's iterators differ in whether an error counts that an empty result follows.
        prop_assume!(!text.contains("empty") && !text.contains("[]") && !text.contains('?'));
        for value in values {
            prop_assert_eq!(printed(&replaced, &value), printed(&defined, &value), "{} on {}", text, String::from_utf8_lossy(&value));
        }
    }

    #[test]
    fn elements_give_the_results_of_jaq(
        (form, text) in (select(&["L", "L", "select(L) | .c", "select(.c) | L"][..]), query_of_arrays()),
        values in prop::collection::vec(value_with_arrays(), 12),
    ) {
        compare_conditions(&text, &values)?;
        compare_programs(&form.replace('L', &format!("({text})")), None, &values)?;
    }

    #[test]
    fn values_are_read_as_jaq_reads_them(values in prop::collection::vec(record_value(), 40)) {
        for value in values {
            let own = read::strict(&value, DEPTH_MAX);
            prop_assert_eq!(own.is_some(), scan::is_valid(&value, DEPTH_MAX), "{}", String::from_utf8_lossy(&value));
            if scan::is_portable(&value, DEPTH_MAX) {
                prop_assert_eq!(format!("{own:?}"), format!("{:?}", jaq_json::read::parse_single(&value).ok()));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

    #[test]
    fn results_are_those_of_parsing_the_whole_value(
        text in query(),
        values in prop::collection::vec(record_value(), 40),
    ) {
        compare_conditions(&text, &values)?;
    }

    #[test]
    fn programs_print_what_jaq_prints(
        (form, left, right) in (select(PROGRAMS), query(), query()),
        key in select(vec![None, Some(&b"x"[..]), Some(b"\"\xff"), Some(b"\\")]),
        values in prop::collection::vec(record_value(), 40),
    ) {
        compare_programs(&fill(form, &left, &right), key, &values)?;
    }
}

fn compare_conditions(text: &str, values: &[Vec<u8>]) -> Result<(), TestCaseError> {
    let fast = unchecked(text);
    let search = StringSearch::of_conditions(std::slice::from_ref(&fast));
    let plain = general(text);
    for value in values {
        let shown = String::from_utf8_lossy(value);
        let test = |query: &Query| with_record(value, |record| query.test(&tested(record), None));
        let verdict = test(&plain);
        // A condition of variables does not look at the value at all.
        if !fast.reads_only_variables() || scan::is_valid(value, 9) {
            prop_assert_eq!(test(&fast), verdict, "{} on {}", text, shown);
        }
        prop_assert_eq!(fast.find(Some(value), 0), plain.find(Some(value), 0), "{} on {}", text, shown);
        let is_selected = verdict.is_ok_and(|it| it.outcome == crate::Outcome::Selected);
        prop_assert!(!(is_selected && search.rules_out(value, None)), "{} on {}", text, shown);
    }
    Ok(())
}

fn compare_programs(text: &str, key: Option<&[u8]>, values: &[Vec<u8>]) -> Result<(), TestCaseError> {
    static NEIGHBOR: LazyLock<Query> = LazyLock::new(|| Query::compile(".b").unwrap());
    let fast = unchecked(text);
    let shared = SharedScan::of([&*NEIGHBOR, &fast]);
    let plain = general(text);
    for value in values {
        // A query that reads no member does not look at the value at all.
        let value = if fast.reads_value() { &value[..] } else { b"null" };
        let input = input(key, value);
        let run = |query: &Query, scanned| {
            let mut printed = Vec::new();
            (query.each_after_scan(scanned, &input, |result| printed.push(format!("{result:?}"))), printed)
        };
        let scanned = shared.scan(&input);
        let expected = run(&plain, None);
        for scanned in [None, scanned.as_ref()] {
            prop_assert_eq!(
                &run(&fast, scanned),
                &expected,
                "{} on {}",
                text,
                String::from_utf8_lossy(value)
            );
        }
    }
    Ok(())
}

#[test]
fn ordinary_queries_take_the_fast_path() {
    let way = |text| Query::compile(text).unwrap().fast_path.map(|fast| fast.expression.is_some());
    for direct in [
        ".id",
        r#".level == "error" and .ms > 2900"#,
        "(.order.total < -1.5 or .paid) | not",
        r#".user | test("^u") | not"#,
        r#"(.text | contains("a")) and (.level | IN("warn", "error"))"#,
        "$key == .user",
        "$size > 1000",
        ".items[].sku",
        r#".items[]? | .tags[] | startswith("a")"#,
        r#".paid and (.items | any(.sku == "a" and .price > 1))"#,
    ] {
        assert_eq!(way(direct), Some(true), "{direct}");
    }
    for projected in
        [".user | ascii_downcase", r#".items | all(.sku == "a")"#, r#"has("id")"#, ". | select(.a[]) | {b}"]
    {
        assert_eq!(way(projected), Some(false), "{projected}");
    }
    assert_eq!(way("length"), None);
    assert!(Query::compile(". | select(.a | length > 1) | keys").unwrap().selection.is_some());
}

#[test]
fn ordinary_programs_need_no_jaq() {
    let json = br#"{"id": 1, "level": "error", "user": {"tags": ["a\"", 2.50, {}]}}"#;
    for (text, expected) in [
        (r#"select(.level == "error")"#, r#"{"id":1,"level":"error","user":{"tags":["a\"",2.50,{}]}}"#),
        (r#"select(.id > 1) | length"#, ""),
        ("select($offset < 1) | .user.tags[]", r#"a"2.50{}"#),
        ("{id, user, missing}", r#"{"id":1,"user":{"tags":["a\"",2.50,{}]},"missing":null}"#),
    ] {
        let mut printed = Vec::new();
        let program = Query::compile(text).unwrap().program.unwrap();
        assert!(
            program.run(json, &None, &mut |result| printed.extend_from_slice(result.bytes())).is_some(),
            "{text}"
        );
        assert_eq!(String::from_utf8(printed).unwrap(), expected);
    }
}
