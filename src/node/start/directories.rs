//! Validates and locks a node's log directories. If they are rejected they stay unchanged, without a new directory or
//! lock file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_controller::{Controller, ControllerError, FoundMetadata, NodeIdentity};
use klamm_server::Opening;
use klamm_storage::checkpoint::{
    LOCK_FILE, META_PROPERTIES_FILE, MetaProperties, PARTITION_METADATA_FILE, render_partition_metadata,
};
use klamm_storage::disk::{LockError, replace_file};
use klamm_storage::last_command::LastCommand;
use klamm_storage::{DirectoryError, Disk, LogDirectories, StorageError};
use klamm_types::Uuid;
use tracing::{error, warn};

use super::checks::{Findings, StandaloneChecks};
use super::scan::DirectoryScan;
use crate::error::{Incomplete, StartError};

/// The node id if neither the directories nor the configuration have one.
const DEFAULT_NODE_ID: i32 = 1;

/// What the validated directories contain.
pub(super) struct Validated {
    pub(super) node_id: i32,
    /// `None` if all directories are new.
    pub(super) cluster_id: Option<String>,
    pub(super) found: FoundMetadata,
    /// Neither the configuration nor the metadata has another broker or voter.
    pub(super) is_alone: bool,
    /// The node has records but no metadata log.
    pub(super) has_lost_metadata: bool,
    /// Empty directories that are probably the mount point of an unmounted disk: mounting it would hide what is written
    /// there.
    unused: Vec<PathBuf>,
    lost_topic_ids: Vec<(PathBuf, Uuid)>,
}

/// Locks the node's directories. With `may_lack_disks` the partitions of a missing disk start offline: a server has
/// other partitions to serve, while a command would only wait for them.
pub(super) fn lock(
    disk: &Arc<dyn Disk>,
    config: &BrokerConfig,
    may_lack_disks: bool,
    opening: Opening,
) -> Result<(LogDirectories, Validated), StartError> {
    let paths = config.all_dirs();
    let is_metadata_separate = paths.len() > config.log_dirs.len();
    let unused = validate_before_creating(&**disk, &paths, || examine(disk, config, &paths, may_lack_disks))?;
    let used: Vec<PathBuf> = paths.iter().filter(|path| !unused.contains(path)).cloned().collect();
    let mut directories = LogDirectories::open(disk, &used)?;
    let last_command = match opening {
        Opening::AtStart => None,
        Opening::AtFirstUse { .. } => directories.last_command(),
    };
    let validated = examine_after(last_command, disk, config, &paths, may_lack_disks)?;
    directories.release(&validated.unused);
    if is_metadata_separate {
        directories.reserve_for_metadata(&config.metadata_log_dir);
    }
    for path in &validated.unused {
        error!(
            "{} is empty while a log directory of this node is missing. Is its disk mounted? It is not used until \
            no partition is missing",
            path.display()
        );
    }
    if validated.has_lost_metadata {
        warn!(
            "{} has no metadata log, but this node has records: it waits for the leader of its cluster, and will not \
            form a new cluster. If all voters log this, check that their disks are mounted",
            config.metadata_log_dir.display()
        );
    }
    Ok((directories, validated))
}

/// Locking creates the directory and its lock file, so if one is missing, validation also runs before locking. Returns
/// the directories that must not be opened.
fn validate_before_creating(
    disk: &dyn Disk,
    paths: &[PathBuf],
    examine: impl FnOnce() -> Result<Validated, StartError>,
) -> Result<Vec<PathBuf>, StartError> {
    let has_lock_file = |path: &&PathBuf| disk.stat(&path.join(LOCK_FILE)).is_ok_and(|stat| stat.is_some());
    let (lockable, others): (Vec<_>, Vec<_>) = paths.iter().partition(has_lock_file);
    if others.is_empty() {
        return Ok(Vec::new());
    }
    let mut locks = Vec::new();
    for path in lockable {
        match disk.lock(&path.join(LOCK_FILE)) {
            Ok(lock) => locks.push(lock),
            Err(held @ LockError::Held { .. }) => return Err(DirectoryError::from(held).into()),
            // Opening the directory reports it.
            Err(LockError::Io { .. }) => {}
        }
    }
    match examine() {
        Ok(validated) => Ok(validated.unused),
        // Another process has started to write there, so what was read may be incomplete.
        Err(_) if others.iter().any(has_lock_file) => Ok(Vec::new()),
        Err(rejection) => Err(rejection),
    }
}

pub(super) fn examine(
    disk: &Arc<dyn Disk>,
    config: &BrokerConfig,
    paths: &[PathBuf],
    may_lack_disks: bool,
) -> Result<Validated, StartError> {
    examine_after(None, disk, config, paths, may_lack_disks)
}

/// The logs that `last_command` vouches for are checked at their first use.
fn examine_after(
    last_command: Option<&LastCommand>,
    disk: &Arc<dyn Disk>,
    config: &BrokerConfig,
    paths: &[PathBuf],
    may_lack_disks: bool,
) -> Result<Validated, StartError> {
    let scans = scan_all(&**disk, paths, &config.metadata_log_dir)?;
    let is_from_zookeeper = scans.iter().flat_map(|scan| &scan.meta).any(MetaProperties::is_from_zookeeper);
    if is_from_zookeeper && !scans.iter().any(|scan| scan.has_metadata_log) {
        return Err(StartError::ZooKeeperMode(paths.to_vec()));
    }
    let (node_id, cluster_id) = identity(&scans, config)?;
    let home =
        scans.iter().find(|scan| scan.path == config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    if let Some(other) = scans.iter().find(|scan| scan.has_metadata_log && !home.has_metadata_log) {
        return Err(
            Incomplete::MetadataElsewhere { found: other.path.clone(), expected: home.path.clone() }.into()
        );
    }
    let node_identity = NodeIdentity {
        disk: Arc::clone(disk),
        metadata_dir: home.path.clone(),
        metadata_dir_id: home.id().unwrap_or_default(),
        cluster_id: cluster_id.clone().or_else(|| config.cluster_id.clone()).unwrap_or_default(),
        node_id,
        has_several_voters: !config.may_run_alone(),
    };
    let (found, is_alone) =
        read_metadata(&node_identity, config).map_err(|error| blame_properties(error, home))?;
    // During a migration, a broker fetches the metadata log before it leaves ZooKeeper.
    if found.image().broker(node_id).is_some_and(|broker| broker.is_migrating_zk_broker) {
        return Err(StartError::ZooKeeperMode(paths.to_vec()));
    }
    let failed = paths.len() - scans.len();
    let Findings { absent, lost_topic_ids } = if is_alone {
        StandaloneChecks {
            identity: &node_identity,
            found: &found,
            scans: &scans,
            last_command,
            has_failed_directory: failed > 0,
        }
        .check()?
    } else {
        Findings::default()
    };
    if !absent.is_empty() && !may_lack_disks {
        return Err(Incomplete::AbsentDirectories(absent).into());
    }
    let unused = if absent.len() > failed { empty_log_dirs(&scans, config) } else { Vec::new() };
    let is_usable =
        |scan: &DirectoryScan| config.log_dirs.contains(&scan.path) && !unused.contains(&scan.path);
    if !unused.is_empty() && !scans.iter().any(is_usable) {
        return Err(Incomplete::NoLogDirectory { empty: unused, absent }.into());
    }
    let has_lost_metadata = found.end_offset().0 == 0 && scans.iter().any(|scan| scan.has_records(&**disk));
    Ok(Validated { node_id, cluster_id, found, is_alone, has_lost_metadata, unused, lost_topic_ids })
}

/// Returns the metadata, and whether the node is alone. If its configuration names no other node, the metadata decides.
fn read_metadata(
    identity: &NodeIdentity,
    config: &BrokerConfig,
) -> Result<(FoundMetadata, bool), ControllerError> {
    let as_member = || Controller::examine(&NodeIdentity { has_several_voters: true, ..identity.clone() });
    let accepts_nodes = config.quorum.is_some();
    match Controller::examine(identity) {
        Ok(found) => Ok((found, !identity.has_several_voters)),
        Err(ControllerError::OtherBrokers { .. }) if accepts_nodes => Ok((as_member()?, false)),
        Err(error @ ControllerError::OtherVoters { .. })
            if accepts_nodes && !identity.metadata_dir_id.is_zero() =>
        {
            // Static voters come from the configuration, by which this node would elect itself beside their leader.
            let found = as_member()?;
            if found.has_dynamic_voters() { Ok((found, false)) } else { Err(error) }
        }
        Err(error) => Err(error),
    }
}

/// A directory without an id does not match the voter in its metadata log, but the real fault is in `meta.properties`.
fn blame_properties(error: ControllerError, home: &DirectoryScan) -> StartError {
    let (node_id, directory_id) = match &error {
        ControllerError::OtherDirectory { node_id, found, .. } if home.id().is_none() => {
            (*node_id, Some(found.clone()))
        }
        ControllerError::OtherVoters { voters, .. } if home.meta.is_none() && voters.len() == 1 => {
            (voters[0], None)
        }
        _ => return error.into(),
    };
    Incomplete::NoProperties { file: home.path.join(META_PROPERTIES_FILE), node_id, directory_id }.into()
}

/// Scans the readable directories. The others go offline when they are opened, except that the metadata directory must
/// be readable.
fn scan_all(
    disk: &dyn Disk,
    paths: &[PathBuf],
    metadata_dir: &Path,
) -> Result<Vec<DirectoryScan>, DirectoryError> {
    let mut scans = Vec::with_capacity(paths.len());
    for path in paths {
        match DirectoryScan::read(disk, path) {
            Ok(scan) => scans.push(scan),
            Err(DirectoryError::Storage(_)) if path != metadata_dir => {}
            Err(error) => return Err(error),
        }
    }
    Ok(scans)
}

/// The node's id, and the cluster's if any directory has it.
fn identity(scans: &[DirectoryScan], config: &BrokerConfig) -> Result<(i32, Option<String>), StartError> {
    let properties = || scans.iter().filter_map(|scan| Some((scan.path.as_path(), scan.meta.clone()?)));
    let node_id = match (properties().find_map(|(_, meta)| meta.node_id), config.node_id) {
        (Some(found), Some(requested)) if found != requested => {
            return Err(StartError::NodeId { found, requested });
        }
        (found, requested) => found.or(requested).unwrap_or(DEFAULT_NODE_ID),
    };
    let cluster_id = match (properties().find_map(|(_, meta)| meta.cluster_id), config.cluster_id.clone()) {
        (Some(found), Some(requested)) if found != requested => {
            return Err(StartError::ClusterId { found, requested });
        }
        (found, _) => found,
    };
    LogDirectories::check_identity(properties(), cluster_id.as_deref().unwrap_or_default(), node_id)?;
    Ok((node_id, cluster_id))
}

fn empty_log_dirs(scans: &[DirectoryScan], config: &BrokerConfig) -> Vec<PathBuf> {
    let log_dirs = scans.iter().filter(|scan| config.log_dirs.contains(&scan.path));
    log_dirs.filter(|scan| scan.is_new()).map(|scan| scan.path.clone()).collect()
}

impl Validated {
    /// Rewrites a lost `partition.metadata`, if only one topic has ever had that name.
    pub(super) fn restore_topic_ids(&self, directories: &LogDirectories) -> Result<(), StorageError> {
        for (dir, id) in &self.lost_topic_ids {
            let Some(directory) = dir.parent().and_then(|path| directories.at(path)) else { continue };
            let file = dir.join(PARTITION_METADATA_FILE);
            let written = replace_file(&*directory.context().disk, &file, &render_partition_metadata(*id));
            written.map_err(|source| StorageError::Io { action: "replace", path: file.clone(), source })?;
            warn!("{} was missing or damaged, and is restored from the metadata log", file.display());
        }
        Ok(())
    }
}
