//! The committed records of one side's partition, in order. A thread reads and decompresses them ahead of the comparison.

use std::ops::{ControlFlow, Range};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};

use klamm_cli_base::exit::in_one_line;
use klamm_client::admin::LATEST;
use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, ReadState,
};
use klamm_directory::Directory;
use klamm_log_reader::TransactionOutcome;
use klamm_record::{BatchError, BatchHeader, DecompressionLimits, RecordList, RecordRef, Scratch};
use klamm_types::Offset;
use tokio::runtime::Handle;

use crate::verify::against::partition::Stop;
use crate::verify::against::reader::{DELETED_MEANWHILE, Reader, Unread};
use crate::verify::against::side::{Side, Store};
use crate::verify::comparison::PartitionRef;

/// A chunk ends with the record that takes it beyond this.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_AHEAD: usize = 2;

/// One side's partition.
#[derive(Clone)]
pub(super) struct Log {
    pub(super) side: usize,
    pub(super) of: Side,
    pub(super) partition: PartitionRef,
    pub(super) offsets: Range<i64>,
    pub(super) runtime: Handle,
}

pub(super) struct Stream {
    chunks: Receiver<Result<Chunk, Stop>>,
    spent: Sender<RecordList>,
    chunk: Chunk,
    /// The index in the chunk of the next record.
    next: usize,
}

#[derive(Default)]
struct Chunk {
    records: RecordList,
    count: usize,
    is_last: bool,
    /// The number and the size of the batches so far.
    read: (u64, u64),
}

/// The reading thread's end of a [`Stream`].
struct Feed {
    chunks: SyncSender<Result<Chunk, Stop>>,
    spent: Receiver<RecordList>,
    chunk: Chunk,
    last_batch: Option<Offset>,
    /// The offset after the last record.
    position: i64,
}

impl Log {
    /// The first offset of the oldest transaction that is open at the end.
    pub(super) fn open_transaction(&self) -> Result<Option<i64>, Stop> {
        if self.offsets.is_empty() {
            return Ok(None);
        }
        let partition = &self.partition.partition;
        let stable = match &self.of.store {
            Store::Cluster(cluster) => {
                let asked = cluster.offsets_at(
                    std::slice::from_ref(partition),
                    LATEST,
                    IsolationLevel::ReadCommitted,
                );
                match self.runtime.block_on(asked).remove(partition) {
                    Some(Ok(found)) => Ok(found.offset.unwrap_or_default()),
                    Some(Err(error)) => Err(error.to_string()),
                    None => Err("the leader does not tell its last stable offset".to_owned()),
                }
            }
            Store::Directory(directory) => directory
                .last_stable_offset(partition, Offset(self.offsets.end))
                .map_err(|error| in_one_line(&error)),
        };
        let stable = stable.map_err(|why| self.stop(self.offsets.end, Unread::Failed(why)))?.0;
        Ok((stable < self.offsets.end).then_some(stable.max(self.offsets.start)))
    }

    /// The same partition from the end of this one to where it ends now.
    pub(super) fn newer(&self) -> Result<Self, Stop> {
        let end = self.runtime.block_on(self.of.current_end(&self.partition.partition));
        let mut newer = Self { offsets: self.offsets.end..end, ..self.clone() };
        newer.offsets.end = newer.open_transaction()?.unwrap_or(end);
        Ok(newer)
    }

    pub(super) fn read(&self) -> Result<Stream, Stop> {
        self.read_from(self.offsets.start)
    }

    pub(super) fn read_from(&self, start: i64) -> Result<Stream, Stop> {
        let (chunks_sender, chunks) = sync_channel(CHUNKS_AHEAD);
        let (spent, spent_receiver) = channel();
        let is_empty = start >= self.offsets.end;
        if !is_empty {
            let log = self.clone();
            let feed = Feed {
                chunks: chunks_sender,
                spent: spent_receiver,
                chunk: Chunk::default(),
                last_batch: None,
                position: start,
            };
            let started = std::thread::Builder::new().spawn(move || feed.run(&log));
            started.map_err(|error| {
                self.stop(start, Unread::Failed(format!("no thread can be started: {error}")))
            })?;
        }
        Ok(Stream { chunks, spent, chunk: Chunk { is_last: is_empty, ..Chunk::default() }, next: 0 })
    }

    /// Calls `each` with every record.
    pub(super) fn for_each(&self, mut each: impl FnMut(&RecordRef<'_>)) -> Result<(), Stop> {
        let mut stream = self.read()?;
        while let Some(record) = stream.peek()? {
            each(&record);
            stream.advance();
        }
        Ok(())
    }

    pub(super) fn stop(&self, offset: i64, unread: Unread) -> Stop {
        Stop::of_unread(self.side, &self.of, offset, unread)
    }
}

impl Stream {
    /// The next record; `None` at the end.
    #[inline]
    pub(super) fn peek(&mut self) -> Result<Option<RecordRef<'_>>, Stop> {
        while self.next == self.chunk.count {
            if self.chunk.is_last {
                return Ok(None);
            }
            self.receive()?;
        }
        Ok(Some(self.chunk.records.at(self.next)))
    }

    /// Consumes the record that [`Self::peek`] has returned.
    #[inline]
    pub(super) fn advance(&mut self) {
        self.next += 1;
    }

    /// The number and the size of the batches that were read.
    pub(super) fn batches_read(&self) -> (u64, u64) {
        self.chunk.read
    }

    fn receive(&mut self) -> Result<(), Stop> {
        let chunk =
            self.chunks.recv().map_err(|_| Stop::NotCompared("a reader has stopped".to_owned()))??;
        // The thread is gone after its last chunk.
        let _ = self.spent.send(std::mem::replace(&mut self.chunk, chunk).records);
        self.next = 0;
        Ok(())
    }
}

impl Feed {
    fn run(mut self, log: &Log) {
        let read = match &log.of.store {
            Store::Cluster(cluster) => self.read_leader(cluster, log),
            Store::Directory(directory) => self.read_files(directory, log),
        };
        // The records before a failure are compared first. The receiver is gone if the comparison has ended.
        self.chunk.is_last = read.is_ok();
        let _ = self.chunks.send(Ok(self.chunk));
        if let Err(unread) = read {
            let _ = self.chunks.send(Err(log.stop(self.position, unread)));
        }
    }

    fn read_leader(&mut self, cluster: &Cluster, log: &Log) -> Result<(), Unread> {
        let _runtime = log.runtime.enter();
        let assignment = Assignment {
            partition: log.partition.partition.clone(),
            topic_id: log.partition.topic_id,
            start: self.position,
            start_epoch: None,
            end: Some(log.offsets.end),
        };
        let options = ConsumerOptions { isolation: IsolationLevel::ReadCommitted, ..Default::default() };
        let mut consumer = Consumer::start(cluster, &options, vec![assignment]);
        let mut state = ReadState::default();
        while let Some(event) = log.runtime.block_on(consumer.next()) {
            match event {
                ConsumerEvent::Data(fetched) => {
                    let mut is_wanted = true;
                    let read = fetched.read(&mut state, |batch, record| {
                        let flow = self.push(batch, record);
                        is_wanted = flow.is_continue();
                        Ok::<_, (i64, BatchError)>(flow)
                    });
                    if let Err((_, error)) = read {
                        return Err(Unread::Damaged(error.to_string()));
                    }
                    if !is_wanted {
                        return Ok(());
                    }
                }
                ConsumerEvent::Ended(_) => return Ok(()),
                ConsumerEvent::PositionReset { .. } | ConsumerEvent::TopicRecreated { .. } => {
                    return Err(Unread::Failed(DELETED_MEANWHILE.to_owned()));
                }
                ConsumerEvent::Damage(_, loss) => return Err(Unread::Damaged(loss.message)),
                ConsumerEvent::Failure(_, loss) => return Err(Unread::Failed(loss.message)),
                ConsumerEvent::Failed(_, error) if error.is_corruption() => {
                    return Err(Unread::Damaged(error.to_string()));
                }
                ConsumerEvent::Failed(_, error) => return Err(Unread::Failed(error.to_string())),
                ConsumerEvent::Delayed(..) | ConsumerEvent::Blocked(..) | ConsumerEvent::Warning(..) => {}
            }
        }
        Err(Unread::Failed("the read has ended early".to_owned()))
    }

    /// Like a restore, it goes on after a transaction that is open, whose marker may never arrive in a copy.
    fn read_files(&mut self, directory: &Directory, log: &Log) -> Result<(), Unread> {
        let end = log.offsets.end;
        let mut reader = Reader::open(&log.of.store, &log.partition, self.position)?;
        let mut transactions = Reader::files(directory, &log.partition)?.transactions();
        let mut scratch = Scratch::new();
        let limits = DecompressionLimits::default();
        let damaged = |error: BatchError| Unread::Damaged(error.to_string());
        loop {
            let batches = log.runtime.block_on(reader.next(end))?;
            if batches.is_empty() {
                return Ok(());
            }
            for checked in batches {
                self.position = self.position.max(checked.base());
                if let Some(why) = checked.error {
                    return Err(Unread::Damaged(why));
                }
                let header = &checked.batch.header;
                if header.is_control() {
                    continue;
                }
                if header.is_transactional() {
                    let outcome = transactions.outcome(header.producer_id, header.base_offset, Offset(end));
                    if outcome.map_err(|error| Unread::Failed(error.to_string()))?
                        != TransactionOutcome::Committed
                    {
                        continue;
                    }
                }
                let batch = checked.batch.as_ref();
                let mut records = batch.records(&limits, &mut scratch).map_err(damaged)?;
                // Moving a record out of its result would take a fifth of the time.
                while let Some(record) = &records.next() {
                    let record = record.as_ref().map_err(|error| Unread::Damaged(error.to_string()))?;
                    if (self.position..end).contains(&record.offset.0) && self.push(header, record).is_break()
                    {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Breaks if the comparison has ended.
    #[inline]
    fn push(&mut self, batch: &BatchHeader, record: &RecordRef<'_>) -> ControlFlow<()> {
        if self.last_batch.replace(batch.base_offset) != Some(batch.base_offset) {
            self.chunk.read.0 += 1;
            self.chunk.read.1 += batch.size() as u64;
        }
        self.position = record.offset.0 + 1;
        self.chunk.records.push(record);
        self.chunk.count += 1;
        if self.chunk.records.size() < CHUNK_BYTES {
            return ControlFlow::Continue(());
        }
        let mut records = self.spent.try_recv().unwrap_or_default();
        records.truncate(0);
        let next = Chunk { records, read: self.chunk.read, ..Chunk::default() };
        match self.chunks.send(Ok(std::mem::replace(&mut self.chunk, next))) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    }
}
