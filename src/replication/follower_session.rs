//! The follower's side of an incremental fetch session (Kafka's `FetchSessionHandler`): builds requests, and matches
//! responses to partitions.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{BrokerId, Offset, TopicPartition, Uuid};

use super::follower::FetchPosition;
use super::partition::Partition;

/// From this version on, topics are identified by id.
const TOPIC_IDS_FROM: i16 = 13;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub topic_id: Uuid,
    pub partition: i32,
}

impl Key {
    /// Which of a leader's fetchers owns the partition.
    pub fn slot(&self, fetchers: usize) -> usize {
        let topic =
            self.topic_id.0.iter().fold(0_usize, |sum, byte| sum.wrapping_mul(31) + usize::from(*byte));
        topic.wrapping_add(self.partition.unsigned_abs() as usize) % fetchers.max(1)
    }
}

pub fn key_of(partition: &Partition) -> Key {
    Key { topic_id: partition.topic_id(), partition: partition.id().partition }
}

#[derive(Debug)]
pub enum SessionResponse {
    /// Each partition in the response, with its last requested position.
    Partitions(Vec<(Key, FetchPosition, PartitionData)>),
    /// The leader does not know the session, so the next request is a full fetch.
    SessionEnded,
    /// A top-level error.
    Rejected(ErrorCode),
}

#[derive(Debug, Default)]
pub struct Session {
    id: i32,
    /// 0 requests a new session.
    epoch: i32,
    /// The position that the leader has for each partition of the session.
    sent_positions: HashMap<Key, (FetchPosition, TopicPartition)>,
    /// New or changed partitions for the next request.
    moved: BTreeSet<Key>,
    /// Partitions to remove with the next request.
    gone: BTreeMap<Key, TopicPartition>,
}

impl Session {
    /// Makes the next request a full fetch, after the connection or the session was lost. That request names the old
    /// session, which the leader would otherwise keep until its cache is full.
    pub fn reset(&mut self) {
        self.moved.extend(self.sent_positions.drain().map(|(key, _)| key));
        self.gone.clear();
        self.epoch = 0;
    }

    /// Includes the partition's current position in the next request.
    pub fn touch(&mut self, key: Key) {
        self.moved.insert(key);
    }

    /// Includes a partition of the session in the next request, even if its position is unchanged.
    pub fn repeat(&mut self, key: Key) {
        if let Some((sent, _)) = self.sent_positions.get_mut(&key) {
            sent.log_start_offset = Offset::UNKNOWN;
            self.moved.insert(key);
        }
    }

    /// Removes a partition from the session.
    pub fn forget(&mut self, key: Key) {
        self.moved.remove(&key);
        if let Some((_, id)) = self.sent_positions.remove(&key) {
            self.gone.insert(key, id);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.sent_positions.is_empty()
    }

    /// Builds the next request. Partitions whose `position` has another leader are omitted.
    pub fn request(
        &mut self,
        leader: BrokerId,
        position: impl Fn(&Key) -> Option<(FetchPosition, TopicPartition)>,
    ) -> FetchRequest {
        let mut topics: BTreeMap<Uuid, FetchTopic> = BTreeMap::new();
        for key in std::mem::take(&mut self.moved) {
            let Some((at, id)) = position(&key).filter(|(at, _)| at.leader == leader) else {
                self.forget(key);
                continue;
            };
            let has_changed =
                self.sent_positions.get(&key).is_none_or(|(sent_positions, _)| *sent_positions != at);
            if has_changed {
                let topic = topics.entry(key.topic_id).or_insert_with(|| FetchTopic {
                    topic: id.topic.as_str().into(),
                    topic_id: key.topic_id,
                    ..FetchTopic::default()
                });
                topic.partitions.push(fetch_partition(key.partition, &at));
                self.sent_positions.insert(key, (at, id));
            }
        }
        FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics.into_values().collect(),
            forgotten_topics_data: if self.epoch == 0 { Vec::new() } else { self.forgotten() },
            ..FetchRequest::default()
        }
    }

    fn forgotten(&mut self) -> Vec<ForgottenTopic> {
        let mut topics: BTreeMap<Uuid, ForgottenTopic> = BTreeMap::new();
        for (key, id) in std::mem::take(&mut self.gone) {
            // It was added again, and this request already includes it.
            if self.sent_positions.contains_key(&key) {
                continue;
            }
            let topic = topics.entry(key.topic_id).or_insert_with(|| ForgottenTopic {
                topic: id.topic.as_str().into(),
                topic_id: key.topic_id,
                ..ForgottenTopic::default()
            });
            topic.partitions.push(key.partition);
        }
        topics.into_values().collect()
    }

    pub fn handle_response(&mut self, version: i16, response: FetchResponse) -> SessionResponse {
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {}
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError => {
                self.id = 0;
                self.reset();
                return SessionResponse::SessionEnded;
            }
            code => {
                self.reset();
                return SessionResponse::Rejected(code);
            }
        }
        let by_name: HashMap<Str, Uuid> = match version {
            TOPIC_IDS_FROM.. => HashMap::new(),
            _ => self
                .sent_positions
                .iter()
                .map(|(key, (_, id))| (id.topic.as_str().into(), key.topic_id))
                .collect(),
        };
        let mut responses = Vec::new();
        for topic in response.responses {
            let topic_id = by_name.get(&topic.topic).copied().unwrap_or(topic.topic_id);
            for data in topic.partitions {
                let key = Key { topic_id, partition: data.partition_index };
                if let Some((requested, _)) = self.sent_positions.get(&key) {
                    responses.push((key, *requested, data));
                }
            }
        }
        self.id = response.session_id;
        if response.session_id == 0 {
            // The leader's session cache is full, so every request is a full fetch.
            self.reset();
        } else {
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        }
        SessionResponse::Partitions(responses)
    }
}

fn fetch_partition(partition: i32, at: &FetchPosition) -> FetchPartition {
    FetchPartition {
        partition,
        current_leader_epoch: at.leader_epoch.0,
        fetch_offset: at.fetch_offset.0,
        last_fetched_epoch: at.last_fetched_epoch.0,
        log_start_offset: at.log_start_offset.0,
        ..FetchPartition::default()
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::fetch_response::FetchableTopicResponse;
    use klamm_types::{LeaderEpoch, Offset, TopicName};

    use super::*;

    const LEADER: BrokerId = BrokerId(2);

    fn key(partition: i32) -> Key {
        Key { topic_id: Uuid([7; 16]), partition }
    }

    fn at(key: &Key, offset: i64) -> Option<(FetchPosition, TopicPartition)> {
        let position = FetchPosition {
            leader: LEADER,
            leader_epoch: LeaderEpoch(1),
            fetch_offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch(1),
            log_start_offset: Offset(0),
        };
        Some((position, TopicPartition::new(TopicName::new("t").unwrap(), key.partition)))
    }

    fn named(request: &FetchRequest) -> Vec<i32> {
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| it.partition)).collect()
    }

    fn fetch_response(partitions: &[i32], session_id: i32) -> FetchResponse {
        let data = |partition_index: &i32| PartitionData {
            partition_index: *partition_index,
            ..PartitionData::default()
        };
        let topic = FetchableTopicResponse {
            topic_id: Uuid([7; 16]),
            partitions: partitions.iter().map(data).collect(),
            ..FetchableTopicResponse::default()
        };
        FetchResponse { session_id, responses: vec![topic], ..FetchResponse::default() }
    }

    fn handle_response(session: &mut Session, response: FetchResponse) -> Vec<i32> {
        match session.handle_response(17, response) {
            SessionResponse::Partitions(responses) => {
                responses.iter().map(|(key, ..)| key.partition).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_request_lists_changed_and_forgotten_partitions() {
        let mut session = Session::default();
        (0..3).for_each(|partition| session.touch(key(partition)));
        let request = session.request(LEADER, |key| at(key, 5));
        assert_eq!((named(&request), request.session_epoch), (vec![0, 1, 2], 0));
        assert_eq!(handle_response(&mut session, fetch_response(&[0, 1, 2], 9)), [0, 1, 2]);
        session.touch(key(1));
        session.touch(key(2));
        session.forget(key(0));
        let request = session.request(LEADER, |key| at(key, if key.partition == 1 { 6 } else { 5 }));
        assert_eq!((request.session_id, request.session_epoch), (9, 1));
        assert_eq!(named(&request), [1], "what did not move is known");
        assert_eq!(request.forgotten_topics_data[0].partitions, [0]);
        assert_eq!(
            handle_response(&mut session, fetch_response(&[0, 2], 9)),
            [2],
            "what is gone is nobody's"
        );
    }

    #[test]
    fn a_lost_session_restarts_with_a_full_fetch() {
        let mut session = Session::default();
        (0..2).for_each(|partition| session.touch(key(partition)));
        session.request(LEADER, |key| at(key, 5));
        handle_response(&mut session, fetch_response(&[0], 9));
        let lost = FetchResponse {
            error_code: ErrorCode::FetchSessionIdNotFound.code(),
            ..FetchResponse::default()
        };
        assert!(matches!(session.handle_response(17, lost), SessionResponse::SessionEnded));
        let request = session.request(LEADER, |key| at(key, 5));
        assert_eq!((named(&request), request.session_id, request.session_epoch), (vec![0, 1], 0, 0));
        assert_eq!(handle_response(&mut session, fetch_response(&[0, 1], 0)), [0, 1]);
        assert_eq!(
            named(&session.request(LEADER, |key| at(key, 5))),
            [0, 1],
            "there was no room for a session"
        );
    }

    #[test]
    fn a_partition_that_has_another_leader_is_left_out() {
        let mut session = Session::default();
        session.touch(key(0));
        session.touch(key(1));
        let other = |key: &Key| at(key, 5).filter(|_| key.partition == 1);
        assert_eq!(named(&session.request(LEADER, other)), [1]);
        assert!(!session.is_empty());
        session.forget(key(1));
        assert!(session.is_empty());
        assert_eq!(named(&session.request(BrokerId(3), |key| at(key, 5))), Vec::<i32>::new());
    }

    #[test]
    fn the_first_fetch_of_a_new_connection_closes_the_old_session() {
        let mut session = Session::default();
        session.touch(key(0));
        session.request(LEADER, |key| at(key, 5));
        handle_response(&mut session, fetch_response(&[0], 9));
        session.reset();
        let request = session.request(LEADER, |key| at(key, 5));
        assert_eq!((named(&request), request.session_id, request.session_epoch), (vec![0], 9, 0));
    }
}
