//! Runs the checks of a start without locking, binding or writing, so that it works beside a running node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_client::ClientOptions;
use klamm_config::BrokerConfig;
use klamm_log_reader::LogReader;
use klamm_net::outgoing::ConnectionOptions;
use klamm_server::{Certificates, SaslConfig, connection_limits};
use klamm_storage::disk::Access;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::scan::{ScanError, Scanner};
use klamm_storage::{Disk, RealDisk, StorageError};
use klamm_types::{Clock, SystemClock, TopicPartition};

use super::directories::examine;
use super::scan::DirectoryScan;
use crate::error::StartError;

/// What a start with this configuration would meet.
#[derive(Debug, Default)]
pub struct StartReview {
    /// Everything that would stop the start. A start itself reports only the first.
    pub rejections: Vec<StartError>,
    /// From `meta.properties`.
    pub node_id: Option<i32>,
    /// From `meta.properties`.
    pub cluster_id: Option<String>,
    /// The configured directories without a `meta.properties`.
    pub unformatted: Vec<PathBuf>,
    /// The partitions with a segment that begins in message format 0 or 1.
    pub old_formats: Vec<TopicPartition>,
    /// The partitions in a separate `metadata.log.dir`. A start moves them to `log.dirs`.
    pub beside_metadata: Vec<TopicPartition>,
    /// The keys that only the cluster's metadata sets, so that Kafka's seven days do not apply.
    pub kept_by_cluster: Vec<&'static str>,
    /// With the certificate and the login that the node presents to other brokers.
    pub broker_client: Option<ClientOptions>,
    /// The same for controllers.
    pub controller_client: Option<ClientOptions>,
}

impl StartReview {
    pub fn of(config: &BrokerConfig) -> Self {
        // As in a start, a sole voter with a controller listener may have other nodes in its metadata.
        let is_sole_voter = config.quorum.is_none() && config.controller_listeners().next().is_some();
        let accepting = is_sole_voter.then(|| config.accepting_nodes().ok()).flatten();
        let config = accepting.as_ref().unwrap_or(config);
        let mut review = Self::default();
        let disk: Arc<dyn Disk> = RealDisk::new();
        review.check_listeners(config);
        review.reject(connection_limits::of(config).err());
        let paths = config.all_dirs();
        review.scan(&disk, &paths, config);
        let examine = || examine(&disk, config, &paths, true);
        // The running node may delete a snapshot or create a partition between two reads.
        match examine().or_else(|_| examine()) {
            Ok(validated) => {
                let config = validated.found.image().broker_config(config, validated.node_id);
                review.kept_by_cluster = config.keys_kept_for_cluster().collect();
                review.check_listeners(&config);
                review.load_credentials(&config);
            }
            Err(error) => review.reject(Some(error)),
        }
        review
    }

    fn reject(&mut self, error: Option<impl Into<StartError>>) {
        let Some(error) = error.map(Into::into) else { return };
        if !self.rejections.iter().any(|known| known.to_string() == error.to_string()) {
            self.rejections.push(error);
        }
    }

    /// Checks each listener alone, so that one's error does not hide another's.
    fn check_listeners(&mut self, config: &BrokerConfig) {
        let mut bare = config.clone();
        bare.tls.clear();
        bare.sasl.clear();
        for (name, tls) in &config.tls {
            let mut one = bare.clone();
            one.tls.insert(name.clone(), tls.clone());
            self.reject(Certificates::load(&one).err());
        }
        for (name, sasl) in &config.sasl {
            let mut one = bare.clone();
            one.sasl.insert(name.clone(), sasl.clone());
            self.reject(SaslConfig::read(&one).err());
        }
        if let Ok(certificates) = Certificates::load(&bare) {
            let clock: Arc<dyn Clock> = SystemClock::new();
            self.reject(certificates.calls(config, &clock).err());
        }
    }

    /// [`Self::check_listeners`] reports what fails here.
    fn load_credentials(&mut self, config: &BrokerConfig) {
        let clock: Arc<dyn Clock> = SystemClock::new();
        let Some(calls) = Certificates::load(config).ok().and_then(|it| it.calls(config, &clock).ok()) else {
            return;
        };
        let client = |ConnectionOptions { tls, login, .. }: ConnectionOptions| {
            Some(ClientOptions { tls, login, ..ClientOptions::default() })
        };
        self.broker_client = client(calls.brokers);
        self.controller_client = client(calls.controllers);
    }

    fn scan(&mut self, disk: &Arc<dyn Disk>, paths: &[PathBuf], config: &BrokerConfig) {
        for path in paths {
            let scan = match DirectoryScan::read(&**disk, path) {
                Ok(scan) => scan,
                Err(error) => {
                    self.reject(Some(error));
                    continue;
                }
            };
            match scan.meta {
                Some(meta) => {
                    self.node_id = self.node_id.or(meta.node_id);
                    self.cluster_id = self.cluster_id.take().or(meta.cluster_id);
                }
                None => self.unformatted.push(path.clone()),
            }
            if !config.log_dirs.contains(path) {
                self.beside_metadata.extend(scan.logs.iter().map(|log| log.partition.clone()));
            }
            for log in scan.logs {
                match has_old_formats(disk, &log.path) {
                    Ok(found) => self.old_formats.extend(found.then_some(log.partition)),
                    // The running node has deleted or moved it.
                    Err(_) if !log.path.exists() => {}
                    Err(error) => self.reject(Some(error)),
                }
            }
        }
    }
}

/// Reads only the start of each segment, because a log changes from the old formats to the new one.
fn has_old_formats(disk: &Arc<dyn Disk>, dir: &Path) -> Result<bool, StorageError> {
    for segment in LogReader::in_dir(Arc::clone(disk), dir).segments()? {
        let path = dir.join(file_name(segment.base, Suffix::Log));
        match begins_in_old_format(&**disk, &path) {
            Ok(true) => return Ok(true),
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::Io { action: "read", path, source });
            }
            _ => {}
        }
    }
    Ok(false)
}

fn begins_in_old_format(disk: &dyn Disk, path: &Path) -> std::io::Result<bool> {
    let file = disk.open(path, Access::Read)?;
    match Scanner::reading(&*file, 0, file.len()?, 0).next() {
        Err(ScanError::Io(error)) => Err(error),
        first => Ok(first.ok().flatten().is_some_and(|first| first.header.is_none())),
    }
}
