//! ElectLeaders (43), versions 0 to 2.

use klamm_controller::Controller;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use super::decided::ControllerRequest;
use crate::request::call::text;

/// The first version with a top-level error code.
const WHOLE_REJECTED_FROM: i16 = 1;

impl ControllerRequest for ElectLeadersRequest {
    /// As in Kafka, a top-level error is repeated for each requested partition, because version 0 has no other field
    /// for it.
    async fn submit(self, controller: &Controller, version: i16) -> ElectLeadersResponse {
        let requested = self.topic_partitions.clone().unwrap_or_default();
        let mut response = controller.elect_leaders(self).await;
        if response.error_code != 0 {
            let rejected = |partition_id| PartitionResult {
                partition_id,
                error_code: response.error_code,
                error_message: text(ErrorCode::from_wire(response.error_code).message()),
                ..PartitionResult::default()
            };
            let results = requested.into_iter().map(|topic| ReplicaElectionResult {
                partition_result: topic.partitions.into_iter().map(rejected).collect(),
                topic: topic.topic,
                ..ReplicaElectionResult::default()
            });
            response.replica_election_results = results.collect();
        }
        if version < WHOLE_REJECTED_FROM {
            response.error_code = 0;
        }
        response
    }
}
