//! Dumps the files that are read whole: transaction indexes, producer snapshots, checkpoints and properties.

use std::io;

use klamm_log_reader::inspect::{Content, TransactionIndexFile};
use klamm_record::advance_sequence;
use klamm_storage::{checkpoint, producer_snapshot};
use klamm_types::Offset;

use crate::dump_segment::dump::{Dump, DumpError};
use crate::dump_segment::lines::{Field, Target};

/// The size limit for checkpoints and other small files. A checkpoint has one line per partition.
const SMALL_FILE_BYTES_MAX: u64 = 256 << 20;

pub(super) fn transaction_index(dump: &mut Dump<'_>, target: &Target, base: Offset) -> Result<(), DumpError> {
    let index = TransactionIndexFile::read(&*target.open(&*dump.disk)?, base)?;
    for entry in &index.entries {
        dump.print(
            target,
            &[
                ("version", Field::Number(0)),
                ("producerId", Field::Number(entry.producer_id.0)),
                ("firstOffset", Field::Number(entry.first_offset.0)),
                ("lastOffset", Field::Number(entry.last_offset.0)),
                ("lastStableOffset", Field::Number(entry.last_stable_offset.0)),
            ],
        )?;
    }
    if index.is_damaged {
        dump.damage(format_args!("{target}: entry {} is torn, unknown or out of order", index.entries.len()));
    }
    Ok(())
}

pub(super) fn producer_snapshot(dump: &mut Dump<'_>, target: &Target) -> Result<(), DumpError> {
    let bytes = small_bytes(dump, target)?;
    let entries = match producer_snapshot::parse(&bytes) {
        Ok(entries) => entries,
        Err(why) => {
            dump.damage(format_args!("{target}: the snapshot is corrupt: {why}"));
            return Ok(());
        }
    };
    for entry in entries {
        let mut fields = vec![
            ("producerId", Field::Number(entry.producer_id.0)),
            ("producerEpoch", Field::Number(entry.epoch.0.into())),
            ("coordinatorEpoch", Field::Number(entry.coordinator_epoch.into())),
            ("currentTxnFirstOffset", Field::Optional(entry.transaction_first_offset.map(|offset| offset.0))),
            ("lastTimestamp", Field::Number(entry.timestamp_ms)),
        ];
        if entry.last_sequence >= 0 || entry.last_offset.0 >= 0 {
            let first_sequence = advance_sequence(entry.last_sequence, -entry.offset_delta);
            fields.extend([
                ("firstSequence", Field::Number(first_sequence.into())),
                ("lastSequence", Field::Number(entry.last_sequence.into())),
                ("lastOffset", Field::Number(entry.last_offset.0)),
                ("offsetDelta", Field::Number(entry.offset_delta.into())),
                ("timestamp", Field::Number(entry.timestamp_ms)),
            ]);
        }
        dump.print(target, &fields)?;
    }
    Ok(())
}

/// Dumps a checkpoint or properties file, one line per entry.
pub(super) fn text_file(dump: &mut Dump<'_>, target: &Target) -> Result<(), DumpError> {
    let bytes = small_bytes(dump, target)?;
    match small_entries(target.content, &bytes) {
        Ok(entries) => {
            for entry in entries {
                let fields: Vec<_> =
                    entry.iter().map(|(name, field)| (name.as_str(), field.clone())).collect();
                dump.print(target, &fields)?;
            }
        }
        Err(why) => dump.damage(format_args!("{target}: {why}")),
    }
    Ok(())
}

fn small_bytes(dump: &Dump<'_>, target: &Target) -> Result<Vec<u8>, DumpError> {
    let file = target.open(&*dump.disk)?;
    let len = file.len()?;
    if len > SMALL_FILE_BYTES_MAX {
        return Err(io::Error::other(format!("{len} bytes is too large for a file of this type")).into());
    }
    let mut bytes = vec![0; len as usize];
    let filled = file.read_at(&mut bytes, 0)?;
    bytes.truncate(filled);
    Ok(bytes)
}

type SmallEntry = Vec<(String, Field)>;

/// The entries of a small text file.
fn small_entries(content: Content, bytes: &[u8]) -> Result<Vec<SmallEntry>, String> {
    let number = |name: &str, value: i64| (name.to_owned(), Field::Number(value));
    let text = |name: &str, value: String| (name.to_owned(), Field::Text(value));
    let wrong = |error: checkpoint::CheckpointError| error.to_string();
    Ok(match content {
        Content::LeaderEpochs => checkpoint::parse_epochs(bytes)
            .map_err(wrong)?
            .into_iter()
            .map(|(epoch, start)| vec![number("epoch", epoch.0.into()), number("startOffset", start.0)])
            .collect(),
        // The cleaner checkpoint is created empty, and so is the mark of a clean shutdown before Kafka 3.7.
        Content::Offsets | Content::CleanShutdown if bytes.is_empty() => Vec::new(),
        Content::Offsets => checkpoint::parse_offsets(bytes)
            .map_err(wrong)?
            .into_iter()
            .map(|(partition, offset)| {
                vec![
                    text("topic", partition.topic.to_string()),
                    number("partition", partition.partition.into()),
                    number("offset", offset.0),
                ]
            })
            .collect(),
        Content::PartitionMetadata => {
            let topic_id = checkpoint::parse_partition_metadata(bytes).map_err(wrong)?;
            vec![vec![number("version", 0), text("topicId", topic_id.to_string())]]
        }
        Content::QuorumState | Content::CleanShutdown => vec![json_entry(bytes)?],
        Content::MetaProperties => vec![property_entry(bytes)?],
        _ => Vec::new(),
    })
}

fn json_entry(bytes: &[u8]) -> Result<SmallEntry, String> {
    let object: serde_json::Map<String, serde_json::Value> =
        serde_json::from_slice(bytes).map_err(|error| format!("not a JSON object: {error}"))?;
    let field = |value: serde_json::Value| match value {
        serde_json::Value::String(text) => Field::Text(text),
        other => other.as_i64().map_or_else(|| Field::Text(other.to_string()), Field::Number),
    };
    Ok(object.into_iter().map(|(name, value)| (name, field(value))).collect())
}

fn property_entry(bytes: &[u8]) -> Result<SmallEntry, String> {
    checkpoint::MetaProperties::parse(bytes).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(lines
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), Field::Text(value.trim().to_owned())))
        .collect())
}
