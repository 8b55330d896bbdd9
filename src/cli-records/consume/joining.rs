//! What `consume -g` and `pipe` do before they join their group, with a cluster or with a directory.

use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::denial;
use klamm_cli_base::directory::require_log_directory;
use klamm_cli_base::embedded::Embedded;
use klamm_cli_base::groups::report_unread_damage;
use klamm_client::{
    ClientConfig, Cluster, Consumer, Group, GroupOptions, MembershipError, Pulled, Subscription,
};
use klamm_protocol::ErrorCode;

/// No network delays the heartbeats of a member on a directory, and after one was killed the next run waits this long.
const DIRECTORY_SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The way to a group. [`GroupSession::close`] ends it, whatever the outcome of the command.
pub(crate) struct GroupSession {
    pub(crate) cluster: Cluster,
    pub(crate) group: Group,
    /// Whether the member outlasts any absence of its brokers.
    pub(crate) is_patient: bool,
    embedded: Option<Embedded>,
}

impl GroupSession {
    /// Connects, and adapts `config` to a member that follows its topics, or `ends` where they do.
    ///
    /// # Errors
    /// Where no broker answers, or the directory is none or cannot be used.
    pub(crate) async fn open(
        connection: &Connection,
        config: &mut ClientConfig,
        (group, subscription): (&str, &Subscription),
        ends: bool,
    ) -> anyhow::Result<Self> {
        if let Target::Dir(dir) = connection.target()? {
            require_log_directory(&dir)?;
            report_unread_damage(&dir, group, subscription);
            let (options, default) = (&mut config.group, GroupOptions::default());
            if (options.session_timeout, options.heartbeat_interval)
                == (default.session_timeout, default.heartbeat_interval)
            {
                options.session_timeout = DIRECTORY_SESSION_TIMEOUT;
            }
        }
        config.consumer.is_patient = true;
        let is_patient = !ends && !connection.timeout.is_given;
        let (cluster, embedded) = connection.connect(config.client.clone()).await?;
        let group = Group::new(&cluster, group).with_unlimited_retries(is_patient);
        Ok(Self { cluster, group, is_patient, embedded })
    }

    /// A topic that is named and missing is a mistake; what a pattern finds may come later.
    pub(crate) async fn check_topics(&self, subscription: &Subscription) -> anyhow::Result<()> {
        for topic in &subscription.topics {
            let found = self.cluster.topic(topic, false).await;
            found.map_err(|error| {
                denial::explain(error, self.cluster.options(), "read", &format!("topic:{topic}"))
            })?;
        }
        Ok(())
    }

    /// With a directory, everything that was committed is on disk when this returns.
    pub(crate) async fn close(self) -> anyhow::Result<()> {
        match self.embedded {
            Some(embedded) => embedded.stop().await,
            None => Ok(()),
        }
    }
}

/// Why a member is none any more.
pub(crate) fn membership_failure(group: &Group, error: MembershipError) -> anyhow::Error {
    match error {
        MembershipError::Client(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            denial::explain(error, group.cluster().options(), "read", &format!("group:{}", group.id()))
        }
        error => anyhow::anyhow!("{error}"),
    }
}

/// The next event of `consumer`. Never resolves if there is no consumer, or if it has finished.
pub(crate) async fn next_event(consumer: &mut Option<Consumer>) -> Pulled {
    if let Some(consumer) = consumer
        && let Some(pulled) = consumer.next().await
    {
        return pulled;
    }
    std::future::pending().await
}
