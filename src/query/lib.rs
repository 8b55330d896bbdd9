//! jq's language on records: conditions (`--where`), fields (`%s{.price}`) and programs (`--jq`).

mod diagnosis;
mod fast_path;
mod functions;
mod limits;
mod lines;
mod mistakes;
mod numbers;
mod operators;
mod paths;
mod patterns;
mod print;
mod results;
mod syntax;
pub mod times;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

pub use diagnosis::{Diagnosis, Explanation};
use fast_path::{FastPath, Members, Program};
use jaq_core::data::HasLut;
use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, Error, File, Loader};
use jaq_core::{Compiler, Ctx, DataT, Filter, Lut, Vars, unwrap_valr};
use jaq_json::{Val, ValR, read};
use klamm_json::scan;
use klamm_record::RecordRef;
use limits::{Budget, on_large_stack, within_budget};
pub use limits::{DEPTH_MAX, is_deeper};
pub use lines::LineFormat;
pub use mistakes::is_empty_pattern;
pub use print::{Printed, tsv_cell};
pub use results::Input;
use syntax::Term;
use times::TimeContext;

/// A query of at most this length cannot be nested deeply, and is compiled on the caller's stack.
const SHORT_QUERY_BYTES: usize = 128;

/// An error can quote a whole record. A longer message than twice this keeps only its two ends.
const MESSAGE_END_CHARACTERS: usize = 80;

/// The name under which the rewritten query is defined.
const REWRITTEN: &str = "_query";

/// The variables that give a query the rest of the record.
const VARIABLES: [&str; 6] = ["$topic", "$partition", "$key", "$offset", "$timestamp", "$headers"];

thread_local! {
    /// For the JSON of a line.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Why a query has no result for a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryError {
    NotJson,
    /// The line does not fit its [`LineFormat`].
    Misfit,
    /// The value is nested more deeply than [`DEPTH_MAX`].
    TooDeep,
    /// The query recursed too deeply, or took too many steps.
    Endless,
    /// The system refused the stack that a deep value or query needs.
    NoStack,
}

impl QueryError {
    /// Whether the error concerns only this record, so that others can still be read.
    pub fn is_of_record(self) -> bool {
        matches!(self, Self::NotJson | Self::Misfit | Self::TooDeep)
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotJson => f.write_str("it is not JSON"),
            Self::Misfit => f.write_str("it does not fit '--parse'"),
            Self::TooDeep => write!(f, "its JSON is nested more than {DEPTH_MAX} levels deep"),
            Self::Endless => f.write_str("the query recurses too deeply or does not end; simplify it"),
            Self::NoStack => f.write_str("not enough memory for the query's stack"),
        }
    }
}

impl std::error::Error for QueryError {}

/// What jaq works on: JSON values, within a budget.
struct Limited;

impl DataT for Limited {
    type V<'a> = Val;
    type Data<'a> = Evaluation<'a>;
}

#[derive(Clone)]
struct Evaluation<'a> {
    lut: &'a Lut<Limited>,
    budget: &'a Budget,
    mixing: &'a Cell<Mixing>,
}

/// What the comparisons of an evaluation have met.
#[derive(Debug, Clone, Copy, Default)]
struct Mixing {
    /// A number, and a string or an object.
    compares: bool,
    /// A number and a string, in `<` or its kin.
    orders_text: bool,
}

/// Threads share the flag, so it is written only once.
fn raise(flag: &AtomicBool) {
    if !flag.load(Ordering::Relaxed) {
        flag.store(true, Ordering::Relaxed);
    }
}

impl<'a> HasLut<'a, Limited> for Evaluation<'a> {
    /// jaq calls this once for every term that it evaluates.
    fn lut(&self) -> &'a Lut<Limited> {
        self.budget.step();
        self.lut
    }
}

/// What jq's `select` does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// A result is neither false nor null.
    Selected,
    Rejected,
    /// The condition raised an error before any such result. [`Query::failure`] has the message.
    Failed,
}

/// The result of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    pub outcome: Outcome,
    /// Whether the value has the types that the condition expects: it raised no error, and compared no number with a
    /// string or an object.
    pub has_expected_types: bool,
}

/// The results of a query for one value.
type Results<'a> = &'a mut dyn Iterator<Item = ValR>;

/// The first true result or error, which decides a condition.
fn decisive(results: Results<'_>) -> Option<ValR> {
    Iterator::find(&mut &mut *results, |result| !matches!(result, Ok(Val::Null | Val::Bool(false))))
}

fn outcome(results: Results<'_>) -> Outcome {
    match decisive(results) {
        Some(Ok(_)) => Outcome::Selected,
        Some(Err(_)) => Outcome::Failed,
        None => Outcome::Rejected,
    }
}

fn failure(results: Results<'_>) -> Option<String> {
    decisive(results)?.err().map(message)
}

fn message(error: jaq_json::Error) -> String {
    let message: Vec<char> = match error.into_val() {
        Val::TStr(text) => String::from_utf8_lossy(&text).chars().collect(),
        other => other.to_string().chars().collect(),
    };
    if message.len() <= 2 * MESSAGE_END_CHARACTERS {
        return message.iter().collect();
    }
    let start = &message[..MESSAGE_END_CHARACTERS];
    let end = &message[message.len() - MESSAGE_END_CHARACTERS..];
    start.iter().chain(&['.'; 3]).chain(end).collect()
}

/// A compiled query. It sees the value of a record, which has to be JSON or to fit a [`LineFormat`].
#[derive(Clone)]
pub struct Query {
    text: String,
    filter: Arc<Filter<Limited>>,
    fast_path: Option<Arc<FastPath>>,
    program: Option<Arc<Program>>,
    /// See [`within_budget`].
    was_long: Arc<AtomicBool>,
    has_variables: bool,
    tests_assignment: bool,
    has_empty_search: bool,
    lines: Option<LineFormat>,
    keeps_bytes: bool,
    has_ordered_text: Arc<AtomicBool>,
    /// Compiled when [`Self::find`] first meets an error.
    first_stage: Arc<OnceLock<Option<Self>>>,
}

impl PartialEq for Query {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Query {}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Query").field(&self.text).finish()
    }
}

fn variables(topic: &str, partition: i32, record: &RecordRef<'_>) -> [Val; 6] {
    let RecordRef { offset, timestamp_ms, key, value, .. } = *record;
    let headers = &record.headers.iter().collect::<Vec<_>>();
    Input { topic, partition, offset: offset.0, timestamp_ms, key, value, headers }.variables(false)
}

impl Query {
    pub fn compile(text: &str) -> Result<Self, String> {
        Self::compile_part(text, |whole| whole)
    }

    fn compile_part(text: &str, part: fn(Term<'_>) -> Term<'_>) -> Result<Self, String> {
        if text.len() <= SHORT_QUERY_BYTES {
            return Self::compile_here(text, part);
        }
        if is_deeper(text.as_bytes(), DEPTH_MAX) {
            return Err(format!("the query is nested more than {DEPTH_MAX} levels deep"));
        }
        on_large_stack(|| Self::compile_here(text, part)).map_err(|error| error.to_string())?
    }

    fn compile_here(text: &str, part: fn(Term<'_>) -> Term<'_>) -> Result<Self, String> {
        let mut term = load::parse(text, |parser| parser.term()).map(part);
        term.iter_mut().try_for_each(mistakes::check)?;
        let tests_assignment = term.as_ref().is_some_and(mistakes::tests_assignment);
        let has_empty_search = term.as_mut().is_some_and(mistakes::has_empty_search);
        let fast_path = term.as_mut().and_then(FastPath::of).map(Arc::new);
        let program = term.as_ref().and_then(Program::of).map(Arc::new);
        term.iter_mut().for_each(operators::replace);
        // The loader takes a syntax tree only as a definition. Given text that is not a term, it explains why.
        let code = if term.is_some() { REWRITTEN } else { text };
        let rewritten = term.map(|body| Def { name: REWRITTEN, args: Vec::new(), body });
        let mut definitions: Vec<Def<&str>> = functions::definitions();
        definitions.extend(rewritten);
        let arena = Arena::default();
        let loaded = Loader::new(definitions).load(&arena, File { code, path: () });
        let modules = loaded.map_err(|errors| {
            let first = errors.into_iter().next().map(|(_, error)| error);
            let at = |rest: &str| if rest.is_empty() { "its end".to_owned() } else { format!("{rest:?}") };
            match first {
                Some(Error::Lex(all)) => all
                    .first()
                    .map(|(expected, rest)| format!("{} expected at {}", expected.as_str(), at(rest))),
                Some(Error::Parse(all)) => all
                    .first()
                    .map(|(expected, rest)| format!("{} expected at {}", expected.as_str(), at(rest))),
                _ => None,
            }
            .unwrap_or_else(|| "invalid jq query".to_owned())
        })?;
        let has_variables = text.contains('$');
        let variables = VARIABLES.into_iter().filter(|_| has_variables);
        let compiler = Compiler::default().with_funs(functions::natives()).with_global_vars(variables);
        let filter = compiler.compile(modules).map_err(|errors| {
            let names = errors.iter().flat_map(|(_, errors)| {
                errors.iter().map(|(name, kind)| format!("{} {name}", kind.as_str()))
            });
            format!("there is no {}", names.collect::<Vec<_>>().join(", "))
        })?;
        Ok(Self {
            text: text.to_owned(),
            filter: Arc::new(filter),
            fast_path,
            program,
            was_long: Arc::default(),
            has_variables,
            tests_assignment,
            has_empty_search,
            lines: None,
            keeps_bytes: false,
            has_ordered_text: Arc::default(),
            first_stage: Arc::default(),
        })
    }

    /// Like [`Self::compile`], for values that are `lines`. Fails if the query names a field that they never have.
    pub fn compile_for(text: &str, lines: Option<&LineFormat>) -> Result<Self, String> {
        let query = Self { lines: lines.cloned(), ..Self::compile(text)? };
        if let Some((format, known)) = lines.and_then(|format| Some((format, format.field_names()?)))
            && let Some(name) =
                query.names().into_iter().flatten().find(|name| !known.contains(&name.as_str()))
        {
            return Err(format!("'{format}' has no field {name}; it has {}", known.join(", ")));
        }
        Ok(query)
    }

    /// Makes [`Self::each`] keep the bytes that are not UTF-8 instead of replacing them, for results that are compared.
    #[must_use]
    pub fn keeping_bytes(self) -> Self {
        Self { keeps_bytes: true, ..self }
    }

    /// The members that the query reads, if it reads nothing else.
    fn names(&self) -> Option<&[String]> {
        self.fast_path.as_deref().map(FastPath::names)
    }

    /// Calls `work` with the JSON that the query sees of `value`.
    #[inline]
    fn on_json<T>(
        &self,
        value: &[u8],
        context: TimeContext,
        work: impl FnOnce(&[u8]) -> Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        let Some(format) = &self.lines else { return work(value) };
        BUFFER.with_borrow_mut(|json| {
            json.clear();
            let write = if self.keeps_bytes { LineFormat::write_exact_json } else { LineFormat::write_json };
            if write(format, value, context, self.names(), json) {
                work(json)
            } else {
                Err(QueryError::Misfit)
            }
        })
    }

    /// The members of `json` that the query names, if it reads nothing else.
    fn scan<'a>(&'a self, json: &'a [u8]) -> Option<(&'a FastPath, Members<'a>)> {
        let fast_path = self.fast_path.as_deref()?;
        Some((fast_path, fast_path.scan(json)?))
    }

    /// Applies `finish` to the results for `json`.
    fn run<T: Send>(
        &self,
        json: &[u8],
        scanned: Option<&(&FastPath, Members<'_>)>,
        variables: impl Fn() -> [Val; 6] + Sync,
        finish: fn(Results<'_>) -> T,
    ) -> Result<(T, Mixing), QueryError> {
        within_budget(json.len(), &self.was_long, |budget| {
            let named = scanned.and_then(|(fast_path, members)| fast_path.parse(members));
            let value = named.map_or_else(|| parse(json, budget), Ok)?;
            let mixing = Cell::default();
            let evaluation = Evaluation { lut: &self.filter.lut, budget, mixing: &mixing };
            let variables = self.has_variables.then(&variables).into_iter().flatten();
            let context = Ctx::<Limited>::new(evaluation, Vars::new(variables));
            let finished = finish(&mut self.filter.id.run((context, value)).map(unwrap_valr));
            Ok((finished, mixing.get()))
        })
    }

    /// Whether the query, as a condition, has `=` where `==` was probably meant.
    pub fn tests_assignment(&self) -> bool {
        self.tests_assignment
    }

    /// Whether the query searches for an empty text, which every text has.
    pub fn has_empty_search(&self) -> bool {
        self.has_empty_search
    }

    /// Whether [`Self::test`] of the query or of a clone has ordered a string against a number.
    pub fn has_ordered_text(&self) -> bool {
        let of_fast_path = self.fast_path.as_ref().map(|fast_path| &fast_path.has_ordered_text);
        of_fast_path.into_iter().chain([&*self.has_ordered_text]).any(|flag| flag.load(Ordering::Relaxed))
    }

    /// Runs the query as a condition. A null value is never selected. Fails if the value is not JSON or a limit is
    /// exceeded.
    pub fn test(&self, topic: &str, partition: i32, record: &RecordRef<'_>) -> Result<Outcome, QueryError> {
        let Some(value) = record.value else { return Ok(Outcome::Rejected) };
        self.on_json(value, record.timestamp_ms.into(), |json| {
            let scanned = self.scan(json);
            if let Some(result) =
                scanned.as_ref().and_then(|(fast_path, members)| fast_path.evaluate(members, record.key))
            {
                return Ok(if result.is_true() { Outcome::Selected } else { Outcome::Rejected });
            }
            let (outcome, mixing) =
                self.run(json, scanned.as_ref(), || variables(topic, partition, record), outcome)?;
            if mixing.orders_text {
                raise(&self.has_ordered_text);
            }
            Ok(outcome)
        })
    }

    /// Like [`Self::test`], for a value that has another form to try if this one has the wrong types.
    pub fn judge(&self, topic: &str, partition: i32, record: &RecordRef<'_>) -> Result<Verdict, QueryError> {
        let Some(value) = record.value else {
            return Ok(Verdict { outcome: Outcome::Rejected, has_expected_types: true });
        };
        let (outcome, mixing) = self.on_json(value, record.timestamp_ms.into(), |json| {
            self.run(json, self.scan(json).as_ref(), || variables(topic, partition, record), outcome)
        })?;
        Ok(Verdict { outcome, has_expected_types: !mixing.compares && outcome != Outcome::Failed })
    }

    /// The error behind [`Outcome::Failed`]. It runs the query again, so that other failures need no formatting.
    pub fn failure(&self, topic: &str, partition: i32, record: &RecordRef<'_>) -> Option<String> {
        let run = |json: &[u8]| self.run(json, None, || variables(topic, partition, record), failure);
        self.on_json(record.value?, record.timestamp_ms.into(), run).ok()?.0
    }

    /// The first result: a string as it is, anything else as JSON. `None` if there is none, or if `value` is not JSON.
    /// If the query raises an error instead, the inner result has its message, unless its field is missing or null.
    pub fn find(
        &self,
        value: Option<&[u8]>,
        context: impl Into<TimeContext>,
    ) -> Result<Result<Option<Vec<u8>>, String>, QueryError> {
        let Some(value) = value else { return Ok(Ok(None)) };
        self.on_json(value, context.into(), |json| match self.find_in(json) {
            Ok(Err(_)) if self.begins_with_null(json) => Ok(Ok(None)),
            found => found,
        })
    }

    /// Whether the first stage of the query's pipeline finds nothing. Most functions fail on that.
    #[cold]
    fn begins_with_null(&self, json: &[u8]) -> bool {
        let stage = self.first_stage.get_or_init(|| Self::compile_part(&self.text, syntax::first_stage).ok());
        stage.as_ref().is_some_and(|stage| stage.find_in(json) == Ok(Ok(None)))
    }

    fn find_in(&self, json: &[u8]) -> Result<Result<Option<Vec<u8>>, String>, QueryError> {
        let scanned = self.scan(json);
        if let Some(text) =
            scanned.as_ref().and_then(|(fast_path, members)| fast_path.evaluate(members, None)?.text())
        {
            return Ok(Ok(text.map(<[u8]>::to_vec)));
        }
        let print = |results: Results<'_>| match results.next() {
            None | Some(Ok(Val::Null)) => Ok(None),
            Some(Ok(found)) => Ok(Some(text_of(&found))),
            Some(Err(error)) => Err(message(error)),
        };
        match self.run(json, scanned.as_ref(), || [const { Val::Null }; 6], print) {
            Err(QueryError::NotJson) => Ok(Ok(None)),
            found => found.map(|(text, _)| text),
        }
    }
}

fn text_of(value: &Val) -> Vec<u8> {
    if let Val::TStr(text) | Val::BStr(text) = value {
        return text.to_vec();
    }
    // A key must stay as it has been.
    let mut text = value.to_string().into_bytes();
    if !scan::is_valid(&text, DEPTH_MAX) {
        text.clear();
        print::json(value, &mut text);
    }
    text
}

fn parse(json: &[u8], budget: &Budget) -> Result<Val, QueryError> {
    // Brackets in plain text are not nesting.
    let may_nest = matches!(json.trim_ascii_start().first(), Some(b'[' | b'{' | b'#'));
    if may_nest && !budget.admits(json) {
        return Err(QueryError::TooDeep);
    }
    read::parse_single(json).map_err(|_| QueryError::NotJson)
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, BatchRef, Compression, DecompressionLimits, HeaderRef, Scratch};

    use super::*;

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
        with_record(value.as_bytes(), |record| Query::compile(query).unwrap().test("orders", 0, record))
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
        let message = with_record(value.as_bytes(), |record| query.failure("t", 0, record)).unwrap();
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
        for fine in
            [r#"split("[")"#, r#"test("[\(.a)]")"#, r#"def test(f): f; test("[")"#, r#"test("a #("; .x)"#]
        {
            assert!(Query::compile(fine).is_ok(), "{fine}");
        }
    }

    #[test]
    fn an_assignment_is_noticed_where_it_is_taken_for_a_test() {
        let notices = |query| Query::compile(query).unwrap().tests_assignment();
        for mistake in
            [".a = 1", ".b and (.a = 1)", ".b | any(.a = 1)", "(.a = 1) | not", "if .a = 1 then 1 end"]
        {
            assert!(notices(mistake), "{mistake}");
        }
        for meant in [".a == 1", ".a = 1 | .a == .b", "(.a = 1) == .b"] {
            assert!(!notices(meant), "{meant}");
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
            ".country | test(\"^D\")",
        ] {
            assert_eq!(test(yes, value), Ok(true), "{yes}");
        }
        for no in [".amount > 200", ".missing", ".amount.cents", "empty"] {
            assert_eq!(test(no, value), Ok(false), "{no}");
        }
        assert_eq!(test("true", "no JSON"), Err(QueryError::NotJson));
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
        assert_eq!(test("def f: if . == 0 then 0 else 1 + (. - 1 | f) end; f == .", "1000"), Ok(true));
        assert_eq!(test(&format!("{}.{}", "(".repeat(1_000), ")".repeat(1_000)), "1"), Ok(true));
        assert!(Query::compile(&"(".repeat(100_000)).unwrap_err().contains("nested"));
    }

    #[test]
    fn fields_are_found_as_text() {
        let find = |query: &str| {
            Query::compile(query).unwrap().find(Some(br#"{"a":"x","b":{"c":[1,2]}}"#), 0).unwrap()
        };
        assert_eq!(find(".a").unwrap().as_deref(), Some(&b"x"[..]));
        assert_eq!(find(".b.c").unwrap().as_deref(), Some(&b"[1,2]"[..]));
        assert_eq!(find(".d"), Ok(None));
        assert_eq!(find("first(.b.d | ascii_downcase) | tojson"), Ok(None));
        assert!(find(".b | ascii_downcase").is_err());
        assert!(find(".a.d").unwrap_err().contains("cannot index"));
    }

    #[test]
    fn an_invalid_query_is_explained() {
        for (query, word) in
            [(".a ==", "expected"), ("nosuch", "nosuch"), ("$x", "x"), (".a | (", "expected")]
        {
            let message = Query::compile(query).unwrap_err();
            assert!(message.contains(word), "{query}: {message}");
        }
    }
}
