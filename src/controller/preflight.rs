//! Reads a directory's metadata at startup and checks that this node can use it. Nothing here writes, so a rejected
//! directory stays unchanged.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_metadata::record::LEVELS;
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{Image, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_storage::Disk;
use klamm_storage::disk::read_small;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::tier_file::TIER_FILE;
use klamm_types::{METADATA_TOPIC, Offset, Uuid};

use super::error::ControllerError;
use super::incarnation::is_adopted;
use super::quorum_state::QuorumState;
use super::replay::{Replayed, io, read_bootstrap, replay};

/// Holds the bootstrap records in directories formatted by Kafka before 4.4.
const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// Where Apache Kafka lists the segments of its own tier.
const KAFKA_TIER_TOPIC: &str = "__remote_log_metadata";
pub(super) const QUORUM_STATE_FILE: &str = "quorum-state";

/// The node, cluster and directory that the metadata must belong to.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub disk: Arc<dyn Disk>,
    /// The log directory that holds, or will hold, `__cluster_metadata-0`.
    pub metadata_dir: PathBuf,
    /// Its id in `meta.properties`; zero if it has none yet.
    pub metadata_dir_id: Uuid,
    /// The cluster's id in `meta.properties`.
    pub cluster_id: String,
    pub node_id: i32,
    /// False on a standalone node, which accepts no other voters or brokers.
    pub has_several_voters: bool,
}

/// A directory's metadata, replayed and validated.
#[derive(Clone, Debug)]
pub struct FoundMetadata {
    pub(super) replayed: Replayed,
    pub(super) state: Option<QuorumState>,
    /// The records that an empty log starts with, if the directory was formatted with any.
    pub(super) bootstrap: Option<Vec<MetadataRecord>>,
}

impl FoundMetadata {
    /// The metadata as replayed from disk.
    pub fn image(&self) -> &Image {
        &self.replayed.image
    }

    /// Whether the topics were created under a Kafka `server.properties`, which is not stored in the directory: Kafka
    /// ran here last, or klamm took the directory over from it.
    pub fn is_adopted(&self, node_id: i32) -> bool {
        is_adopted(&self.replayed.image, node_id)
    }

    /// Whether the voters are stored in the metadata (`kraft.version` 1).
    pub fn has_dynamic_voters(&self) -> bool {
        self.replayed.voters.is_some()
    }

    /// Whether the directory was formatted with the features of a cluster.
    pub fn has_bootstrap_records(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// The offset after the last readable record.
    pub fn end_offset(&self) -> Offset {
        self.replayed.end_offset
    }

    /// The producer snapshots beyond the end of the log, with their offsets. They show that the log was once longer.
    pub fn later_files(&self, identity: &NodeIdentity) -> impl Iterator<Item = (PathBuf, Offset)> {
        let dir = identity.dir();
        let later = self.replayed.producer_snapshots.iter().filter(|offset| **offset > self.end_offset());
        later.map(move |offset| (dir.join(file_name(*offset, Suffix::Snapshot)), *offset))
    }

    /// Whether the directory is empty or its first start was interrupted, so that nothing in its log was ever
    /// published.
    pub(super) fn is_new(&self) -> bool {
        self.replayed.snapshot.is_none() && self.state.is_none() && self.bootstrap.is_none()
    }
}

impl NodeIdentity {
    /// The metadata log directory.
    pub fn dir(&self) -> PathBuf {
        self.metadata_dir.join(format!("{METADATA_TOPIC}-0"))
    }

    /// Replays the metadata and checks that it belongs to this node and that this version supports all of it.
    pub(super) fn examine(&self) -> Result<FoundMetadata, ControllerError> {
        let dir = self.dir();
        let state_file = dir.join(QUORUM_STATE_FILE);
        let mut replayed = replay(&*self.disk, &dir)?;
        let (bootstrap_file, bootstrap) = self.read_bootstrap(&mut replayed)?;
        let state = self.read_state(&state_file)?;
        if !self.has_several_voters
            && let Some((file, voters)) = &replayed.voters
        {
            self.check_voters(file, voters)?;
        }
        if let Some(state) = &state {
            self.check_state(&state_file, state)?;
        }
        self.check_image(&dir, &replayed.image)?;
        if replayed.image.features().is_empty() {
            // The bootstrap records will be applied, so validate them too.
            let mut begun = replayed.image.builder();
            for record in bootstrap.iter().flatten() {
                let applied = begun.apply(record.clone());
                applied.map_err(|error| ControllerError::Damaged {
                    file: bootstrap_file.clone(),
                    why: error.to_string(),
                })?;
            }
            self.check_image(&bootstrap_file, begun.image())?;
        }
        Ok(FoundMetadata { replayed, state, bootstrap })
    }

    /// The bootstrap records and the file that holds them. A file without records is treated as missing.
    fn read_bootstrap(
        &self,
        replayed: &mut Replayed,
    ) -> Result<(PathBuf, Option<Vec<MetadataRecord>>), ControllerError> {
        let records = std::mem::take(&mut replayed.formatted_with);
        if !records.is_empty() {
            return Ok((self.dir().join(SnapshotId::BOOTSTRAP.file_name()), Some(records)));
        }
        let file = self.metadata_dir.join(BOOTSTRAP_FILE);
        let records = read_bootstrap(&*self.disk, &file)?.filter(|records| !records.is_empty());
        Ok((file, records))
    }

    fn read_state(&self, file: &Path) -> Result<Option<QuorumState>, ControllerError> {
        let Some(bytes) = read_small(&*self.disk, file).map_err(io(file))? else { return Ok(None) };
        let damaged = |why| ControllerError::Damaged { file: file.to_owned(), why };
        QuorumState::parse(&bytes).map(Some).map_err(damaged)
    }

    fn check_state(&self, file: &Path, state: &QuorumState) -> Result<(), ControllerError> {
        let node_id = self.node_id;
        if !self.has_several_voters
            && let Some(voters) = &state.current_voters
            && voters.iter().any(|voter| *voter != node_id)
        {
            let file = file.to_owned();
            let voters = voters.clone();
            return Err(ControllerError::OtherVoters { file, voters, node_id });
        }
        if !state.cluster_id.is_empty() && state.cluster_id != self.cluster_id {
            return Err(ControllerError::OtherCluster {
                file: file.to_owned(),
                found: state.cluster_id.clone(),
                expected: self.cluster_id.clone(),
            });
        }
        Ok(())
    }

    fn check_voters(&self, file: &Path, record: &VotersRecord) -> Result<(), ControllerError> {
        let node_id = self.node_id;
        let voters: Vec<i32> = record.voters.iter().map(|voter| voter.voter_id).collect();
        if voters != [node_id] {
            return Err(ControllerError::OtherVoters { file: file.to_owned(), voters, node_id });
        }
        let found = record.voters[0].voter_directory_id;
        if found != self.metadata_dir_id && !found.is_zero() {
            return Err(ControllerError::OtherDirectory {
                file: file.to_owned(),
                node_id,
                found: found.to_string(),
                expected: self.metadata_dir_id.to_string(),
            });
        }
        Ok(())
    }

    fn check_image(&self, dir: &Path, image: &Image) -> Result<(), ControllerError> {
        let file = || dir.to_owned();
        let brokers: Vec<i32> = image.brokers().keys().copied().filter(|id| *id != self.node_id).collect();
        if !brokers.is_empty() && !self.has_several_voters {
            return Err(ControllerError::OtherBrokers { file: file(), brokers });
        }
        check_level(dir, image.feature(METADATA_VERSION))?;
        let tiered: Vec<String> = image.tiered_topics().map(str::to_owned).collect();
        if tiered.is_empty() || image.has_own_tiering() {
            return Ok(());
        }
        // Kafka starts on a directory with klamm's tier, and ignores that.
        let tier_file = self.metadata_dir.join(TIER_FILE);
        let has_own_tier = self.disk.stat(&tier_file).map_err(io(&tier_file))?.is_some();
        if !has_own_tier || image.topic(KAFKA_TIER_TOPIC).is_some() {
            return Err(ControllerError::TieredTopics { file: file(), topics: tiered });
        }
        Ok(())
    }
}

fn check_level(file: &Path, level: i16) -> Result<(), ControllerError> {
    // Level 0 means that the log has no features yet.
    if level == 0 || LEVELS.contains(&level) {
        return Ok(());
    }
    let what =
        format!("its metadata.version is {level}; klamm supports {} to {}", LEVELS.start(), LEVELS.end());
    Err(ControllerError::NewerFormat { file: file.to_owned(), what })
}
