//! Opens the destination topics, creating those that are missing.

use klamm_cli_base::configs::required::has_topic;
use klamm_cli_base::denial::explain;
use klamm_cli_base::topics::single_replica_warning;
use klamm_client::denial::is_denial;
use klamm_client::{ClientError, TopicHandle};

use super::delay::prepare_topic;
use super::feed::Run;

impl Run<'_> {
    /// Opens the topic given on the command line, if any.
    pub(super) fn open_named_topic(&mut self) -> anyhow::Result<Option<TopicHandle>> {
        let (None, Some(name)) = (self.topic, &self.feed.topic) else { return Ok(self.topic) };
        let topic = self.open_topic(name)?;
        if let Some(partition) = self.feed.fixed.partition {
            let count = self.producer.partition_count(topic);
            anyhow::ensure!(
                (partition as usize) < count,
                "topic {name} has no partition {partition}: it has {count}"
            );
        }
        self.topic = Some(topic);
        Ok(self.topic)
    }

    /// Opens the topic given in a record. On a non-fatal error, rejects the record and returns `None`.
    pub(super) fn open_record_topic(&mut self, name: &str) -> anyhow::Result<Option<TopicHandle>> {
        match self.open_topic(name) {
            Ok(topic) => Ok(Some(topic)),
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_fatal) => Err(error),
            Err(error) => {
                self.reject(&error.to_string());
                Ok(None)
            }
        }
    }

    fn open_topic(&mut self, name: &str) -> anyhow::Result<TopicHandle> {
        if let Some(topic) = self.producer.opened(name) {
            return Ok(topic);
        }
        let runtime = self.runtime;
        let cluster = &self.cluster;
        let exists = runtime.block_on(has_topic(cluster, name));
        if let (Ok(_), Some(due)) = (&exists, self.feed.fixed.due) {
            let prepared = runtime.block_on(prepare_topic(cluster, name, due, self.output));
            prepared.map_err(|error| match error.downcast::<ClientError>() {
                Ok(error) => self.explain_denial(error, "create", name),
                Err(error) => error,
            })?;
        }
        let exists = exists.map_err(|error| {
            if is_denial(error.code()) {
                anyhow::anyhow!(
                    "{}; a topic that does not exist yet also requires the 'create' permission",
                    self.explain_denial(error, "write", name)
                )
            } else {
                error.into()
            }
        })?;
        let opened = runtime.block_on(self.producer.open_topic(name));
        let topic = opened.map_err(|error| self.explain_denial(error, "create", name))?;
        if !exists
            && self.producer.replication_factor(topic) == 1
            && let Some(warning) = single_replica_warning(&self.cluster, name)
        {
            self.output.warn(warning);
        }
        Ok(topic)
    }

    fn explain_denial(&self, error: ClientError, right: &str, topic: &str) -> anyhow::Error {
        explain(error, self.cluster.options(), right, &format!("topic:{topic}"))
    }
}
