//! Warns of the promises to keep records that a broker takes over from its cluster, and the brokers that cannot keep them.

use std::collections::BTreeSet;

use klamm_config::{BrokerConfig, Defaults, Hold};
use klamm_metadata::Image;
use klamm_types::suggest;

use crate::core::Core;

pub(super) fn warnings(core: &Core, config: &BrokerConfig, image: &Image) -> BTreeSet<String> {
    let promises = image.promises();
    let is_held = promises.hold() == Hold::Held;
    let mut warnings = BTreeSet::new();
    if config.is_command() || (!is_held && promises.keeper().is_none()) {
        return warnings;
    }
    // The start of a node reports what its own directories promise.
    if is_held && !core.directories.all().iter().any(|it| it.is_backup()) {
        warnings.insert(format!(
            "the cluster was started from a backup: no records are deleted by retention or compaction, and \
             no committed offsets expire. {} ends that on all nodes",
            suggest!("backup --release").with_arguments([config.metadata_log_dir.display()]).without_target()
        ));
    }
    let keys = Vec::from_iter(config.keys_kept_for_cluster());
    if let Some(keeper) = promises.keeper()
        && config.defaults() == Defaults::Kafka
        && !keys.is_empty()
    {
        warnings.insert(format!(
            "Kafka's 7 days do not apply to this cluster, because the directory of node {keeper} may have had older \
            records and committed offsets: this broker keeps them until it is given {}",
            keys.join(" and ")
        ));
    }
    let partitions = || image.topics().iter().flat_map(|topic| topic.partitions.values());
    for id in image.brokers_without_promises().filter(|id| partitions().any(|it| it.replicas.contains(id))) {
        warnings.insert(format!(
            "broker {id} runs Apache Kafka, and does not know that this cluster keeps its records: \
            it deletes from its replicas by its own defaults, and from all replicas when it leads. Start it with \
            log.retention.ms=-1 and offsets.retention.minutes=2147483647{}, or replace it by klamm",
            if is_held { ", and check the topics' own retention and cleanup policy" } else { "" }
        ));
    }
    warnings
}
