//! The five share coordinator APIs (83 to 87), for both the sending and the receiving broker. All have the same shape:
//! a group, its topics, and an entry per partition.

use std::collections::BTreeMap;

use klamm_protocol::{ErrorCode, Request, Str, messages};
use klamm_types::Uuid;

use super::api::{Answer, Operation, Refusal, State};
use super::fields::WireBatch;
use crate::share::Progress;

pub type Place = (Uuid, i32);

/// The request of one of the five APIs.
pub trait StateApi: Request<Response: Send + 'static> + Send + 'static {
    const OPERATION: Operation;

    fn asking(group: &str, asked: Vec<(Place, State)>) -> Self;

    fn group(&self) -> &str;

    fn asked(&self) -> Vec<(Place, Result<State, Refusal>)>;

    fn answering(answers: Vec<(Place, Answer)>) -> Self::Response;

    fn answered(response: &Self::Response) -> Vec<(Place, Answer)>;
}

/// The fields of a partition entry besides its index and error.
trait Fields: Default {
    fn of(_: &State) -> Self {
        Self::default()
    }

    fn state(&self) -> Result<State, Refusal> {
        Ok(State::default())
    }
}

fn by_topic<T, P>(all: Vec<(Place, T)>, entry: impl Fn(i32, T) -> P) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let mut topics: BTreeMap<Uuid, Vec<P>> = BTreeMap::new();
    for ((topic_id, partition), one) in all {
        topics.entry(topic_id).or_default().push(entry(partition, one));
    }
    topics.into_iter()
}

macro_rules! state_apis {
    ($($operation:ident: $asks:ident::{$request:ident, $topic:ident} => $answers:ident::{$response:ident, $result:ident};)*) => {$(
        use messages::{$answers, $asks};

        impl StateApi for $asks::$request {
            const OPERATION: Operation = Operation::$operation;

            fn asking(group: &str, asked: Vec<(Place, State)>) -> Self {
                let entry = |partition, state| $asks::PartitionData { partition, ..Fields::of(&state) };
                let topic = |(topic_id, partitions)| $asks::$topic { topic_id, partitions, ..Default::default() };
                let topics = by_topic(asked, entry).map(topic).collect();
                Self { group_id: Str::from(group), topics, ..Self::default() }
            }

            fn group(&self) -> &str {
                &self.group_id
            }

            fn asked(&self) -> Vec<(Place, Result<State, Refusal>)> {
                let asked = self.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|entry| ((topic.topic_id, entry.partition), entry.state()))
                });
                asked.collect()
            }

            fn answering(answers: Vec<(Place, Answer)>) -> Self::Response {
                let entry = |partition, answer: Answer| match answer {
                    Ok(state) => $answers::PartitionResult { partition, ..Fields::of(&state) },
                    Err(refusal) => $answers::PartitionResult {
                        partition,
                        error_code: refusal.code().code(),
                        error_message: Some(Str::from(refusal.to_string())),
                        ..Default::default()
                    },
                };
                let topic = |(topic_id, partitions)| $answers::$result { topic_id, partitions, ..Default::default() };
                $answers::$response { results: by_topic(answers, entry).map(topic).collect(), ..Default::default() }
            }

            fn answered(response: &Self::Response) -> Vec<(Place, Answer)> {
                let answer = |entry: &$answers::PartitionResult| match ErrorCode::from_wire(entry.error_code) {
                    ErrorCode::None => entry.state(),
                    code => Err(Refusal::Code(code)),
                };
                let answered = response.results.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|entry| ((topic.topic_id, entry.partition), answer(entry)))
                });
                answered.collect()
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

    fn state(&self) -> Result<State, Refusal> {
        Ok(State::initial(self.state_epoch, self.start_offset))
    }
}

impl Fields for read_share_group_state_request::PartitionData {
    fn of(state: &State) -> Self {
        Self { leader_epoch: state.leader_epoch, unknown_tags: state.tags(), ..Self::default() }
    }

    fn state(&self) -> Result<State, Refusal> {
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

    fn state(&self) -> Result<State, Refusal> {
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

    fn state(&self) -> Result<State, Refusal> {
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

    fn state(&self) -> Result<State, Refusal> {
        let Self { state_epoch, start_offset, delivery_complete_count: complete_count, .. } = *self;
        let progress = Progress { state_epoch, start_offset, complete_count, ..Progress::default() };
        Ok(State { leader_epoch: self.leader_epoch, sequence: None, progress })
    }
}
