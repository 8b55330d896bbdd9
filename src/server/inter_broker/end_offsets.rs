//! Fetches the high watermarks of partitions from their leaders, to compute the lag of groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::list_offsets_response::ListOffsetsResponse;
use klamm_protocol::{ErrorCode, Str};
use tokio::task::JoinSet;

use crate::core::Core;
use crate::inter_broker::channel::{Batched, BrokerChannels};

/// The ListOffsets timestamp that requests the end offset.
pub(crate) const LATEST: i64 = -1;
/// Brokers that have not responded by then are left out.
const TIMEOUT: Duration = Duration::from_secs(2);

/// High watermarks by topic and partition.
pub type Ends = HashMap<(Str, i32), i64>;

/// The partitions to request from one leader, by topic.
pub struct EndOffsetQuery(BTreeMap<Str, Vec<i32>>);

pub type Leaders = BrokerChannels<EndOffsetQuery>;

impl Batched for EndOffsetQuery {
    /// Queries are not merged: each gets a request of its own.
    type Key = ();
    type Response = Ends;
    type Request = ListOffsetsRequest;
    const PURPOSE: &'static str = "ends";
    const VERSION_MIN: i16 = 1;

    fn key(&self) {}

    fn request(items: Vec<Self>) -> ListOffsetsRequest {
        let partition = |partition_index| ListOffsetsPartition {
            partition_index,
            current_leader_epoch: -1,
            timestamp: LATEST,
            ..ListOffsetsPartition::default()
        };
        let topics = items.into_iter().flat_map(|question| question.0);
        let topics = topics.map(|(name, partitions)| ListOffsetsTopic {
            name,
            partitions: partitions.into_iter().map(partition).collect(),
            ..ListOffsetsTopic::default()
        });
        ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..ListOffsetsRequest::default() }
    }

    fn split(response: ListOffsetsResponse) -> Result<HashMap<(), Ends>, ErrorCode> {
        let mut ends = Ends::new();
        for topic in response.topics {
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0) {
                ends.insert((topic.name.detached(), partition.partition_index), partition.offset);
            }
        }
        Ok(HashMap::from([((), ends)]))
    }
}

/// Partitions whose leader is unavailable or too slow are missing from the result.
pub async fn fetch(core: &Arc<Core>, leaders: &Arc<Leaders>, partitions: Vec<(Str, i32)>) -> Ends {
    let image = core.image();
    let mut questions: BTreeMap<i32, BTreeMap<Str, Vec<i32>>> = BTreeMap::new();
    let mut ends = Ends::new();
    for (topic, index) in partitions {
        let Some(partition) = image.partition(&topic, index) else { continue };
        if partition.leader == core.id.0 {
            let own = core.partition_as_broker(&topic, index).ok();
            ends.extend(own.map(|own| ((topic, index), own.peek_log(|log| log.high_watermark().0))));
        } else {
            questions.entry(partition.leader).or_default().entry(topic).or_default().push(index);
        }
    }
    let mut submitted = JoinSet::new();
    for (leader, question) in questions {
        let Some(broker) = image.broker(leader).filter(|broker| !broker.fenced).cloned() else { continue };
        let core = Arc::clone(core);
        let leaders = Arc::clone(leaders);
        submitted.spawn(async move { leaders.call(&core, &broker, EndOffsetQuery(question)).await });
    }
    let mut deadline = core.clock.wait(TIMEOUT);
    loop {
        tokio::select! {
            completed = submitted.join_next() => match completed {
                Some(Ok(Ok(some))) => ends.extend(some),
                Some(_) => {}
                None => return ends,
            },
            () = &mut deadline => return ends,
        }
    }
}
