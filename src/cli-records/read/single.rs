//! Selects and prints records one at a time, for commands that change their order.

use std::io::Write as _;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::output::FormatError;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{Decoded, RegistryArgs};
use klamm_client::{Fetched, IsolationLevel};
use klamm_record::{BatchHeader, RecordRef};
use klamm_types::{Clock as _, SystemClock};

use super::filter::Filter;
use super::flags::{self, FilterFlags, FormatFlags};
use super::held::{Added, Held};
use super::reader::Reader;
use super::sink::{PrintError, Printer};

/// Appends a decoded record to a buffer, in place of the format that the flags select.
pub(crate) type Layout = Box<dyn FnMut(&Fetched, &RecordRef<'_>, &mut Vec<u8>)>;

/// What a command's flags say about reading and printing.
pub(crate) struct Printing<'a> {
    pub(crate) format: &'a FormatFlags,
    pub(crate) filters: &'a FilterFlags,
    pub(crate) registry: &'a RegistryArgs,
    pub(crate) connection: &'a Connection,
    pub(crate) count: Option<u64>,
    pub(crate) is_uncommitted: bool,
    /// A person reads the output, so records are decoded if possible, and shown as they are otherwise.
    pub(crate) is_for_people: bool,
}

impl Printing<'_> {
    /// Checks the flags that need no cluster.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        flags::printer(self.format, self.filters, self.count, false).map(drop)
    }

    pub(crate) fn run(
        &self,
        output: &mut Output,
        work: impl FnOnce(&mut Reader<'_>, &mut RecordPrinter<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<Exit> {
        let mut config = self.connection.client_config(output)?;
        if self.is_uncommitted {
            config.consumer.isolation = IsolationLevel::ReadUncommitted;
        }
        let mut printer = flags::printer(self.format, self.filters, self.count, output.is_terminal())?;
        let asking = Runtime::new(1)?;
        if self.is_for_people || self.registry.is_specified(self.connection) || self.filters.has_conditions()
        {
            printer.decoder = flags::decoder(
                (self.format, self.filters),
                self.registry,
                self.connection,
                &config,
                &asking,
                output,
            )?;
        }
        let mut single = RecordPrinter { is_lenient: self.is_for_people, ..RecordPrinter::new(&mut printer) };
        let outcome = Reader::run(self.connection, None, config, output, |reader| work(reader, &mut single));
        printer.selection.conditions.report(output);
        outcome.map(
            |exit| if exit == Exit::Done { Exit::failed_if(printer.selection.has_skipped) } else { exit },
        )
    }
}

pub(crate) struct RecordPrinter<'a> {
    printer: &'a mut Printer,
    pub(crate) layout: Option<Layout>,
    /// Selects only the records with this key.
    pub(crate) key: Option<Vec<u8>>,
    /// Whether a record that cannot be decoded is taken as it is, with a warning for the first.
    is_lenient: bool,
    has_warned: bool,
    buffer: Vec<u8>,
}

impl<'a> RecordPrinter<'a> {
    pub(crate) fn new(printer: &'a mut Printer) -> Self {
        Self { printer, layout: None, key: None, is_lenient: false, has_warned: false, buffer: Vec::new() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.printer.is_done()
    }

    pub(crate) fn printed(&self) -> u64 {
        self.printer.printed
    }

    pub(crate) fn has_decoder(&self) -> bool {
        self.printer.decoder.is_some()
    }

    /// Whether whole fetches can be printed by [`Reader::print_whole`], which is faster.
    pub(crate) fn takes_fetches(&self) -> bool {
        self.layout.is_none() && self.key.is_none() && !self.is_lenient
    }

    pub(crate) fn select_since(&mut self, time_ms: i64) {
        self.printer.selection.filters.push(Filter::Timestamp(time_ms..i64::MAX));
    }

    /// Warns, once, of the records that `--where` has skipped.
    pub(crate) fn report_skipped(&mut self, output: &mut Output) {
        self.printer.selection.conditions.report_early(output);
    }

    fn selects(
        &mut self,
        fetched: &Fetched,
        record: &RecordRef<'_>,
        output: &mut Output,
    ) -> Result<bool, PrintError> {
        if !self.has_key(&fetched.topic, record) {
            return Ok(false);
        }
        let selection = &self.printer.selection;
        if selection.filters.is_empty() && selection.conditions.is_empty() {
            return Ok(true);
        }
        let decoded = self.decode(fetched, record, output)?;
        let selection = &mut self.printer.selection;
        match selection.has(fetched, &decoded, record) {
            Ok(is_selected) => Ok(is_selected),
            Err(error) => selection.skip(fetched, record.offset.0, error, output).map(|()| false),
        }
    }

    /// A key that has a schema also matches the JSON that it decodes to, and a string matches without its quotes.
    fn has_key(&mut self, topic: &str, record: &RecordRef<'_>) -> bool {
        let Some(key) = self.key.as_deref().filter(|key| record.key != Some(key)) else { return true };
        let Some(decoder) = &mut self.printer.decoder else { return false };
        decoder.decode(topic, &RecordRef { value: None, ..*record }).is_ok_and(|decoded| decoded.has_key(key))
    }

    fn decode(
        &mut self,
        fetched: &Fetched,
        record: &RecordRef<'_>,
        output: &mut Output,
    ) -> Result<Decoded, PrintError> {
        let Some(decoder) = &mut self.printer.decoder else { return Ok(Decoded::default()) };
        let (Fetched { topic, partition, .. }, offset) = (fetched, record.offset.0);
        match decoder.decode(topic, record) {
            Ok(decoded) => Ok(decoded),
            Err(why) if self.is_lenient => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    output.warn(format_args!(
                        "{topic}-{partition}: the record at offset {offset} cannot be decoded: {why}; such records \
                         are shown as bytes"
                    ));
                }
                Ok(Decoded::default())
            }
            Err(why) => Err(PrintError::Format { offset, why }),
        }
    }

    /// Prints a record that was selected.
    fn print(
        &mut self,
        (fetched, batch, record): (&Fetched, &BatchHeader, &RecordRef<'_>),
        output: &mut Output,
    ) -> Result<(), PrintError> {
        let (decoded, offset) = (self.decode(fetched, record, output)?, record.offset.0);
        let shown = decoded.over(record);
        let Self { printer, layout, buffer, .. } = self;
        buffer.clear();
        if let Some(layout) = layout {
            layout(fetched, &shown, buffer);
        } else {
            match printer.record_format.write_decoded(
                (fetched, batch, &shown),
                &decoded,
                printer.printed,
                buffer,
            ) {
                Ok(()) => {}
                Err(FormatError::Encoding(why)) => return Err(PrintError::Format { offset, why }),
                Err(FormatError::Query(error)) => {
                    return printer.selection.skip(fetched, offset, error, output);
                }
            }
        }
        output.write_all(buffer)?;
        if printer.is_unbuffered {
            output.flush_all()?;
        }
        printer.printed += 1;
        if let Some(tally) = &printer.tally {
            let place = (fetched.partition, Some(offset));
            tally.lock().count(&fetched.topic, place, record.timestamp_ms, SystemClock::new().now_ms());
        }
        Ok(())
    }
}

impl Reader<'_> {
    /// Adds the selected records of `fetched` to `held`.
    pub(crate) fn hold(
        &mut self,
        fetched: &Fetched,
        held: &mut Held,
        printer: &mut RecordPrinter<'_>,
    ) -> anyhow::Result<Added> {
        let mut reading = std::mem::take(&mut printer.printer.reading);
        let added = held.add(fetched, &mut reading, |record| printer.selects(fetched, record, self.output));
        printer.printer.reading = reading;
        added.map_err(|error| self.notices.explain(error, fetched, self.output))
    }

    /// Prints and removes the oldest records for as long as `is_due` holds.
    pub(crate) fn print_held(
        &mut self,
        held: &mut Held,
        printer: &mut RecordPrinter<'_>,
        mut is_due: impl FnMut(&Held) -> bool,
    ) -> anyhow::Result<()> {
        while !printer.is_done() && !self.interrupt.is_set() && is_due(held) {
            let printed = held.with_oldest(|fetched, batch, record| {
                let printed = printer.print((fetched, batch, record), self.output);
                printed.map_err(|error| self.notices.explain(error, fetched, self.output))
            });
            let Some(printed) = printed? else { break };
            printed?;
            held.remove_oldest()?;
        }
        Ok(())
    }

    /// Prints the selected records of `fetched`. Requires [`RecordPrinter::takes_fetches`].
    pub(crate) fn print_whole(
        &mut self,
        fetched: &Fetched,
        printer: &mut RecordPrinter<'_>,
    ) -> anyhow::Result<()> {
        self.print(fetched, printer.printer)
    }
}
