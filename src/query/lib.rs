//! jq's language on records: conditions (`--where`), fields (`%s{.price}`) and programs (`--jq`).

mod builtins;
mod compile;
mod constants;
mod descent;
mod diagnosis;
mod fast_path;
mod field_paths;
mod functions;
mod input_kind;
mod limits;
mod lines;
mod local_time;
mod mistakes;
mod needed_strings;
mod numbers;
mod operators;
mod paths;
mod patterns;
mod print;
mod read;
mod results;
mod shared_scan;
mod stages;
mod string_search;
mod syntax;
pub mod times;
mod variables;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use compile::Compiled;
use constants::Constants;
pub use diagnosis::{Diagnosis, Explanation};
use fast_path::{FastPath, Members, Program};
pub use field_paths::FieldPath;
use input_kind::InputKind;
use jaq_core::data::HasLut;
use jaq_core::{Ctx, DataT, Lut, Vars, unwrap_valr};
use jaq_json::{Val, ValR};
use klamm_json::scan;
use limits::{Budget, on_large_stack, within_budget};
pub use limits::{DEPTH_MAX, is_deeper};
pub use lines::{LineFormat, UnseenLines};
pub use local_time::system_zone;
pub use mistakes::is_empty_pattern;
use needed_strings::NeededStrings;
pub use print::{Printed, tsv_cell};
pub use shared_scan::{Scanned, SharedScan};
pub use string_search::StringSearch;
use syntax::{Term, Within};
use times::TimeContext;
use variables::Variable;
pub use variables::{Input, Origin, Tested, is_variable};

/// A query of at most this length cannot be nested deeply, and is compiled on the caller's stack.
const SHORT_QUERY_BYTES: usize = 128;

/// An error can quote a whole record. A longer message than twice this keeps only its two ends.
const MESSAGE_END_CHARACTERS: usize = 80;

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
    constants: &'a Constants,
    budget: &'a Budget,
    mixing: &'a Cell<Mixing>,
}

/// The types that the operators of an evaluation have met.
#[derive(Debug, Clone, Copy, Default)]
struct Mixing {
    /// The comparisons of a number with a string, an array or an object.
    comparisons: u32,
    /// Whether it has ordered or computed with something else than a number, where a number was probably meant.
    lacks_number: bool,
    /// The first, outside of `try` and `?`.
    misorder: Option<Misorder>,
}

/// What `<` or its kin has compared with a number. jq orders such values by their types alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Misorder {
    String,
    Array,
    Object,
}

impl fmt::Display for Misorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, remedy) = match self {
            Self::String => {
                ("a string", "'(.FIELD | tonumber?) > N' converts digits, and leaves out other text")
            }
            Self::Array => ("an array", "compare its elements, as in '.FIELD[] > N', or its 'length'"),
            Self::Object => ("an object", "compare one of its fields"),
        };
        write!(
            f,
            "it has compared {kind} with a number, and in jq that is greater than every number; {remedy}"
        )
    }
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
    pub misorder: Option<Misorder>,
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
    compiled: Arc<Compiled>,
    fast_path: Option<Arc<FastPath>>,
    program: Option<Arc<Program>>,
    /// The condition of a leading `select`, if it reads only some members and the rest of the query reads more.
    selection: Option<Arc<Self>>,
    /// The members that a [`LineFormat`] must have: those of a query that reads the value only by paths.
    required_names: Vec<String>,
    needed_strings: Arc<NeededStrings>,
    /// See [`InputKind::is_needed_by`].
    needs_members: bool,
    needs_string: bool,
    /// See [`within_budget`].
    was_long: Arc<AtomicBool>,
    /// The variable that is the whole query.
    only_variable: Option<Variable>,
    mistake_as_condition: Option<&'static str>,
    has_empty_search: bool,
    lines: Option<LineFormat>,
    keeps_bytes: bool,
    field_paths: Arc<[FieldPath]>,
    /// Whether it calls a function that treats strings of digits otherwise than their numbers, without an error.
    aggregates: bool,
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
        let mut term = part(compile::parse(text)?);
        mistakes::check(&mut term)?;
        Self::analyzed(text, term)
    }

    fn analyzed(text: &str, mut term: Term<'_>) -> Result<Self, String> {
        Ok(Self {
            mistake_as_condition: mistakes::check_condition(&term).err(),
            has_empty_search: mistakes::has_empty_search(&mut term),
            field_paths: field_paths::of(&term).into(),
            needed_strings: Arc::new(NeededStrings::of(&term)),
            needs_members: InputKind::Members.is_needed_by(&term),
            needs_string: InputKind::String.is_needed_by(&term),
            aggregates: syntax::aggregates(&mut term),
            required_names: FastPath::of(&mut term, Within::Operators)
                .map(FastPath::into_names)
                .unwrap_or_default(),
            ..Self::of_term(text, term)?
        })
    }

    fn of_term(text: &str, term: Term<'_>) -> Result<Self, String> {
        let term = stages::without_leading_identity(term);
        let program = Program::of(&term).map(Arc::new);
        let condition = stages::leading_condition(&term);
        let mut term = stages::with_plain_paths(term);
        let fast_path = FastPath::of(&mut term, Within::OperatorsAndFunctions).map(Arc::new);
        let condition = condition.filter(|_| fast_path.is_none());
        let only_variable = if let Term::Var(name) = term { Variable::named(name) } else { None };
        Ok(Self {
            text: text.to_owned(),
            compiled: Arc::new(Compiled::of(term, text)?),
            fast_path,
            program,
            selection: condition.map(|condition| Self::of_term(text, condition)).transpose()?.map(Arc::new),
            required_names: Vec::new(),
            needed_strings: Arc::default(),
            needs_members: false,
            needs_string: false,
            was_long: Arc::default(),
            only_variable,
            mistake_as_condition: None,
            has_empty_search: false,
            lines: None,
            keeps_bytes: false,
            field_paths: Arc::default(),
            aggregates: false,
            first_stage: Arc::default(),
        })
    }

    /// Like [`Self::compile`], for values that are `lines`. Fails if the query names a field that they never have, or needs
    /// another kind of input.
    pub fn compile_for(text: &str, lines: Option<&LineFormat>) -> Result<Self, String> {
        let query = Self { lines: lines.cloned(), ..Self::compile(text)? };
        if let Some(format) = lines
            && let Some(lack) =
                query.lack_in(format).or_else(|| query.wrong_input_in(format).map(str::to_owned))
        {
            return Err(format!("'{format}' {lack}"));
        }
        Ok(query)
    }

    /// The end of a sentence about `format`, if the query cannot work on the kind of value that it makes of a line.
    fn wrong_input_in(&self, format: &LineFormat) -> Option<&'static str> {
        if matches!(format, LineFormat::Raw) {
            let needs_members = self.needs_members || !self.required_names.is_empty();
            return needs_members.then_some(
                "gives every query each line as a string, which has no fields; omit '-R' for JSON lines, or write a \
                 field as '(try fromjson.FIELD catch null)'",
            );
        }
        self.needs_string.then_some(
            "gives every query the fields of each line, but this one needs a string; begin it with a field, as in \
             '.FIELD | …', or use '-R' for the whole line",
        )
    }

    /// The end of a sentence about `format`, if the query names a field that its lines never have.
    pub fn lack_in(&self, format: &LineFormat) -> Option<String> {
        let known = format.field_names()?;
        let name = self.required_names.iter().find(|name| !known.contains(&name.as_str()))?;
        Some(format!("has no field {name}; it has {}", known.join(", ")))
    }

    #[inline]
    fn lines_of<'a>(&'a self, origin: &Origin<'a>) -> Option<&'a LineFormat> {
        self.lines.as_ref().or(origin.lines)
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
        lines: Option<&LineFormat>,
        value: &[u8],
        context: TimeContext,
        work: impl FnOnce(&[u8]) -> Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        let Some(format) = lines else { return work(value) };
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
    fn run<T>(
        &self,
        json: &[u8],
        scanned: Option<&(&FastPath, Members<'_>)>,
        variables: impl Fn(Variable) -> Val,
        finish: fn(Results<'_>) -> T,
    ) -> Result<(T, Mixing), QueryError> {
        within_budget(json.len(), &self.was_long, |budget| {
            let named = scanned.and_then(|(fast_path, members)| fast_path.parse(members));
            let value = named.map_or_else(|| read::value(json, budget), Ok)?;
            let mixing = Cell::default();
            let Compiled { filter, constants, variables: used } = &*self.compiled;
            let evaluation = Evaluation { lut: &filter.lut, constants, budget, mixing: &mixing };
            let variables = used.iter().copied().map(&variables);
            let context = Ctx::<Limited>::new(evaluation, Vars::new(variables));
            let finished = finish(&mut filter.id.run((context, value)).map(unwrap_valr));
            Ok((finished, mixing.get()))
        })
    }

    /// Like [`Self::run`], for a value that has a second form, in which its decimals are numbers. That form counts, unless the
    /// query is evidently written for the `printed` one, as `.price == "5.00"` and `.price.scale` are.
    fn run_either<T>(
        &self,
        with_numbers: &[u8],
        printed: &[u8],
        variables: impl Fn(Variable) -> Val,
        finish: fn(Results<'_>) -> T,
        has_failed: fn(&T) -> bool,
    ) -> Result<(T, Mixing), QueryError> {
        let run = |json| self.run(json, self.scan(json).as_ref(), &variables, finish);
        let (first, mixing) = run(with_numbers)?;
        let may_be_for_printed = if has_failed(&first) { !self.aggregates } else { mixing.comparisons > 0 };
        if may_be_for_printed {
            let (second, other) = run(printed)?;
            let is_better = has_failed(&first) || other.comparisons < mixing.comparisons;
            if is_better && !has_failed(&second) && !other.lacks_number {
                return Ok((second, other));
            }
        }
        Ok((first, mixing))
    }

    /// The fields of a record's JSON that the query names, as far as that shows without running it.
    pub fn field_paths(&self) -> &[FieldPath] {
        if self.lines.is_some() { &[] } else { &self.field_paths }
    }

    /// For a query that is or may be meant as a condition. Fails if it would always be true, as with `=` in place of `==`.
    pub fn checked_as_condition(self) -> Result<Self, String> {
        match self.mistake_as_condition {
            Some(why) => Err(why.to_owned()),
            None => Ok(self),
        }
    }

    /// Whether the query searches for an empty text, which every text has.
    pub fn has_empty_search(&self) -> bool {
        self.has_empty_search
    }

    /// Runs the query as a condition. A null value is never selected. Fails if a limit is exceeded, or if the value is not JSON
    /// and the query uses more than variables. `with_numbers` is as in [`Input`].
    pub fn test(&self, tested: &Tested<'_>, with_numbers: Option<&[u8]>) -> Result<Verdict, QueryError> {
        let record = tested.record;
        let Some(value) = record.value else {
            return Ok(Verdict { outcome: Outcome::Rejected, misorder: None });
        };
        if self.reads_only_variables() {
            return self.test_json(b"{}", tested);
        }
        let variables = |variable| tested.variable(variable);
        let lines = self.lines_of(&tested.origin);
        if let (Some(with_numbers), None) = (with_numbers, lines) {
            let (outcome, mixing) =
                self.run_either(with_numbers, value, variables, outcome, |it| *it == Outcome::Failed)?;
            return Ok(Verdict { outcome, misorder: mixing.misorder });
        }
        self.on_json(lines, value, record.timestamp_ms.into(), |json| self.test_json(json, tested))
    }

    /// Whether its result is the same before and after a record is decoded.
    pub fn reads_only_metadata(&self) -> bool {
        let needs_decoding = |variable: &Variable| matches!(variable, Variable::Key | Variable::Type);
        self.reads_only_variables() && !self.compiled.variables.iter().any(needs_decoding)
    }

    fn reads_only_variables(&self) -> bool {
        !self.compiled.variables.is_empty() && !self.reads_value()
    }

    #[inline]
    fn test_json(&self, json: &[u8], tested: &Tested<'_>) -> Result<Verdict, QueryError> {
        let scanned = self.scan(json);
        if let Some(holds) =
            scanned.as_ref().and_then(|(fast_path, members)| fast_path.holds(members, tested))
        {
            let outcome = if holds { Outcome::Selected } else { Outcome::Rejected };
            return Ok(Verdict { outcome, misorder: None });
        }
        let (outcome, mixing) = self.run(json, scanned.as_ref(), |it| tested.variable(it), outcome)?;
        Ok(Verdict { outcome, misorder: mixing.misorder })
    }

    /// The error behind [`Outcome::Failed`]. It runs the query again, so that other failures need no formatting.
    pub fn failure(&self, tested: &Tested<'_>) -> Option<String> {
        let run = |json: &[u8]| self.run(json, None, |it| tested.variable(it), failure);
        if self.reads_only_variables() {
            return run(b"{}").ok()?.0;
        }
        let lines = self.lines_of(&tested.origin);
        self.on_json(lines, tested.record.value?, tested.record.timestamp_ms.into(), run).ok()?.0
    }

    /// The first result: a string as it is, anything else as JSON. `None` if there is none, or if `value` is not JSON.
    /// If the query raises an error instead, the inner result has its message, unless its field is missing or null.
    /// A [`Misorder`] counts as an error. There is no record yet, so all variables are null.
    pub fn find(&self, value: Option<&[u8]>, context: impl Into<TimeContext>) -> Result<Found, QueryError> {
        let Some(value) = value else { return Ok(Ok(None)) };
        self.on_json(self.lines.as_ref(), value, context.into(), |json| self.find_unless_null(json, None))
    }

    /// Like [`Self::find`], in the value of `input`, whose record the variables describe.
    pub fn find_in_record(&self, input: &Input<'_>) -> Result<Found, QueryError> {
        let Some(value) = input.value else { return Ok(Ok(None)) };
        let Some(with_numbers) = input.with_numbers else {
            return self.on_json(self.lines.as_ref(), value, input.timestamp_ms.into(), |json| {
                self.find_unless_null(json, Some(input))
            });
        };
        let variables = |variable| input.variable(variable, false);
        match self.run_either(with_numbers, value, variables, first_text, Result::is_err)? {
            (Err(_), _) if self.begins_with_null(value, Some(input)) => Ok(Ok(None)),
            ran => Ok(unless_misordered(ran)),
        }
    }

    fn find_unless_null(&self, json: &[u8], input: Option<&Input<'_>>) -> Result<Found, QueryError> {
        match self.find_in(json, input) {
            Ok(Err(_)) if self.begins_with_null(json, input) => Ok(Ok(None)),
            found => found,
        }
    }

    /// Whether the first stage of the query's pipeline finds nothing. Most functions fail on that.
    #[cold]
    fn begins_with_null(&self, json: &[u8], input: Option<&Input<'_>>) -> bool {
        let stage = self.first_stage.get_or_init(|| Self::compile_part(&self.text, syntax::first_stage).ok());
        stage.as_ref().is_some_and(|stage| stage.find_in(json, input) == Ok(Ok(None)))
    }

    fn find_in(&self, json: &[u8], input: Option<&Input<'_>>) -> Result<Found, QueryError> {
        let scanned = self.scan(json);
        if let Some(text) =
            scanned.as_ref().and_then(|(fast_path, members)| fast_path.first_text(members, &input))
        {
            return Ok(Ok(text));
        }
        let variables = |variable| input.map_or(Val::Null, |input| input.variable(variable, false));
        match self.run(json, scanned.as_ref(), variables, first_text) {
            Err(QueryError::NotJson) => Ok(Ok(None)),
            ran => ran.map(unless_misordered),
        }
    }
}

/// The text of a query's first result, or the message of its error.
type Found = Result<Option<Vec<u8>>, String>;

fn first_text(results: Results<'_>) -> Found {
    match results.next() {
        None | Some(Ok(Val::Null)) => Ok(None),
        Some(Ok(found)) => Ok(Some(text_of(&found))),
        Some(Err(error)) => Err(message(error)),
    }
}

fn unless_misordered((found, mixing): (Found, Mixing)) -> Found {
    mixing.misorder.map_or(found, |misorder| Err(misorder.to_string()))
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

#[cfg(test)]
mod tests;
