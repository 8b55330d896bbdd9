//! Parsers and writers for Kafka's small text files: offset checkpoints, the leader epoch checkpoint,
//! `meta.properties`, `partition.metadata` and `.kafka_cleanshutdown`. The callers do the file I/O.
//!
//! Parsing rejects a newer version, a wrong count or an extra line, and names the line. The output is identical to
//! Kafka's.

use std::collections::BTreeMap;
use std::fmt::Write as _;

pub use klamm_config::TOPIC_DEFAULTS_FILE;
use klamm_types::{LeaderEpoch, Offset, TopicName, TopicPartition, Uuid};
use thiserror::Error;

/// The offset from which each log is recovered after an unclean shutdown.
pub const RECOVERY_POINT_FILE: &str = "recovery-point-offset-checkpoint";
pub const HIGH_WATERMARK_FILE: &str = "replication-offset-checkpoint";
/// Log start offsets that differ from the base offset of the first segment.
pub const LOG_START_OFFSET_FILE: &str = "log-start-offset-checkpoint";
/// The first dirty offset of each compacted log.
pub const CLEANER_OFFSET_FILE: &str = "cleaner-offset-checkpoint";
/// Per partition: the start offset of each leader epoch.
pub const LEADER_EPOCH_FILE: &str = "leader-epoch-checkpoint";
/// Per partition: the topic id.
pub const PARTITION_METADATA_FILE: &str = "partition.metadata";
/// Per log directory: the cluster, node and directory ids.
pub const META_PROPERTIES_FILE: &str = "meta.properties";
/// Per log directory: exists only between a clean shutdown and the next startup.
pub const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
/// Per log directory: locked while a broker uses it.
pub const LOCK_FILE: &str = ".lock";
/// Per log directory: the two files of the [journal](crate::journal), which take turns. Kafka has neither.
pub const JOURNAL_FILES: [&str; 2] = ["klamm-0.journal", "klamm-1.journal"];
/// Per log directory: the flags that have secured its node, one in a line. Kafka has no such file.
pub const SECURED_BY_FILE: &str = "secured-by";
/// Per log directory: how commands read its topics. The user writes it, and no broker reads it.
pub const FORMATS_FILE: &str = "formats.properties";
/// The socket on which the lock holder serves other klamm commands. Kafka has no such file.
pub const SOCKET_FILE: &str = ".klamm.sock";

/// Whether a directory that has only such entries counts as empty. They come from the file system, from a process that is
/// formatting the directory, or from a user who has prepared it.
pub fn is_entry_of_empty_directory(name: &str) -> bool {
    [LOCK_FILE, SOCKET_FILE, FORMATS_FILE, "lost+found"].contains(&name)
        || name.strip_suffix(".tmp") == Some(META_PROPERTIES_FILE)
}

/// Upper bound on the entry count that a checkpoint may declare.
const ENTRIES_MAX: usize = 10_000_000;

/// A malformed text file.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("line {line}: {why}")]
pub struct CheckpointError {
    /// Starts at 1; 0 if the error concerns the whole file.
    pub line: usize,
    pub why: String,
}

fn wrong(line: usize, why: impl Into<String>) -> CheckpointError {
    CheckpointError { line, why: why.into() }
}

/// Quotes a line for an error message, shortened if it is long.
pub fn shown(line: &str) -> String {
    const CHARS_MAX: usize = 60;
    match line.char_indices().nth(CHARS_MAX) {
        None => format!("{line:?}"),
        Some((end, _)) => format!("{:?} and more", &line[..end]),
    }
}

fn text(bytes: &[u8]) -> Result<&str, CheckpointError> {
    std::str::from_utf8(bytes).map_err(|error| wrong(0, format!("not UTF-8: {error}")))
}

/// Parses the version (`0`), the entry count, and one entry per line. An empty file has no entries: Kafka creates empty
/// checkpoints at startup, long before it first writes them.
fn parse_entries<T>(
    bytes: &[u8],
    mut parse: impl FnMut(&mut std::str::SplitAsciiWhitespace<'_>) -> Option<T>,
) -> Result<Vec<T>, CheckpointError> {
    let mut lines = text(bytes)?.lines();
    let Some(version) = lines.next() else { return Ok(Vec::new()) };
    if version.trim() != "0" {
        return Err(wrong(1, format!("unknown version {}; klamm supports 0", shown(version))));
    }
    let count = lines.next().and_then(|line| line.trim().parse::<usize>().ok());
    let count = count
        .filter(|&count| count <= ENTRIES_MAX)
        .ok_or_else(|| wrong(2, "the number of entries is malformed"))?;
    let mut entries = Vec::with_capacity(count.min(bytes.len() / 4));
    for (index, line) in lines.enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let mut words = line.split_ascii_whitespace();
        let entry = parse(&mut words).filter(|_| words.next().is_none());
        entries.push(entry.ok_or_else(|| wrong(index + 3, format!("not an entry: {}", shown(line))))?);
    }
    if entries.len() != count {
        return Err(wrong(2, format!("{count} entries are expected, {} were found", entries.len())));
    }
    Ok(entries)
}

/// Parses one of the four offset checkpoints: `topic partition offset` per line.
pub fn parse_offsets(bytes: &[u8]) -> Result<BTreeMap<TopicPartition, Offset>, CheckpointError> {
    // A topic's partitions are adjacent, and share one allocation of its name.
    let mut last: Option<TopicName> = None;
    let entries = parse_entries(bytes, |words| {
        let name = words.next()?;
        let topic = match last.take().filter(|last| last.as_str() == name) {
            Some(topic) => topic,
            None => TopicName::new(name).ok()?,
        };
        last = Some(topic.clone());
        let partition = words.next()?.parse().ok()?;
        Some((TopicPartition::new(topic, partition), Offset(words.next()?.parse().ok()?)))
    })?;
    Ok(entries.into_iter().collect())
}

pub fn render_offsets<'a>(offsets: impl ExactSizeIterator<Item = (&'a TopicPartition, Offset)>) -> Vec<u8> {
    let mut out = format!("0\n{}\n", offsets.len());
    for (partition, offset) in offsets {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{} {} {offset}", partition.topic, partition.partition);
    }
    out.into_bytes()
}

/// Parses a `leader-epoch-checkpoint`: `epoch start_offset` per line, both increasing.
pub fn parse_epochs(bytes: &[u8]) -> Result<Vec<(LeaderEpoch, Offset)>, CheckpointError> {
    parse_entries(bytes, |words| {
        let epoch = LeaderEpoch(words.next()?.parse().ok().filter(|&epoch| epoch >= 0)?);
        let start = Offset(words.next()?.parse().ok().filter(|&offset| offset >= 0)?);
        Some((epoch, start))
    })
}

pub fn render_epochs(epochs: impl ExactSizeIterator<Item = (LeaderEpoch, Offset)>) -> Vec<u8> {
    let mut out = format!("0\n{}\n", epochs.len());
    for (epoch, start) in epochs {
        let _ = writeln!(out, "{epoch} {start}");
    }
    out.into_bytes()
}

/// The content of `meta.properties`, which identifies a log directory.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MetaProperties {
    /// 1, or 0 if a broker in ZooKeeper mode has created the directory. A migration to KRaft keeps that.
    pub version: i32,
    pub cluster_id: Option<String>,
    pub node_id: Option<i32>,
    pub directory_id: Option<Uuid>,
}

impl MetaProperties {
    /// Unknown keys are ignored, as in Kafka.
    pub fn parse(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let mut found = Self { version: -1, cluster_id: None, node_id: None, directory_id: None };
        let mut version_line = 0;
        for (index, line) in text(bytes)?.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let (key, value) = line
                .split_once(['=', ':'])
                .map(|(key, value)| (key.trim(), value.trim()))
                .ok_or_else(|| wrong(index + 1, format!("not `key=value`: {}", shown(line))))?;
            let bad = || wrong(index + 1, format!("{key} has an invalid value: {}", shown(value)));
            match key {
                "version" => {
                    found.version = value.parse().map_err(|_| bad())?;
                    version_line = index + 1;
                }
                "node.id" | "broker.id" => found.node_id = Some(value.parse().map_err(|_| bad())?),
                "cluster.id" => found.cluster_id = Some(value.to_owned()),
                "directory.id" => found.directory_id = Some(value.parse().map_err(|_| bad())?),
                _ => {}
            }
        }
        match found.version {
            0 | 1 => Ok(found),
            -1 => Err(wrong(0, "version is missing")),
            other => {
                let why = format!(
                    "unknown version {other}; klamm supports 0 and 1: use the newer broker that wrote the file"
                );
                Err(wrong(version_line, why))
            }
        }
    }

    /// Such a node is still in ZooKeeper mode unless it has a metadata log.
    pub fn is_from_zookeeper(&self) -> bool {
        self.version == 0
    }

    /// Keys are written in alphabetical order.
    pub fn render(&self) -> Vec<u8> {
        let mut out = String::new();
        let mut line = |key: &str, value: Option<String>| {
            if let Some(value) = value {
                let _ = writeln!(out, "{key}={value}");
            }
        };
        let node_id = self.node_id.map(|id| id.to_string());
        line("broker.id", node_id.clone().filter(|_| self.is_from_zookeeper()));
        line("cluster.id", self.cluster_id.clone());
        line("directory.id", self.directory_id.map(|id| id.to_string()));
        line("node.id", node_id.filter(|_| !self.is_from_zookeeper()));
        line("version", Some(self.version.to_string()));
        out.into_bytes()
    }
}

/// Returns the topic id.
pub fn parse_partition_metadata(bytes: &[u8]) -> Result<Uuid, CheckpointError> {
    let mut lines = text(bytes)?.lines();
    let mut value = |number: usize, key: &str| {
        let line = lines.next().unwrap_or_default();
        match line.split_once(':') {
            Some((found, value)) if found.trim() == key => Ok(value.trim()),
            _ => Err(wrong(number, format!("expected {key:?}, found {}", shown(line)))),
        }
    };
    let version = value(1, "version")?;
    if version != "0" {
        return Err(wrong(1, format!("unknown version {}; klamm supports 0", shown(version))));
    }
    let id: Uuid = value(2, "topic_id")?.parse().map_err(|error| wrong(2, format!("{error}")))?;
    if id.is_zero() {
        return Err(wrong(2, "the topic id is all zeros"));
    }
    Ok(id)
}

/// Like Kafka, writes no trailing newline.
pub fn render_partition_metadata(topic_id: Uuid) -> Vec<u8> {
    format!("version: 0\ntopic_id: {topic_id}").into_bytes()
}

/// Returns the broker epoch of the last run, or -1 if the file has none. Old brokers left the file empty; its presence
/// alone marks a clean shutdown.
pub fn parse_clean_shutdown(bytes: &[u8]) -> i64 {
    let json: Option<serde_json::Value> = serde_json::from_slice(bytes).ok();
    json.and_then(|value| value.get("brokerEpoch")?.as_i64()).unwrap_or(-1)
}

pub fn render_clean_shutdown(broker_epoch: i64) -> Vec<u8> {
    format!(r#"{{"version":0,"brokerEpoch":{broker_epoch}}}"#).into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(name: &str) -> TopicPartition {
        TopicPartition::from_dir_name(name).unwrap()
    }

    #[test]
    fn offsets_are_written_and_read_as_kafka_does() {
        let text = "0\n2\n__consumer_offsets 12 7\nmy-topic 0 9223372036854775807\n";
        let parsed = parse_offsets(text.as_bytes()).unwrap();
        assert_eq!(parsed[&partition("__consumer_offsets-12")], Offset(7));
        let rendered = render_offsets(parsed.iter().map(|(partition, offset)| (partition, *offset)));
        assert_eq!(String::from_utf8(rendered).unwrap(), text);
    }

    #[test]
    fn an_empty_checkpoint_file_has_no_entries() {
        assert!(parse_offsets(b"").unwrap().is_empty());
        assert!(parse_epochs(b"").unwrap().is_empty());
    }

    #[test]
    fn a_torn_or_malformed_checkpoint_is_rejected_with_its_line() {
        for (text, line) in [
            ("1\n0\n", 1),
            ("0\n", 2),
            ("0\nx\n", 2),
            ("0\n2\na 0 1\n", 2),
            ("0\n1\na 0\n", 3),
            ("0\n1\na 0 1 2\n", 3),
            ("0\n99999999999\n", 2),
        ] {
            assert_eq!(parse_offsets(text.as_bytes()).unwrap_err().line, line, "{text:?}");
        }
    }

    #[test]
    fn epochs_round_trip() {
        let epochs = [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(5), Offset(100))];
        let text = render_epochs(epochs.into_iter());
        assert_eq!(text, b"0\n2\n0 0\n5 100\n");
        assert_eq!(parse_epochs(&text).unwrap(), epochs);
        assert!(parse_epochs(b"0\n1\n-1 0\n").is_err());
    }

    #[test]
    fn meta_properties_of_kafka_are_read() {
        let text =
            b"#\n#Mon Nov 23 04:00:00 UTC 2026\nnode.id=1\ndirectory.id=zKQVbZl1R1WKNf1Hfbv4VQ\nversion=1\ncluster.id=c-1\n";
        let parsed = MetaProperties::parse(text).unwrap();
        assert_eq!((parsed.node_id, parsed.cluster_id.as_deref()), (Some(1), Some("c-1")));
        assert_eq!(MetaProperties::parse(&parsed.render()).unwrap(), parsed);
        let of_zookeeper = b"broker.id=1\nversion=0\n";
        assert_eq!(MetaProperties::parse(of_zookeeper).unwrap().render(), of_zookeeper);
        assert!(MetaProperties::parse(b"version=2\nnode.id=1\n").unwrap_err().why.contains("version 2"));
        assert!(MetaProperties::parse(b"node.id=x\nversion=1\n").is_err());
        assert!(MetaProperties::parse(b"").is_err());
    }

    #[test]
    fn partition_metadata_has_no_newline_at_its_end() {
        let text = render_partition_metadata(Uuid::ONE);
        assert_eq!(text, b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(parse_partition_metadata(&text), Ok(Uuid::ONE));
        for torn in [&b""[..], b"version: 0", b"version: 0\ntopic_id: AAAA", b"version: 1\ntopic_id: x"] {
            assert!(parse_partition_metadata(torn).is_err());
        }
    }

    #[test]
    fn the_clean_shutdown_file_stores_the_broker_epoch() {
        assert_eq!(render_clean_shutdown(17), br#"{"version":0,"brokerEpoch":17}"#);
        assert_eq!(parse_clean_shutdown(&render_clean_shutdown(17)), 17);
        assert_eq!(parse_clean_shutdown(b""), -1);
    }
}
