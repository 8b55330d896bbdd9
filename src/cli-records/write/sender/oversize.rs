//! Limits the input of one record, and suggests the settings that would allow a record that is too large.

use klamm_cli_base::format::input::Splitter;
use klamm_client::ProducerOptions;
use klamm_client::admin::ConfigResource;
use klamm_types::suggest;

use crate::write::parser::{Structure, Syntax};
use crate::write::session::Session;

/// The allowance for delimiters, numbers and field names in the input of one record.
const OVERHEAD_BYTES: usize = 64 << 10;
/// The maximum ratio of a record's encoded size to its size. The worst case is an empty header in JSON: 2 bytes become
/// 24, or 28 with spaces.
const EXPANSION_MAX: usize = 16;
/// The input of one record is never buffered or measured beyond this size.
pub(crate) const INPUT_BYTES_MAX: usize = (2 << 30) - 1;
/// Kafka's default of `socket.request.max.bytes`.
const REQUEST_BYTES_DEFAULT: usize = 100 << 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct SizeLimit {
    /// `max.request.size`, or the topic's `max.message.bytes` if that is larger and `follows_topic` is set.
    record_bytes: usize,
    expansion: usize,
    /// `--json` and `-f` are used to copy topics, so they use the topic's limit unless `max.request.size` is set.
    pub(super) follows_topic: bool,
    /// What follows the error, if a mistake in the syntax can make a record large.
    cause: &'static str,
}

impl SizeLimit {
    pub(crate) fn new(syntax: &Syntax, has_schema: bool, options: &ProducerOptions) -> Self {
        let is_copy =
            !matches!(syntax.splitter, Splitter::Delimited(_) | Splitter::Joined(_) | Splitter::Whole { .. });
        let is_indented = matches!(syntax.structure, Some(Structure::JsonArray));
        Self {
            record_bytes: options.request_bytes_max,
            expansion: if is_copy || is_indented || has_schema { EXPANSION_MAX } else { 1 },
            follows_topic: is_copy
                && options.request_bytes_max == ProducerOptions::default().request_bytes_max,
            cause: match (&syntax.structure, &syntax.splitter) {
                (Some(Structure::Csv(_)), _) => "; perhaps a quote is never closed",
                (_, Splitter::Joined(_)) => "; perhaps '--record-start' does not fit its lines",
                _ => "",
            },
        }
    }

    /// The maximum input size of one record.
    pub(crate) fn input_bytes(self) -> usize {
        self.record_bytes.saturating_mul(self.expansion).saturating_add(OVERHEAD_BYTES).min(INPUT_BYTES_MAX)
    }

    /// The size above which the producer itself rejects a record.
    pub(crate) fn appended_bytes_max(self) -> usize {
        if self.follows_topic { INPUT_BYTES_MAX } else { self.record_bytes }
    }

    /// Returns whether the topic allows more.
    pub(super) fn raise(&mut self, session: &Session<'_>, topic: &str) -> bool {
        let allowed = self.follows_topic.then(|| topic_limit(session, topic)).flatten();
        let larger = allowed.filter(|allowed| *allowed > self.record_bytes);
        self.record_bytes = larger.unwrap_or(self.record_bytes);
        larger.is_some()
    }

    /// The error for a record whose input has `length` bytes, or more unless that `is_whole`.
    pub(crate) fn error(self, length: usize, is_whole: bool) -> String {
        format!(
            "the record is too large: {}{length} bytes, and the limit is {} ({}){}",
            if is_whole { "" } else { "more than " },
            self.record_bytes,
            if self.follows_topic { "max.message.bytes" } else { "max.request.size" },
            self.cause
        )
    }

    /// Lines with every setting that must be raised for a record of `size`, so that the next attempt succeeds.
    pub(super) fn advice(self, session: &Session<'_>, topic: &str, size: usize) -> Vec<String> {
        let needed = size.saturating_add(OVERHEAD_BYTES).next_multiple_of(1 << 20);
        if needed > 1 << 30 {
            return vec!["no record can be larger than 1GiB: send the data in parts".to_owned()];
        }
        let mut lines = Vec::new();
        if topic_limit(session, topic).is_none_or(|taken| taken < size) {
            let raise = suggest!("configs set topic:{} max.message.bytes={}", topic, needed);
            lines.push(format!("  {}", raise.line()));
        }
        if !self.follows_topic && self.record_bytes < size {
            lines.push(format!("  klamm produce … -X max.request.size={needed}"));
        }
        if needed > REQUEST_BYTES_DEFAULT {
            lines.push(format!("  klamm serve … --set socket.request.max.bytes={needed}"));
        }
        if !lines.is_empty() {
            lines.insert(0, "to send a record of this size:".to_owned());
        }
        lines
    }
}

/// The topic's `max.message.bytes`, if it can be described.
fn topic_limit(session: &Session<'_>, topic: &str) -> Option<usize> {
    let settings = session.cluster.configs_of(None, ConfigResource::topic(topic));
    session.runtime.block_on(settings).ok()?.value("max.message.bytes")?.parse().ok()
}
