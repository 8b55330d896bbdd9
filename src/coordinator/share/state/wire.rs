//! The five share coordinator APIs (83 to 87), for both the sending and the receiving broker. All have the same shape:
//! a group, its topics, and an entry per partition.

use std::collections::BTreeMap;

use klamm_protocol::{ErrorCode, Request, Str, messages};
use klamm_types::Uuid;

use super::api::{Operation, Response, State, StateError};
use super::fields::WireBatch;
use crate::share::Progress;

pub type TopicIdPartition = (Uuid, i32);

/// The request of one of the five APIs.
pub trait StateApi: Request<Response: Send + 'static> + Send + 'static {
    const OPERATION: Operation;

    fn build_request(group: &str, requested: Vec<(TopicIdPartition, State)>) -> Self;

    fn group(&self) -> &str;

    fn request_entries(&self) -> Vec<(TopicIdPartition, Result<State, StateError>)>;

    fn build_response(entries: Vec<(TopicIdPartition, Response)>) -> Self::Response;

    fn response_entries(response: &Self::Response) -> Vec<(TopicIdPartition, Response)>;
}

/// The fields of a partition entry besides its index and error.
trait Fields: Default {
    fn of(_: &State) -> Self {
        Self::default()
    }

    fn state(&self) -> Result<State, StateError> {
        Ok(State::default())
    }
}

fn by_topic<T, P>(
    all: Vec<(TopicIdPartition, T)>,
    entry: impl Fn(i32, T) -> P,
) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let mut topics: BTreeMap<Uuid, Vec<P>> = BTreeMap::new();
    for ((topic_id, partition), one) in all {
        topics.entry(topic_id).or_default().push(entry(partition, one));
    }
    topics.into_iter()
}

macro_rules! state_apis {
    ($($operation:ident: $request_module:ident::{$request:ident, $topic:ident} => $response_module:ident::{$response:ident, $result:ident};)*) => {$(
        use messages::{$response_module, $request_module};

        impl StateApi for $request_module::$request {
            const OPERATION: Operation = Operation::$operation;

            fn build_request(group: &str, requested: Vec<(TopicIdPartition, State)>) -> Self {
                let entry = |partition, state| $request_module::PartitionData { partition, ..Fields::of(&state) };
                let topic = |(topic_id, partitions)| $request_module::$topic { topic_id, partitions, ..Default::default() };
                let topics = by_topic(requested, entry).map(topic).collect();
                Self { group_id: Str::from(group), topics, ..Self::default() }
            }

            fn group(&self) -> &str {
                &self.group_id
            }

            fn request_entries(&self) -> Vec<(TopicIdPartition, Result<State, StateError>)> {
                let requested = self.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|entry| ((topic.topic_id, entry.partition), entry.state()))
                });
                requested.collect()
            }

            fn build_response(entries: Vec<(TopicIdPartition, Response)>) -> Self::Response {
                let entry = |partition, result: Response| match result {
                    Ok(state) => $response_module::PartitionResult { partition, ..Fields::of(&state) },
                    Err(error) => $response_module::PartitionResult {
                        partition,
                        error_code: error.code().code(),
                        error_message: Some(Str::from(error.to_string())),
                        ..Default::default()
                    },
                };
                let topic = |(topic_id, partitions)| $response_module::$result { topic_id, partitions, ..Default::default() };
                $response_module::$response { results: by_topic(entries, entry).map(topic).collect(), ..Default::default() }
            }

            fn response_entries(response: &Self::Response) -> Vec<(TopicIdPartition, Response)> {
                let result = |entry: &$response_module::PartitionResult| match ErrorCode::from_wire(entry.error_code) {
                    ErrorCode::None => entry.state(),
                    code => Err(StateError::Code(code)),
                };
                let response_entries = response.results.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|entry| ((topic.topic_id, entry.partition), result(entry)))
                });
                response_entries.collect()
            }
        }
    )*};
}

state_apis! {
    Initialize: initialize_share_group_state_request::{InitializeShareGroupStateRequest, InitializeStateData}
        => initialize_share_group_state_response::{InitializeShareGroupStateResponse, InitializeStateResult};
    Read: read_share_group_state_request::{ReadShareGroupStateRequest, ReadStateData}
        => read_share_group_state_response::{ReadShareGroupStateResponse, ReadStateResult};
    Write: write_share_group_state_request::{WriteShareGroupStateRequest, WriteStateData}
        => write_share_group_state_response::{WriteShareGroupStateResponse, WriteStateResult};
    Delete: delete_share_group_state_request::{DeleteShareGroupStateRequest, DeleteStateData}
        => delete_share_group_state_response::{DeleteShareGroupStateResponse, DeleteStateResult};
    Summarize: read_share_group_state_summary_request::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData}
        => read_share_group_state_summary_response::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult};
}

impl Fields for initialize_share_group_state_response::PartitionResult {}
impl Fields for write_share_group_state_response::PartitionResult {}
impl Fields for delete_share_group_state_request::PartitionData {}
impl Fields for delete_share_group_state_response::PartitionResult {}
// It has a leader epoch, which Kafka ignores too.
impl Fields for read_share_group_state_summary_request::PartitionData {}

impl Fields for initialize_share_group_state_request::PartitionData {
    fn of(State { progress, .. }: &State) -> Self {
        Self { state_epoch: progress.state_epoch, start_offset: progress.start_offset, ..Self::default() }
    }

    fn state(&self) -> Result<State, StateError> {
        Ok(State::initial(self.state_epoch, self.start_offset))
    }
}

impl Fields for read_share_group_state_request::PartitionData {
    fn of(state: &State) -> Self {
        Self { leader_epoch: state.leader_epoch, unknown_tags: state.tags(), ..Self::default() }
    }

    fn state(&self) -> Result<State, StateError> {
        Ok(State::tagged(self.leader_epoch, Progress::default(), &self.unknown_tags))
    }
}

impl Fields for read_share_group_state_response::PartitionResult {
    fn of(state: &State) -> Self {
        Self {
            state_epoch: state.progress.state_epoch,
            start_offset: state.progress.start_offset,
            state_batches: WireBatch::encode_all(&state.progress.batches),
            unknown_tags: state.tags_of_read(),
            ..Self::default()
        }
    }

    fn state(&self) -> Result<State, StateError> {
        let Self { state_epoch, start_offset, .. } = *self;
        let batches = WireBatch::decode_all(&self.state_batches)?;
        let progress = Progress { state_epoch, start_offset, batches, ..Progress::default() };
        Ok(State::tagged(0, progress, &self.unknown_tags))
    }
}

impl Fields for write_share_group_state_request::PartitionData {
    fn of(state: &State) -> Self {
        Self {
            state_epoch: state.progress.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.progress.start_offset,
            delivery_complete_count: state.progress.complete_count,
            state_batches: WireBatch::encode_all(&state.progress.batches),
            unknown_tags: state.tags(),
            ..Self::default()
        }
    }

    fn state(&self) -> Result<State, StateError> {
        let Self { state_epoch, start_offset, delivery_complete_count: complete_count, .. } = *self;
        let batches = WireBatch::decode_all(&self.state_batches)?;
        let progress = Progress { state_epoch, start_offset, complete_count, batches, delay: None };
        Ok(State::tagged(self.leader_epoch, progress, &self.unknown_tags))
    }
}

impl Fields for read_share_group_state_summary_response::PartitionResult {
    fn of(state: &State) -> Self {
        Self {
            state_epoch: state.progress.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.progress.start_offset,
            delivery_complete_count: state.progress.complete_count,
            ..Self::default()
        }
    }

    fn state(&self) -> Result<State, StateError> {
        let Self { state_epoch, start_offset, delivery_complete_count: complete_count, .. } = *self;
        let progress = Progress { state_epoch, start_offset, complete_count, ..Progress::default() };
        Ok(State { leader_epoch: self.leader_epoch, sequence: None, progress })
    }
}
