//! Decompresses, decodes, filters and formats batches on all cores, and writes the result in order.
//!
//! The [threads](super::worker) handle only records that need nothing else. At any other one, where `-c` ends the output, and if
//! the [`Sink`] has changed since a job was given out, the rest of the job goes back to the sink. So output and messages are exactly
//! what it would have produced alone. The exception is a malformed record in a batch with a valid checksum: if it cannot match
//! `--grep`, it is not parsed.

use std::collections::VecDeque;
use std::io::Write as _;
use std::num::NonZero;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread;

use klamm_cli_base::output::Output;
use klamm_client::Fetched;
use klamm_record::batches;
use parking_lot::Mutex;

use super::rendered::Lines;
use super::sink::Sink;
use super::verdicts::Verdicts;
use super::worker::{Chunk, Purpose, SpareLines, Worker};

/// More threads do not help, since one thread reads and one writes.
const THREADS_MAX: usize = 8;
/// That of the main thread, which decodes the same nested values.
const STACK_BYTES: usize = 8 << 20;
/// Less data is printed sooner than it is passed to a thread and back.
const FETCHED_BYTES_MIN: usize = 32 << 10;
/// A merge has the reads of other partitions ready, and with many partitions all its reads are small.
const MERGED_BYTES_MIN: usize = 8 << 10;
/// Fetched data is divided between threads at the first batch boundary after this.
const JOB_BYTES: usize = 192 << 10;
/// A larger pipe is no faster.
pub(super) const PIPE_BYTES: i32 = 256 << 10;
/// These limits bound memory, whatever the compression ratio and however slowly stdout is read.
const JOBS_PER_THREAD: usize = 3;
/// For the small jobs of a merge, which would otherwise cost a wake-up each.
const SMALL_JOBS_PER_THREAD: usize = 16;
const PENDING_BYTES_MAX: usize = 16 << 20;
/// Enough for the JSON of a batch of 1 MB, so that a thread does not wait until the job before its own is written.
const CHUNKS_PER_JOB: usize = 12;
const SPARE_LINES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Pipeline {
    purpose: Purpose,
    /// Started with the first large fetch.
    threads: Option<Threads>,
    /// The newest one.
    snapshot: Option<Arc<Snapshot>>,
    /// Jobs in the order of their output.
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    has_grown_pipe: bool,
    spare: SpareLines,
}

/// A copy of one version of the sink for each thread.
struct Snapshot {
    workers: Vec<Mutex<Worker>>,
    version: u64,
}

struct Pending {
    job: Fetched,
    /// That of its snapshot.
    version: u64,
    chunks: Receiver<Chunk>,
}

/// What the threads have made of a job.
pub(super) struct Outcome {
    pub(super) job: Fetched,
    pub(super) lines: Vec<Lines>,
    /// The offset from which the sink has to render it.
    pub(super) rest_from: Option<i64>,
}

/// They end when this is dropped.
struct Threads {
    jobs: Sender<(Fetched, Arc<Snapshot>, SyncSender<Chunk>)>,
    count: usize,
}

impl Pipeline {
    pub(super) fn new(purpose: Purpose) -> Self {
        Self { purpose, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        let threads = self.threads.as_ref().map_or(0, |threads| threads.count);
        let has_small_jobs =
            self.purpose == Purpose::Merge && self.pending_bytes < threads * JOBS_PER_THREAD * JOB_BYTES / 2;
        let jobs_per_thread = if has_small_jobs { SMALL_JOBS_PER_THREAD } else { JOBS_PER_THREAD };
        self.pending.len() > threads * jobs_per_thread || self.pending_bytes > PENDING_BYTES_MAX
    }

    /// Returns false if the pipeline is empty and the caller should handle `fetched` itself.
    pub(super) fn submit(&mut self, fetched: &Fetched, sink: &Sink) -> bool {
        sink.stored_search.observe(fetched);
        let is_possible = match self.purpose {
            Purpose::Print | Purpose::Merge => sink.can_render_ahead(),
            Purpose::Select => sink.can_select_ahead(),
        };
        let bytes_min = if self.purpose == Purpose::Merge { MERGED_BYTES_MIN } else { FETCHED_BYTES_MIN };
        if self.is_empty() && (fetched.batches.len() < bytes_min || !is_possible) {
            return false;
        }
        let threads = self.threads.get_or_insert_with(Threads::start);
        if threads.count == 0 {
            return false;
        }
        self.snapshot.take_if(|snapshot| snapshot.version != sink.version());
        let snapshot = self
            .snapshot
            .get_or_insert_with(|| Arc::new(Snapshot::of(sink, threads.count, self.purpose, &self.spare)));
        let mut jobs = divide(fetched);
        if self.purpose == Purpose::Select && jobs.len() < threads.count {
            // The sink waits for them before it takes the next fetch.
            let parts = threads.count.div_ceil(jobs.len());
            jobs = jobs.iter().flat_map(|job| divide_offsets(job, parts)).collect();
        }
        for job in jobs {
            let (sender, chunks) = sync_channel(CHUNKS_PER_JOB);
            // If no thread takes the job, its channel closes and the sink gets all of it.
            let _ = threads.jobs.send((job.clone(), Arc::clone(snapshot), sender));
            self.pending_bytes += job.batches.len();
            self.pending.push_back(Pending { job, version: snapshot.version, chunks });
        }
        true
    }

    fn pop_oldest(&mut self) -> Option<Pending> {
        let oldest = self.pending.pop_front()?;
        self.pending_bytes -= oldest.job.batches.len();
        Some(oldest)
    }

    /// Writes the output of the oldest job. Returns the part that the sink has to print itself.
    pub(super) fn write_oldest(
        &mut self,
        sink: &mut Sink,
        output: &mut Output,
    ) -> anyhow::Result<Option<Fetched>> {
        let Some(Pending { job: mut rest, version, chunks }) = self.pop_oldest() else { return Ok(None) };
        if version != sink.version() {
            return Ok(Some(rest));
        }
        for Chunk { lines, selected, totals, next_offset, .. } in chunks {
            if selected >= sink.remaining() {
                break;
            }
            // If the text cannot be kept, the sink's own attempt reports why.
            let Ok(is_kept) = sink.renderer.keep_output(&lines.text) else { break };
            if lines.text.len() >= JOB_BYTES / 2 && !std::mem::replace(&mut self.has_grown_pipe, true) {
                output.grow_pipe(PIPE_BYTES);
            }
            if !is_kept {
                output.write_all(&lines.text)?;
            }
            sink.printed += selected - lines.records.len() as u64;
            sink.renderer.add_totals(totals);
            if lines.records.len() > 0 {
                sink.advance(&rest, lines.records.at(0).offset.0);
                let printed = lines.records.with(0, |record| sink.print_selected(record, output));
                printed.map_err(|error| error.in_partition(&rest.topic, rest.partition))?;
            }
            sink.advance(&rest, next_offset.unwrap_or_else(|| rest.next_position().0));
            self.recycle(lines);
            let Some(next_offset) = next_offset else { return Ok(None) };
            rest.from = next_offset;
        }
        Ok(Some(rest))
    }

    /// Waits for the oldest job of a merge.
    pub(super) fn take_oldest(&mut self, sink: &mut Sink) -> Option<Outcome> {
        let Pending { job, version, chunks } = self.pop_oldest()?;
        let mut outcome = Outcome { lines: Vec::new(), rest_from: Some(job.from), job };
        if version != sink.version() {
            return Some(outcome);
        }
        for Chunk { lines, totals, next_offset, .. } in chunks {
            sink.renderer.add_totals(totals);
            outcome.lines.push(lines);
            outcome.rest_from = next_offset;
        }
        Some(outcome)
    }

    /// Starts the tests of the records of `fetched`, if that is worthwhile. Needs [`Purpose::Select`].
    pub(super) fn select(&mut self, fetched: &Fetched, sink: &Sink) -> Option<Verdicts> {
        if !sink.has_slow_tests() || !self.submit(fetched, sink) {
            return None;
        }
        self.pending_bytes = 0;
        let chunks = std::mem::take(&mut self.pending).into_iter().flat_map(|pending| pending.chunks);
        Some(Verdicts::new(Box::new(chunks.flat_map(|chunk| chunk.verdicts)), sink.version()))
    }

    pub(super) fn recycle(&self, mut lines: Lines) {
        let mut spare = self.spare.lock();
        if spare.len() < SPARE_LINES_MAX {
            lines.clear();
            spare.push(lines);
        }
    }
}

impl Snapshot {
    fn of(sink: &Sink, threads: usize, purpose: Purpose, spare: &SpareLines) -> Self {
        Self {
            workers: (0..threads).map(|_| Mutex::new(Worker::new(sink, purpose, spare))).collect(),
            version: sink.version(),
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

/// Each part has all batches of `job`, and a share of its offsets.
fn divide_offsets(job: &Fetched, parts: usize) -> impl Iterator<Item = Fetched> {
    let first = batches(&job.batches).next().and_then(Result::ok);
    let start = first.map_or(job.from, |batch| job.from.max(batch.header.base_offset.0));
    let end = job.next_position().0;
    let share = (end - start) / parts as i64 + 1;
    (start..end).step_by(share.max(1) as usize).map(move |from| Fetched {
        from,
        end: end.min(from.saturating_add(share)),
        ..job.clone()
    })
}

impl Threads {
    fn start() -> Self {
        let (jobs, queue) = channel();
        let mut threads = Self { jobs, count: 0 };
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let queue = Arc::new(Mutex::new(queue));
        while cores > 1 && threads.count < cores.min(THREADS_MAX) {
            let (queue, index) = (Arc::clone(&queue), threads.count);
            let take = move || queue.lock().recv().ok();
            let run = move || {
                while let Some((job, snapshot, chunks)) = take() {
                    snapshot.workers[index].lock().run(&job, &chunks);
                }
            };
            if thread::Builder::new().name("format".to_owned()).stack_size(STACK_BYTES).spawn(run).is_err() {
                break;
            }
            threads.count += 1;
        }
        threads
    }
}

#[cfg(test)]
mod tests {
    use klamm_cli_base::format::RecordFormat;
    use klamm_cli_base::render::{Conditions, Filter, Renderer, Selection, Skipped};
    use klamm_record::{BatchBuilder, Codec, Compression};
    use klamm_types::{LeaderEpoch, Offset};
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::read::worker::RECORD_BYTES_MAX;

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
                None => pipeline.write_oldest(&mut sink, &mut output).unwrap_or_else(|why| {
                    error = Some(why.to_string());
                    None
                }),
            };
            if let Some(Err(why)) = rest.map(|rest| sink.print(&rest, &mut output)) {
                error = Some(why.in_partition("t", 0).to_string());
            }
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
