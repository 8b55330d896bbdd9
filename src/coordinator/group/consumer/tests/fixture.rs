//! A shard with what a broker would supply: a log, a clock and topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use klamm_config::GroupSettings;
use klamm_metadata::{Image, MetadataRecord};
use klamm_protocol::Str;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_types::{LeaderEpoch, Offset, Uuid};

use super::planted_bugs::PlantedBug;
use crate::group::Group;
use crate::group::consumer::ConsumerGroup;
use crate::{
    Client, ClientRequest, Effects, GroupRecord, Now, Request, Response, Shard, StateTask, StepContext, Token,
};

/// The one group of most tests.
pub(in crate::group) const GROUP: Str = Str::from_static("group");

type Key = Bytes;
type Value = Option<Bytes>;

pub(in crate::group) struct Fixture {
    pub(in crate::group) shard: Shard,
    pub(in crate::group) image: Arc<Image>,
    pub(in crate::group) settings: GroupSettings,
    pub(in crate::group) now: Now,
    pub(in crate::group) log: Vec<(Key, Value)>,
    /// Responses to the requests of earlier calls.
    pub(in crate::group) late_responses: Vec<(Token, Response)>,
    pub(in crate::group) state_tasks: Vec<StateTask>,
    pub(in crate::group) bug: Option<PlantedBug>,
    metadata_offset: i64,
    next_token: u64,
    next_id: u64,
}

impl Fixture {
    pub(in crate::group) fn new() -> Self {
        Self {
            shard: Shard::new(),
            image: Arc::new(Image::default()),
            settings: GroupSettings::default(),
            now: Now { wall_ms: 1_700_000_000_000, timer_ms: 1_000_000 },
            log: Vec::new(),
            late_responses: Vec::new(),
            state_tasks: Vec::new(),
            bug: None,
            metadata_offset: 0,
            next_token: 0,
            next_id: 0,
        }
    }

    fn call<R>(&mut self, act: impl FnOnce(&mut Shard, StepContext<'_>) -> R) -> R {
        let next_id = &mut self.next_id;
        let mut generate_id = || {
            *next_id += 1;
            Uuid(u128::from(*next_id).to_be_bytes())
        };
        let context = StepContext {
            now: self.now,
            image: &self.image,
            settings: &self.settings,
            record_bytes_max: 1 << 20,
            generate_id: &mut generate_id,
        };
        act(&mut self.shard, context)
    }

    fn append(&mut self, effects: Effects) {
        for record in &effects.records {
            self.log.push(record.encode().unwrap());
        }
        if self.bug == Some(PlantedBug::LosesRecords) && self.log.len().is_multiple_of(16) {
            self.log.pop();
        }
        self.late_responses.extend(effects.responses);
        self.state_tasks.extend(effects.state_tasks);
    }

    pub(in crate::group) fn act(&mut self, act: impl FnOnce(&mut Shard, StepContext<'_>) -> Effects) {
        let effects = self.call(act);
        self.append(effects);
    }

    /// Sends a request. Returns its token, and the response if it was immediate.
    pub(in crate::group) fn send(&mut self, version: i16, request: Request) -> (Token, Option<Response>) {
        self.next_token += 1;
        let token = Token(self.next_token);
        let client = Client {
            id: "client".into(),
            host: "/127.0.0.1".into(),
            authorization: klamm_metadata::Authorization::ALL,
        };
        let request = self.with_planted_bug(request);
        self.overlook_owners();
        let effects = self
            .call(|shard, context| shard.handle(context, ClientRequest { token, client, version, request }));
        self.remember_owners();
        self.append(effects);
        let at = self.late_responses.iter().position(|(of, _)| *of == token);
        (token, at.map(|at| self.late_responses.swap_remove(at).1))
    }

    pub(in crate::group) fn heartbeat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        match self.send(1, Request::ConsumerGroupHeartbeat(request)).1 {
            Some(Response::ConsumerGroupHeartbeat(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    /// Advances time, firing timers on the way.
    pub(in crate::group) fn pass(&mut self, ms: i64) {
        let until = self.now.timer_ms + ms;
        while let Some(due) = self.shard.next_deadline_ms().filter(|due| *due <= until) {
            let step = (due - self.now.timer_ms).max(0);
            self.now.timer_ms += step;
            self.now.wall_ms += step;
            match self.call(Shard::tick) {
                Some(effects) => self.append(effects),
                None => break,
            }
        }
        self.now.wall_ms += until - self.now.timer_ms;
        self.now.timer_ms = until;
    }

    pub(in crate::group) fn change_metadata(&mut self, records: Vec<MetadataRecord>) {
        let before = Arc::clone(&self.image);
        let mut builder = self.image.builder();
        self.metadata_offset += 1;
        for record in records {
            builder.apply(record).unwrap();
        }
        self.image = Arc::new(builder.finish(Offset(self.metadata_offset), LeaderEpoch(1)));
        let changes = crate::TopicChanges::between(&before, &self.image);
        if self.bug != Some(PlantedBug::IgnoresTopicChanges) {
            let effects = self.call(|shard, context| shard.on_topic_changes(context, &changes));
            self.append(effects);
        }
    }

    pub(in crate::group) fn create_topic(&mut self, name: &str, partitions: i32) -> Uuid {
        self.next_id += 1;
        let topic_id = Uuid(u128::from(self.next_id).to_be_bytes());
        let mut records = vec![TopicRecord { name: name.into(), topic_id, ..Default::default() }.into()];
        records.extend((0..partitions).map(|partition| partition_record(topic_id, partition)));
        self.change_metadata(records);
        topic_id
    }

    pub(in crate::group) fn delete_topic(&mut self, name: &str) {
        let topic_id = self.image.topic(name).unwrap().id;
        self.change_metadata(vec![RemoveTopicRecord { topic_id, ..Default::default() }.into()]);
    }

    pub(in crate::group) fn add_partitions(&mut self, name: &str, count: i32) {
        let topic = Arc::clone(self.image.topic(name).unwrap());
        let first = i32::try_from(topic.partitions.len()).unwrap();
        let added = (first..first + count).map(|partition| partition_record(topic.id, partition));
        self.change_metadata(added.collect());
    }

    pub(in crate::group) fn group(&self) -> Option<&Group> {
        self.shard.group(&GROUP)
    }

    pub(in crate::group) fn consumer_group(&self) -> Option<&ConsumerGroup> {
        match self.group() {
            Some(Group::Consumer(group)) => Some(group),
            _ => None,
        }
    }

    pub(in crate::group) fn records_since(&self, start: usize) -> Vec<GroupRecord> {
        let records = self.log[start..].iter();
        records.map(|(key, value)| GroupRecord::decode(Some(key), value.as_ref()).unwrap()).collect()
    }

    pub(in crate::group) fn loaded_from<'a>(records: impl Iterator<Item = (&'a Key, &'a Value)>) -> Shard {
        let mut shard = Shard::new();
        for (offset, (key, value)) in (0..).zip(records) {
            shard.replay(Offset(offset), &GroupRecord::decode(Some(key), value.as_ref()).unwrap(), None);
        }
        shard
    }

    /// The last record of each key, in the order of the log: what compaction leaves, tombstones included.
    pub(in crate::group) fn compacted(&self) -> Vec<(Key, Value)> {
        let last: BTreeMap<&Key, usize> =
            self.log.iter().enumerate().map(|(at, (key, _))| (key, at)).collect();
        let is_last = |(at, (key, _)): &(usize, &(Key, Value))| last[key] == *at;
        self.log.iter().enumerate().filter(is_last).map(|(_, record)| record.clone()).collect()
    }

    /// Reloads the shard from its log, which may be compacted. Pending requests are lost.
    pub(in crate::group) fn reload(&mut self) {
        if self.bug == Some(PlantedBug::ReplaysOutOfOrder) {
            self.log.chunks_mut(2).for_each(<[_]>::reverse);
        }
        self.shard = Self::loaded_from(self.log.iter().map(|(key, value)| (key, value)));
        let effects = self.call(Shard::loaded);
        self.append(effects);
    }
}

fn partition_record(topic_id: Uuid, partition_id: i32) -> MetadataRecord {
    PartitionRecord {
        partition_id,
        topic_id,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        directories: vec![Uuid::ONE],
        ..PartitionRecord::default()
    }
    .into()
}

/// All persistent state of a group, as text.
pub(in crate::group) fn recorded(group: Option<&Group>) -> String {
    match group {
        Some(Group::Consumer(group)) => {
            let epochs: BTreeMap<_, _> = group.partition_epochs.iter().collect();
            format!(
                "{} {} {} {} {} {:#?} {:#?} {:?} {:?} {:?} {:?} {:?} {} {:?} {epochs:?}",
                group.id,
                group.group_epoch,
                group.metadata_hash,
                group.assignment_epoch,
                group.assignment_timestamp_ms,
                group.members,
                group.targets,
                group.static_members,
                group.topics,
                group.assignors,
                group.patterns,
                group.resolved,
                group.classic_members,
                group.classic_protocols,
            )
        }
        Some(Group::Classic(group)) => {
            let members: Vec<_> =
                group.members.values().map(|member| (&member.id, &member.assignment)).collect();
            format!("{} {} {:?} {:?}", group.id, group.generation, group.leader, members)
        }
        other => format!("{other:?}"),
    }
}
