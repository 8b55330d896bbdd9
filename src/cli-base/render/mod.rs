//! Turns a record into its output: tests it against the selection, and formats it.
//!
//! Every command that prints records, or gives them to another program, does it with a [`Renderer`].

mod binary_advice;
mod conditions;
mod counts;
mod groups;
mod record;
mod required;
mod rows;
mod selection;
mod spool;
mod statistics;
mod table;
mod view;
mod words;

use std::io;

pub use binary_advice::BinaryAdvice;
pub use conditions::{Conditions, NOT_JSON_REMEDY, Skipped};
pub use counts::{Counter, Counts, Failures, Group, Measure, Periods, Problems};
pub use groups::{CONTEXT_MARGIN, Role};
use klamm_client::Required;
use klamm_query::{LineFormat, Query, QueryError, StringSearch};
pub use record::LogRecord;
pub use rows::TableStyle;
pub use selection::{Filter, PatternFlags, Selection};
pub use statistics::{Numbers, Statistic};
pub use table::CsvTable;
pub use view::{LongValues, View, has_colors};
pub use words::field_expression;

use crate::changes::Changes;
use crate::format::highlight::Highlighter;
use crate::format::output::FormatError;
use crate::format::terminal::{escape_from, escape_text};
use crate::format::{RecordFormat, RecordView};
use crate::output::Output;
use crate::schemas::{Decoded, Queries, Side};

/// Each thread that renders records has its own [copy](Self::copy).
pub struct Renderer {
    pub selection: Selection,
    /// Whether a person reads the output, and is shown which records are context.
    pub shows_groups: bool,
    /// `--parse`, for the view. The queries have their own.
    pub lines: Option<LineFormat>,
    layout: Layout,
    highlighter: Highlighter,
    changes: Changes,
    /// Whether a record fails where its formatting would add to the counts of [`Skipped`].
    leaves_counts: bool,
    /// Whether a record fails where a query's error would only be counted.
    is_strict: bool,
}

enum Layout {
    /// The value and this delimiter: the usual format, which needs no `RecordView`.
    Value(Vec<u8>),
    Format(RecordFormat),
    View(Box<View>),
    /// `--jq`.
    Program {
        program: Query,
        search: StringSearch,
        is_for_terminal: bool,
        /// Tells which record each result is of.
        view: Option<Box<View>>,
    },
    Csv {
        table: CsvTable,
        is_for_terminal: bool,
    },
    /// Prints nothing.
    Counter(Counter),
    Nothing,
}

impl Layout {
    fn copy(&self) -> Self {
        match self {
            Self::Value(delimiter) => Self::Value(delimiter.clone()),
            Self::Format(format) => Self::Format(format.clone()),
            Self::View(view) => Self::View(view.clone()),
            Self::Program { program, search, is_for_terminal, view } => Self::Program {
                program: program.clone(),
                search: search.clone(),
                is_for_terminal: *is_for_terminal,
                view: view.clone(),
            },
            Self::Csv { table, is_for_terminal } => {
                Self::Csv { table: table.clone(), is_for_terminal: *is_for_terminal }
            }
            Self::Counter(counter) => Self::Counter(counter.without_counts()),
            Self::Nothing => Self::Nothing,
        }
    }
}

/// What a renderer has gathered besides its output.
#[derive(Default)]
pub struct Totals {
    skipped: Skipped,
    counts: Counts,
}

impl Renderer {
    pub fn new(format: RecordFormat, selection: Selection) -> Self {
        let delimiter = match &format {
            RecordFormat::Format(format) => format.value_only().map(<[u8]>::to_vec),
            RecordFormat::Json { .. } => None,
        };
        Self::of(delimiter.map_or(Layout::Format(format), Layout::Value), selection)
    }

    fn of(layout: Layout, selection: Selection) -> Self {
        Self {
            selection,
            shows_groups: false,
            lines: None,
            layout,
            highlighter: Highlighter::default(),
            changes: Changes::default(),
            leaves_counts: false,
            is_strict: false,
        }
    }

    /// Prints each result of `program` on a line.
    pub fn of_program(program: Query, is_for_terminal: bool, selection: Selection) -> Self {
        let search = StringSearch::of_program(&program);
        Self::of(Layout::Program { program, search, is_for_terminal, view: None }, selection)
    }

    pub fn of_table(table: CsvTable, is_for_terminal: bool, selection: Selection) -> Self {
        Self { changes: table.changes.clone(), ..Self::of(Layout::Csv { table, is_for_terminal }, selection) }
    }

    /// From now on, selected records are only counted: in groups, if there is a `counter`.
    pub fn set_counter(&mut self, counter: Option<Counter>) {
        self.layout = counter.map_or(Layout::Nothing, Layout::Counter);
    }

    pub fn take_counts(&mut self) -> Counts {
        let Layout::Counter(counter) = &mut self.layout else { return Counts::default() };
        std::mem::take(&mut counter.counts)
    }

    /// All that select, format or count records.
    pub fn queries(&self) -> Queries {
        let mut queries = self.selection.conditions.queries();
        for side in Side::BOTH {
            if self.selection.searches(side) || (side == Side::Key && self.selection.key.is_some()) {
                queries.add_read(side);
            }
        }
        match &self.layout {
            Layout::Format(format) => format.add_queries(&mut queries),
            Layout::Program { program, .. } => queries.add_output(program, Side::Value),
            Layout::Csv { table, .. } => table.add_queries(&mut queries),
            Layout::Counter(counter) => counter.add_queries(&mut queries),
            Layout::Value(_) => queries.add_printed(Side::Value),
            Layout::View(_) => queries.add_printed_record(),
            Layout::Nothing => {}
        }
        queries
    }

    /// For a thread that renders ahead, and whose output may never be printed. It fails for each record that would be reported
    /// at once, or that would change the output for later ones. What it has appended by then is not valid.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut copy = Self {
            selection: self.selection.clone(),
            lines: self.lines.clone(),
            layout: self.layout.copy(),
            highlighter: self.highlighter.clone(),
            changes: Changes::of_copy(),
            ..*self
        };
        copy.selection.conditions.skipped = Skipped::default();
        match &mut copy.layout {
            Layout::Format(RecordFormat::Format(format)) => format.is_strict = true,
            Layout::Csv { table, .. } => table.changes = copy.changes.clone(),
            _ => {}
        }
        copy
    }

    /// For a copy whose records may be formatted again. It also fails for those that a later warning would count.
    pub fn leave_counts(&mut self) {
        self.leaves_counts = true;
    }

    /// From now on, a record fails if any query raises an error on it, or may have a wrong result.
    pub fn make_strict(&mut self) {
        self.is_strict = true;
        if let Layout::Format(RecordFormat::Format(format)) = &mut self.layout {
            format.is_strict = true;
        }
    }

    #[inline]
    fn check_queries(&mut self) -> Result<(), FormatError> {
        if self.is_strict
            && let Some(why) = self.selection.conditions.skipped.take_error()
        {
            return Err(FormatError::Record(why));
        }
        Ok(())
    }

    /// What a [copy](Self::copy) has rendered is valid until this grows.
    #[inline]
    pub fn version(&self) -> u64 {
        self.changes.count()
    }

    /// Takes the valid output of a copy if that has to wait for [`Self::release_output`]. Returns whether it has.
    #[inline]
    pub fn keep_output(&self, text: &[u8]) -> io::Result<bool> {
        let Layout::Csv { table, .. } = &self.layout else { return Ok(false) };
        table.keep(text)
    }

    /// For [`Self::add_totals`] of the renderer that this is a copy of.
    pub fn take_totals(&mut self) -> Totals {
        Totals { skipped: std::mem::take(&mut self.selection.conditions.skipped), counts: self.take_counts() }
    }

    pub fn add_totals(&mut self, later: Totals) {
        self.selection.conditions.skipped.add(later.skipped);
        if let Layout::Counter(counter) = &mut self.layout {
            counter.counts.add(later.counts);
        }
    }

    /// Reports, at a limited rate, what is left out. For commands that may never end.
    pub fn report_early(&mut self, output: &mut Output) {
        self.selection.conditions.report_early(output);
        self.advise(output);
        if let Layout::Csv { table, .. } = &mut self.layout {
            table.report_left_out(output);
        }
    }

    /// Reports what was left out since the last report.
    pub fn report(&mut self, output: &mut Output) {
        self.selection.conditions.report(output);
        self.selection.conditions.report_mistakes(output);
        self.advise(output);
        if let Layout::Csv { table, .. } = &mut self.layout {
            table.report_left_out(output);
            table.report_unused_columns(output);
        }
    }

    fn advise(&mut self, output: &mut Output) {
        if let Layout::View(view) = &mut self.layout {
            view.binary_advice.give_if_due(output);
        }
    }

    /// The output that is due even if there was no record.
    pub fn remaining_output(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Layout::Csv { table, .. } = &mut self.layout {
            table.finish(&mut out);
        }
        out
    }

    /// Lets the rows of a table wait for [`Self::release_output`], so that later records can add and widen columns.
    pub fn hold_output(&mut self) {
        if let Layout::Csv { table, .. } = &mut self.layout {
            table.hold();
        }
    }

    pub fn release_output(&mut self, output: &mut impl io::Write) -> io::Result<()> {
        let Layout::Csv { table, is_for_terminal } = &mut self.layout else { return Ok(()) };
        table.release(|rows| {
            if *is_for_terminal {
                escape_from(rows, 0, escape_text);
            }
            let written = output.write_all(rows);
            rows.clear();
            written
        })
    }

    /// Whether it prints the results of `--jq` for a person, who needs a view to tell several topics apart.
    pub fn shows_results(&self) -> bool {
        matches!(self.layout, Layout::Program { is_for_terminal: true, .. })
    }

    /// Replaces the format that the flags select. The results of `--jq` stay, in place of the view's values.
    pub fn set_view(&mut self, view: View) {
        match &mut self.layout {
            Layout::Program { view: of_results, .. } => *of_results = Some(Box::new(view)),
            layout => *layout = Layout::View(Box::new(view)),
        }
    }

    /// It applies to text that is escaped for a terminal.
    pub fn set_highlighter(&mut self, highlighter: Highlighter) {
        if let Layout::Format(RecordFormat::Format(format)) = &mut self.layout {
            format.highlighter = highlighter.clone();
        }
        self.highlighter = highlighter;
    }

    /// What a record needs for a result of `--jq`. `None` if conditions would have to report on the others.
    pub fn required_for_results(&self) -> Option<Required> {
        let Layout::Program { search, .. } = &self.layout else { return None };
        if search.is_empty() || !self.selection.conditions.is_empty() {
            return None;
        }
        let search = search.clone();
        Some(Required::ValueUnless(Box::new(move |value| search.rules_out(value, None))))
    }

    pub fn is_json(&self) -> bool {
        matches!(self.layout, Layout::Format(RecordFormat::Json { .. }))
    }

    /// Whether every record is selected, and only counted.
    pub fn only_counts(&self) -> bool {
        matches!(self.layout, Layout::Nothing) && !self.selection.tests_content()
    }

    /// Whether few records change the output for later ones, so that a [copy](Self::copy) can render the others.
    pub fn can_be_copied(&self) -> bool {
        match &self.layout {
            Layout::Format(RecordFormat::Format(format)) => !format.counts_records(),
            Layout::Csv { table, .. } => !table.is_aligned(),
            _ => true,
        }
    }

    /// Whether it has columns, which a record can add or widen.
    pub fn has_columns(&self) -> bool {
        matches!(self.layout, Layout::View(_) | Layout::Program { view: Some(_), .. } | Layout::Csv { .. })
    }

    /// Whether it formats any record by itself, and without an error or a warning.
    pub fn takes_any_record(&self) -> bool {
        matches!(self.layout, Layout::Value(_) | Layout::Format(RecordFormat::Json { .. }))
    }

    /// Whether all filters and conditions hold.
    #[inline(always)]
    pub fn selects(&mut self, record: LogRecord<'_>, decoded: &Decoded) -> Result<bool, FormatError> {
        if !self.selection.tests_content() {
            return Ok(true);
        }
        let is_selected = self.selection.has_content(record, decoded)?;
        self.check_queries()?;
        Ok(is_selected)
    }

    /// Appends the record to `out` if it is selected, and returns whether it was. Otherwise like [`Self::format`].
    #[inline(always)]
    pub fn render(
        &mut self,
        record: LogRecord<'_>,
        decoded: &Decoded,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<bool, FormatError> {
        if !self.selects(record, decoded)? {
            return Ok(false);
        }
        self.format(record, decoded, iteration, out).map(|()| true)
    }

    /// Appends the record, whose number from 0 is `iteration`, to `out`. On an error, appends nothing.
    #[inline(always)]
    pub fn format(
        &mut self,
        record: LogRecord<'_>,
        decoded: &Decoded,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let delimiter = match &mut self.layout {
            Layout::Value(delimiter) => delimiter,
            Layout::Nothing => return Ok(()),
            Layout::Program { search, .. } if record.is_ruled_out(search, decoded) => return Ok(()),
            Layout::Counter(counter) => return Ok(counter.count(&record.view(decoded).input())?),
            _ => return self.write(&record.view(decoded), iteration, out),
        };
        out.extend_from_slice(decoded.printed(Side::Value).or(record.record.value).unwrap_or_default());
        out.extend_from_slice(delimiter);
        Ok(())
    }

    /// Like [`Self::format`], also for a record that is in no batch of the current format.
    pub fn write(
        &mut self,
        record: &RecordView<'_>,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match self.write_fitting(record, iteration, out) {
            Err(FormatError::Query(QueryError::Misfit)) if !self.leaves_counts => {
                let place = || conditions::place(record.topic, record.partition, record.offset);
                self.selection.conditions.skipped.add_misfit(&record.origin, place);
                Ok(())
            }
            written => written,
        }
    }

    #[inline]
    fn write_fitting(
        &mut self,
        record: &RecordView<'_>,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let start = out.len();
        let mut misorder = None;
        match &mut self.layout {
            Layout::Value(delimiter) => {
                out.extend_from_slice(record.value.unwrap_or_default());
                out.extend_from_slice(delimiter);
            }
            Layout::Format(format) => format.write(record, iteration, out)?,
            Layout::View(view) => {
                let lines = self.lines.as_ref().or(record.origin.lines);
                view.changing(&self.changes, |view| view.write(record, lines, &self.highlighter, out));
            }
            // As for `--where`, a tombstone is no input.
            Layout::Program { program, .. } if record.value.is_none() && program.reads_value() => {}
            Layout::Program { program, is_for_terminal, view, .. } => {
                let evaluated = program.each(&record.input(), |result| {
                    if let Some(view) = view {
                        view.changing(&self.changes, |view| {
                            view.write_result(record, result, &self.highlighter, out);
                        });
                    } else if *is_for_terminal {
                        self.highlighter.write_value(result.bytes(), out);
                    } else {
                        out.extend_from_slice(result.bytes());
                    }
                    out.push(b'\n');
                })?;
                misorder = evaluated.map_err(|why| FormatError::Record(format!("'--jq': {why}")))?;
            }
            Layout::Csv { table, .. } => misorder = table.write(&record.input(), out)?,
            Layout::Counter(counter) => counter.count(&record.input())?,
            Layout::Nothing => {}
        }
        if self.changes.take_refusal() || (self.leaves_counts && misorder.is_some()) {
            return Err(FormatError::Record(String::new()));
        }
        if let Some(misorder) = misorder {
            let flag = if matches!(self.layout, Layout::Csv { .. }) { "--columns" } else { "--jq" };
            let place = || conditions::place(record.topic, record.partition, record.offset);
            self.selection.conditions.skipped.add_misorder(flag, misorder, place);
            self.check_queries().inspect_err(|_| out.truncate(start))?;
        }
        if let Layout::Csv { is_for_terminal: true, .. } = self.layout {
            escape_from(out, start, escape_text);
        }
        Ok(())
    }
}
