//! Compresses sealed batches on all cores, between the producer and its sender.
//!
//! Every event of the producer passes through here, and reaches the sender in the order in which it was submitted. The
//! batches that wait are charged to `buffer.memory`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::available_parallelism;

use klamm_record::{Compression, Compressor, ProducerState};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};

use super::pool::Pool;
use super::queue::{Batch, Content, Rules};
use super::sender::Event;

/// One thread fills batches about as fast as this many compress them, and each holds a codec's tables.
const WORKERS_MAX: usize = 16;
/// With this many batches per worker the caller must wait. More would leave the CPU's caches before their turn.
const BACKLOG_PER_WORKER: usize = 4;

pub(super) struct CompressionStage {
    shared: Arc<Shared>,
    runtime: Handle,
    workers_max: usize,
}

struct Shared {
    compression: Compression,
    is_transactional: bool,
    pool: Pool,
    events: mpsc::UnboundedSender<Event>,
    state: Mutex<State>,
    /// The length of `State::jobs`, which the caller reads for every record.
    backlog: AtomicUsize,
    shrunk: Notify,
}

#[derive(Default)]
struct State {
    /// The events that have not been forwarded; `None` for a batch that is not compressed yet.
    ordered: VecDeque<Option<Event>>,
    /// The number of events that have left `ordered`.
    forwarded: u64,
    jobs: VecDeque<Job>,
    workers: usize,
    /// The compressors of workers that have run out of jobs.
    idle: Vec<Compressor>,
}

struct Job {
    /// The number of events before this one.
    position: u64,
    queue: usize,
    batch: Batch,
}

impl CompressionStage {
    /// Workers are blocking tasks of the current runtime.
    pub(super) fn new(rules: &Rules, pool: Pool, events: mpsc::UnboundedSender<Event>) -> Self {
        let Rules { compression, is_transactional, .. } = *rules;
        let workers_max = if compression == Compression::NONE {
            0
        } else {
            available_parallelism().map_or(1, usize::from).min(WORKERS_MAX)
        };
        let shared = Shared {
            compression,
            is_transactional,
            pool,
            events,
            state: Mutex::default(),
            backlog: AtomicUsize::new(0),
            shrunk: Notify::new(),
        };
        Self { shared: Arc::new(shared), runtime: Handle::current(), workers_max }
    }

    #[inline]
    pub(super) fn has_capacity(&self) -> bool {
        self.shared.backlog.load(Ordering::Relaxed) <= self.workers_max * BACKLOG_PER_WORKER
    }

    pub(super) async fn wait_for_capacity(&self) {
        while !self.has_capacity() {
            self.shared.shrunk.notified().await;
        }
    }

    pub(super) fn submit(&self, event: Event) {
        let mut state = self.shared.state.lock();
        match event {
            Event::Sealed { queue, batch } if self.workers_max > 0 => {
                let position = state.forwarded + state.ordered.len() as u64;
                state.ordered.push_back(None);
                state.jobs.push_back(Job { position, queue, batch });
                self.shared.backlog.store(state.jobs.len(), Ordering::Relaxed);
                if state.workers < self.workers_max {
                    state.workers += 1;
                    let shared = Arc::clone(&self.shared);
                    let compressor = state.idle.pop();
                    self.runtime.spawn_blocking(move || shared.work(compressor));
                }
            }
            event => {
                state.ordered.push_back(Some(event));
                self.shared.forward(&mut state);
            }
        }
    }
}

impl Drop for CompressionStage {
    /// The batches of a dropped producer are not sent, and its runtime would wait for them to be compressed.
    fn drop(&mut self) {
        self.shared.state.lock().jobs.clear();
    }
}

impl Shared {
    fn work(&self, compressor: Option<Compressor>) {
        let mut compressor = compressor.unwrap_or_else(|| Compressor::new(self.compression));
        let mut state = self.state.lock();
        while let Some(Job { position, queue, mut batch }) = state.jobs.pop_front() {
            self.backlog.store(state.jobs.len(), Ordering::Relaxed);
            drop(state);
            self.shrunk.notify_one();
            batch.content = self.compress(batch.content, &mut compressor);
            state = self.state.lock();
            let index = (position - state.forwarded) as usize;
            state.ordered[index] = Some(Event::Sealed { queue, batch });
            self.forward(&mut state);
        }
        state.workers -= 1;
        state.idle.push(compressor);
    }

    /// The sender fills in the producer id and sequence number, which are outside the compressed part.
    fn compress(&self, content: Content, compressor: &mut Compressor) -> Content {
        let Content::Records(mut builder) = content else { return content };
        builder
            .set_producer(ProducerState { is_transactional: self.is_transactional, ..ProducerState::NONE });
        let mut bytes = self.pool.take();
        if let Err(error) = builder.build_compressed(compressor, &mut bytes) {
            return Content::Failed(error);
        }
        self.pool.put_builder(builder);
        Content::Compressed(bytes)
    }

    fn forward(&self, state: &mut State) {
        while let Some(event) = state.ordered.front_mut().and_then(Option::take) {
            state.ordered.pop_front();
            state.forwarded += 1;
            // The send cannot fail, because the sender outlives its producer.
            let _ = self.events.send(event);
        }
    }
}
