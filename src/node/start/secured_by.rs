//! Remembers the flags that have secured a node, so that it is not opened merely because one is missing.
//!
//! Each log directory has them in the file `secured-by`, one in a line. A start only adds to it, and commands leave it alone. The
//! file beside the metadata log decides, so an operator ends the rule by emptying that one.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_client::files::ClientFiles;
use klamm_config::{
    BrokerConfig, ListenAddress, Listener, STANDARD_AUTHORIZER, SecurityProtocol, properties,
};
use klamm_storage::checkpoint::{META_PROPERTIES_FILE, SECURED_BY_FILE};
use klamm_storage::disk::{OthersAccess, close_to_others, read_small, replace_file};
use klamm_storage::{Disk, LogDirectories, LogDirectory, RealDisk, StorageError};
use klamm_types::plural;
use thiserror::Error;
use tracing::warn;

use super::directories::{Validated, examine};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecurityFlag {
    Tls,
    User,
    /// Without `--user`, and not in a file: a file keeps Kafka's meaning.
    Authorizer,
}

impl SecurityFlag {
    const ALL: [Self; 3] = [Self::Tls, Self::User, Self::Authorizer];

    fn name(self) -> &'static str {
        match self {
            Self::Tls => "--tls",
            Self::User => "--user",
            Self::Authorizer => "--set authorizer.class.name",
        }
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct FlagSet(u8);

impl FlagSet {
    fn insert(&mut self, flag: SecurityFlag) {
        self.0 |= 1 << flag as u8;
    }

    fn has(self, flag: SecurityFlag) -> bool {
        self.0 & (1 << flag as u8) != 0
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        SecurityFlag::ALL.into_iter().filter(move |flag| self.has(*flag)).map(SecurityFlag::name)
    }

    /// `None` if the file is damaged. Other lines may be those of a later release.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(bytes);
        let mut flags = Self::default();
        for flag in SecurityFlag::ALL {
            if text.lines().any(|line| line.trim() == flag.name()) {
                flags.insert(flag);
            }
        }
        if flags == Self::default() && !text.trim().is_empty() { None } else { Some(flags) }
    }
}

/// Where the client listeners come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerSource {
    /// Kafka's key `listeners`, which names each protocol.
    Key,
    FlagOrDefault,
}

/// The flags of this start, and of earlier ones.
#[derive(Debug, Default, Clone, Copy)]
pub struct SecurityFlags {
    given: FlagSet,
    /// `None` if the directories show none.
    earlier: Option<FlagSet>,
}

/// A start with less protection than the directory has had.
#[derive(Debug, Error)]
#[error(
    "{} has been served with {missing}, which this start lacks: add {}. {remedy}",
    dir.display(),
    if missing.contains(' ') { "both again" } else { "it again" }
)]
pub struct WeakerStart {
    dir: PathBuf,
    missing: String,
    /// How to start without.
    remedy: String,
}

impl SecurityFlags {
    /// Reads the earlier flags, without a lock. `clients_dir` has the client files of `--tls`.
    pub fn of_directories(config: &BrokerConfig, clients_dir: Option<&Path>) -> Result<Self, StorageError> {
        let disk = RealDisk::new();
        let home = &config.metadata_log_dir;
        for dir in [home].into_iter().chain(&config.log_dirs) {
            let path = dir.join(SECURED_BY_FILE);
            let recorded = match read_small(&*disk, &path) {
                Ok(bytes) => bytes.and_then(|bytes| FlagSet::parse(&bytes)),
                Err(error) if dir == home && path.exists() => {
                    return Err(StorageError::io("read", &path)(error));
                }
                // The start reports a directory that it cannot read.
                Err(_) => None,
            };
            if recorded.is_some() {
                return Ok(Self { given: FlagSet::default(), earlier: recorded });
            }
        }
        let earlier = config.log_dirs.iter().find_map(|dir| shown_by_files(config, dir, clients_dir));
        Ok(Self { given: FlagSet::default(), earlier })
    }

    pub fn give(&mut self, flag: SecurityFlag) {
        self.given.insert(flag);
    }

    fn lacks(self, flag: SecurityFlag) -> bool {
        self.earlier.is_some_and(|earlier| earlier.has(flag)) && !self.given.has(flag)
    }

    /// Fails if a flag is missing, unless settings take its place or ask for an open listener.
    pub fn check(self, config: &BrokerConfig, source: ListenerSource) -> Result<(), WeakerStart> {
        let mut missing = FlagSet::default();
        if self.lacks(SecurityFlag::Tls) && source != ListenerSource::Key && has_plaintext(config) {
            missing.insert(SecurityFlag::Tls);
        }
        let needs_authorizer = self.lacks(SecurityFlag::User) && !config.decides_authorizer();
        let is_open = |listener: &Listener| !config.authenticates(listener);
        let lacks_user = match source {
            ListenerSource::FlagOrDefault => {
                needs_authorizer || (self.lacks(SecurityFlag::User) && config.client_listeners().any(is_open))
            }
            // Listeners that fit --user do not show that it was left out on purpose. Without it, every login could do anything.
            ListenerSource::Key => {
                let is_opened = has_clients(config) && config.client_listeners().all(is_open);
                needs_authorizer && !is_opened && !examine_unlocked(config).is_some_and(|it| is_of_kafka(&it))
            }
        };
        if lacks_user {
            missing.insert(SecurityFlag::User);
        }
        if missing == FlagSet::default() {
            if self.lacks(SecurityFlag::User) && config.client_listeners().any(is_open) {
                warn!(
                    "{} has been served with --user, and is now open to clients without a login, as 'listeners' asks",
                    config.metadata_log_dir.display()
                );
            }
            return Ok(());
        }
        Err(WeakerStart {
            dir: config.metadata_log_dir.clone(),
            missing: Vec::from_iter(missing.names()).join(" and "),
            remedy: remedy(config, missing),
        })
    }

    /// Forgets the earlier flags if Apache Kafka has run the node since: its configuration has taken their place.
    pub(super) fn unless_replaced(self, validated: &Validated) -> Self {
        if self.earlier.is_some() && is_of_kafka(validated) {
            return Self { earlier: Some(FlagSet::default()), ..self };
        }
        self
    }

    /// Enforces the ACLs of a node that has had its authorizer from a flag, unless the configuration turns that off.
    pub(super) fn keep_authorizer(self, config: BrokerConfig, validated: &Validated) -> BrokerConfig {
        let had_authorizer = self.lacks(SecurityFlag::User) || self.lacks(SecurityFlag::Authorizer);
        if !had_authorizer || config.decides_authorizer() {
            return config;
        }
        let acls = validated.found.image().acls().count();
        if acls == 0 {
            return config;
        }
        warn!(
            "the cluster has {}, and this node has had an authorizer, so ACLs are enforced. Name the super users with \
            --set super.users=User:NAME, or allow everything with --set authorizer.class.name=",
            plural(acls, "ACL")
        );
        config.with_standard_authorizer()
    }

    /// Must precede the first request of a client.
    pub(super) fn record(
        self,
        directories: &LogDirectories,
        config: &BrokerConfig,
    ) -> Result<(), StorageError> {
        if self.earlier.is_none() && self.given == FlagSet::default() {
            return Ok(());
        }
        for directory in directories.all() {
            let recorded = self.record_in(directory);
            // Any other directory has gone offline by that.
            if directory.path() == config.metadata_log_dir {
                recorded?;
            }
        }
        Ok(())
    }

    fn record_in(self, directory: &LogDirectory) -> Result<(), StorageError> {
        let disk = &*directory.context().disk;
        let path = directory.path().join(SECURED_BY_FILE);
        let stored = read_small(disk, &path).map_err(StorageError::io("read", &path))?;
        let stored = stored.and_then(|bytes| FlagSet::parse(&bytes));
        // Only once, so that a later chmod lasts.
        if self.given.has(SecurityFlag::User) && !stored.is_some_and(|stored| stored.has(SecurityFlag::User))
        {
            keep_others_out(directory.path());
        }
        let all = FlagSet(self.given.0 | self.earlier.unwrap_or_default().0);
        if stored == Some(all) {
            return Ok(());
        }
        let text: String = all.names().flat_map(|name| [name, "\n"]).collect();
        replace_file(disk, &path, text.as_bytes()).map_err(StorageError::io("write", &path))
    }
}

/// Whoever can read the directory needs no login.
fn keep_others_out(dir: &Path) {
    let name = dir.display();
    match close_to_others(dir) {
        Ok(OthersAccess::None) => {}
        Ok(OthersAccess::Removed) => warn!(
            "{name} is now closed to other users, who could read its records without a login; 'chmod o+rx {name}' lets \
            them in again"
        ),
        Ok(OthersAccess::Remains) | Err(_) => warn!(
            "other users can read the records and credentials in {name} without a login: give the directory to the \
            broker's user, and run 'chmod o= {name}'"
        ),
    }
}

/// What `--tls` and `--user` leave in a log directory. Releases up to 0.7.0 recorded nothing else.
fn shown_by_files(config: &BrokerConfig, dir: &Path, clients_dir: Option<&Path>) -> Option<FlagSet> {
    if !dir.join(META_PROPERTIES_FILE).exists() {
        return None;
    }
    let mut flags = FlagSet::default();
    let mut protocol = protocol_of_clients(dir);
    if dir.join("node.pem").exists() {
        flags.insert(SecurityFlag::Tls);
        protocol = clients_dir.and_then(protocol_of_clients).or(protocol);
        // The client files are in a directory that this start does not name.
        let lacks_files = protocol.is_none() && !clients_dir.is_some_and(|it| it.join("ca.pem").exists());
        if lacks_files && examine_unlocked(config).is_some_and(|validated| had_scram_logins(&validated)) {
            flags.insert(SecurityFlag::User);
        }
    }
    if protocol.is_some_and(SecurityProtocol::has_tls) {
        flags.insert(SecurityFlag::Tls);
    }
    if protocol.is_some_and(SecurityProtocol::has_sasl) {
        flags.insert(SecurityFlag::User);
    }
    if flags == FlagSet::default() { None } else { Some(flags) }
}

/// `serve` writes both files. A user's own file for some cluster is not likely to come with the other.
fn protocol_of_clients(dir: &Path) -> Option<SecurityProtocol> {
    let files = ClientFiles::of(dir, None);
    if !files.librdkafka.exists() {
        return None;
    }
    let pairs = properties::parse(&fs::read_to_string(&files.java).ok()?).ok()?;
    let (_, name) = pairs.iter().rfind(|(key, _)| key == "security.protocol")?;
    SecurityProtocol::from_name(name.trim())
}

fn has_clients(config: &BrokerConfig) -> bool {
    config.client_listeners().next().is_some()
}

/// Whether the network would carry a client's records in plain text, or the requests to a node that is only a controller.
fn has_plaintext(config: &BrokerConfig) -> bool {
    let mut served = config.listeners.iter().filter(|listener| !listener.controller || !has_clients(config));
    served
        .any(|listener| matches!(listener.address, ListenAddress::Tcp { .. }) && !listener.protocol.has_tls())
}

fn is_of_kafka(validated: &Validated) -> bool {
    validated.found.image().runs_klamm(validated.node_id) == Some(false)
}

/// By its last registration, which a command replaces.
fn had_scram_logins(validated: &Validated) -> bool {
    let image = validated.found.image();
    let Some(broker) = image.broker(validated.node_id) else { return false };
    let has_login = broker.endpoints.iter().any(|it| it.security_protocol == SecurityProtocol::SaslSsl.id());
    has_login && image.scram_credentials().next().is_some()
}

/// The start reports what fails here.
fn examine_unlocked(config: &BrokerConfig) -> Option<Validated> {
    let disk: Arc<dyn Disk> = RealDisk::new();
    // As in a start, a sole voter may have other nodes in its metadata.
    let accepting = config.accepting_nodes();
    let config = accepting.as_ref().unwrap_or(config);
    let may_lack_disks = true;
    examine(&disk, config, &config.all_dirs(), may_lack_disks).ok()
}

fn remedy(config: &BrokerConfig, missing: FlagSet) -> String {
    let is_weaker = |listener: &&Listener| {
        let is_tcp = matches!(listener.address, ListenAddress::Tcp { .. });
        (missing.has(SecurityFlag::Tls) && is_tcp && !listener.protocol.has_tls())
            || (missing.has(SecurityFlag::User) && !config.authenticates(listener))
    };
    let has_login = config.client_listeners().any(|listener| config.authenticates(listener));
    let keeps_login = has_login || !has_clients(config);
    if keeps_login && !missing.has(SecurityFlag::Tls) {
        return format!(
            "To do without it on purpose, set authorizer.class.name: {STANDARD_AUTHORIZER} enforces the ACLs, and an empty \
            value allows everything"
        );
    }
    match config.client_listeners().find(is_weaker) {
        Some(Listener { protocol, address, .. }) => format!(
            "To open the directory on purpose, give '--set listeners={}://{address}' and no --listen",
            protocol.name()
        ),
        None => format!(
            "To open the directory on purpose, run ': > {}'",
            config.metadata_log_dir.join(SECURED_BY_FILE).display()
        ),
    }
}
