//! The broker's warnings about internal topics that can lose their state.

use klamm_config::{InternalTopic, InternalTopicState, TopicConfig};
use klamm_metadata::{ConfigResource, Image};

use crate::core::Core;

pub(super) fn warnings(core: &Core, image: &Image) -> Vec<String> {
    let config = core.config();
    let target = core.target_flags();
    let mut warnings = Vec::new();
    for internal in InternalTopic::ALL {
        let Some(topic) = image.topic(internal.name()) else { continue };
        let Some(replicas) = topic.partitions.values().map(|partition| partition.replicas.len()).min() else {
            continue;
        };
        // A mirror topic gets these settings when it is promoted.
        let settings = TopicConfig::resolve(&config, &image.configs(&ConfigResource::topic(internal.name())));
        let state = InternalTopicState {
            // A policy that is unknown or invalid deletes nothing, and is reported elsewhere.
            policy: Some(settings.cleanup_policy).filter(|policy| policy.delete || policy.compact),
            has_retention: settings.retention_ms.is_some() || settings.retention_bytes.is_some(),
            replicas,
            configured_replicas: internal.configured_replicas(&config),
            brokers: image.brokers().len(),
        };
        warnings.extend(internal.warnings(&state, &target));
    }
    warnings
}
