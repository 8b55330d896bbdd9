//! The group coordinator's [`Shard`]: one partition of `__consumer_offsets`.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::{BrokerConfig, MEMORY_LIMIT};
use klamm_coordinator::{LogError, Request, Response, StateReport, StateTask, StepContext, replay};
use klamm_metadata::authorization::named;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_record::BatchHeader;
use klamm_types::{OFFSETS_TOPIC, Offset, TargetFlags, random, suggest, task};

use super::share_state_changes;
use crate::coordinators::{Coordinators, Effects, Shard, ShardContext, ShardRequest, Slot, Step, codec_of};
use crate::share::Persister;

pub type GroupCoordinator = Coordinators<klamm_coordinator::Shard>;

/// What lowers the memory of the groups.
pub(crate) fn remedy_for_groups(target: &TargetFlags) -> String {
    format!(
        "Delete unused groups with {}, set or lower offsets.retention.minutes",
        suggest!("groups delete GROUP --execute").at(target)
    )
}

impl Shard for klamm_coordinator::Shard {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const WHAT: &'static str = "groups";
    type Named = named::Group;
    type Request = Request;
    type Response = Response;
    type Event = StateReport;
    type SideEffect = StateTask;
    type Services = Persister;

    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
        replay(self, bytes, from)
    }

    fn step(
        &mut self,
        around: &ShardContext<'_>,
        _: &Persister,
        step: Step<'_, Self>,
    ) -> Result<Effects<Self>, LogError> {
        let surroundings = StepContext {
            now: around.now,
            image: around.image,
            settings: &around.config.groups,
            record_bytes_max: around.record_bytes_max,
            generate_id: &mut random::id,
        };
        let effects = match step {
            Step::Loaded => self.loaded(surroundings),
            Step::Handle(ShardRequest { token, client, version, request }) => self
                .handle(surroundings, klamm_coordinator::ClientRequest { token, client, version, request }),
            Step::Tick => self.tick(surroundings).unwrap_or_default(),
            Step::Expire => self.expire(surroundings),
            Step::Follow(changes) => self.on_topic_changes(surroundings, changes),
            Step::Hear(report) => self.on_state_task_report(surroundings, &report),
        };
        let compression = codec_of(around.config.groups.offsets_topic_codec);
        let batches = effects.batches(around.now.wall_ms, compression, around.record_bytes_max)?;
        // The offsets of a transaction must be durable before the decision to commit it is.
        let is_transactional =
            |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.is_transactional());
        let must_flush = around.config.is_command() && batches.iter().any(is_transactional);
        Ok(Effects { batches, must_flush, responses: effects.responses, side_effects: effects.state_tasks })
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        self.next_deadline_ms()
    }

    fn count(&self) -> usize {
        self.group_count()
    }

    fn memory_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn would_add(&self, request: &Request) -> bool {
        self.would_add_state(request)
    }

    fn refusal(request: &Request) -> Option<Response> {
        let error_code = ErrorCode::CoordinatorLoadInProgress.code();
        let remedy = remedy_for_groups(&TargetFlags::default());
        let message = format!(
            "the broker has no memory for another group. {remedy}, or give the node more memory ({MEMORY_LIMIT})"
        );
        let error_message = Some(message.into());
        match request {
            Request::ConsumerGroupHeartbeat(_) => {
                Some(Response::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                }))
            }
            Request::ShareGroupHeartbeat(_) => {
                Some(Response::ShareGroupHeartbeat(ShareGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                }))
            }
            Request::StreamsGroupHeartbeat(_) => Some(Response::StreamsGroupHeartbeat {
                response: StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() },
                missing_topics: Vec::new(),
            }),
            Request::AlterShareGroupOffsets(_) => {
                Some(Response::AlterShareGroupOffsets(AlterShareGroupOffsetsResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                }))
            }
            _ => None,
        }
    }

    fn expiry_interval_ms(config: &BrokerConfig) -> i64 {
        config.groups.offsets_retention_check_interval_ms
    }

    /// As in Kafka: after a long outage, members have this time to return before their offsets expire.
    fn first_expiry_ms(config: &BrokerConfig) -> i64 {
        Self::expiry_interval_ms(config)
    }

    fn commit_timeout_ms(config: &BrokerConfig) -> i64 {
        config.groups.offsets_commit_timeout_ms
    }

    fn run(slot: &Arc<Slot<Self>>, side_effects: Vec<StateTask>) {
        for side_effect in side_effects {
            task::spawn(share_state_changes::run(Arc::clone(slot), side_effect));
        }
    }
}
