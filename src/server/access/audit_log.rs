//! The audit log: one JSON object for each denied request, and optionally each allowed one, as a line in a file or a
//! record in a topic.
//!
//! ```text
//! {"time":"2026-12-22T10:00:00.5Z","principal":"User:anna","host":"10.0.0.7","operation":"READ","resource_type":"TOPIC",
//!  "resource":"orders","allowed":false,"rule":"DefaultDeny","request":"Fetch","references":1}
//! ```
//! Requests never wait for it. Up to [`BYTES_MAX`] of entries are buffered; further ones are dropped and counted:
//! `{"time":…,"lost":17}`.

use std::fmt;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use klamm_metadata::audit::{self, Action, AuditSink};
use klamm_protocol::ApiKey;
use klamm_security::authorization::{Operation, ResourceType, Rule};
use klamm_storage::disk::open_private_log;
use klamm_types::{Clock, SystemClock, TopicName, task};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{info, warn};

const BYTES_MAX: usize = 4 << 20;
/// Longer names are truncated, because clients choose them.
const NAME_CHARACTERS_MAX: usize = 1_000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditTarget {
    File(PathBuf),
    /// A topic in this cluster.
    Topic(TopicName),
}

impl fmt::Display for AuditTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Topic(topic) => write!(f, "topic {topic}"),
        }
    }
}

pub struct AuditLog {
    target: AuditTarget,
    lines: Arc<Lines>,
}

/// The task that writes the audit log to a file.
pub struct AuditFile {
    lines: Arc<Lines>,
    task: JoinHandle<()>,
}

/// A destination for audit entries. `Display` names it in log messages.
pub(crate) trait Destination: fmt::Display + Send + Sync {
    /// The most bytes per write.
    fn bytes_max(&self) -> usize;

    /// Writes whole lines.
    fn write(&self, text: Vec<u8>) -> impl Future<Output = Result<(), String>> + Send;
}

struct File(PathBuf);

/// The buffer of unwritten entries.
pub(crate) struct Lines {
    waiting: Mutex<Waiting>,
    changed: Notify,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct Waiting {
    text: Vec<u8>,
    lost: u64,
    /// Shutdown has begun.
    is_last: bool,
}

/// Receives every authorization decision.
struct Recorder {
    lines: Arc<Lines>,
    /// Allowed requests are logged too.
    has_allowed: bool,
    /// The audit topic, if there is one.
    topic: Option<TopicName>,
}

impl AuditLog {
    /// Starts recording this process's authorization decisions: denials, and with `with_allowed` also grants.
    pub fn open(target: AuditTarget, with_allowed: bool) -> io::Result<Self> {
        let topic = match &target {
            AuditTarget::File(path) => append(path, b"").map(|()| None)?,
            AuditTarget::Topic(topic) => Some(topic.clone()),
        };
        let lines = Lines::new(SystemClock::new());
        audit::set_sink(Box::new(Recorder { lines: Arc::clone(&lines), has_allowed: with_allowed, topic }));
        Ok(Self { target, lines })
    }

    /// The topic and its buffer, if the target is a topic.
    pub(crate) fn for_topic(&self) -> Option<(TopicName, Arc<Lines>)> {
        match &self.target {
            AuditTarget::Topic(topic) => Some((topic.clone(), Arc::clone(&self.lines))),
            AuditTarget::File(_) => None,
        }
    }

    /// Starts the writer task, if the target is a file.
    pub fn into_file(self) -> Option<AuditFile> {
        let AuditTarget::File(path) = self.target else { return None };
        let lines = Arc::clone(&self.lines);
        let task = task::spawn(async move { lines.write_to(&File(path)).await });
        Some(AuditFile { lines: self.lines, task })
    }
}

impl AuditFile {
    pub async fn close(self) {
        self.lines.end();
        // A panic has already been logged.
        let _ = self.task.await;
    }
}

impl Lines {
    fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { waiting: Mutex::default(), changed: Notify::new(), clock })
    }

    fn push(&self, object: &Value) {
        let line = object.to_string();
        let mut waiting = self.waiting.lock();
        if waiting.text.len() + line.len() >= BYTES_MAX {
            waiting.lost += 1;
            return;
        }
        waiting.text.extend_from_slice(line.as_bytes());
        waiting.text.push(b'\n');
        drop(waiting);
        self.changed.notify_one();
    }

    /// Lets the writer finish once the buffer is empty.
    pub(crate) fn end(&self) {
        self.waiting.lock().is_last = true;
        self.changed.notify_one();
    }

    /// Whole lines of at most `bytes_max` in total, or one longer line. `None` after shutdown.
    async fn next(&self, bytes_max: usize) -> Option<Vec<u8>> {
        loop {
            {
                let mut waiting = self.waiting.lock();
                if waiting.text.is_empty() && waiting.lost > 0 {
                    let lost = std::mem::take(&mut waiting.lost);
                    warn!("dropped {lost} audit log entries: they arrived faster than they could be written");
                    let line = json!({ "time": time(&*self.clock), "lost": lost });
                    return Some(format!("{line}\n").into_bytes());
                }
                if !waiting.text.is_empty() {
                    return Some(cut(&mut waiting.text, bytes_max));
                }
                if waiting.is_last {
                    return None;
                }
            }
            self.changed.notified().await;
        }
    }

    /// Writes entries to `destination` until shutdown, retrying after errors.
    pub(crate) async fn write_to(&self, destination: &impl Destination) {
        let mut is_failing = false;
        while let Some(text) = self.next(destination.bytes_max()).await {
            while let Err(why) = destination.write(text.clone()).await {
                if !std::mem::replace(&mut is_failing, true) {
                    warn!("cannot write the audit log to {destination}, retrying: {why}");
                }
                if self.waiting.lock().is_last {
                    return warn!(
                        "dropped the last audit log entries at shutdown: cannot write to {destination}"
                    );
                }
                self.clock.wait(RETRY_PAUSE).await;
            }
            if std::mem::take(&mut is_failing) {
                info!("resumed writing the audit log to {destination}");
            }
        }
    }
}

impl fmt::Display for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.display())
    }
}

impl Destination for File {
    fn bytes_max(&self) -> usize {
        usize::MAX
    }

    async fn write(&self, text: Vec<u8>) -> Result<(), String> {
        let path = self.0.clone();
        let written = spawn_blocking(move || append(&path, &text)).await;
        written.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

/// Removes whole lines from the front of `text`.
fn cut(text: &mut Vec<u8>, bytes_max: usize) -> Vec<u8> {
    if text.len() <= bytes_max {
        return std::mem::take(text);
    }
    let is_end = |byte: &u8| *byte == b'\n';
    let end = text[..bytes_max].iter().rposition(is_end).or_else(|| text.iter().position(is_end));
    let rest = text.split_off(end.map_or(text.len(), |end| end + 1));
    std::mem::replace(text, rest)
}

/// Reopens the file for each write, so that it can be rotated by renaming. A partial line is truncated away.
fn append(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = open_private_log(path)?;
    let before = file.metadata()?;
    file.write_all(text).inspect_err(|_| {
        if before.is_file() {
            // If this fails, the retry duplicates the partial write.
            let _ = file.set_len(before.len());
        }
    })
}

impl AuditSink for Recorder {
    fn record(&self, rule: &Rule<'_>, action: &Action<'_>) {
        if rule.allows() && (!self.has_allowed || self.is_by_itself(action)) {
            return;
        }
        let (resource_type, resource) = action.resource;
        self.lines.push(&json!({
            "time": time(&*self.lines.clock),
            "principal": short(&action.requester.principal),
            "host": action.requester.host.to_string(),
            "operation": action.operation.name(),
            "resource_type": resource_type.name(),
            "resource": short(resource),
            "allowed": rule.allows(),
            "rule": short(&rule.to_string()),
            "request": action.api.name(),
            "references": action.references,
        }));
    }
}

impl Recorder {
    /// Whether this is a write to the audit topic itself, where each entry would cause the next.
    fn is_by_itself(&self, action: &Action<'_>) -> bool {
        action.api == ApiKey::Produce
            && action.operation == Operation::Write
            && action.resource.0 == ResourceType::Topic
            && self.topic.as_ref().is_some_and(|topic| topic.as_str() == action.resource.1)
    }
}

fn short(name: &str) -> &str {
    name.char_indices().nth(NAME_CHARACTERS_MAX).map_or(name, |(end, _)| &name[..end])
}

fn time(clock: &dyn Clock) -> String {
    Timestamp::from_millisecond(clock.now_ms()).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::net::IpAddr;

    use klamm_security::authorization::Requester;
    use klamm_types::ManualClock;

    use super::*;

    fn listening(has_allowed: bool) -> Recorder {
        let topic = Some(TopicName::new("audit").unwrap());
        Recorder { lines: Lines::new(ManualClock::new(1_798_000_000_500)), has_allowed, topic }
    }

    fn record(listening: &Recorder, allows: bool, topic: &str) {
        let requester = Requester { principal: "User:\"a\"\n".to_owned(), host: IpAddr::from([10, 0, 0, 7]) };
        let action = Action {
            requester: &requester,
            api: ApiKey::Produce,
            operation: Operation::Write,
            resource: (ResourceType::Topic, topic),
            references: 2,
        };
        listening.record(&Rule::Default { allows }, &action);
    }

    async fn next(lines: &Lines) -> Vec<Value> {
        let text = String::from_utf8(lines.next(usize::MAX).await.unwrap()).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[tokio::test]
    async fn denials_are_logged_and_grants_only_if_enabled() {
        let log = listening(false);
        record(&log, true, "orders");
        record(&log, false, "orders");
        let expected = json!({
            "time": "2026-12-23T04:26:40.5Z",
            "principal": "User:\"a\"\n",
            "host": "10.0.0.7",
            "operation": "WRITE",
            "resource_type": "TOPIC",
            "resource": "orders",
            "allowed": false,
            "rule": "DefaultDeny",
            "request": "Produce",
            "references": 2
        });
        assert_eq!(next(&log.lines).await, [expected]);
        let log = listening(true);
        // The log's own writes bring no others.
        record(&log, true, "audit");
        record(&log, true, "orders");
        record(&log, false, "audit");
        let found = next(&log.lines).await;
        let found: Vec<_> =
            found.iter().map(|it| (it["resource"].as_str(), it["allowed"].as_bool())).collect();
        assert_eq!(found, [(Some("orders"), Some(true)), (Some("audit"), Some(false))]);
    }

    #[tokio::test]
    async fn lines_that_come_too_fast_are_dropped_and_counted() {
        let log = listening(false);
        let long = "x".repeat(100_000);
        (0..5_000).for_each(|_| record(&log, false, &long));
        let kept = next(&log.lines).await;
        assert!(kept.iter().all(|it| it["resource"].as_str().unwrap().len() == NAME_CHARACTERS_MAX));
        let logged = next(&log.lines).await;
        assert_eq!(logged[0]["lost"].as_u64().unwrap() + kept.len() as u64, 5_000);
        log.lines.end();
        assert_eq!(log.lines.next(1).await, None);
    }

    #[test]
    fn text_is_split_at_line_ends() {
        let mut text = b"one\ntwo\nthree\n".to_vec();
        assert_eq!(cut(&mut text, 9), b"one\ntwo\n");
        assert_eq!(cut(&mut text, 2), b"three\n");
        assert_eq!(text, b"");
    }

    #[tokio::test]
    async fn a_renamed_file_is_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.json");
        append(&path, b"one\n").unwrap();
        fs::rename(&path, dir.path().join("old")).unwrap();
        append(&path, b"two\n").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two\n");
    }
}
