//! Aborts the transactions of shippers that were killed while they wrote to a log directory.

use std::path::Path;

use klamm_client::admin::TransactionFilter;
use klamm_client::{ClientError, Cluster};
use klamm_storage::disk::RunningWriter;
use klamm_types::shipping::{POSITIONS_TOPIC, is_shipper};

/// It only has to be valid: the shipper sets its own.
const TIMEOUT_MS: i32 = 10_000;

/// A running shipper is a [`RunningWriter`] of `dir`. Aborting the transaction of one that is not, because it connects
/// over TCP, only makes it repeat that transaction.
pub(crate) async fn abort_abandoned(cluster: &Cluster, dir: &Path) -> Result<(), ClientError> {
    let Some(broker) = cluster.latest().brokers.keys().next().copied() else { return Ok(()) };
    if !dir.join(format!("{POSITIONS_TOPIC}-0")).exists() {
        return Ok(());
    }
    let filter = TransactionFilter { states: vec!["Ongoing".to_owned()], ..TransactionFilter::default() };
    for listed in cluster.retrying(|| cluster.list_transactions(broker, &filter)).await? {
        let id = listed.transactional_id.as_str();
        if is_shipper(id) && !RunningWriter::exists(dir, id) {
            cluster.fence_producer(id, TIMEOUT_MS).await?;
        }
    }
    Ok(())
}
