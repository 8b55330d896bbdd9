//! Which nodes run klamm, and so understand its additions to the metadata.
//!
//! A klamm node lists [`KLAMM_FEATURE`] among the supported features of its registrations. Apache Kafka's controller
//! stores an unknown feature whose range includes 0, and keeps it in its snapshots. Every start registers again, so the
//! feature follows the program that runs. It is never finalized, and ApiVersions does not list it.

use std::collections::BTreeSet;

use klamm_config::BrokerConfig;

use crate::Image;

/// The feature that marks a klamm node: name, minimum and maximum level.
pub const KLAMM_FEATURE: (&str, i16, i16) = ("klamm.version", 0, LEVEL_SETTINGS);
/// From this level on, a broker has kept the cluster's [`crate::Promises`]. Lower ones are only in stored registrations.
const LEVEL_PROMISES: i16 = 3;
/// From this level on, a broker knows klamm's defaults for replicas, and registers the settings that override them.
const LEVEL_SETTINGS: i16 = 5;
/// Followed by a broker key. The maximum level is the key's value in the broker's file or flags.
const SETTING_PREFIX: &str = "klamm.set.";
/// Only a broker with `--config` or `--environment` has it.
const FILE_FEATURE: &str = "klamm.file";
/// Only a broker with a tier has it. Its maximum level is a hash of the tier's address.
pub const TIER_FEATURE: &str = "klamm.tier";

/// The feature in the registration of a broker with this tier: name, minimum and maximum level.
pub fn tier_feature(url: &str) -> (&'static str, i16, i16) {
    let hash = crc32c::crc32c(url.trim_end_matches('/').as_bytes());
    (TIER_FEATURE, 0, (hash >> 17) as i16)
}

/// The features by which a broker registers parts of its configuration, with their maximum levels. The minimum is 0.
pub fn configured_features(config: &BrokerConfig) -> Vec<(String, i16)> {
    let mut features = Vec::new();
    for (key, value) in config.replica_settings() {
        features.push((format!("{SETTING_PREFIX}{key}"), value));
    }
    if config.has_file() {
        features.push((FILE_FEATURE.to_owned(), 1));
    }
    if let Some((name, _, hash)) = config.tier.url.as_deref().map(tier_feature) {
        features.push((name.to_owned(), hash));
    }
    features
}

impl Image {
    /// Whether the broker is registered, and [`Image::setting_of`] knows its settings.
    pub fn tells_settings(&self, broker_id: i32) -> bool {
        self.broker_level(broker_id) >= Some(LEVEL_SETTINGS)
    }

    /// Whether the broker has registered that it has a configuration file.
    pub fn has_file(&self, broker_id: i32) -> bool {
        self.broker(broker_id).is_some_and(|broker| broker.features.contains_key(FILE_FEATURE))
    }

    fn broker_level(&self, broker_id: i32) -> Option<i16> {
        Some(self.broker(broker_id)?.features.get(KLAMM_FEATURE.0)?.max)
    }

    /// One of [`BrokerConfig::replica_settings`] of a broker.
    pub fn setting_of(&self, broker_id: i32, key: &str) -> Option<i16> {
        let mut features = self.broker(broker_id)?.features.iter();
        features.find(|(name, _)| name.strip_prefix(SETTING_PREFIX) == Some(key)).map(|(_, range)| range.max)
    }

    /// The hash of a broker's tier; `None` if it has none.
    pub fn tier_of(&self, broker_id: i32) -> Option<i16> {
        Some(self.broker(broker_id)?.features.get(TIER_FEATURE)?.max)
    }

    /// A broker whose tier has another address than that of `broker_id`.
    pub fn broker_with_other_tier(&self, broker_id: i32) -> Option<i32> {
        let own = self.tier_of(broker_id)?;
        self.brokers().keys().copied().find(|id| self.tier_of(*id).is_some_and(|other| other != own))
    }

    /// Whether every registration of the node, as a broker and as a controller, has [`KLAMM_FEATURE`]. `None` if it has
    /// no registration: controllers register only from `metadata.version` 3.7.
    pub fn runs_klamm(&self, node_id: i32) -> Option<bool> {
        let (name, ..) = KLAMM_FEATURE;
        let broker = self.broker(node_id).map(|broker| broker.features.contains_key(name));
        let controller =
            self.controllers().get(&node_id).map(|it| it.features.iter().any(|it| it.name == name));
        broker.into_iter().chain(controller).min()
    }

    /// Whether the node takes part in electing the most complete replica. A node with both roles registers as a broker
    /// first, so that registration decides.
    pub fn supports_log_ends(&self, node_id: i32) -> bool {
        self.broker_level(node_id).is_some() || self.runs_klamm(node_id) == Some(true)
    }

    /// The brokers that apply their own retention, whatever the cluster has promised.
    pub fn brokers_without_promises(&self) -> impl Iterator<Item = i32> {
        self.brokers().keys().copied().filter(|id| self.broker_level(*id) < Some(LEVEL_PROMISES))
    }

    /// Whether tiered topics are in klamm's tier, and not in that of Apache Kafka, which some broker would then run.
    pub fn has_own_tiering(&self) -> bool {
        !self.brokers().is_empty() && self.nodes_of_other_programs(&[]).is_empty()
    }

    /// The registered brokers, fenced ones included, and the `voters` that are not known to run klamm, in
    /// ascending order. The image does not hold the voters, and it keeps the registration of a controller that has left
    /// the quorum.
    pub fn nodes_of_other_programs(&self, voters: &[i32]) -> Vec<i32> {
        let nodes: BTreeSet<i32> = self.brokers().keys().chain(voters).copied().collect();
        nodes.into_iter().filter(|&id| self.runs_klamm(id) != Some(true)).collect()
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::register_broker_record::{BrokerFeature, RegisterBrokerRecord};
    use klamm_protocol::messages::register_controller_record::{ControllerFeature, RegisterControllerRecord};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;
    use crate::MetadataRecord;

    fn broker(broker_id: i32, is_klamm: bool) -> MetadataRecord {
        let feature = BrokerFeature { name: KLAMM_FEATURE.0.into(), ..Default::default() };
        let features = is_klamm.then_some(feature).into_iter().collect();
        RegisterBrokerRecord { broker_id, features, ..Default::default() }.into()
    }

    fn controller(controller_id: i32, is_klamm: bool) -> MetadataRecord {
        let feature = ControllerFeature { name: KLAMM_FEATURE.0.into(), ..Default::default() };
        let features = is_klamm.then_some(feature).into_iter().collect();
        RegisterControllerRecord { controller_id, features, ..Default::default() }.into()
    }

    fn image_of(records: impl IntoIterator<Item = MetadataRecord>) -> Image {
        let mut builder = Image::default().builder();
        records.into_iter().for_each(|record| builder.apply(record).unwrap());
        builder.finish(Offset(1), LeaderEpoch(1))
    }

    #[test]
    fn the_latest_registrations_identify_a_nodes_program() {
        let there = [broker(1, false), controller(1, false), broker(1, true), controller(1, true)];
        let back = [broker(2, true), controller(2, true), broker(2, false)];
        let image = image_of(there.into_iter().chain(back));
        assert_eq!([1, 2, 3].map(|id| image.runs_klamm(id)), [Some(true), Some(false), None]);
    }

    #[test]
    fn an_unregistered_voter_counts_and_a_former_voter_does_not() {
        let image = image_of([broker(1, true), broker(2, false), controller(3, false), controller(4, true)]);
        assert_eq!(image.nodes_of_other_programs(&[1, 4, 5]), [2, 5]);
    }
}
