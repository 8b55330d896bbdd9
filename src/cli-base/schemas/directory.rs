//! The `_schemas` topic of a log directory, in place of a registry for decoding.
//!
//! The topic is first read for the first record with an ID, so that other topics pay nothing. For each further ID, what has been
//! appended since is read. Nothing is written or locked.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use klamm_bucket::is_bucket;
use klamm_client::up_convert;
use klamm_directory::paths::{shown, split};
use klamm_directory::{Directory, Findings, has_segments};
use klamm_log_reader::LogReader;
use klamm_record::{DecompressionLimits, Scratch, batches};
use klamm_schemas::registry::{ApiError, Method, Request, State};
use klamm_storage::PartitionDir;
use klamm_types::{Offset, SCHEMAS_TOPIC, TopicName, TopicPartition};
use parking_lot::Mutex;
use serde_json::Value;

use crate::exit::{in_one_line, usage};
use crate::output::{Severity, report_directly};

const READ_BYTES: usize = 1 << 20;

pub(super) struct SchemasTopic {
    dir: PathBuf,
    /// `--schemas auto`.
    is_requested: bool,
    replay: Mutex<Option<Replay>>,
}

struct Replay {
    log: LogReader,
    next: Offset,
    state: State,
    has_damage: bool,
}

/// The log directory above a partition directory or a segment, or else `path` itself.
pub fn log_directory_of(path: &Path) -> PathBuf {
    let canonical =
        if is_bucket(path) { Ok(path.to_owned()) } else { Path::new(".").join(path).canonicalize() };
    let Ok(canonical) = canonical else { return path.to_owned() };
    let is_segment = canonical.is_file() || canonical.extension().is_some_and(|it| it == "log");
    let folder = if is_segment { canonical.parent().unwrap_or(&canonical) } else { &canonical };
    // The name of a log directory can look like that of a partition, as kafka-1 does.
    let is_partition =
        PartitionDir::parse(folder).is_some() && has_segments(&Findings::ignored().locate(folder));
    match folder.parent() {
        Some(parent) if is_partition => parent.to_owned(),
        _ => path.to_owned(),
    }
}

/// The directory has no replica of the topic, which matters only to records that have a schema.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct SchemasElsewhere(String);

impl SchemasTopic {
    /// If the topic `is_requested`, fails unless `dir` has it.
    pub(super) fn new(dir: &Path, is_requested: bool) -> anyhow::Result<Self> {
        let topic = Self { dir: dir.to_owned(), is_requested, replay: Mutex::default() };
        if is_requested {
            let remedy = "name a registry with '--schemas URL', or a file with '--schema FILE'";
            let log = topic
                .open()
                .map_err(|error| usage(format!("'--schemas auto': {}; {remedy}", in_one_line(&error))))?;
            let log = log.ok_or_else(|| {
                usage(format!("'--schemas auto': {} has no topic {SCHEMAS_TOPIC}; {remedy}", shown(dir)))
            })?;
            *topic.replay.lock() = Some(Replay::new(log));
        }
        Ok(topic)
    }

    /// Whether an ID that it lacks may be no ID at all: the user has not asked for these schemas, and none is lost.
    pub(super) fn is_unrequested(&self) -> bool {
        !self.is_requested && !self.replay.lock().as_ref().is_some_and(|replay| replay.has_damage)
    }

    /// False if the directory is known to lack the topic. This makes no request to a bucket.
    pub(super) fn may_exist(&self) -> bool {
        let has_folder = |dir: &PathBuf| dir.join(format!("{SCHEMAS_TOPIC}-0")).exists();
        self.replay.lock().is_some() || is_bucket(&self.dir) || split(&self.dir).iter().any(has_folder)
    }

    /// Reads the topic to its end, and returns whether the directory has it. May fail with [`SchemasElsewhere`].
    pub(super) fn catch_up(&self) -> anyhow::Result<bool> {
        let may_exist = self.may_exist();
        let mut replay = self.replay.lock();
        if replay.is_none() {
            *replay = match self.open() {
                Ok(log) => log.map(Replay::new),
                Err(error) if may_exist => return Err(error),
                Err(error) => return Err(SchemasElsewhere(in_one_line(&error)).into()),
            };
        }
        let Some(replay) = &mut *replay else { return Ok(false) };
        replay.advance().with_context(|| format!("cannot read {SCHEMAS_TOPIC} in {}", shown(&self.dir)))?;
        Ok(true)
    }

    /// Answers a GET request of the registry's API from what has been read.
    pub(super) fn get(&self, target: &str) -> Result<Value, ApiError> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = Request { method: Method::Get, path, query, body: b"" };
        let decision = match &*self.replay.lock() {
            Some(replay) => replay.state.decide(&request),
            None => State::default().decide(&request),
        };
        let place = format!("the topic {SCHEMAS_TOPIC} of {}", shown(&self.dir));
        decision.map(|it| it.response).map_err(|error| {
            ApiError::new(error.code, format!("{} in {place}", error.message.trim_end_matches('.')))
        })
    }

    /// `None` if there is no such topic. Fails if there is one, but not here.
    fn open(&self) -> anyhow::Result<Option<LogReader>> {
        // The command's own reader reports what is wrong with the directory.
        let findings = Findings::ignored();
        let directory = Directory::open(&findings.locate(&self.dir), &findings)?;
        let partition = TopicPartition::new(TopicName::new(SCHEMAS_TOPIC)?, 0);
        match directory.log(&partition)? {
            None if directory.partitions_of(SCHEMAS_TOPIC).is_some() => {
                Err(anyhow!("{}", directory.absence(&partition)))
            }
            log => Ok(log),
        }
    }
}

impl Replay {
    fn new(log: LogReader) -> Self {
        Self { log, next: Offset::ZERO, state: State::default(), has_damage: false }
    }

    /// Like a registry, it does not wait for transactions. A replica's checkpoint of the high watermark would be too old.
    fn advance(&mut self) -> anyhow::Result<()> {
        let end = self.log.log_end_offset()?;
        if end <= self.next {
            return Ok(());
        }
        let mut cursor = self.log.cursor(self.next.max(self.log.log_start_offset()?));
        while let Some(bytes) = cursor.read_intact(READ_BYTES, end, |damage| {
            self.has_damage = true;
            report_directly(
                Severity::Damage,
                format_args!("schemas may be missing: {}", damage.description()),
            );
        })? {
            self.apply(&bytes)?;
        }
        self.next = end;
        Ok(())
    }

    fn apply(&mut self, bytes: &Bytes) -> anyhow::Result<()> {
        let mut scratch = Scratch::new();
        for batch in batches(&up_convert(bytes)?) {
            let batch = batch?;
            let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
            while let Some(record) = records.next() {
                let record = record?;
                self.state.apply(record.key.unwrap_or_default(), record.value, record.timestamp_ms);
            }
        }
        Ok(())
    }
}
