//! The definition of every topic that a broker creates by itself, so that an internal topic is the same whoever needs it first.

use klamm_config::InternalTopic;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::Core;

impl Core {
    /// A topic with this broker's defaults, or an internal topic's own. `settings` override them.
    pub fn new_topic(&self, name: &str, settings: &[(&str, &str)]) -> CreatableTopic {
        let config = self.config();
        let (mut num_partitions, mut replication_factor) = config.new_topic_size();
        let mut configs = Vec::from_iter(settings.iter().map(|(key, value)| setting(key, value)));
        if let Some(internal) = InternalTopic::named(name) {
            num_partitions = internal.partitions(&config);
            replication_factor =
                internal.replicas(internal.configured_replicas(&config), self.image().brokers().len());
            for (key, value) in internal.settings(&config, replication_factor) {
                if settings.iter().all(|(given, _)| *given != key) {
                    configs.push(setting(&key, &value));
                }
            }
        }
        CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor,
            configs,
            ..Default::default()
        }
    }
}

fn setting(key: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig { name: key.into(), value: Some(value.into()), ..Default::default() }
}
