//! What a reader says on stderr when its topic or its broker goes away, or a partition cannot be read.

use std::collections::BTreeSet;

use klamm_cli_base::denial::no_right;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_base::queries::trouble_with;
use klamm_client::{ClientError, ClientOptions, ConsumeError, Fetched, Pulled};
use klamm_protocol::ErrorCode;
use klamm_record::batches;
use klamm_types::{TopicName, TopicPartition, Uuid};

use super::print::PrintError;

/// Says each thing once, though every partition reports it, and keeps the exit code that follows from it.
pub(crate) struct Notices {
    /// Who reads.
    client: ClientOptions,
    /// The group that is read as, if any.
    group: Option<String>,
    /// Topics that are not there.
    gone: BTreeSet<TopicName>,
    /// Partitions that have reported the present absence of all brokers.
    unreachable: BTreeSet<TopicPartition>,
    has_failed: bool,
    has_damage: bool,
}

impl Notices {
    pub(crate) fn new(client: &ClientOptions, group: Option<&str>) -> Self {
        Self {
            client: client.clone(),
            group: group.map(str::to_owned),
            gone: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            has_failed: false,
            has_damage: false,
        }
    }

    pub(crate) fn exit(&self) -> Exit {
        if self.has_damage && !self.has_failed { Exit::Damage } else { Exit::failed_if(self.has_failed) }
    }

    /// Says what there is to say about something that a consumer has pulled.
    pub(crate) fn report(&mut self, pulled: &Pulled, output: &mut Output) {
        match pulled {
            Pulled::Data(_) | Pulled::Ended(_) => {}
            Pulled::Jumped { partition, from, to } => {
                output.warn(format_args!(
                    "{partition}: offset {from} is out of range; reading continues at {to}"
                ));
            }
            Pulled::MadeAgain { partition, topic_id } => self.recreated(partition, *topic_id, output),
            Pulled::Delayed(partition, error) => self.delayed(partition, error, output),
            Pulled::Warning(partition, text) => output.warn(format_args!("{partition}: {text}")),
            Pulled::Damage(partition, text) => {
                self.has_damage = true;
                output.error(format_args!("{partition}: {text}"));
            }
            Pulled::Failure(partition, text) => {
                self.has_failed = true;
                output.error(format_args!("{partition}: {text}"));
            }
            Pulled::Failed(partition, error) => self.failed(partition, error, output),
        }
    }

    /// Something has failed, and has been said.
    pub(crate) fn fail(&mut self) {
        self.has_failed = true;
    }

    pub(super) fn is_gone(&self, topic: &TopicName) -> bool {
        self.gone.contains(topic)
    }

    /// The topic exists.
    pub(super) fn found(&mut self, topic: &TopicName) {
        self.gone.remove(topic);
    }

    pub(super) fn deleted(&mut self, topic: &TopicName, output: &mut Output) {
        if self.gone.insert(topic.clone()) {
            output.warn(format_args!(
                "topic {topic} was deleted; if it is recreated, it will be read from the beginning"
            ));
        }
    }

    /// A topic that is read has been made again. Where topics have no ids that is a guess.
    fn recreated(&mut self, partition: &TopicPartition, topic_id: Uuid, output: &mut Output) {
        self.found(&partition.topic);
        output.warn(match topic_id.is_zero() {
            false => format!("{partition}: the topic was deleted and recreated; reading it from the beginning"),
            true => format!(
                "{partition}: the topic disappeared and came back. This cluster has no topic ids, so klamm treats it \
                 as new and reads it from the beginning"
            ),
        });
    }

    /// A partition cannot be read for now.
    fn delayed(&mut self, partition: &TopicPartition, error: &ClientError, output: &mut Output) {
        if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
            return self.deleted(&partition.topic, output);
        }
        if !matches!(error, ClientError::NoBroker { .. }) {
            return output.warn(format_args!("{}; retrying", trouble_with(partition, error)));
        }
        // A partition reports each absence once: a second report means that the brokers were back in between.
        if self.unreachable.is_empty() || self.unreachable.contains(partition) {
            self.unreachable.clear();
            output.warn(format_args!("{partition}: {error}; retrying"));
        }
        self.unreachable.insert(partition.clone());
    }

    /// A partition cannot be read any further.
    fn failed(&mut self, partition: &TopicPartition, error: &ConsumeError, output: &mut Output) {
        match error {
            ConsumeError::Corrupt { next, .. } => {
                self.has_failed = true;
                let remedy = self.remedy(partition.topic.as_str(), partition.partition, *next);
                output.error(format_args!("{partition}: {error}; {remedy}"));
            }
            ConsumeError::Refused(code @ ErrorCode::TopicAuthorizationFailed) => {
                self.has_failed = true;
                let lack = no_right(&self.client, "read", &format!("topic:{}", partition.topic));
                output.error(format_args!("{partition}: {lack} ({})", code.name()));
            }
            ConsumeError::Client(error) => {
                self.has_failed = true;
                output.error(trouble_with(partition, error));
            }
            _ => {
                self.has_failed = true;
                output.error(format_args!("{partition}: {error}"));
            }
        }
    }

    /// The error that ends a command which could not print `fetched`.
    pub(super) fn explain(&self, error: PrintError, fetched: &Fetched, output: &mut Output) -> anyhow::Error {
        let (topic, partition) = (&fetched.topic, fetched.partition);
        match error {
            PrintError::Output(error) => error.into(),
            PrintError::Damaged { offset, source } => {
                let mut ends =
                    batches(&fetched.batches).map_while(Result::ok).map(|one| one.header.next_offset().0);
                let remedy = self.remedy(topic, partition, ends.find(|end| *end > offset));
                output.error(format_args!(
                    "{topic}-{partition}: the batch at offset {offset} is corrupt: {source}; {remedy}"
                ));
                Exit::Failed.into()
            }
            PrintError::Format { offset, why } => {
                anyhow::anyhow!(
                    "{topic}-{partition}: the record at offset {offset} does not fit the format: {why}"
                )
            }
            PrintError::Query { offset, error } => {
                anyhow::anyhow!("{topic}-{partition}: record at offset {offset}: {error}")
            }
        }
    }

    /// What to do about a damaged batch that ends before `next`.
    fn remedy(&self, topic: &str, partition: i32, next: Option<i64>) -> String {
        let verify =
            "run 'klamm verify' on the log directory to find the file and see what a repair would lose";
        match (next, &self.group) {
            (None, _) => verify.to_owned(),
            (Some(next), None) => format!("'-p {partition} -o {next}' skips the batch; {verify}"),
            (Some(next), Some(group)) => format!(
                "'klamm groups reset {group} {topic}:{partition} --to {next} --execute' makes the group skip the \
                 batch; {verify}"
            ),
        }
    }
}
