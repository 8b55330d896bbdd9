//! The broker of a preview. It gives the real command's answers, and cannot be made to change the directory.
//!
//! If a process holds the directory, its settings decide, so the preview asks it, with requests that only read or validate.
//! Otherwise a broker starts on an [`OverlayDisk`], without the lock and without a socket.

use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_observe::HeldLines;
use klamm_protocol::frame::{RequestHeader, SIZE_PREFIX};
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::{ApiKey, DecodeError, Decoder, Message as _};
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::disk::{LockFile, OverlayDisk};
use klamm_storage::last_command::files_checksum;
use klamm_storage::{Disk as _, RealDisk};

use crate::error::StartError;
use crate::running::RunningNode;
use crate::start::NodeOptions;

const REPETITIONS_MAX: u32 = 10;

/// How many starts of this process have seen the files change.
static REPETITIONS: AtomicU32 = AtomicU32::new(0);

/// Whether a process that this one may ask holds the lock. The lock file is opened for writing only if it is held.
pub(super) fn has_holder(dir: &Path) -> bool {
    RealDisk::new().is_locked(&dir.join(LOCK_FILE)).unwrap_or(false) && LockFile::open(dir).is_ok()
}

/// `None` if another process has used the directory meanwhile. The start may then have taken half of a change for damage.
pub(super) async fn start(dir: &Path, config: BrokerConfig) -> Result<Option<RunningNode>, StartError> {
    let checksum = || files_checksum(&*RealDisk::new(), dir).ok();
    let before = checksum();
    let lines = HeldLines::begin();
    let options = NodeOptions { disk: OverlayDisk::new(), listens: false, ..NodeOptions::new(config) };
    let started = RunningNode::start(options).await;
    // Without a limit, a directory that something changes without its lock, such as rsync, would be tried forever.
    if has_holder(dir)
        || (checksum() != before && REPETITIONS.fetch_add(1, Ordering::Relaxed) < REPETITIONS_MAX)
    {
        if let Ok(outdated) = started {
            // It has nothing to save.
            let _ = outdated.shutdown().await;
        }
        return Ok(None);
    }
    lines.print();
    started.map(Some).map_err(|error| error.with_way_out(&[dir.to_owned()]))
}

/// Whether the request in `frame` changes nothing. An API that is not named here may.
pub(super) fn only_reads(api: ApiKey, frame: &Bytes) -> Result<bool, DecodeError> {
    let body = &mut Decoder::new(frame.slice(SIZE_PREFIX..));
    let version = RequestHeader::decode(body)?.api_version;
    Ok(match api {
        ApiKey::AlterClientQuotas => AlterClientQuotasRequest::decode(body, version)?.validate_only,
        ApiKey::AlterMirrorTopic => AlterMirrorTopicRequest::decode(body, version)?.validate_only,
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(body, version)?.validate_only,
        ApiKey::CreateTopics => CreateTopicsRequest::decode(body, version)?.validate_only,
        ApiKey::IncrementalAlterConfigs => {
            IncrementalAlterConfigsRequest::decode(body, version)?.validate_only
        }
        ApiKey::Metadata => {
            let request = MetadataRequest::decode(body, version)?;
            !request.allow_auto_topic_creation || request.topics.is_none_or(|topics| topics.is_empty())
        }
        // The first FindCoordinator creates the coordinator's topic, so previews ask only if that exists.
        ApiKey::FindCoordinator
        | ApiKey::ApiVersions
        | ApiKey::Fetch
        | ApiKey::OffsetFetch
        | ApiKey::OffsetForLeaderEpoch => true,
        _ => api.name().starts_with("List") || api.name().contains("Describe"),
    })
}
