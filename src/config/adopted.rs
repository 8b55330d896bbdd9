//! Safe defaults for a log directory adopted from Apache Kafka without its `server.properties`. Defaults that delete
//! records may not have applied there, so they are disabled until the operator sets them: in a file, with a flag,
//! dynamically, or per topic. The same holds for a directory that commands created, which apply no such default.

use super::authorizer::CLASS;
use super::broker::BrokerConfig;
use super::classes::STANDARD_AUTHORIZER;
use super::layers::BrokerLayers;

pub(super) const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
/// The key has no value for "forever".
pub(super) const OFFSETS_KEPT: &str = "2147483647";

/// Each key that deletes by default, the value that deletes nothing, and its synonyms. Size-based retention and
/// compaction are off by default anyway.
const DELETING: &[(&str, &str, &[&str])] = &[
    ("log.retention.ms", "-1", &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
    (OFFSETS_RETENTION, OFFSETS_KEPT, &[OFFSETS_RETENTION]),
];

/// Whether a broker serves a backup, in the order in which that changes. The numbers are stored in the metadata.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Hold {
    #[default]
    None = 0,
    /// Nothing expires or is compacted.
    Held = 1,
    Released = 2,
}

impl BrokerLayers {
    /// Returns the keys that were changed.
    pub(super) fn disable_builtin_retention(&mut self) -> Vec<&'static str> {
        let mut changed = Vec::new();
        for (key, off, same) in DELETING {
            if !same.iter().any(|name| self.fixed.contains_key(*name)) {
                self.fixed.insert((*key).to_owned(), (*off).to_owned());
                self.kept_by_default.insert(key);
                changed.push(*key);
            }
        }
        changed
    }
}

impl BrokerConfig {
    /// This configuration with the standard authorizer, for a cluster that has ACLs. `None` if a file was given or
    /// `authorizer.class.name` is set.
    pub fn with_unknown_authorizer(&self) -> Option<Self> {
        let mut layers = self.layers().clone();
        if layers.has_file || layers.fixed.contains_key(CLASS) {
            return None;
        }
        layers.fixed.insert(CLASS.to_owned(), STANDARD_AUTHORIZER.to_owned());
        self.rebuilt(layers)
    }

    /// Whether a `server.properties` was given.
    pub fn has_file(&self) -> bool {
        self.layers().has_file
    }

    /// Like [`Self::without_builtin_retention`], but changes nothing if a file was given.
    pub fn with_unknown_file(self) -> (Self, Vec<&'static str>) {
        if self.has_file() { (self, Vec::new()) } else { self.without_builtin_retention() }
    }

    /// This configuration with deletion by default disabled, and the keys that were changed.
    pub fn without_builtin_retention(self) -> (Self, Vec<&'static str>) {
        let mut layers = self.layers().clone();
        let changed = layers.disable_builtin_retention();
        match self.rebuilt(layers) {
            Some(built) => (built, changed),
            None => (self, Vec::new()),
        }
    }

    /// Rebuilds with other layers. The existing values are valid, and tests cover the inserted ones.
    pub(super) fn rebuilt(&self, layers: BrokerLayers) -> Option<Self> {
        self.try_rebuilt(layers).ok()
    }

    pub(super) fn try_rebuilt(&self, layers: BrokerLayers) -> Result<Self, super::error::ConfigError> {
        let mut built = Self::build(layers)?;
        built.log_dirs.clone_from(&self.log_dirs);
        built.metadata_log_dir.clone_from(&self.metadata_log_dir);
        built.cluster_id.clone_from(&self.cluster_id);
        Ok(built)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::load::Layers;
    use super::super::topic::TopicConfig;
    use super::*;

    fn load(file: &[(&str, &str)], flags: &[(&str, &str)]) -> BrokerConfig {
        let pairs = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        BrokerConfig::load(Layers { file: pairs(file), flags: pairs(flags), ..Layers::default() }).unwrap().0
    }

    #[test]
    fn default_retention_is_disabled_for_an_adopted_directory() {
        let (config, changed) = load(&[], &[]).with_unknown_file();
        assert_eq!(changed, ["log.retention.ms", "offsets.retention.minutes"]);
        assert_eq!((config.topic_defaults.retention_ms, config.topic_defaults.retention_bytes), (None, None));
        assert!(config.groups.offsets_retention_ms > 4_000 * 365 * 86_400_000);
        let own = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
        assert_eq!(TopicConfig::resolve(&config, &own).retention_ms, Some(5));
        let dynamic = BTreeMap::from([("log.retention.ms".to_owned(), "7".to_owned())]);
        let config = config.with_dynamic(&dynamic, &BTreeMap::new());
        assert_eq!(config.topic_defaults.retention_ms, Some(7), "said while it runs");
    }

    #[test]
    fn acls_are_enforced_unless_the_authorizer_is_configured() {
        let is_on = |config: BrokerConfig| config.with_unknown_authorizer().map(|it| it.authorizer.is_some());
        assert_eq!(is_on(load(&[], &[])), Some(true));
        assert_eq!(is_on(load(&[("num.partitions", "3")], &[])), None);
        assert_eq!(is_on(load(&[], &[("authorizer.class.name", "")])), None);
        let config = load(&[], &[("super.users", "User:anna")]).with_unknown_authorizer().unwrap();
        assert_eq!(config.authorizer.unwrap().super_users, ["User:anna"]);
    }

    #[test]
    fn explicit_retention_settings_apply() {
        let (config, changed) = load(&[("num.partitions", "3")], &[]).with_unknown_file();
        assert_eq!((config.topic_defaults.retention_ms, changed), (Some(604_800_000), vec![]));
        let (config, changed) = load(&[], &[("log.retention.hours", "2")]).with_unknown_file();
        assert_eq!(
            (config.topic_defaults.retention_ms, changed),
            (Some(7_200_000), vec!["offsets.retention.minutes"])
        );
    }
}
