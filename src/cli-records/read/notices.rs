//! The warnings and errors that a consumer prints when a topic is deleted, a broker is unavailable or a partition
//! cannot be read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_base::transactions::hidden;
use klamm_client::denial::not_authorized_message;
use klamm_client::{ClientError, ClientOptions, ConsumeError, ConsumerEvent, Fetched};
use klamm_protocol::ErrorCode;
use klamm_record::batches;
use klamm_types::{TopicName, TopicPartition, Uuid, plural, suggest};

use super::PrintError;

/// Prints each condition once, even if every partition reports it, as a warning, an error or damage.
pub(crate) struct Notices {
    /// Identifies the principal in authorization errors.
    client: ClientOptions,
    group: Option<String>,
    /// Topics that have been reported as deleted.
    gone: BTreeSet<TopicName>,
    /// Partitions that have reported the current outage of all brokers.
    unreachable: BTreeSet<TopicPartition>,
    /// The last warning about each partition. A command and its source may both find an open transaction.
    last_warnings: BTreeMap<TopicPartition, String>,
    /// Whether records that the logs still have could not be read.
    pub(crate) has_unread: bool,
    /// Whether that was because of a corrupt batch.
    pub(crate) has_corruption: bool,
}

impl Notices {
    pub(crate) fn new(client: &ClientOptions, group: Option<&str>) -> Self {
        Self {
            client: client.clone(),
            group: group.map(str::to_owned),
            gone: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            last_warnings: BTreeMap::new(),
            has_unread: false,
            has_corruption: false,
        }
    }

    pub(crate) fn report(&mut self, event: &ConsumerEvent, output: &mut Output) {
        match event {
            ConsumerEvent::Data(_) | ConsumerEvent::Ended(_) => {}
            ConsumerEvent::PositionReset { partition, from, to } if from < to => {
                report_missed(partition, &(*from..*to), output);
            }
            ConsumerEvent::PositionReset { partition, from, to } => output.damage(format_args!(
                "{partition}: offset {from} is out of range, because the log has lost its end; reading continues at {to}"
            )),
            ConsumerEvent::TopicRecreated { partition, topic_id } => {
                self.recreated(partition, *topic_id, output);
            }
            ConsumerEvent::Delayed(partition, error) => self.delayed(partition, error, output),
            ConsumerEvent::Blocked(partition, offset) => self.hidden(partition, *offset, output),
            ConsumerEvent::Warning(partition, text) => {
                self.warn(partition, format!("{partition}: {text}"), output);
            }
            ConsumerEvent::Damage(partition, loss) => {
                self.has_unread |= loss.is_corrupt;
                output.damage(in_partition(partition, &loss.message));
            }
            ConsumerEvent::Failure(partition, loss) => {
                self.has_unread = true;
                output.error(in_partition(partition, &loss.message));
            }
            ConsumerEvent::Failed(partition, error) => self.failed(partition, error, output),
        }
    }

    /// Reports that an open transaction hides the records from `offset` on.
    pub(crate) fn hidden(&mut self, partition: &TopicPartition, offset: i64, output: &mut Output) {
        self.warn(partition, hidden::warning(partition, offset), output);
    }

    fn warn(&mut self, partition: &TopicPartition, warning: String, output: &mut Output) {
        if self.last_warnings.get(partition) != Some(&warning) {
            output.warn(&warning);
            self.last_warnings.insert(partition.clone(), warning);
        }
    }

    pub(crate) fn is_gone(&self, topic: &TopicName) -> bool {
        self.gone.contains(topic)
    }

    /// Records that the topic exists again.
    pub(crate) fn found(&mut self, topic: &TopicName) {
        self.gone.remove(topic);
    }

    pub(crate) fn deleted(&mut self, topic: &TopicName, output: &mut Output) {
        if self.gone.insert(topic.clone()) {
            output.warn(format_args!(
                "topic {topic} was deleted; if it is recreated, it will be read from the beginning"
            ));
        }
    }

    /// Reports a recreated topic. Without topic ids, that is only an inference.
    fn recreated(&mut self, partition: &TopicPartition, topic_id: Uuid, output: &mut Output) {
        self.found(&partition.topic);
        if topic_id.is_zero() {
            output.warn(format_args!(
                "{partition}: the topic disappeared and came back. This cluster has no topic ids, so klamm treats it \
                 as new and reads it from the beginning"
            ));
        } else {
            output.warn(format_args!(
                "{partition}: the topic was deleted and recreated; reading it from the beginning"
            ));
        }
    }

    /// Reports a partition that is temporarily unreadable.
    fn delayed(&mut self, partition: &TopicPartition, error: &ClientError, output: &mut Output) {
        if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
            return self.deleted(&partition.topic, output);
        }
        if !matches!(error, ClientError::NoBroker { .. }) {
            return output.warn(format_args!("{}; retrying", error.naming(partition)));
        }
        // A partition reports each outage once, so a second report from it means a new outage.
        if self.unreachable.is_empty() || self.unreachable.contains(partition) {
            self.unreachable.clear();
            output.warn(format_args!("{partition}: {error}; retrying"));
        }
        self.unreachable.insert(partition.clone());
    }

    /// Reports a partition that has failed permanently.
    fn failed(&mut self, partition: &TopicPartition, error: &ConsumeError, output: &mut Output) {
        self.has_unread = true;
        self.has_corruption |= error.is_corruption();
        match error {
            ConsumeError::Corrupt { next, .. } => {
                let remedy = self.remedy(partition.topic.as_str(), partition.partition, *next);
                output.damage(format_args!("{partition}: {error}; {remedy}"));
            }
            _ if error.is_corruption() => output.damage(format_args!("{partition}: {error}")),
            ConsumeError::Rejected(code @ ErrorCode::TopicAuthorizationFailed) => {
                let lack =
                    not_authorized_message(&self.client, "read", &format!("topic:{}", partition.topic));
                output.error(format_args!("{partition}: {lack} ({})", code.name()));
            }
            ConsumeError::Client(error) => output.error(error.naming(partition)),
            _ => output.error(format_args!("{partition}: {error}")),
        }
    }

    /// Converts a failure to print `fetched` into the command's error.
    pub(crate) fn explain(
        &mut self,
        error: PrintError,
        fetched: &Fetched,
        output: &mut Output,
    ) -> anyhow::Error {
        let Fetched { topic, partition, .. } = fetched;
        let PrintError::Damaged { offset, .. } = error else { return error.in_partition(topic, *partition) };
        self.has_unread = true;
        self.has_corruption = true;
        let mut ends = batches(&fetched.batches).map_while(Result::ok).map(|one| one.header.next_offset().0);
        let remedy = self.remedy(topic, *partition, ends.find(|end| *end > offset));
        output.damage(format_args!("{}; {remedy}", error.in_partition(topic, *partition)));
        Exit::Damage.into()
    }

    /// Advice for a corrupt batch that ends before offset `next`.
    fn remedy(&self, topic: &str, partition: i32, next: Option<i64>) -> String {
        let verify = format!(
            "{} checks the topic, and on a log directory shows what a repair would lose",
            suggest!("verify {}", topic)
        );
        match (next, &self.group) {
            (None, _) => verify,
            (Some(next), None) => {
                format!(
                    "{} skips the batch; {verify}",
                    suggest!("consume {} -p {} -o {}", topic, partition, next)
                )
            }
            (Some(next), Some(group)) => format!(
                "{} makes the group skip the batch; {verify}",
                suggest!("groups reset {} {}:{} --to {} --execute", group, topic, partition, next)
            ),
        }
    }
}

/// Reports offsets that were deleted before they were read.
pub(crate) fn report_missed(partition: &TopicPartition, offsets: &Range<i64>, output: &mut Output) {
    output.damage(format_args!(
        "{partition}: {} expired or were trimmed unread, from {} to {}; reading continues at {}",
        plural((offsets.end - offsets.start).unsigned_abs(), "offset"),
        offsets.start,
        offsets.end - 1,
        offsets.end
    ));
}

fn in_partition(partition: &TopicPartition, message: &str) -> String {
    let prefix = format!("{partition}: ");
    format!("{prefix}{}", message.strip_prefix(&prefix).unwrap_or(message))
}
