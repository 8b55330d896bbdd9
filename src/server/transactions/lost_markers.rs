//! Ends the transactions whose markers a power failure took, at the start of a standalone node.
//!
//! This precedes the coordinators and the clients, because the producer's next marker would decide such a transaction. A broker
//! of a cluster has only a part of the transaction log, and leaves them to the operator.

use std::sync::Arc;

use klamm_coordinator::transactions::{self, TransactionHistory, Verdict};
use klamm_protocol::Str;
use klamm_protocol::mirror::MirrorState;
use klamm_record::{BatchBuilder, batches};
use klamm_replication::{Acks, Partition, Writer};
use klamm_storage::ActiveProducer;
use klamm_types::{Offset, ProducerEpoch, TRANSACTION_STATE_TOPIC, suggest};
use tracing::{error, warn};

use crate::coordinators::replay_log;
use crate::core::Core;

struct OpenTransaction {
    partition: Arc<Partition>,
    producer: ActiveProducer,
    first_offset: Offset,
}

/// Blocks. Reads the transaction log only if a transaction is open.
pub(crate) fn restore(core: &Core) {
    let open = open_transactions(core);
    if open.is_empty() {
        return;
    }
    // The coordinator reports what is wrong with its log, and the start after the repair decides.
    let Some(history) = read_history(core, &open) else { return };
    for transaction in &open {
        match history.verdict(transaction.producer.producer_id, &transaction.key()) {
            Verdict::Tracked => {}
            Verdict::Ended { transactional_id, commits } if transaction.has_one_epoch() => {
                transaction.end(core, &transactional_id, commits);
            }
            Verdict::Ended { .. } | Verdict::Unknown => transaction.warn_of_hanging(core),
        }
    }
}

fn open_transactions(core: &Core) -> Vec<OpenTransaction> {
    let image = core.image();
    let mut open = Vec::new();
    for partition in core.partitions.all() {
        let state = image.topic_by_id(partition.topic_id()).map(|topic| topic.mirror_state());
        // The transactions of a copy belong to the coordinators of its source.
        if !matches!(state, Some(MirrorState::Ordinary | MirrorState::Promoted)) {
            continue;
        }
        for producer in partition.peek_log(|log| Vec::from_iter(log.active_producers())) {
            if let Some(first_offset) = producer.transaction_first_offset {
                open.push(OpenTransaction { partition: Arc::clone(&partition), producer, first_offset });
            }
        }
    }
    open
}

/// `None` if a partition of the transaction log is offline or damaged.
fn read_history(core: &Core, open: &[OpenTransaction]) -> Option<TransactionHistory> {
    let mut history = TransactionHistory::default();
    for transaction in open {
        history.watch(transaction.producer.producer_id, transaction.producer.epoch, transaction.key());
    }
    let image = core.image();
    for index in image.topic(TRANSACTION_STATE_TOPIC).into_iter().flat_map(|topic| topic.partitions.keys()) {
        let partition = core.partition_as_broker(TRANSACTION_STATE_TOPIC, *index).ok()?;
        replay_log(&partition, partition.leader_epoch(), |bytes, from| history.replay(bytes, from)).ok()?;
    }
    Some(history)
}

impl OpenTransaction {
    fn key(&self) -> transactions::Partition {
        let id = self.partition.id();
        (Str::from(id.topic.as_str()), id.partition)
    }

    /// Whether its first batch has the epoch of its last. Otherwise a later transaction has continued one without a marker.
    fn has_one_epoch(&self) -> bool {
        let read = self.partition.with_log(-1, |log| {
            let end = log.log_end_offset();
            Ok(log.read(self.first_offset, end, 1, true)?)
        });
        let Some(bytes) = read.ok().and_then(|slice| slice.region.read().ok()) else { return false };
        let Some(Ok(first)) = batches(&bytes).next() else { return false };
        first.header.producer_id == self.producer.producer_id
            && first.header.producer_epoch == self.producer.epoch
    }

    fn end(&self, core: &Core, transactional_id: &str, commits: bool) {
        let lost = format!(
            "{}: the transaction of {transactional_id} from offset {} had lost its marker, as after a power failure",
            self.partition.id(),
            self.first_offset
        );
        match self.write_marker(core, commits) {
            Ok(()) if commits => warn!(
                "{lost}. It is committed, as the transaction log says, but its last records may be missing"
            ),
            Ok(()) => warn!("{lost}. It is aborted, as the transaction log says"),
            Err(error) => {
                error!("{lost}. It stays open until the next start: cannot write a marker: {error}");
            }
        }
    }

    fn write_marker(&self, core: &Core, commits: bool) -> Result<(), Box<dyn std::error::Error>> {
        let ActiveProducer { producer_id, epoch, coordinator_epoch, .. } = self.producer;
        let now_ms = core.clock.now_ms();
        // With the coordinator epoch of the producer's last marker, it fences no coordinator.
        let marker = BatchBuilder::end_marker(
            producer_id,
            ProducerEpoch(epoch.0 + 1),
            now_ms,
            commits,
            coordinator_epoch.max(0),
        )?;
        let appended = self.partition.append_by(
            Writer::Marker { transaction_version: 2 },
            &marker,
            Acks::All,
            -1,
            now_ms,
        );
        appended.inspect_err(|error| core.note_failure(&self.partition, error))?;
        // Compaction may soon remove the proof.
        Ok(self.partition.flush()?)
    }

    fn warn_of_hanging(&self, core: &Core) {
        let id = self.partition.id();
        let target = core.target_flags();
        let first = self.first_offset;
        warn!(
            "{id}: the transaction of producer {} from offset {first} has no marker, as after a power failure, and \
             the transaction log does not prove its outcome. It hides all later records until {} aborts it. It may have \
             been committed; 'consume --uncommitted' still prints the records from {first} on",
            self.producer.producer_id,
            suggest!("transactions abort {}:{}={} --execute", id.topic, id.partition, first).at(&target)
        );
    }
}
