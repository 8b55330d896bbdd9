//! What a start finds in a directory, and whether this node may have it. Nothing here writes: a directory that
//! is refused stays as it is, byte for byte.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_metadata::record::LEVELS;
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{Image, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_storage::disk::read_small;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{Disk, METADATA_TOPIC};
use klamm_types::{Offset, Uuid};

use super::error::ControllerError;
use super::incarnation::is_adopted;
use super::quorum_state::QuorumState;
use super::replay::{Replayed, io, read_bootstrap, replay};

/// What a log begins with, in directories that Kafka before 4.4 formatted.
const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// Who leads the quorum.
pub(super) const QUORUM_STATE_FILE: &str = "quorum-state";

/// Whose the metadata must be.
#[derive(Clone, Debug)]
pub struct Claimant {
    pub disk: Arc<dyn Disk>,
    /// The log directory that holds, or will hold, `__cluster_metadata-0`.
    pub metadata_dir: PathBuf,
    /// Its id in `meta.properties`; zero where it has none yet.
    pub metadata_dir_id: Uuid,
    /// The cluster's id in `meta.properties`.
    pub cluster_id: String,
    pub node_id: i32,
    /// Whether the quorum has, or may have, other voters and brokers.
    pub has_several_voters: bool,
}

/// The metadata of a directory, read and found fit.
#[derive(Debug)]
pub struct FoundMetadata {
    pub(super) replayed: Replayed,
    pub(super) state: Option<QuorumState>,
    /// What a log that has not begun is to begin with, where the directory was formatted with it.
    pub(super) bootstrap: Option<Vec<MetadataRecord>>,
}

impl FoundMetadata {
    /// What was agreed on before this start.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.replayed.image
    }

    /// Whether the topics were made under a server.properties of Kafka, which is in no directory: it was not
    /// klamm that ran here last, or klamm has taken over from such a one.
    #[must_use]
    pub fn is_adopted(&self, node_id: i32) -> bool {
        is_adopted(&self.replayed.image, node_id)
    }

    /// Behind the last record that can be read.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.replayed.end_offset
    }

    /// The files beside the log that were written when it was longer than it is now, each with the end it had then.
    pub fn later_files(&self, claimant: &Claimant) -> impl Iterator<Item = (PathBuf, Offset)> {
        let folder = claimant.folder();
        let later = self.replayed.producer_snapshots.iter().filter(|offset| **offset > self.end_offset());
        later.map(move |offset| (folder.join(file_name(*offset, Suffix::Snapshot)), *offset))
    }

    /// Nothing was ever there, or the first start was cut short: nobody was told of what its log may hold.
    pub(super) fn is_new(&self) -> bool {
        self.replayed.snapshot.is_none() && self.state.is_none() && self.bootstrap.is_none()
    }
}

impl Claimant {
    /// The folder of the metadata log.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.metadata_dir.join(format!("{METADATA_TOPIC}-0"))
    }

    /// Reads the metadata and checks that this node can be its quorum, alone, and understands and honours all
    /// of it.
    pub(super) fn examine(&self) -> Result<FoundMetadata, ControllerError> {
        let folder = self.folder();
        let state_file = folder.join(QUORUM_STATE_FILE);
        let mut replayed = replay(&*self.disk, &folder)?;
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
        self.check_image(&folder, &replayed.image)?;
        if replayed.image.features().is_empty() {
            // All of it will count.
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

    /// What the directory was formatted with, and the file that says so. One without a record says nothing, as one
    /// that is not there.
    fn read_bootstrap(
        &self,
        replayed: &mut Replayed,
    ) -> Result<(PathBuf, Option<Vec<MetadataRecord>>), ControllerError> {
        let records = std::mem::take(&mut replayed.formatted_with);
        if !records.is_empty() {
            return Ok((self.folder().join(SnapshotId::BOOTSTRAP.file_name()), Some(records)));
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
            let (file, voters) = (file.to_owned(), voters.clone());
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

    fn check_image(&self, folder: &Path, image: &Image) -> Result<(), ControllerError> {
        let file = || folder.to_owned();
        let brokers: Vec<i32> = image.brokers().keys().copied().filter(|id| *id != self.node_id).collect();
        if !brokers.is_empty() && !self.has_several_voters {
            return Err(ControllerError::OtherBrokers { file: file(), brokers });
        }
        check_level(folder, image.feature(METADATA_VERSION))?;
        // With several voters, whoever takes office ends it.
        if image.in_transaction() && !self.has_several_voters {
            return Err(ControllerError::UnfinishedTransaction { file: file() });
        }
        let tiered: Vec<String> = image.tiered_topics().map(str::to_owned).collect();
        if !tiered.is_empty() {
            return Err(ControllerError::TieredTopics { file: file(), topics: tiered });
        }
        Ok(())
    }
}

fn check_level(file: &Path, level: i16) -> Result<(), ControllerError> {
    // A log without features has none yet.
    if level == 0 || LEVELS.contains(&level) {
        return Ok(());
    }
    let what =
        format!("its metadata.version is {level}; klamm supports {} to {}", LEVELS.start(), LEVELS.end());
    Err(ControllerError::NewerFormat { file: file.to_owned(), what })
}
