//! Sends the ISR changes that leaders propose to the controller (AlterPartition, KIP-497), one request at a time for
//! all waiting partitions. Also checks for lagging followers twice per `replica.lag.time.max.ms`.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_controller::Controller;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_replication::replicas::AlterPartitions;
use klamm_replication::{AlterPartitionOutcome, CommittedIsr, IsrProposal, Partition};
use klamm_types::{LeaderEpoch, Uuid};
use tracing::{debug, info};

use super::partition_queue::PartitionQueue;
use crate::core::Core;

/// The backoff after a failed request, as in Kafka.
const RETRY: Duration = Duration::from_millis(50);
/// The longest interval between checks for lagging followers.
const CHECK_INTERVAL_MS_MAX: i64 = 15_000;

/// The partitions with a proposed ISR change.
pub struct IsrQueue {
    queue: PartitionQueue,
    controller: Box<dyn AlterPartitions>,
}

/// Sends AlterPartition to the active controller.
pub struct AlterPartitionSender(pub Controller);

impl AlterPartitions for AlterPartitionSender {
    fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Pin<Box<dyn Future<Output = AlterPartitionResponse> + Send + '_>> {
        Box::pin(self.0.alter_partition(request))
    }
}

impl IsrQueue {
    pub fn new(controller: Box<dyn AlterPartitions>) -> Self {
        Self { queue: PartitionQueue::default(), controller }
    }

    pub fn enqueue(&self, partition: &Arc<Partition>) {
        self.queue.enqueue(partition);
    }
}

/// Runs until the broker begins to stop.
pub async fn run(core: Arc<Core>, isr: Arc<IsrQueue>) {
    let mut next_look = core.clock.elapsed();
    loop {
        tokio::select! {
            () = isr.queue.filled() => {}
            () = core.clock.wait_until(next_look) => {}
            () = core.stopping() => return,
        }
        if core.clock.elapsed() >= next_look {
            shrink_lagging_isrs(&core, &isr);
            let half_ms = (core.config().replication.lag_time_max_ms / 2).clamp(1, CHECK_INTERVAL_MS_MAX);
            next_look = core.clock.elapsed() + Duration::from_millis(half_ms.unsigned_abs());
        }
        let queued = isr.queue.take();
        if !queued.is_empty() && !call(&core, &isr, &queued).await {
            tokio::select! {
                () = core.clock.wait(RETRY) => {}
                () = core.stopping() => return,
            }
            queued.iter().for_each(|partition| isr.enqueue(partition));
        }
    }
}

/// A single broker has no followers.
fn shrink_lagging_isrs(core: &Core, isr: &IsrQueue) {
    if core.image().brokers().len() > 1 {
        for partition in core.partitions.all() {
            if partition.shrink_isr() {
                isr.enqueue(&partition);
            }
        }
    }
}

/// Sends the proposals of `partitions`. Returns `false` if some must be retried.
async fn call(core: &Core, isr: &IsrQueue, partitions: &VecDeque<Arc<Partition>>) -> bool {
    let mut proposals: HashMap<(Uuid, i32), (&Arc<Partition>, IsrProposal)> = HashMap::new();
    for partition in partitions {
        if let Some(proposal) = partition.proposal() {
            proposals.insert((partition.topic_id(), partition.id().partition), (partition, proposal));
        }
    }
    if proposals.is_empty() {
        return true;
    }
    let response = isr.controller.alter_partition(request_of(core, &proposals)).await;
    if response.error_code != 0 {
        debug!(
            "the controller rejected AlterPartition: {}",
            ErrorCode::from_wire(response.error_code).name()
        );
        return false;
    }
    settle(&proposals, &response)
}

fn request_of(
    core: &Core,
    proposals: &HashMap<(Uuid, i32), (&Arc<Partition>, IsrProposal)>,
) -> AlterPartitionRequest {
    let broker_epoch = core.controller.broker_epoch();
    let mut topics: HashMap<Uuid, Vec<PartitionData>> = HashMap::new();
    for ((topic_id, partition_index), (_, proposal)) in proposals {
        let member = |(broker_id, broker_epoch): &(i32, i64)| BrokerState {
            broker_id: *broker_id,
            broker_epoch: *broker_epoch,
            ..BrokerState::default()
        };
        topics.entry(*topic_id).or_default().push(PartitionData {
            partition_index: *partition_index,
            leader_epoch: proposal.leader_epoch.0,
            new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
            partition_epoch: proposal.partition_epoch,
            ..PartitionData::default()
        });
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| TopicData {
        topic_id,
        partitions,
        ..TopicData::default()
    });
    AlterPartitionRequest {
        broker_id: core.id.0,
        broker_epoch,
        topics: topics.collect(),
        ..AlterPartitionRequest::default()
    }
}

fn settle(
    proposals: &HashMap<(Uuid, i32), (&Arc<Partition>, IsrProposal)>,
    response: &AlterPartitionResponse,
) -> bool {
    let mut is_settled = true;
    for topic in &response.topics {
        for result in &topic.partitions {
            let Some((partition, proposal)) = proposals.get(&(topic.topic_id, result.partition_index)) else {
                continue;
            };
            let outcome = match ErrorCode::from_wire(result.error_code) {
                ErrorCode::None => Ok(CommittedIsr {
                    leader_epoch: LeaderEpoch(result.leader_epoch),
                    partition_epoch: result.partition_epoch,
                    isr: result.isr.clone(),
                }),
                code => Err(code),
            };
            match &outcome {
                Ok(granted) => {
                    info!(partition = %partition.id(), isr = ?granted.isr, "ISR updated");
                }
                Err(code) => {
                    info!(partition = %partition.id(), "the controller rejected the ISR change: {}", code.name());
                }
            }
            is_settled &=
                partition.handle_alter_partition_result(proposal, outcome) != AlterPartitionOutcome::Retry;
        }
    }
    is_settled
}
