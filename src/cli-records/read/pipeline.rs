//! Decompresses, filters and formats batches on all cores, and writes the result in order.
//!
//! The threads handle only records that need nothing else. At any error, and where `-c` ends the output, the rest of
//! the data goes back to the [`Sink`], so that output and messages are exactly what it would have produced alone.
//! The exception is a malformed record in a batch with a valid checksum: if it cannot match `--grep`, it is not parsed.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::num::NonZero;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread;

use klamm_cli_base::output::Output;
use klamm_cli_base::render::{LogRecord, Renderer, Totals};
use klamm_cli_base::schemas::{Formats, may_have_schema};
use klamm_client::{Fetched, ReadState};
use klamm_record::{BatchError, batches};
use parking_lot::Mutex;

use super::rendered::Lines;
use super::sink::Sink;

/// More threads do not help, since one thread reads and one writes.
const THREADS_MAX: usize = 8;
/// Less data is printed sooner than it is passed to a thread and back.
const FETCHED_BYTES_MIN: usize = 32 << 10;
/// Fetched data is divided between threads at the first batch boundary after this.
const JOB_BYTES: usize = 192 << 10;
const CHUNK_BYTES: usize = 256 << 10;
/// A larger pipe is no faster.
pub(super) const PIPE_BYTES: i32 = 256 << 10;
/// These limits bound memory, whatever the compression ratio and however slowly stdout is read.
const JOBS_PER_THREAD: usize = 3;
const PENDING_BYTES_MAX: usize = 16 << 20;
const CHUNKS_PER_JOB: usize = 6;
const SPARE_BUFFERS_MAX: usize = 64;
const RECORD_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Pipeline {
    /// Started with the first large fetch.
    threads: Option<Threads>,
    /// Jobs in the order of their output.
    pending: VecDeque<(Fetched, Receiver<Chunk>)>,
    pending_bytes: usize,
    has_grown_pipe: bool,
    /// Whether the output is merged by time, and so needs that of each record.
    is_for_merge: bool,
    spare: SpareBuffers,
}

/// Reused, because the kernel would have to clear the pages of new ones.
type SpareBuffers = Arc<Mutex<Vec<Vec<u8>>>>;

/// What the threads have made of a job.
pub(super) struct Outcome {
    pub(super) job: Fetched,
    pub(super) lines: Vec<Lines>,
    /// The offset from which the sink has to render it.
    pub(super) rest_from: Option<i64>,
}

/// They end when this is dropped.
struct Threads {
    jobs: Sender<(Fetched, SyncSender<Chunk>)>,
    count: usize,
}

/// The output for the records up to `next_offset`.
struct Chunk {
    lines: Lines,
    printed: u64,
    totals: Totals,
    /// `None` if the job is complete.
    next_offset: Option<i64>,
}

impl Pipeline {
    pub(super) fn for_merge() -> Self {
        Self { is_for_merge: true, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        let threads = self.threads.as_ref().map_or(0, |threads| threads.count);
        self.pending.len() > threads * JOBS_PER_THREAD || self.pending_bytes > PENDING_BYTES_MAX
    }

    /// Returns false if the pipeline is empty and the caller should print `fetched` itself.
    pub(super) fn submit(&mut self, fetched: &Fetched, sink: &Sink) -> bool {
        sink.stored_search.observe(fetched);
        let needs_sink = || !sink.is_stateless() || sink.has_file_for(&fetched.topic);
        if self.is_empty() && (fetched.batches.len() < FETCHED_BYTES_MIN || needs_sink()) {
            return false;
        }
        let threads = self
            .threads
            .get_or_insert_with(|| Threads::start(|| Worker::new(sink, &self.spare, self.is_for_merge)));
        if threads.count == 0 {
            return false;
        }
        for job in divide(fetched) {
            let (sender, chunks) = sync_channel(CHUNKS_PER_JOB);
            // If no thread takes the job, its channel closes and the sink gets all of it.
            let _ = threads.jobs.send((job.clone(), sender));
            self.pending_bytes += job.batches.len();
            self.pending.push_back((job, chunks));
        }
        true
    }

    /// Writes the output of the oldest job. Returns the part that the sink has to print itself.
    pub(super) fn write_oldest(
        &mut self,
        sink: &mut Sink,
        output: &mut Output,
    ) -> io::Result<Option<Fetched>> {
        let Some((mut rest, chunks)) = self.pending.pop_front() else { return Ok(None) };
        self.pending_bytes -= rest.batches.len();
        for Chunk { lines: Lines { text, .. }, printed, totals, next_offset } in chunks {
            if printed >= sink.remaining() {
                break;
            }
            if text.len() >= JOB_BYTES / 2 && !std::mem::replace(&mut self.has_grown_pipe, true) {
                output.grow_pipe(PIPE_BYTES);
            }
            output.write_all(&text)?;
            sink.printed += printed;
            sink.renderer.add_totals(totals);
            sink.advance(&rest, next_offset.unwrap_or_else(|| rest.next_position().0));
            self.recycle(text);
            let Some(next_offset) = next_offset else { return Ok(None) };
            rest.from = next_offset;
        }
        Ok(Some(rest))
    }

    /// Waits for the oldest job.
    pub(super) fn take_oldest(&mut self, sink: &mut Sink) -> Option<Outcome> {
        let (job, chunks) = self.pending.pop_front()?;
        self.pending_bytes -= job.batches.len();
        let mut outcome = Outcome { lines: Vec::new(), rest_from: Some(job.from), job };
        for Chunk { lines, totals, next_offset, .. } in chunks {
            sink.renderer.add_totals(totals);
            outcome.lines.push(lines);
            outcome.rest_from = next_offset;
        }
        Some(outcome)
    }

    pub(super) fn recycle(&self, mut buffer: Vec<u8>) {
        let mut spare = self.spare.lock();
        if spare.len() < SPARE_BUFFERS_MAX {
            buffer.clear();
            spare.push(buffer);
        }
    }
}

fn divide(fetched: &Fetched) -> Vec<Fetched> {
    // Whether a batch was aborted depends on the markers before it.
    if !fetched.aborted.is_empty() {
        return vec![fetched.clone()];
    }
    let mut jobs = Vec::new();
    let mut rest = fetched.batches.clone();
    let mut size = 0;
    for batch in batches(&fetched.batches).map_while(Result::ok) {
        size += batch.bytes.len();
        if size >= JOB_BYTES && size < rest.len() {
            jobs.push(Fetched { batches: rest.split_to(std::mem::take(&mut size)), ..fetched.clone() });
        }
    }
    jobs.push(Fetched { batches: rest, ..fetched.clone() });
    jobs
}

impl Threads {
    fn start(new_worker: impl Fn() -> Worker) -> Self {
        let (jobs, queue) = channel();
        let queue = Arc::new(Mutex::new(queue));
        let spawn = |_: &usize| {
            let queue = Arc::clone(&queue);
            let mut worker = new_worker();
            let take = move || queue.lock().recv().ok();
            let run = move || std::iter::from_fn(take).for_each(|(job, chunks)| worker.run(&job, &chunks));
            thread::Builder::new().name("format".to_owned()).spawn(run).is_ok()
        };
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let threads = if cores > 1 { cores.min(THREADS_MAX) } else { 0 };
        Self { jobs, count: (0..threads).filter(spawn).count() }
    }
}

struct Worker {
    renderer: Renderer,
    reading: ReadState,
    /// Whether the sink decodes records with a schema ID.
    expects_ids: bool,
    formats: Arc<Formats>,
    /// For a merge, the timestamps that can be selected.
    merged_ms: Option<Range<i64>>,
    spare: SpareBuffers,
}

/// The rest of a job is left to the sink.
struct Stopped;

impl From<(i64, BatchError)> for Stopped {
    fn from(_: (i64, BatchError)) -> Self {
        Self
    }
}

impl Worker {
    fn new(sink: &Sink, spare: &SpareBuffers, is_for_merge: bool) -> Self {
        let mut renderer = sink.renderer.clone();
        renderer.take_totals();
        let mut reading = ReadState::default();
        reading.shows_control = sink.reading.shows_control;
        // The last record of a batch tells a merge how far its partition has come.
        reading.prefilter = sink.prefilter(is_for_merge.into());
        let merged_ms = if is_for_merge { Some(sink.selectable_ms()) } else { None };
        renderer.speculate();
        Self {
            renderer,
            reading,
            expects_ids: sink.expects_ids(),
            formats: sink.formats(),
            merged_ms,
            spare: Arc::clone(spare),
        }
    }

    fn run(&mut self, job: &Fetched, chunks: &SyncSender<Chunk>) {
        let Self { renderer, reading, expects_ids, formats, merged_ms, spare } = self;
        // Without a chunk, the sink gets the whole job.
        let Some(decoded) = formats.without_decoder(&job.topic) else { return };
        let empty = |next_offset| {
            let lines = Lines::in_buffer(spare.lock().pop().unwrap_or_default());
            Chunk { lines, printed: 0, totals: Totals::default(), next_offset }
        };
        let mut chunk = empty(Some(job.from));
        let read = job.read(reading, |batch, record| {
            if record.body_size > RECORD_BYTES_MAX || (*expects_ids && may_have_schema(record)) {
                return Err(Stopped);
            }
            let fetched = LogRecord::of(job, batch, record);
            let is_selected =
                renderer.render(fetched, &decoded, 0, &mut chunk.lines.text).map_err(|_| Stopped)?;
            if let Some(times_ms) = merged_ms {
                chunk.lines.note(record.timestamp_ms, is_selected, times_ms);
            }
            chunk.printed += u64::from(is_selected);
            chunk.next_offset = Some(record.offset.0 + 1);
            if chunk.lines.text.len() >= CHUNK_BYTES {
                chunk.totals = renderer.take_totals();
                let next = empty(chunk.next_offset);
                chunks.send(std::mem::replace(&mut chunk, next)).map_err(|_| Stopped)?;
            }
            Ok(ControlFlow::Continue(()))
        });
        chunk.totals = renderer.take_totals();
        chunk.next_offset = chunk.next_offset.filter(|_| read.is_err());
        // The receiver is gone if the output has ended.
        let _ = chunks.send(chunk);
    }
}

#[cfg(test)]
mod tests {
    use klamm_cli_base::format::RecordFormat;
    use klamm_cli_base::render::{Conditions, Filter, Selection, Skipped};
    use klamm_record::{BatchBuilder, Codec, Compression};
    use klamm_types::{LeaderEpoch, Offset};
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// What sets a batch apart from ordinary JSON lines.
    #[derive(Debug, Clone, Copy)]
    enum Anomaly {
        None,
        NotJson,
        NotAnObject,
        TooDeep,
        NotUtf8,
        Large,
        Corrupt,
    }

    fn batch(offset: i64, count: i64, anomaly: Anomaly, is_compressed: bool) -> Vec<u8> {
        let compression = if is_compressed { Compression::from(Codec::Zstd) } else { Compression::NONE };
        let mut builder = BatchBuilder::new(compression).at(Offset(offset), LeaderEpoch(0));
        for id in offset..offset + count {
            let value = match anomaly {
                _ if id != offset + count / 2 => format!(
                    r#"{{"id":{id},"ms":{},"text":"{}"}}"#,
                    id * 7 % 10,
                    "x".repeat(id as usize % 900)
                )
                .into(),
                Anomaly::NotJson => b"{\"id\":".to_vec(),
                Anomaly::NotAnObject => format!("[{id}]").into(),
                Anomaly::TooDeep => vec![b'['; 6_000],
                Anomaly::NotUtf8 => b"{\"ms\":9,\"text\":\"x\xff\"}".to_vec(),
                Anomaly::Large => vec![b'x'; RECORD_BYTES_MAX + 1],
                Anomaly::None | Anomaly::Corrupt => b"{}".to_vec(),
            };
            builder.append(id, None, Some(&value), []);
        }
        let mut bytes = builder.build().unwrap().to_vec();
        if matches!(anomaly, Anomaly::Corrupt) {
            *bytes.last_mut().unwrap() ^= 0x7f;
        }
        bytes
    }

    fn fetches() -> impl Strategy<Value = Vec<Fetched>> {
        let anomalies =
            [Anomaly::NotJson, Anomaly::NotAnObject, Anomaly::TooDeep, Anomaly::NotUtf8, Anomaly::Large];
        let anomaly = prop_oneof![12 => Just(Anomaly::None), 6 => select(anomalies.to_vec()), 1 => Just(Anomaly::Corrupt)];
        let shapes = prop::collection::vec((1..900i64, anomaly, any::<bool>()), 1..4);
        prop::collection::vec((shapes, 0..3i64), 1..5).prop_map(|fetches| {
            let mut offset = 0;
            let fetched = |(shapes, margin): (Vec<(i64, Anomaly, bool)>, i64)| {
                let from = offset + margin;
                let mut bytes = Vec::new();
                for (count, anomaly, is_compressed) in shapes {
                    bytes.extend(batch(offset, count, anomaly, is_compressed));
                    offset += count;
                }
                Fetched {
                    topic: "t".into(),
                    partition: 0,
                    from,
                    end: offset - margin,
                    batches: bytes.into(),
                    log_start: 0,
                    last_stable: offset,
                    high_watermark: offset,
                    aborted: Vec::new(),
                    follows_failure: false,
                }
            };
            fetches.into_iter().map(fetched).collect()
        })
    }

    fn sink(format: &str, selects: bool, pattern: Option<&str>, count_max: u64, has_corrupt: bool) -> Sink {
        let format = RecordFormat::compile(format, "format", false).unwrap();
        let mut selection = Selection::default();
        selection.filters.extend(pattern.map(|pattern| Filter::parse(pattern).unwrap()));
        if selects {
            selection.filters.push(Filter::parse("!3,").unwrap());
            selection.conditions = Conditions::compile(&[".ms > 2".to_owned()], None).unwrap();
        }
        let mut sink = Sink::new(Renderer::new(format, selection), count_max);
        // Only then, so that other cases compare the search of a batch with that of each record.
        sink.reading.prefilter = if has_corrupt { sink.prefilter(0) } else { None };
        sink
    }

    /// The output, the first error and the sink's counts.
    fn print(
        fetches: &[Fetched],
        mut sink: Sink,
        uses_pipeline: bool,
    ) -> (Vec<u8>, Option<String>, u64, Skipped, u64) {
        let mut pipeline = Pipeline::default();
        let mut output = Output::in_memory();
        let mut fetches = fetches.iter();
        let mut error = None;
        while error.is_none() && !sink.is_done() {
            let rest = match (!pipeline.is_full()).then(|| fetches.next()).flatten() {
                Some(fetched) => {
                    (!uses_pipeline || !pipeline.submit(fetched, &sink)).then(|| fetched.clone())
                }
                None if pipeline.is_empty() => break,
                None => pipeline.write_oldest(&mut sink, &mut output).unwrap(),
            };
            error =
                rest.and_then(|rest| sink.print(&rest, &mut output).err()).map(|error| format!("{error:?}"));
        }
        (
            output.bytes().to_vec(),
            error,
            sink.printed,
            sink.renderer.selection.conditions.skipped,
            sink.skipped,
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(48) })]

        #[test]
        fn output_and_errors_are_those_of_the_sink_alone(
            fetches in fetches(),
            format in select(&["%s\\n", "json", "%o %s{.id}\\n", "%o %s{json}\\n", "%i\\n"][..]),
            selects: bool,
            pattern in prop::option::weighted(0.4, select(&[r#"^\{"id":1"#, r#"77,"ms":9"#, r#"xxx"\}$"#][..])),
            count_max in prop_oneof![Just(u64::MAX), 1..3_000u64],
        ) {
            let has_corrupt = print(&fetches, sink("%o", false, None, u64::MAX, false), false).1.is_some();
            let sink = || sink(format, selects, pattern, count_max, has_corrupt);
            let [alone, with_pipeline] = [false, true].map(|uses_pipeline| print(&fetches, sink(), uses_pipeline));
            prop_assert!(alone == with_pipeline);
        }
    }
}
