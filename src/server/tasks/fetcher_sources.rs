//! Gives the replica fetchers access to this broker's metadata, configuration and failure handling.

use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_net::outgoing::{Address, ConnectionOptions};
use klamm_replication::{FetcherContext, Partition, PartitionError};
use klamm_storage::LogDirectory;
use klamm_types::{BrokerId, Clock, LeaderEpoch, Offset};

use crate::core::Core;
use crate::core::remote::key_of;
use crate::inter_broker::channel::inter_broker_address;

pub struct BrokerFetcherContext(pub Arc<Core>);

impl FetcherContext for BrokerFetcherContext {
    fn address(&self, broker: BrokerId) -> Option<Address> {
        let image = self.0.image();
        inter_broker_address(&self.0.config(), image.broker(broker.0)?)
    }

    fn connection_options(&self, leader: BrokerId) -> ConnectionOptions {
        self.0.inter_broker_options.expecting(self.0.controller.expected_node(leader.0))
    }

    fn config(&self) -> Arc<BrokerConfig> {
        self.0.config()
    }

    fn identity(&self) -> (BrokerId, i64) {
        (self.0.id, self.0.controller.broker_epoch())
    }

    fn clock(&self) -> &Arc<dyn Clock> {
        &self.0.clock
    }

    fn is_in_sync(&self, partition: &Partition) -> bool {
        let image = self.0.image();
        let id = partition.id();
        let registration = image.partition(id.topic.as_str(), id.partition);
        registration.is_some_and(|registration| registration.isr.contains(&self.0.id.0))
    }

    fn directory_of(&self, partition: &Partition) -> Option<Arc<LogDirectory>> {
        self.0.directories.at(&partition.directory()).cloned()
    }

    fn note_failure(&self, partition: &Partition, error: &PartitionError) {
        self.0.note_failure(partition, error);
    }

    fn store_log_starts(&self) {
        self.0.store_log_starts();
    }

    fn restart_from_tier(&self, partition: &Partition, epoch: LeaderEpoch, local_start: Offset) {
        if self.0.config().tier.url.is_none() {
            tracing::warn!(partition = %partition.id(), "the replica needs the tier to catch up; start the broker with --tier");
        }
        self.0.remote.update(&key_of(partition), |known| known.restart = Some((epoch, local_start)));
    }
}
