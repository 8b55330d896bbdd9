//! Finds deleted topics in the retained metadata log; the image no longer has them. This distinguishes a directory left
//! by a crash during topic deletion from one whose topic is missing from the metadata.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use klamm_metadata::{MetadataRecord, records_of_file};
use klamm_storage::disk::Access;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::scan::{SCAN_WINDOW, Scanner};
use klamm_types::{Offset, Uuid};

use super::error::ControllerError;
use super::preflight::{FoundMetadata, NodeIdentity};
use super::replay::io;

/// The topics whose deletion is in the metadata log.
#[derive(Debug, Default)]
pub struct RemovedTopics {
    pub ids: HashSet<Uuid>,
    /// Only of topics whose creation is also in the log.
    pub names: HashSet<String>,
    /// The log starts at offset 0, so no other topic was ever deleted.
    pub is_complete: bool,
}

impl FoundMetadata {
    /// Reads the whole metadata log, including the part before its newest snapshot.
    pub fn removed_topics(&self, identity: &NodeIdentity) -> Result<RemovedTopics, ControllerError> {
        let segments = &self.replayed.segments;
        let mut removed = RemovedTopics {
            is_complete: segments.first() == Some(&Offset::ZERO),
            ..RemovedTopics::default()
        };
        let mut names: HashMap<Uuid, String> = HashMap::new();
        for base in segments {
            let path = identity.dir().join(file_name(*base, Suffix::Log));
            let file = identity.disk.open(&path, Access::Read).map_err(io(&path))?;
            let mut scanner = Scanner::reading(&*file, 0, file.len().map_err(io(&path))?, SCAN_WINDOW);
            while let Ok(Some(batch)) = scanner.next() {
                let bytes = Bytes::copy_from_slice(scanner.bytes(&batch).map_err(io(&path))?);
                for record in records_of_file(bytes).unwrap_or_default() {
                    match record {
                        MetadataRecord::Topic(topic) => {
                            names.insert(topic.topic_id, topic.name.to_string());
                        }
                        MetadataRecord::RemoveTopic(topic) => {
                            removed.ids.insert(topic.topic_id);
                            removed.names.extend(names.remove(&topic.topic_id));
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(removed)
    }
}
