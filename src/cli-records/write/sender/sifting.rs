//! The fast path of a [`LineFilter`]: decides about all lines of a block at once, on several threads if there is a query.

use std::borrow::Cow;
use std::num::NonZero;
use std::ops::Range;
use std::sync::mpsc;
use std::thread;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::Splitter;
use klamm_client::Required;

use super::filter::{Block, Decision, Fate, LineFilter, Results};
use crate::write::parser::Syntax;
use crate::write::signatures::Compressed;

const THREADS_MAX: usize = 8;
/// Less input is filtered sooner than it is passed to a thread and back.
const PART_BYTES_MIN: usize = 32 << 10;
/// A part ends early once a program has printed so much.
const RESULT_BYTES_MAX: usize = 16 << 20;

/// Input in which each line is a value and nothing else.
#[derive(Clone, Copy)]
pub(crate) struct PlainLines {
    pub(super) delimiter: u8,
    skips_blank_lines: bool,
}

impl PlainLines {
    /// `syntax` must have neither keys nor null values.
    pub(crate) fn of(syntax: &Syntax) -> Option<Self> {
        let (Splitter::Delimited(_), Some(&[delimiter])) = (&syntax.splitter, syntax.terminator()) else {
            return None;
        };
        Some(Self { delimiter, skips_blank_lines: syntax.skips_blank_lines() })
    }
}

/// What has become of a run of whole lines.
#[derive(Default)]
pub(super) struct Part {
    /// That of the lines that were decided. The next line needs the parser, or has to wait.
    pub(super) length: usize,
    /// All that are not simply dropped.
    pub(super) lines: Vec<SiftedLine>,
    /// The number of lines after the last of those.
    pub(super) dropped_after: u64,
    pub(super) results: Results,
}

pub(super) struct SiftedLine {
    /// The number of lines since the last one.
    pub(super) dropped_before: u64,
    /// In the part, without the delimiter.
    pub(super) place: Range<usize>,
    pub(super) decision: Decision,
}

/// One thread's means of filtering.
struct Sieve {
    filter: LineFilter,
    lines: PlainLines,
    /// A line without it is dropped unseen.
    required: Option<Required>,
}

impl Sieve {
    fn new(filter: &LineFilter, lines: PlainLines) -> Self {
        Self { filter: filter.clone(), lines, required: filter.selection.required_in_value() }
    }

    fn sift(&self, bytes: &[u8], block: Block<'_>, part: &mut Part) {
        part.lines.clear();
        part.results.clear();
        let mut start = 0;
        let mut dropped = 0;
        let mut candidate = self.next_candidate(bytes, 0);
        for end in memchr::memchr_iter(self.lines.delimiter, bytes) {
            if Compressed::at_line_start(&bytes[start..]).is_some() {
                break;
            }
            let place = start..end;
            start = end + 1;
            if end < candidate {
                dropped += 1;
                continue;
            }
            candidate = self.next_candidate(bytes, start);
            let Some(decision) = self.decide(&bytes[place.clone()], block, &mut part.results) else {
                dropped += 1;
                continue;
            };
            let ends_run = matches!(decision.fate, Fate::Failed(failure) if failure.is_of_query());
            part.lines.push(SiftedLine { dropped_before: std::mem::take(&mut dropped), place, decision });
            if ends_run || part.results.size_bytes() > RESULT_BYTES_MAX {
                break;
            }
        }
        part.length = start;
        part.dropped_after = dropped;
    }

    /// No line that ends between `start` and the result can be selected.
    #[inline]
    fn next_candidate(&self, bytes: &[u8], start: usize) -> usize {
        match &self.required {
            Some(required) => required.find(&bytes[start..]).map_or(bytes.len(), |at| start + at),
            None => start,
        }
    }

    /// `None` if the line is dropped without a word.
    #[inline]
    fn decide(&self, line: &[u8], block: Block<'_>, results: &mut Results) -> Option<Decision> {
        if self.lines.skips_blank_lines && line.trim_ascii().is_empty() {
            return None;
        }
        match self.filter.decide(&record_of_line(line), block, results) {
            Decision { fate: Fate::Dropped, doubt: None, unseen: None } => None,
            decision => Some(decision),
        }
    }
}

#[inline]
pub(super) fn record_of_line(line: &[u8]) -> InputRecord<'_> {
    InputRecord { value: Some(Cow::Borrowed(line)), ..InputRecord::default() }
}

/// It goes to a worker and back, and keeps its buffers.
#[derive(Default)]
struct Job {
    bytes: Vec<u8>,
    file_name: String,
    now_ms: i64,
    part: Part,
}

/// A thread that lasts as long as the run, because each one compiles the regular expressions of a query for itself.
struct Worker {
    jobs: mpsc::Sender<Job>,
    done: mpsc::Receiver<Job>,
    /// The last one, between blocks.
    job: Job,
}

impl Worker {
    fn start(sieve: Sieve) -> std::io::Result<Self> {
        let (jobs, waiting) = mpsc::channel::<Job>();
        let (finished, done) = mpsc::channel();
        thread::Builder::new().name("filter".to_owned()).spawn(move || {
            for mut job in waiting {
                sieve.sift(
                    &job.bytes,
                    Block { file_name: &job.file_name, now_ms: job.now_ms },
                    &mut job.part,
                );
                if finished.send(job).is_err() {
                    return;
                }
            }
        })?;
        Ok(Self { jobs, done, job: Job::default() })
    }

    fn begin(&mut self, bytes: &[u8], block: Block<'_>) {
        let mut job = std::mem::take(&mut self.job);
        bytes.clone_into(&mut job.bytes);
        block.file_name.clone_into(&mut job.file_name);
        job.now_ms = block.now_ms;
        // If the thread has ended, `finish` fails.
        let _ = self.jobs.send(job);
    }

    fn finish(&mut self) -> anyhow::Result<()> {
        self.job = self.done.recv().map_err(|_| anyhow::anyhow!("a thread that filters lines has failed"))?;
        Ok(())
    }
}

pub(super) struct Sifter {
    sieve: Sieve,
    first_part: Part,
    /// They are started when a block is large enough for them.
    workers: Vec<Worker>,
    threads_max: usize,
}

impl Sifter {
    pub(super) fn new(filter: &LineFilter, lines: PlainLines) -> Self {
        // A pattern alone is searched about as fast as a part is copied.
        let has_query = filter.has_program() || !filter.selection.conditions.is_empty();
        let cores = if has_query { thread::available_parallelism().map_or(1, NonZero::get) } else { 1 };
        Self {
            sieve: Sieve::new(filter, lines),
            first_part: Part::default(),
            workers: Vec::new(),
            threads_max: cores.min(THREADS_MAX),
        }
    }

    /// Decides about the leading lines of `bytes`, and returns consecutive parts from its start.
    pub(super) fn sift(
        &mut self,
        bytes: &[u8],
        block: Block<'_>,
    ) -> anyhow::Result<impl Iterator<Item = &Part> + use<'_>> {
        let threads = self.start_threads(bytes.len() / PART_BYTES_MIN);
        let delimiter = self.sieve.lines.delimiter;
        let end_of_part = |number: usize| {
            memchr::memrchr(delimiter, &bytes[..bytes.len() * number / threads]).map_or(0, |last| last + 1)
        };
        let workers = &mut self.workers[..threads - 1];
        for (index, worker) in workers.iter_mut().enumerate() {
            worker.begin(&bytes[end_of_part(index + 1)..end_of_part(index + 2)], block);
        }
        let first = &bytes[..end_of_part(1)];
        self.sieve.sift(first, block, &mut self.first_part);
        let mut is_whole = self.first_part.length == first.len();
        let mut usable = 0;
        for worker in &mut *workers {
            worker.finish()?;
            usable += usize::from(is_whole);
            is_whole &= worker.job.part.length == worker.job.bytes.len();
        }
        let later_parts = self.workers[..usable].iter().map(|worker| &worker.job.part);
        Ok(std::iter::once(&self.first_part).chain(later_parts))
    }

    /// Returns how many there are of the `wanted` ones. The caller is the first.
    fn start_threads(&mut self, wanted: usize) -> usize {
        while self.workers.len() + 1 < wanted.min(self.threads_max) {
            match Worker::start(Sieve::new(&self.sieve.filter, self.sieve.lines)) {
                Ok(worker) => self.workers.push(worker),
                Err(_) => self.threads_max = self.workers.len() + 1,
            }
        }
        wanted.clamp(1, self.threads_max)
    }
}
