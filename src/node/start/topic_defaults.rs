//! Keeps the topic defaults of a log directory: `serve` records those that its user set, and commands apply them. No
//! process then deletes records by a rule that another has not applied, unless the user chose it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use klamm_config::{BrokerConfig, RecordedDefaults, TOPIC_DEFAULTS_FILE, TopicConfig};
use klamm_metadata::{BrokerEndpoint, ConfigResource, Image};
use klamm_storage::disk::{Access, read_small, replace_file};
use klamm_storage::{Disk, LogDirectories, StorageError};
use klamm_types::{plural, suggest};
use tracing::warn;

use super::directories::Validated;
use crate::error::StartError;

/// The topic defaults of the directory that holds the metadata log.
struct Defaults<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    validated: &'a Validated,
    /// Its topics come from Apache Kafka or a backup, and were created under a `server.properties` that is not here.
    is_foreign: bool,
    /// The topics of a backup have the source's defaults for retention and compaction as settings of their own.
    is_backup: bool,
    /// Commands have created it, or may have. Kafka's seven days then apply on no node of its cluster.
    is_of_commands: bool,
}

/// Returns the configuration to run with, and what the directory promises to its cluster: whether the built-in retention is
/// disabled, or `None` if it says nothing of that. Must precede the node's registration, which hides what ran here last.
pub(super) fn apply(
    config: BrokerConfig,
    directories: &LogDirectories,
    validated: &Validated,
) -> Result<(BrokerConfig, Option<bool>), StartError> {
    let config = if config.is_command() { config } else { config.for_serve() };
    if config.quorum.as_ref().is_some_and(|quorum| !quorum.is_broker) {
        return Ok((config, None));
    }
    let directory = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    let is_backup = directories.all().iter().any(|it| it.is_backup());
    let is_foreign = is_backup || validated.found.is_adopted(validated.node_id);
    let mut defaults = Defaults {
        disk: &*directory.context().disk,
        dir: directory.path(),
        validated,
        is_foreign,
        is_backup,
        is_of_commands: false,
    };
    let path = defaults.path();
    let stored = read_small(defaults.disk, &path).map_err(|source| StorageError::Io {
        action: "read",
        path,
        source,
    })?;
    let recorded = defaults.recorded(stored.as_deref());
    let known = recorded.clone().unwrap_or_else(|| defaults.assumed(stored.as_deref(), &config));
    defaults.is_of_commands = defaults.was_created_by_commands(recorded.as_ref(), &known);
    let stays_small = defaults.is_of_commands && known.is_complete && validated.is_alone;
    let config = if stays_small { config.for_directory_of_commands() } else { config };
    let keeps = match is_foreign {
        true => (!config.is_command()).then(|| !config.has_file()),
        false => defaults.is_of_commands.then_some(true),
    };
    if !config.is_command() {
        let (config, is_retention_kept) = defaults.with_omitted_retention(config, &known);
        // The nodes that join do not have that retention.
        let keeps = if is_retention_kept && !validated.is_alone { Some(true) } else { keeps };
        defaults.warn_of_lowered(&config, &known);
        defaults.store(&defaults.of_serve(&config, &known), stored.as_deref())?;
        defaults.warn_of_missing(&config, &known);
        defaults.warn_of_ended_retention(&config);
        return Ok((config, keeps));
    }
    let config = config.with_recorded(&known);
    // Only `klamm backup` adds files to a backup that it may continue.
    if !is_backup || stored.is_some() {
        defaults.store(&known, stored.as_deref())?;
    }
    if !known.is_complete {
        defaults.warn_of_unknown(&config);
    }
    Ok((config, keeps))
}

impl Defaults<'_> {
    fn path(&self) -> PathBuf {
        self.dir.join(TOPIC_DEFAULTS_FILE)
    }

    fn image(&self) -> &Image {
        self.validated.found.image()
    }

    fn is_new(&self) -> bool {
        self.validated.found.end_offset().0 == 0 && !self.is_foreign
    }

    /// Another program leaves the file as it was, whatever its own settings are.
    fn is_file_current(&self) -> bool {
        !self.is_new() && self.image().runs_klamm(self.validated.node_id) != Some(false)
    }

    /// What the file says, whose content is `stored`.
    fn recorded(&self, stored: Option<&[u8]>) -> Option<RecordedDefaults> {
        if !self.is_file_current() {
            return None;
        }
        let recorded = RecordedDefaults::parse(stored?);
        if recorded.is_none() {
            warn!("{} is damaged, so the directory's topic defaults are unknown", self.path().display());
        }
        recorded
    }

    /// What is known if the file says nothing.
    fn assumed(&self, stored: Option<&[u8]>, config: &BrokerConfig) -> RecordedDefaults {
        if self.is_new() {
            let has_builtin_retention = !config.is_command();
            return RecordedDefaults { has_builtin_retention, is_complete: true, ..Default::default() };
        }
        if stored.is_some() && self.is_file_current() {
            return RecordedDefaults::default();
        }
        RecordedDefaults {
            has_builtin_retention: !self.is_foreign && !self.may_be_of_commands(),
            is_complete: self.is_backup && stored.is_none(),
            ..Default::default()
        }
    }

    /// A `serve` without a file records no built-in retention either, so the metadata decides, unless its writer kept no promises.
    fn was_created_by_commands(&self, recorded: Option<&RecordedDefaults>, known: &RecordedDefaults) -> bool {
        let node_id = self.validated.node_id;
        if self.is_foreign {
            return false;
        }
        if recorded.is_none() || self.image().brokers_without_promises().any(|id| id == node_id) {
            return !known.has_builtin_retention;
        }
        self.image().promises().is_keeper(node_id)
    }

    /// Whether the last broker may have been that of a command, which registers the default listener.
    fn may_be_of_commands(&self) -> bool {
        let is_default = |it: &BrokerEndpoint| it.host == "127.0.0.1" && it.port == 9092;
        let registered = self.image().broker(self.validated.node_id);
        self.validated.is_alone && registered.is_some_and(|broker| broker.endpoints.iter().all(is_default))
    }

    /// Whether `serve` deletes after Kafka's seven days if no retention is set.
    fn has_builtin_retention(&self, config: &BrokerConfig) -> bool {
        config.has_file() && !self.is_of_commands && !self.image().facts().is_new
    }

    /// Adds the omitted settings by which a standalone node kept more, also once it has grown into a cluster. Returns whether
    /// there are any.
    fn with_omitted_retention(&self, config: BrokerConfig, known: &RecordedDefaults) -> (BrokerConfig, bool) {
        let node_id = self.validated.node_id;
        let was_standalone = self.image().brokers().keys().all(|id| *id == node_id)
            || self.image().promises().is_keeper(node_id);
        // A later start with a file must still know of a longer retention. In a cluster, this node may have promised to keep
        // the records only for that retention's sake.
        let keeps_anyway = self.image().facts().is_new || (self.is_of_commands && self.validated.is_alone);
        let may_delete = if self.is_foreign { config.has_file() } else { !keeps_anyway };
        let omitted = known.keeping_more(&self.effective(&config), may_delete);
        if omitted.is_empty() || !was_standalone {
            return (config, false);
        }
        for (key, value) in &omitted {
            warn!(
                "{} was last served with {key}={value}, which this start does not set. That setting still applies, until \
                you set another with --config or --set",
                self.dir.display()
            );
        }
        (config.with_static(omitted), true)
    }

    /// Compares the values in effect, because another synonym or source may take the place of a recorded setting.
    fn warn_of_lowered(&self, config: &BrokerConfig, known: &RecordedDefaults) {
        if self.validated.found.end_offset().0 == 0 {
            return;
        }
        let in_effect = |config: BrokerConfig, has_builtin_retention: bool| {
            let applies = has_builtin_retention && self.image().promises().keeper().is_none();
            self.effective(&if applies { config } else { config.without_builtin_retention().0 })
        };
        let before = in_effect(
            BrokerConfig::default().with_static(known.settings.clone()),
            known.has_builtin_retention,
        );
        let now = in_effect(config.clone(), self.has_builtin_retention(config));
        // These get the warning of `warn_of_missing`.
        let missing = known.missing_from(&self.effective(config));
        for (old, new) in now.lowered_from(&before) {
            let is_recorded = old.split_once('=').is_some_and(|(key, _)| known.settings.contains_key(key));
            if (is_recorded || (known.is_complete && !self.is_backup)) && !missing.contains(&old) {
                warn!(
                    "{} was last used with {old}, but this start has {new}, which may delete what was kept so far. To \
                     keep it, stop the broker now, and start it with the earlier setting",
                    self.dir.display()
                );
            }
        }
    }

    /// What `serve` records.
    fn of_serve(&self, config: &BrokerConfig, known: &RecordedDefaults) -> RecordedDefaults {
        // The user may have forgotten `--config`. A missing retention is harmless, since commands then apply none.
        let missing = known.missing_from(&self.effective(config));
        let may_be_mistaken = missing.iter().any(|setting| !setting.starts_with("log.retention."));
        RecordedDefaults {
            settings: config.settings_to_record(),
            has_builtin_retention: self.has_builtin_retention(config),
            is_complete: !may_be_mistaken && (!self.is_foreign || self.is_backup || config.has_file()),
        }
    }

    fn store(&self, recorded: &RecordedDefaults, stored: Option<&[u8]>) -> Result<(), StorageError> {
        let path = self.path();
        let text = recorded.render();
        if stored == Some(text.as_bytes()) {
            return Ok(());
        }
        let outcome = replace_file(self.disk, &path, text.as_bytes()).or_else(|error| {
            if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
                return Err(error);
            }
            // A node must start on a full disk, but not with outdated defaults. Emptying the file takes no space.
            warn!("cannot write {}, so the directory's topic defaults are unknown: {error}", path.display());
            stored.map_or(Ok(()), |_| self.disk.open(&path, Access::Replace)?.sync())
        });
        outcome.map_err(|source| StorageError::Io { action: "replace", path, source })
    }

    /// `config` with the dynamic settings.
    fn effective(&self, config: &BrokerConfig) -> BrokerConfig {
        let settings = |resource| self.image().configs(&resource);
        let own = settings(ConfigResource::broker(self.validated.node_id));
        config.with_dynamic(&settings(ConfigResource::cluster_default()), &own)
    }

    fn warn_of_missing(&self, config: &BrokerConfig, known: &RecordedDefaults) {
        for setting in known.missing_from(&self.effective(config)) {
            let is_unlimited =
                !self.has_builtin_retention(config) || self.image().promises().keeper().is_some();
            let effect = if is_unlimited && setting.starts_with("log.retention.") {
                "no default retention applies until you set one with --config or --set"
            } else {
                "Kafka's default applies instead, and may delete records. To keep them, stop the broker now, and start it \
                with --config or --set"
            };
            warn!(
                "{} was last served with {setting}, which this start does not set: {effect}",
                self.dir.display()
            );
        }
    }

    /// The disks of an older cluster may have been sized for Kafka's seven days.
    fn warn_of_ended_retention(&self, config: &BrokerConfig) {
        let image = self.image();
        let node_id = self.validated.node_id;
        let has_always_kept = self.is_foreign || self.is_of_commands || image.facts().keeps_records;
        if has_always_kept || image.broker(node_id).is_none() {
            return;
        }
        if image.broker_config(config, node_id).keys_kept_for_cluster().any(|key| key == "log.retention.ms") {
            warn!(
                "no retention is set, so the records in {} no longer expire after 7 days, as they did up to klamm 0.7.0 and \
                still do with --config. To delete them as before, run {}",
                self.dir.display(),
                suggest!("configs set broker log.retention.ms=7d --execute")
            );
        }
    }

    /// Names the topics whose own retention or compaction a command cannot apply.
    fn warn_of_unknown(&self, config: &BrokerConfig) {
        let config = self.effective(config);
        let mut topics = BTreeSet::new();
        let mut keys = BTreeSet::new();
        for topic in self.image().topics().iter().filter(|topic| !topic.name.is_internal()) {
            let overrides = self.image().configs(&ConfigResource::topic(topic.name.as_str()));
            for key in TopicConfig::unknown_defaults(&config, &overrides) {
                topics.insert(topic.name.as_str());
                keys.insert(key);
            }
        }
        let Some(first) = topics.first() else { return };
        let others = match topics.len() - 1 {
            0 => String::new(),
            count => format!(" and {}", plural(count, "other topic")),
        };
        warn!(
            "commands apply no retention or compaction to {first}{others}, because the default of {} with \
             which {} is served is unknown. Set it on the topic with {}, or run 'klamm serve' once with the \
             directory's server.properties",
            Vec::from_iter(keys).join(" and "),
            self.dir.display(),
            suggest!("configs set topic:{} KEY=VALUE", first)
        );
    }
}
