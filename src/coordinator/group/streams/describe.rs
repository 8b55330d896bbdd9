//! StreamsGroupDescribe (89), versions 0 and 1.

use klamm_config::STREAMS_ASSIGNOR;
use klamm_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology, TaskIds,
    TaskOffset, TopicInfo, Topology as DescribedTopology,
};
use klamm_protocol::messages::streams_group_topology_value::TopicInfo as StoredTopic;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Order as _;

use super::StreamsGroup;
use super::member::{Member, TaskOffsets};
use super::tasks::Tasks;
use super::topology::Topology;
use crate::group::State;
use crate::group::heartbeats::sorted;
use crate::partition::is_group_id;

impl State {
    pub(crate) fn describe_streams_group(&self, group_id: &Str) -> DescribedGroup {
        let group = if is_group_id(group_id) {
            self.streams_group(group_id)
        } else {
            Err(ErrorCode::InvalidGroupId.into())
        };
        group.map(StreamsGroup::describe).unwrap_or_else(|error| {
            let (error_code, error_message) = error.fields();
            DescribedGroup { group_id: group_id.clone(), error_code, error_message, ..Default::default() }
        })
    }
}

impl StreamsGroup {
    fn describe(&self) -> DescribedGroup {
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.assignment_epoch,
            topology: self.topology.as_ref().map(|topology| self.describe_topology(topology)),
            members: self.members.iter().map(|(id, member)| self.describe_member(id, member)).collect(),
            assignor_name: Some(Str::from_static(STREAMS_ASSIGNOR)),
            ..Default::default()
        }
    }

    fn describe_topology(&self, topology: &Topology) -> DescribedTopology {
        let subtopologies = topology.subtopologies.iter().map(|(id, subtopology)| Subtopology {
            subtopology_id: id.clone(),
            source_topics: sorted(subtopology.source_topics.clone()).into(),
            repartition_sink_topics: sorted(subtopology.repartition_sink_topics.clone()).into(),
            state_changelog_topics: self.describe_topics(&subtopology.state_changelog_topics),
            repartition_source_topics: self.describe_topics(&subtopology.repartition_source_topics),
            ..Default::default()
        });
        DescribedTopology {
            epoch: topology.epoch,
            subtopologies: Some(subtopologies.collect()),
            ..Default::default()
        }
    }

    /// With the derived partition counts if a heartbeat has found the group ready.
    fn describe_topics(&self, topics: &[StoredTopic]) -> Vec<TopicInfo> {
        let derived = |topic| self.configured.as_ref()?.partition_counts.get(topic).copied();
        let described = topics.iter().map(|topic| TopicInfo {
            name: topic.name.clone(),
            partitions: derived(&topic.name).unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: topic
                .topic_configs
                .iter()
                .map(|config| key_value(&config.key, &config.value))
                .collect(),
            ..Default::default()
        });
        let mut described: Vec<TopicInfo> = described.collect();
        described.order_by(|one, other| one.name.cmp(&other.name));
        described
    }

    fn describe_member(&self, member_id: &Str, member: &Member) -> DescribedMember {
        let metadata = &member.metadata;
        let endpoint = metadata.user_endpoint.as_ref();
        DescribedMember {
            member_id: member_id.clone(),
            member_epoch: member.progress.epoch,
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id.clone(),
            user_endpoint: endpoint.map(|it| Endpoint {
                host: it.host.clone(),
                port: it.port,
                ..Default::default()
            }),
            client_tags: metadata.client_tags.iter().map(|tag| key_value(&tag.key, &tag.value)).collect(),
            task_offsets: describe_offsets(&member.reported.offsets),
            task_end_offsets: describe_offsets(&member.reported.end_offsets),
            assignment: describe_tasks(&member.progress.assigned),
            target_assignment: self.targets.get(member_id).map(describe_tasks).unwrap_or_default(),
            ..Default::default()
        }
    }
}

fn key_value(key: &Str, value: &Str) -> KeyValue {
    KeyValue { key: key.clone(), value: value.clone(), ..Default::default() }
}

fn describe_offsets(offsets: &TaskOffsets) -> Vec<TaskOffset> {
    let described = offsets.iter().map(|((id, partition), offset)| TaskOffset {
        subtopology_id: id.clone(),
        partition: *partition,
        offset: *offset,
        ..Default::default()
    });
    described.collect()
}

fn describe_tasks(tasks: &Tasks) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = tasks.to_lists(|_, list| TaskIds {
        subtopology_id: list.subtopology_id,
        partitions: list.partitions,
        ..Default::default()
    });
    Assignment { active_tasks, standby_tasks, warmup_tasks, ..Default::default() }
}
