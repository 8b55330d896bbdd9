//! Turns one record into its output: tests it against the selection, and formats it.

use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::output::FormatError;
use klamm_cli_base::schemas::Decoded;

use super::record::FetchedRecord;
use super::selection::Selection;
use super::view::View;

/// Each thread that renders records has its own clone.
#[derive(Clone)]
pub(crate) struct Renderer {
    pub(crate) selection: Selection,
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
    pub(super) fn new(format: RecordFormat, selection: Selection) -> Self {
        let delimiter = match &format {
            RecordFormat::Format(format) => format.value_only().map(<[u8]>::to_vec),
            RecordFormat::Json { .. } => None,
        };
        Self { selection, layout: delimiter.map_or(Layout::Format(format), Layout::Value) }
    }

    /// Replaces the format that the flags select.
    pub(crate) fn set_view(&mut self, view: View) {
        self.layout = Layout::View(view);
    }

    /// Whether a record's output depends on nothing but the record.
    pub(super) fn is_stateless(&self) -> bool {
        match &self.layout {
            Layout::Format(RecordFormat::Format(format)) => !format.counts_records(),
            Layout::Value(_) | Layout::Format(RecordFormat::Json { .. }) => true,
            Layout::View(_) => false,
        }
    }

    /// Appends the record to `out` if it is selected, and returns whether it was. Otherwise like [`Self::format`].
    #[inline(always)]
    pub(super) fn render(
        &mut self,
        record: FetchedRecord<'_>,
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
    pub(super) fn format(
        &mut self,
        record: FetchedRecord<'_>,
        decoded: &Decoded,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match &mut self.layout {
            Layout::Value(delimiter) => {
                out.extend_from_slice(decoded.value.as_deref().or(record.record.value).unwrap_or_default());
                out.extend_from_slice(delimiter);
            }
            Layout::Format(format) => format.write(&record.view(decoded), iteration, out)?,
            Layout::View(view) => view.write(record.fetched, &decoded.over(record.record), out),
        }
        Ok(())
    }
}
