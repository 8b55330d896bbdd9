//! Turns a record into its output: tests it against the selection, and formats it.
//!
//! Every command that prints records, or gives them to another program, does it with a [`Renderer`].

mod conditions;
mod record;
mod selection;
mod view;

pub use conditions::{Conditions, Skipped};
pub use record::LogRecord;
pub use selection::{Filter, Selection};
pub use view::View;

use crate::format::output::FormatError;
use crate::format::{RecordFormat, RecordView};
use crate::schemas::Decoded;

/// Each thread that renders records has its own clone.
#[derive(Clone)]
pub struct Renderer {
    pub selection: Selection,
    layout: Layout,
}

#[derive(Clone)]
enum Layout {
    /// The value and this delimiter: the usual format, which needs no `RecordView`.
    Value(Vec<u8>),
    Format(RecordFormat),
    View(View),
}

impl Renderer {
    pub fn new(format: RecordFormat, selection: Selection) -> Self {
        let delimiter = match &format {
            RecordFormat::Format(format) => format.value_only().map(<[u8]>::to_vec),
            RecordFormat::Json { .. } => None,
        };
        Self { selection, layout: delimiter.map_or(Layout::Format(format), Layout::Value) }
    }

    /// Replaces the format that the flags select.
    pub fn set_view(&mut self, view: View) {
        self.layout = Layout::View(view);
    }

    pub fn is_json(&self) -> bool {
        matches!(self.layout, Layout::Format(RecordFormat::Json { .. }))
    }

    /// Whether a record's output depends on nothing but the record.
    pub fn is_stateless(&self) -> bool {
        match &self.layout {
            Layout::Format(RecordFormat::Format(format)) => !format.counts_records(),
            Layout::Value(_) | Layout::Format(RecordFormat::Json { .. }) => true,
            Layout::View(_) => false,
        }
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
        if self.selection.tests_content() && !self.selection.has_content(record, decoded)? {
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
        let Layout::Value(delimiter) = &self.layout else {
            return self.write(&record.view(decoded), iteration, out);
        };
        out.extend_from_slice(decoded.value.as_deref().or(record.record.value).unwrap_or_default());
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
        match &mut self.layout {
            Layout::Value(delimiter) => {
                out.extend_from_slice(record.value.unwrap_or_default());
                out.extend_from_slice(delimiter);
            }
            Layout::Format(format) => format.write(record, iteration, out)?,
            Layout::View(view) => view.write(record, out),
        }
        Ok(())
    }
}
