//! The task that applies each new metadata image to the broker, like Kafka's `BrokerMetadataPublisher`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, Scope, consequence_for_topics, overridden_min_isr, without_effect};
use klamm_metadata::{ConfigResourceType, Image};
use klamm_net::quotas::ConnectionQuotas;
use klamm_replication::Fetchers;
use klamm_security::quotas::AddressRates;
use tokio::task::spawn_blocking;
use tracing::{error, warn};

use super::{internal_topics, promises};
use crate::access::connection_limits;
use crate::broker::Broker;
use crate::core::Core;
use crate::tasks::fetcher_sources::BrokerFetcherContext;

/// How often the logs that did not fit are tried again.
const NO_SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Applies dynamic configuration first, then partitions, then coordinators. When the broker begins to stop, it finishes
/// the current image.
pub(super) async fn follow(broker: Arc<Broker>, quotas: ConnectionQuotas) {
    let mut changes = broker.core.controller.changes();
    let fetchers = Fetchers::new(Arc::new(BrokerFetcherContext(Arc::clone(&broker.core))));
    let mut previous: Option<Arc<Image>> = None;
    let mut reported = BTreeSet::new();
    let mut warnings = BTreeSet::new();
    loop {
        let image = Arc::clone(&changes.borrow_and_update());
        // An idle cluster has a new image for every no-op record.
        let same_configs = previous
            .replace(Arc::clone(&image))
            .is_some_and(|it| it.shares_configs_with(&image) && !image.changes_facts(&it));
        if !same_configs {
            warn_of_settings_without_effect(&image, &mut reported);
        }
        broker.core.directories.follow_hold(image.promises().hold());
        let published = Arc::clone(&image);
        let worker = Arc::clone(&broker);
        let quotas = quotas.clone();
        let applied = spawn_blocking(move || {
            let before = worker.core.config();
            let config = if same_configs {
                Arc::clone(&before)
            } else {
                Arc::new(image.broker_config(&before, worker.core.id.0))
            };
            let config = if *before == *config {
                // Keep the same `Arc`, so that nothing is reconfigured.
                before
            } else {
                warn_of_ignored_settings(&before, &config);
                connection_limits::follow(&quotas, &before, &config);
                worker.core.directories.cordon(config.cordoned_log_dirs());
                config
            };
            worker.certificates.follow(&config, &image);
            if !Arc::ptr_eq(&worker.core.config.swap(Arc::clone(&config)), &config) {
                worker.core.reconfigured.send_replace(());
            }
            worker.core.controller.note_cordoned_directories(worker.core.directories.cordoned_ids());
            if worker.quotas.follow(image.client_quotas()) {
                quotas.set_address_rates(AddressRates::of(image.client_quotas()));
            }
            worker.core.partitions.apply(image, config);
            worker.shares.follow();
            worker.groups.follow();
            worker.transactions.follow();
            worker.share_states.follow();
        });
        if let Err(error) = applied.await {
            error!("cannot apply the metadata: {error}");
        }
        log_new_warnings(&broker.core, &published, &mut warnings);
        fetchers.follow(&broker.core.partitions.take_changed());
        let has_waiting_logs = !broker.core.partitions.waiting_for_space().is_empty();
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { break },
            () = broker.core.clock.wait(NO_SPACE_PAUSE), if has_waiting_logs => {}
            () = broker.core.stopping() => break,
        }
    }
    fetchers.close().await;
}

/// Logs each warning when it begins to apply.
fn log_new_warnings(core: &Core, image: &Image, logged: &mut BTreeSet<String>) {
    let mut current = promises::warnings(core, &core.config(), image);
    current.extend(internal_topics::warnings(core, image));
    current.difference(logged).for_each(|warning| warn!("{warning}"));
    *logged = current;
}

/// Warns once about each key, however many topics or groups set it.
fn warn_of_settings_without_effect(image: &Image, reported: &mut BTreeSet<String>) {
    for resource in image.config_resources() {
        let scope = match ConfigResourceType::from_id(resource.type_id) {
            Some(ConfigResourceType::Broker) => Scope::Broker,
            Some(ConfigResourceType::Topic) => Scope::Topic,
            Some(ConfigResourceType::Group) => Scope::Group,
            _ => continue,
        };
        for (name, value) in image.configs(resource).iter() {
            if let Some(warning) = without_effect(scope, name, value)
                && reported.insert(name.clone())
            {
                warn!("{warning}");
            }
        }
    }
}

/// Warns about each ignored setting that `before` did not already ignore.
pub(super) fn warn_of_ignored_settings(before: &BrokerConfig, config: &BrokerConfig) {
    let known: Vec<_> = before.ignored_settings().collect();
    for error in config.ignored_settings().filter(|error| !known.contains(error)) {
        warn!("a dynamic broker setting is ignored: {error}{}", consequence_for_topics(error));
    }
    if let Some(warning) = overridden_min_isr(config).filter(|_| overridden_min_isr(before).is_none()) {
        warn!("{warning}");
    }
}
