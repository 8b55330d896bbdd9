//! Reports the ends of this broker's logs that have no leader (ReportLogEnds), so that the controller can elect the most
//! complete replica. The broker calls the controller, which may have no way to reach a broker's listeners.

use std::sync::Arc;

use klamm_controller::log_ends_request;
use klamm_metadata::Topic;
use klamm_protocol::ErrorCode;
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};
use klamm_storage::Log;
use tracing::debug;

use super::replica_directories::RETRY_PAUSE;
use crate::core::Core;

/// Runs until it is aborted.
pub(crate) async fn run(core: Arc<Core>) {
    let mut applied = core.partitions.applied();
    let mut leader = core.controller.leader();
    let mut reported = None;
    loop {
        let changes = core.partitions.cluster_changes();
        // A new controller knows none of the earlier reports.
        let quorum_epoch = leader.borrow_and_update().epoch;
        let image = core.image();
        // The logs stop changing when the image is applied.
        if applied.wait_for(|applied| *applied >= image.end_offset()).await.is_err() {
            return;
        }
        let log_of = |topic: &Topic, index| replica_log(&core, topic, index);
        let request = log_ends_request(&image, core.id.0, core.controller.broker_epoch(), log_of);
        drop(image);
        let current = Some((quorum_epoch, request.clone()));
        if current != reported && !request.partitions.is_empty() {
            let code = ErrorCode::from_wire(core.controller.report_log_ends(request).await.error_code);
            // Apache Kafka elects without reports.
            if code != ErrorCode::None && code != ErrorCode::UnsupportedVersion {
                debug!(code = code.name(), "the controller rejected ReportLogEnds");
                core.clock.wait(RETRY_PAUSE).await;
                continue;
            }
        }
        reported = current;
        let cluster_changed =
            async { applied.wait_for(|_| core.partitions.cluster_changes() != changes).await.is_ok() };
        tokio::select! {
            true = cluster_changed => {}
            Ok(()) = leader.changed() => {}
            else => return,
        }
    }
}

fn replica_log(core: &Core, topic: &Topic, index: i32) -> ReplicaLog {
    if let Some(here) = core.partitions.topic_by_id(topic.id)
        && let Some(partition) = here.partition(index)
        && partition.check_online().is_ok()
    {
        return ReplicaLog::Online(partition.peek_log(end_of));
    }
    let Some(registration) = topic.partitions.get(&index) else { return ReplicaLog::Failed };
    let directory = registration.directory_of(core.id.0);
    let is_absent = !directory.is_reserved() && !core.directories.log_dir_ids().contains(&directory);
    // The ID of a failed directory may be unreadable.
    if is_absent && core.directories.failed().is_empty() { ReplicaLog::Replaced } else { ReplicaLog::Failed }
}

fn end_of(log: &Log) -> LogEnd {
    LogEnd {
        epoch: log.last_batch_epoch().0,
        offset: log.log_end_offset().0,
        is_whole: log.last_lost_offset().is_none(),
    }
}
