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
use tracing::{info, warn};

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
}

/// Returns the configuration to run with, and what the directory promises to its cluster: whether the built-in retention is
/// disabled, or `None` if it says nothing of that. Must precede the node's registration, which hides what ran here last.
pub(super) fn apply(
    config: BrokerConfig,
    directories: &LogDirectories,
    validated: &Validated,
) -> Result<(BrokerConfig, Option<bool>), StartError> {
    if config.quorum.as_ref().is_some_and(|quorum| !quorum.is_broker) {
        return Ok((config, None));
    }
    let directory = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    let is_backup = directories.all().iter().any(|it| it.is_backup());
    let is_foreign = is_backup || validated.found.is_adopted(validated.node_id);
    let defaults = Defaults {
        disk: &*directory.context().disk,
        dir: directory.path(),
        validated,
        is_foreign,
        is_backup,
    };
    let path = defaults.path();
    let stored = read_small(defaults.disk, &path).map_err(|source| StorageError::Io {
        action: "read",
        path,
        source,
    })?;
    let known = defaults.known(stored.as_deref(), config.is_command());
    let is_of_commands =
        !is_foreign && !known.has_builtin_retention && known.is_complete && validated.is_alone;
    let config = if is_of_commands { config.for_directory_of_commands() } else { config };
    let keeps = match is_foreign {
        true => (!config.is_command()).then(|| !config.has_file()),
        false => (!known.has_builtin_retention).then_some(true),
    };
    if !config.is_command() {
        let (config, is_retention_kept) = defaults.with_omitted_retention(config, &known);
        // The nodes that join do not have that retention.
        let keeps = if is_retention_kept && !validated.is_alone { Some(true) } else { keeps };
        defaults.warn_of_lowered(&config, &known);
        let recorded = defaults.of_serve(&config, &known);
        defaults.store(&recorded, stored.as_deref())?;
        return Ok((defaults.configure_serve(config, &known), keeps));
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

    /// What is known before this start. `stored` is the content of the file.
    fn known(&self, stored: Option<&[u8]>, is_command: bool) -> RecordedDefaults {
        if self.validated.found.end_offset().0 == 0 && !self.is_foreign {
            return RecordedDefaults {
                has_builtin_retention: !is_command,
                is_complete: true,
                ..Default::default()
            };
        }
        // Another program leaves the file as it was, whatever its own settings are.
        let is_current = self.image().runs_klamm(self.validated.node_id) != Some(false);
        match stored.filter(|_| is_current) {
            Some(bytes) => RecordedDefaults::parse(bytes).unwrap_or_else(|| {
                warn!("{} is damaged, so the directory's topic defaults are unknown", self.path().display());
                RecordedDefaults::default()
            }),
            None => RecordedDefaults {
                has_builtin_retention: !self.is_foreign && !self.may_be_of_commands(),
                is_complete: self.is_backup && stored.is_none(),
                ..Default::default()
            },
        }
    }

    /// Whether the last broker may have been that of a command, which registers the default listener.
    fn may_be_of_commands(&self) -> bool {
        let is_default = |it: &BrokerEndpoint| it.host == "127.0.0.1" && it.port == 9092;
        let registered = self.image().broker(self.validated.node_id);
        self.validated.is_alone && registered.is_some_and(|broker| broker.endpoints.iter().all(is_default))
    }

    /// Whether `serve` deletes after Kafka's seven days if no retention is set.
    fn has_builtin_retention(&self, config: &BrokerConfig, known: &RecordedDefaults) -> bool {
        if self.is_foreign { config.has_file() } else { known.has_builtin_retention }
    }

    /// Adds the omitted settings by which a standalone node kept more, also once it has grown into a cluster. Returns whether
    /// there are any.
    fn with_omitted_retention(&self, config: BrokerConfig, known: &RecordedDefaults) -> (BrokerConfig, bool) {
        let node_id = self.validated.node_id;
        let was_standalone = self.image().brokers().keys().all(|id| *id == node_id)
            || self.image().promises().is_keeper(node_id);
        let omitted =
            known.keeping_more(&self.effective(&config), self.has_builtin_retention(&config, known));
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
        let now = in_effect(config.clone(), self.has_builtin_retention(config, known));
        // These get the warning of `configure_serve`.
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
            has_builtin_retention: self.has_builtin_retention(config, known),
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

    fn configure_serve(&self, mut config: BrokerConfig, known: &RecordedDefaults) -> BrokerConfig {
        for setting in known.missing_from(&self.effective(&config)) {
            let is_unlimited =
                !self.has_builtin_retention(&config, known) || self.image().promises().keeper().is_some();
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
        // The retention of a foreign directory is disabled together with its other unknown settings.
        if !self.is_foreign && !known.has_builtin_retention {
            config = self.without_builtin_retention(config);
        }
        config
    }

    fn without_builtin_retention(&self, config: BrokerConfig) -> BrokerConfig {
        let has_dynamic_retention = self.effective(&config).text("log.retention.ms").is_some();
        let (config, disabled) = config.without_builtin_retention();
        let dir = self.dir.display();
        if disabled.contains(&"log.retention.ms") && !has_dynamic_retention {
            info!(
                "no default retention is set, and Kafka's 7 days do not apply to {dir}, because commands may have \
                stored older records there: topics without a retention.ms of their own keep their records. Set one with \
                --set log.retention.hours=168, or log.retention.ms=-1 for none"
            );
        }
        if disabled.contains(&"offsets.retention.minutes") {
            info!("committed offsets in {dir} do not expire until offsets.retention.minutes is set");
        }
        config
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
