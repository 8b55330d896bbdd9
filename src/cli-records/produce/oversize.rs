//! Handles records that are too large: limits the input of one record, skips longer ones, and suggests the settings
//! that would allow them.

use klamm_cli_base::format::input::{Resume, Splitter};
use klamm_client::ProducerOptions;
use klamm_client::admin::ConfigResource;

use super::feed::{Feed, Run, Structure};
use super::source::Source;

/// The allowance for delimiters, numbers and field names in the input of one record.
const OVERHEAD_BYTES: usize = 64 << 10;
/// The maximum ratio of a record's encoded size to its size. The worst case is an empty header in JSON: 2 bytes become
/// 24, or 28 with spaces.
const EXPANSION_MAX: usize = 16;
/// The input of one record is never buffered or measured beyond this size.
const INPUT_BYTES_MAX: usize = (2 << 30) - 1;
/// Kafka's default of `socket.request.max.bytes`.
const REQUEST_BYTES_DEFAULT: usize = 100 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimit {
    /// `max.request.size`, or the topic's `max.message.bytes` if that is larger and `follows_topic` is set.
    record_bytes: usize,
    expansion: usize,
    /// `--json` and `-f` are used to copy topics, so they use the topic's limit unless `max.request.size` is set.
    pub(super) follows_topic: bool,
}

impl SizeLimit {
    pub(super) fn new(feed: &Feed, options: &ProducerOptions) -> Self {
        let is_copy =
            !matches!(feed.splitter, Splitter::Delimited(_) | Splitter::Joined(_) | Splitter::Whole { .. });
        let is_indented = matches!(feed.structure, Some(Structure::JsonArray));
        let is_encoded = is_copy || is_indented || feed.encoders.0.is_some() || feed.encoders.1.is_some();
        Self {
            record_bytes: options.request_bytes_max,
            expansion: if is_encoded { EXPANSION_MAX } else { 1 },
            follows_topic: is_copy
                && options.request_bytes_max == ProducerOptions::default().request_bytes_max,
        }
    }

    /// The maximum input size of one record.
    pub(super) fn input_bytes(self) -> usize {
        self.record_bytes.saturating_mul(self.expansion).saturating_add(OVERHEAD_BYTES).min(INPUT_BYTES_MAX)
    }
}

impl Run<'_> {
    /// Handles a full buffer without a complete record: raises the limit if the topic allows it, or else skips the
    /// record.
    pub(super) fn too_long(&mut self, source: &mut Source) -> anyhow::Result<()> {
        let topic = self.feed.topic.clone().or_else(|| topic_at_front(source.bytes().0));
        if self.limit.follows_topic
            && let Some(taken) = topic.as_deref().and_then(|topic| self.topic_limit(topic))
            && taken > self.limit.record_bytes
        {
            self.limit.record_bytes = taken;
            return Ok(());
        }
        let (length, is_whole) = match self.feed.structure {
            Some(_) => (source.bytes().0.len(), false),
            None => self.skip_record(source)?,
        };
        self.reject_too_large(length, is_whole, topic.as_deref());
        anyhow::ensure!(
            is_whole || self.is_over(),
            "{}: cannot find the start of the next record; the rest was not sent",
            source.name
        );
        Ok(())
    }

    /// Reports a record whose input has `length` bytes, or more unless that `is_whole`.
    pub(super) fn reject_too_large(&mut self, length: usize, is_whole: bool, topic: Option<&str>) {
        self.reject_blank_lines();
        self.tag += 1;
        let setting = if self.limit.follows_topic { "max.message.bytes" } else { "max.request.size" };
        let is_csv = matches!(self.feed.structure, Some(Structure::Csv(_)));
        self.reject(&format!(
            "the record is too large: {}{length} bytes, and the limit is {} ({setting}){}",
            if is_whole { "" } else { "more than " },
            self.limit.record_bytes,
            if is_csv { "; perhaps a quote is never closed" } else { "" }
        ));
        self.reporter.note_oversize(topic.or(self.feed.topic.as_deref()).unwrap_or("TOPIC"), length);
    }

    /// Consumes the first record. Returns its length and whether its end was found.
    fn skip_record(&mut self, source: &mut Source) -> anyhow::Result<(usize, bool)> {
        let is_whole_input = matches!(self.feed.splitter, Splitter::Whole { .. });
        if is_whole_input && let Some(size) = source.size {
            source.abandon();
            return Ok((usize::try_from(size).unwrap_or(usize::MAX), true));
        }
        let mut length = 0_usize;
        loop {
            let (bytes, is_last) = source.bytes();
            let (count, is_end) = match self.feed.splitter.resume(bytes) {
                Some(Resume::At(at)) => (at, true),
                Some(Resume::Later(count)) if !is_last => (count, false),
                Some(Resume::Later(_)) => (bytes.len(), true),
                None if is_whole_input && length < INPUT_BYTES_MAX => (bytes.len(), is_last),
                None => return Ok((length.saturating_add(bytes.len()), false)),
            };
            length = length.saturating_add(count);
            source.consume(count);
            if is_end {
                if is_whole_input {
                    source.abandon();
                }
                return Ok((length, true));
            }
            self.wait_for_input(source)?;
            if self.is_over() {
                return Ok((length, false));
            }
            self.fill(source)?;
        }
    }

    /// The topic's `max.message.bytes`, if it can be described.
    fn topic_limit(&self, topic: &str) -> Option<usize> {
        let settings = self.cluster.configs_of(None, ConfigResource::topic(topic));
        self.runtime.block_on(settings).ok()?.value("max.message.bytes")?.parse().ok()
    }

    /// Prints every setting that must be raised for the largest rejected record, so that the next attempt succeeds.
    pub(super) fn advise_on_size(&mut self) {
        let Some((topic, size)) = self.reporter.oversize.take() else { return };
        let needed = size.saturating_add(OVERHEAD_BYTES).next_multiple_of(1 << 20);
        if needed > 1 << 30 {
            return self.output.info("no record can be larger than 1GiB: send the data in parts");
        }
        let mut lines = Vec::new();
        if self.topic_limit(&topic).is_none_or(|taken| taken < size) {
            lines.push(format!(
                "klamm configs set topic:{topic} max.message.bytes={needed}{}",
                self.feed.target
            ));
        }
        if !self.limit.follows_topic && self.limit.record_bytes < size {
            lines.push(format!("klamm produce … -X max.request.size={needed}"));
        }
        if needed > REQUEST_BYTES_DEFAULT {
            lines.push(format!("klamm serve … --set socket.request.max.bytes={needed}"));
        }
        if !lines.is_empty() {
            self.output.info("to send a record of this size:");
        }
        for line in lines {
            self.output.info(format_args!("  {line}"));
        }
    }
}

/// Extracts the topic from the start of a JSON line printed by `consume --json` or `kcat -J`.
fn topic_at_front(line: &[u8]) -> Option<String> {
    let rest = line.strip_prefix(b"{\"topic\":")?.trim_ascii_start().strip_prefix(b"\"")?;
    let length = rest.iter().take(256).position(|&byte| byte == b'"')?;
    String::from_utf8(rest[..length].to_vec()).ok()
}
