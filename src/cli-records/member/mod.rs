//! Setup that `consume -g` and `pipe` share for joining a group, on a cluster or a log directory.

pub(crate) mod expiry;
pub(crate) mod offsets;
mod subscription;

use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::denial;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::embedded::Embedded;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::partitions::no_such_topic;
use klamm_cli_base::selector::no_match;
use klamm_client::{
    ClientConfig, Cluster, Consumer, ConsumerEvent, Group, GroupOptions, MembershipError, Subscription,
};
use klamm_directory::groups::report_unread_damage;
use klamm_directory::require_log_directory;
use klamm_protocol::ErrorCode;
pub(crate) use subscription::{partitions_of, reset_command, subscription};

/// Shorter than the default: heartbeats to a directory have no network delay, and after a member is killed the next run
/// must wait for its session to time out.
const DIRECTORY_SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The connection to a group. Call [`GroupSession::close`] whether or not the command succeeds.
pub(crate) struct GroupSession {
    pub(crate) cluster: Cluster,
    pub(crate) group: Group,
    /// Whether the member waits indefinitely for unavailable brokers.
    pub(crate) retries_forever: bool,
    embedded: Option<Embedded>,
}

impl GroupSession {
    /// Connects, and adjusts `config` for a group member. `ends` is `-e`.
    pub(crate) async fn open(
        connection: &Connection,
        config: &mut ClientConfig,
        group: &str,
        subscription: &Subscription,
        ends: bool,
        output: &Output,
    ) -> anyhow::Result<Self> {
        if let Target::Dir(dir) = connection.target()? {
            klamm_cli_base::buckets::require_local(&dir)?;
            require_log_directory(&dir)?;
            // If its files cannot be read, the broker says why.
            if let Ok(directory) = open_directory(&dir, output) {
                report_unread_damage(directory, group, subscription)?;
            }
            let options = &mut config.group;
            let default = GroupOptions::default();
            if (options.session_timeout, options.heartbeat_interval)
                == (default.session_timeout, default.heartbeat_interval)
            {
                options.session_timeout = DIRECTORY_SESSION_TIMEOUT;
            }
        }
        if ends {
            connection.timeout.limit_reading(&mut config.client);
        }
        connection.timeout.prolong_retries(&mut config.client);
        config.consumer.retries_forever = true;
        let retries_forever = !ends && !connection.timeout.is_given;
        let (cluster, embedded) = connection.connect(config.client.clone()).await?;
        let group = Group::new(&cluster, group).with_unlimited_retries(retries_forever);
        Ok(Self { cluster, group, retries_forever, embedded })
    }

    /// A missing topic is an error if it is subscribed to by name; topics that match a pattern may appear later.
    pub(crate) async fn check_topics(&self, subscription: &Subscription) -> anyhow::Result<()> {
        for topic in &subscription.topics {
            let found = self.cluster.topic(topic, false).await;
            found.map_err(|error| {
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
                    return anyhow::anyhow!(no_such_topic(topic));
                }
                denial::explain(error, self.cluster.options(), "read", &format!("topic:{topic}"))
            })?;
        }
        if let Some(pattern) = &subscription.pattern
            && let Ok(partitions) = partitions_of(&self.cluster, subscription).await
            && !partitions.iter().any(|it| pattern.is_match(it.topic.as_str()))
        {
            warn_directly(no_match("the pattern"));
        }
        Ok(())
    }

    /// With a log directory, all commits are synced to disk when this returns.
    pub(crate) async fn close(self, is_rejected: bool) -> anyhow::Result<()> {
        match self.embedded {
            Some(embedded) => embedded.stop_after(is_rejected).await,
            None => Ok(()),
        }
    }
}

/// Converts a membership failure, explaining an authorization failure.
pub(crate) fn membership_failure(group: &Group, error: MembershipError) -> anyhow::Error {
    match error {
        MembershipError::Client(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            denial::explain(error, group.cluster().options(), "read", &format!("group:{}", group.id()))
        }
        error => anyhow::anyhow!("{error}"),
    }
}

/// The next event of `consumer`. Never resolves if there is no consumer, or if it has finished.
pub(crate) async fn next_event(consumer: &mut Option<Consumer>) -> ConsumerEvent {
    if let Some(consumer) = consumer
        && let Some(event) = consumer.next().await
    {
        return event;
    }
    std::future::pending().await
}
