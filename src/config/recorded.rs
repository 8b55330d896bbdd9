//! The topic defaults that `serve` records in a log directory, so that commands on that directory apply the same rules.
//!
//! ```text
//! log.cleanup.policy=compact       the broker keys that the user set in a file, the environment or a flag
//! klamm.builtin.retention=true
//! klamm.complete=true              last, so that a truncated file is invalid
//! ```
//! Dynamic defaults are not in it, because they are in the metadata log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use klamm_types::Collect as _;

use super::adopted::{OFFSETS_KEPT, OFFSETS_RETENTION};
use super::broker::BrokerConfig;
use super::key::Scope;
use super::layers::BrokerLayers;
use super::topic::{TopicConfig, View, broker_keys};
use super::{properties, table};

/// In the directory that holds the metadata log.
pub const TOPIC_DEFAULTS_FILE: &str = "topic-defaults.properties";

const BUILTIN_RETENTION: &str = "klamm.builtin.retention";
const COMPLETE: &str = "klamm.complete";
const CLEANER_THREADS: &str = "log.cleaner.threads";

/// The broker inside a command has no replicas.
const OF_REPLICATION: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];

/// The topic keys whose defaults can keep records that Kafka's defaults would delete.
const KEEPING: [&str; 4] = ["cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "retention.ms"];

const INTERNAL_PARTITIONS: [&str; 3] = [
    "offsets.topic.num.partitions",
    "transaction.state.log.num.partitions",
    "share.coordinator.state.topic.num.partitions",
];

/// What is known of the static configuration with which a log directory is served.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RecordedDefaults {
    /// Broker keys and their values.
    pub settings: BTreeMap<String, String>,
    /// Whether the last `serve` deleted records and committed offsets after Kafka's seven days if no retention was set.
    pub has_builtin_retention: bool,
    /// False if a broker that recorded nothing, such as Apache Kafka, may have further settings.
    pub is_complete: bool,
}

impl RecordedDefaults {
    /// `None` if the file is damaged, or has settings that this version cannot apply.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let pairs = properties::parse(str::from_utf8(bytes).ok()?).ok()?;
        let mut settings: BTreeMap<String, String> = pairs.into_iter().collect_map();
        let has_builtin_retention = settings.remove(BUILTIN_RETENTION)?.parse().ok()?;
        let is_complete = settings.remove(COMPLETE)?.parse().ok()?;
        let are_valid = || {
            let keys = recorded_keys();
            settings.keys().all(|name| keys.contains(name.as_str()))
                && BrokerConfig::build(BrokerLayers { fixed: settings.clone(), ..Default::default() }).is_ok()
        };
        (settings.is_empty() || are_valid()).then_some(Self { settings, has_builtin_retention, is_complete })
    }

    pub fn render(&self) -> String {
        let mut lines = vec![
            "# The topic defaults of the last 'klamm serve', which commands with -d apply. Every start replaces them."
                .to_owned(),
        ];
        lines.extend(self.settings.iter().map(|(name, value)| format!("{name}={value}")));
        lines.push(format!("{BUILTIN_RETENTION}={}", self.has_builtin_retention));
        lines.push(format!("{COMPLETE}={}\n", self.is_complete));
        lines.join("\n")
    }

    /// The settings, as `key=value`, that may have kept records, and for which `config` has no value in any unit.
    pub fn missing_from(&self, config: &BrokerConfig) -> Vec<String> {
        let view = View { layers: config.layers(), overrides: &BTreeMap::new() };
        let unset = KEEPING.into_iter().filter(|name| !view.is_set(name)).flat_map(broker_keys);
        let recorded = unset.filter_map(|(name, _)| self.settings.get_key_value(name));
        recorded.map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// The settings that `config` omits, and that keep records or committed offsets longer than Kafka's defaults do. Without
    /// `has_builtin_retention`, an omitted retention deletes nothing.
    pub fn keeping_more(
        &self,
        config: &BrokerConfig,
        has_builtin_retention: bool,
    ) -> BTreeMap<String, String> {
        if self.settings.is_empty() {
            return BTreeMap::new();
        }
        let recorded = BrokerConfig::default().with_static(self.settings.clone());
        let (before, now) = (&recorded.topic_defaults, &config.topic_defaults);
        let retention_ms = |topic: &TopicConfig| topic.retention_ms.unwrap_or(i64::MAX);
        let topic_keys = [
            ("retention.ms", has_builtin_retention && retention_ms(before) > retention_ms(now)),
            ("cleanup.policy", !before.cleanup_policy.delete),
            ("delete.retention.ms", before.delete_retention_ms > now.delete_retention_ms),
            ("min.compaction.lag.ms", before.min_compaction_lag_ms > now.min_compaction_lag_ms),
        ];
        let view = View { layers: config.layers(), overrides: &BTreeMap::new() };
        let omitted = topic_keys.into_iter().filter(|(name, keeps_more)| *keeps_more && !view.is_set(name));
        let keeps_offsets = has_builtin_retention
            && !config.layers().fixed.contains_key(OFFSETS_RETENTION)
            && recorded.groups.offsets_retention_ms > config.groups.offsets_retention_ms;
        let keys = omitted.flat_map(|(name, _)| broker_keys(name)).map(|(key, _)| key);
        let kept = keys.chain(keeps_offsets.then_some(OFFSETS_RETENTION));
        kept.filter_map(|key| Some((key.to_owned(), self.settings.get(key)?.clone()))).collect_map()
    }
}

/// The broker keys that supply topic defaults, expire committed offsets or transactional ids, or turn compaction off.
fn recorded_keys() -> BTreeSet<&'static str> {
    let of_topics = table::keys(Scope::Topic).filter(|key| !OF_REPLICATION.contains(&key.name));
    let synonyms = of_topics.flat_map(|key| broker_keys(key.name)).map(|(name, _)| name);
    synonyms
        .chain([OFFSETS_RETENTION, "transactional.id.expiration.ms", "log.cleaner.enable", CLEANER_THREADS])
        .collect_set()
}

impl BrokerConfig {
    /// The static settings for [`RecordedDefaults::settings`].
    pub fn settings_to_record(&self) -> BTreeMap<String, String> {
        let layers = BrokerLayers { fixed: self.layers().fixed.clone(), ..Default::default() };
        let set = recorded_keys().into_iter().filter(|name| layers.fixed.contains_key(*name));
        let values = set.filter_map(|name| Some((name.to_owned(), layers.text(name).ok()??)));
        values.filter(|(name, value)| name != CLEANER_THREADS || value == "0").collect_map()
    }

    /// This configuration for the broker inside a command, which applies no built-in retention. DescribeConfigs still
    /// reports that retention where the last `serve` applied it, because the next one will apply it to what the command writes.
    #[must_use]
    pub fn for_command(self) -> Self {
        self.rebuilt(BrokerLayers { is_command: true, ..self.layers().clone() }).unwrap_or(self)
    }

    pub fn expires_offsets(&self) -> bool {
        match self.layers().fixed.get(OFFSETS_RETENTION) {
            Some(minutes) => minutes != OFFSETS_KEPT,
            None => !self.is_command(),
        }
    }

    /// The defaults by which this configuration deletes what `before` keeps. Each is a pair of `key=value`: the setting in
    /// effect in `before`, and the one here.
    pub fn lowered_from(&self, before: &Self) -> Vec<(String, String)> {
        let (old, new) = (&before.topic_defaults, &self.topic_defaults);
        let deletes = new.cleanup_policy.delete;
        let compacts_more = new.cleanup_policy.compact && !old.cleanup_policy.compact;
        let topic_keys = [
            ("retention.ms", new.retention_ms.unwrap_or(i64::MAX) < old.retention_ms.unwrap_or(i64::MAX)),
            (
                "retention.bytes",
                new.retention_bytes.unwrap_or(u64::MAX) < old.retention_bytes.unwrap_or(u64::MAX),
            ),
            ("cleanup.policy", (deletes && !old.cleanup_policy.delete) || compacts_more),
            ("delete.retention.ms", new.delete_retention_ms < old.delete_retention_ms),
            ("min.compaction.lag.ms", new.min_compaction_lag_ms < old.min_compaction_lag_ms),
        ];
        let lowered = topic_keys.into_iter().filter(|(_, is_lowered)| *is_lowered);
        let mut synonyms: Vec<_> = lowered.map(|(name, _)| broker_keys(name)).collect();
        if self.groups.offsets_retention_ms < before.groups.offsets_retention_ms {
            synonyms.push(vec![(OFFSETS_RETENTION, 1)]);
        }
        let in_effect = |config: &Self, keys: &[(&'static str, i64)]| {
            keys.iter().find_map(|(key, _)| Some(format!("{key}={}", config.layers().text(key).ok()??)))
        };
        synonyms.iter().filter_map(|keys| in_effect(before, keys).zip(in_effect(self, keys))).collect()
    }

    /// This configuration for a command that only reads.
    #[must_use]
    pub fn for_reader(self) -> Self {
        self.rebuilt(BrokerLayers { is_of_reader: true, ..self.layers().clone() }).unwrap_or(self)
    }

    pub fn is_of_reader(&self) -> bool {
        self.layers().is_of_reader
    }

    /// This configuration for a log directory that does not tell upper from lower case in names.
    #[must_use]
    pub fn ignoring_case(self) -> Self {
        self.rebuilt(BrokerLayers { ignores_case: true, ..self.layers().clone() }).unwrap_or(self)
    }

    pub fn ignores_case(&self) -> bool {
        self.layers().ignores_case
    }

    /// This configuration for a directory that a command has created, which is to have few and small files.
    #[must_use]
    pub fn for_directory_of_commands(self) -> Self {
        let mut layers = BrokerLayers { is_of_commands: true, ..self.layers().clone() };
        for key in INTERNAL_PARTITIONS {
            layers.fixed.entry(key.to_owned()).or_insert_with(|| "1".to_owned());
        }
        self.rebuilt(layers).unwrap_or(self)
    }

    /// Whether the defaults with which the directory is served are unknown to this command.
    pub fn lacks_defaults(&self) -> bool {
        self.layers().lacks_defaults
    }

    pub fn is_command(&self) -> bool {
        self.layers().is_command
    }

    /// The log directories, after the metadata directory if that is not one of them.
    pub fn all_dirs(&self) -> Vec<PathBuf> {
        let separate = Some(&self.metadata_log_dir).filter(|path| !self.log_dirs.contains(path));
        separate.into_iter().chain(&self.log_dirs).cloned().collect()
    }

    /// This configuration with further static settings, which are valid.
    #[must_use]
    pub fn with_static(self, settings: BTreeMap<String, String>) -> Self {
        let mut layers = self.layers().clone();
        layers.fixed.extend(settings);
        self.rebuilt(layers).unwrap_or(self)
    }

    /// This configuration with the defaults that a directory has recorded.
    #[must_use]
    pub fn with_recorded(self, recorded: &RecordedDefaults) -> Self {
        let mut layers = BrokerLayers { lacks_defaults: !recorded.is_complete, ..self.layers().clone() };
        layers.fixed.extend(recorded.settings.clone());
        if !recorded.has_builtin_retention {
            layers.disable_builtin_retention();
        }
        // `pipe` must know that a broker with unknown settings may have removed its offsets.
        if !recorded.is_complete && layers.kept_by_default.remove(OFFSETS_RETENTION) {
            layers.fixed.remove(OFFSETS_RETENTION);
        }
        self.rebuilt(layers).unwrap_or(self)
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;

    fn pairs<T: FromIterator<(String, String)>>(text: &str) -> T {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn serve(flags: &str) -> BrokerConfig {
        BrokerConfig::load(Layers { flags: pairs(flags), ..Layers::default() }).unwrap().0
    }

    fn recorded(flags: &str) -> RecordedDefaults {
        let settings = serve(flags).settings_to_record();
        RecordedDefaults { settings, has_builtin_retention: true, is_complete: true }
    }

    fn command(recorded: &RecordedDefaults) -> BrokerConfig {
        BrokerConfig::default().for_command().with_recorded(recorded)
    }

    #[test]
    fn a_command_gets_the_topic_defaults_of_serve() {
        let flags = "log.retention.minutes=5 log.retention.bytes=9 log.cleanup.policy=compact,delete log.roll.hours=1 \
                     log.cleaner.min.compaction.lag.ms=3 log.cleaner.delete.retention.ms=4 compression.type=zstd \
                     log.message.timestamp.type=LogAppendTime log.cleaner.min.cleanable.ratio=0.25 \
                     offsets.retention.minutes=2 log.cleaner.threads=0 log.cleaner.enable=false";
        let command = command(&RecordedDefaults::parse(recorded(flags).render().as_bytes()).unwrap());
        let TopicConfig { flush_messages, flush_ms, .. } = command.topic_defaults;
        assert_eq!((flush_messages, serve(flags).topic_defaults.flush_messages), (i64::MAX, 1));
        assert!(flush_ms < 1_000);
        assert_eq!(
            command.topic_defaults,
            TopicConfig { flush_messages, flush_ms, ..serve(flags).topic_defaults }
        );
        assert_eq!(command.cleaner, serve(flags).cleaner);
        assert_eq!(command.groups.offsets_retention_ms, 120_000);
    }

    #[test]
    fn a_command_applies_no_builtin_retention() {
        let command = command(&recorded("num.partitions=3"));
        assert_eq!(command.topic_defaults.retention_ms, None);
        assert!(command.groups.offsets_retention_ms > 4_000 * 365 * 86_400_000);
        let dynamic = command.with_dynamic(&pairs("log.retention.ms=7"), &BTreeMap::new());
        assert_eq!(dynamic.topic_defaults.retention_ms, Some(7));
    }

    #[test]
    fn nothing_is_done_that_depends_on_an_unknown_default() {
        let command = command(&RecordedDefaults::default());
        let effect = |own: &str| {
            let topic = TopicConfig::resolve(&command, &pairs(own));
            let deletes = topic.retention_ms.is_some() || topic.retention_bytes.is_some();
            (deletes, topic.cleanup_policy.compact && topic.min_compaction_lag_ms < i64::MAX)
        };
        assert_eq!(effect("retention.ms=1 retention.bytes=1"), (false, false));
        assert_eq!(effect("retention.ms=1 cleanup.policy=delete"), (true, false));
        assert_eq!(effect("cleanup.policy=compact min.compaction.lag.ms=0"), (false, false));
        assert_eq!(effect("cleanup.policy=compact delete.retention.ms=0"), (false, false));
        assert_eq!(
            effect("cleanup.policy=compact delete.retention.ms=0 min.compaction.lag.ms=0"),
            (false, true)
        );
    }

    #[test]
    fn a_truncated_or_foreign_file_is_not_trusted() {
        let text = recorded("log.cleanup.policy=compact log.retention.ms=86400000").render();
        assert!((0..text.len() - 1).all(|end| RecordedDefaults::parse(&text.as_bytes()[..end]).is_none()));
        for line in ["log.retention.hours=x", "log.dirs=/elsewhere"] {
            assert_eq!(RecordedDefaults::parse(format!("{line}\n{text}").as_bytes()), None, "{line}");
        }
    }
}
