//! One run of the command: what was requested, where the lines go, and what has happened so far.

use std::sync::Arc;
use std::{fmt, io};

use indicatif::ProgressBar;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::Selection;
use klamm_record::Scratch;
use klamm_storage::disk::Disk;
use klamm_verify::RegularFiles;

use crate::dump_segment::lines::{Field, Lines, Target};
use crate::dump_segment::range::Range;
use crate::dump_segment::request::{Request, View};
use crate::dump_segment::restore::Restore;
use crate::dump_segment::schemas::Schemas;

pub(super) struct Dump<'o> {
    pub(super) request: Request,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) lines: Box<dyn Lines>,
    pub(super) output: &'o mut Output,
    pub(super) schemas: Option<Schemas>,
    /// `--where`.
    pub(super) selection: Selection,
    /// Counts the skipped records, in the views that do not mark invalid or uncommitted ones.
    pub(super) restore: Option<Restore>,
    pub(super) scratch: Scratch,
    pub(super) progress: ProgressBar,
    pub(super) file: CurrentFile,
    pub(super) outcome: Outcome,
}

/// The file that is being dumped.
#[derive(Default)]
pub(super) struct CurrentFile {
    /// `-o` can mean other offsets in each log.
    pub(super) range: Range,
    pub(super) has_heading: bool,
}

/// Decides the exit code.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) is_damaged: bool,
    pub(super) has_failed: bool,
}

impl Outcome {
    pub(super) fn exit(&self) -> Exit {
        if self.is_damaged && !self.has_failed { Exit::Damage } else { Exit::failed_if(self.has_failed) }
    }
}

impl<'o> Dump<'o> {
    pub(super) fn new(
        request: Request,
        lines: Box<dyn Lines>,
        disk: Arc<dyn Disk>,
        output: &'o mut Output,
    ) -> Self {
        let restore = match request.view {
            View::Format => Some(Restore::for_format()),
            View::ProduceInput => Some(Restore::default()),
            View::Text | View::Json | View::Batches | View::NextIntact => None,
        };
        Self {
            request,
            disk: RegularFiles::on(disk),
            lines,
            output,
            schemas: None,
            selection: Selection::default(),
            restore,
            scratch: Scratch::new(),
            progress: ProgressBar::hidden(),
            file: CurrentFile::default(),
            outcome: Outcome::default(),
        }
    }

    /// Prints the heading of the file that is being dumped, unless it has one.
    pub(super) fn heading(&mut self, target: &Target) -> io::Result<()> {
        if self.file.has_heading {
            return Ok(());
        }
        self.file.has_heading = true;
        self.lines.begin(self.output, target)
    }

    pub(super) fn print(&mut self, target: &Target, fields: &[(&str, Field)]) -> Result<(), DumpError> {
        self.lines.entry(self.output, target, fields).map_err(DumpError::Output)
    }

    pub(super) fn damage(&mut self, what: fmt::Arguments<'_>) {
        self.outcome.is_damaged = true;
        self.output.damage(what);
    }

    pub(super) fn failed(&mut self, what: fmt::Arguments<'_>) {
        self.outcome.has_failed = true;
        self.output.error(what);
    }
}

/// Why a file was not dumped completely.
pub(super) enum DumpError {
    /// Writing to stdout failed; the command ends.
    Output(io::Error),
    /// `--where` cannot be evaluated for any record; the command ends.
    Condition(anyhow::Error),
    /// The file cannot be read; the command continues with the next one.
    File(io::Error),
}

impl From<io::Error> for DumpError {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl From<io::ErrorKind> for DumpError {
    fn from(kind: io::ErrorKind) -> Self {
        Self::File(kind.into())
    }
}
