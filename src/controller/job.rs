//! Requests that wait for the controller thread, and how a group of them becomes batches of the metadata log.

use klamm_config::BrokerConfig;
use klamm_metadata::record::LEVELS;
use klamm_metadata::{Authorization, Image, ImageBuilder, METADATA_VERSION, MetadataRecord};
use klamm_types::{Uuid, random};
use tokio::sync::oneshot;

use super::decision::{Context, Decision, DecisionResponse, Rejection};
use super::error::ControllerError;
use super::heartbeats::tick;
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;

/// How many records stand in one batch, where they need not stand together.
const BATCH_RECORDS_MAX: usize = 10_000;

/// A group that is larger than this is written in several appends. With the bounds of one request it stays
/// below the smallest segment that `metadata.log.segment.bytes` allows, 8 MiB.
const APPEND_BYTES_MAX: usize = 4 << 20;

/// A request that waits for its decision.
pub(super) trait Job: Send {
    /// Decides, and keeps the answer.
    fn decide(&mut self, context: &mut Context<'_>) -> Vec<MetadataRecord>;
    /// Answers, with a refusal where the records could not be written.
    fn respond(self: Box<Self>, failure: Option<&Rejection>);
}

/// A [`Job`] of one kind of request.
pub(super) struct Pending<A, F> {
    decide: F,
    response: Option<A>,
    reply: oneshot::Sender<A>,
}

impl<A, F> Pending<A, F> {
    pub(super) fn new(decide: F, reply: oneshot::Sender<A>) -> Self {
        Self { decide, response: None, reply }
    }

    /// One that nobody waits for.
    pub(super) fn detached(decide: F) -> Self {
        Self::new(decide, oneshot::channel().0)
    }
}

impl<A: DecisionResponse, F: Fn(&mut Context<'_>) -> Decision<A> + Send> Job for Pending<A, F> {
    fn decide(&mut self, context: &mut Context<'_>) -> Vec<MetadataRecord> {
        let Decision { records, response } = (self.decide)(context);
        self.response = Some(response);
        records
    }

    fn respond(self: Box<Self>, failure: Option<&Rejection>) {
        let Some(mut response) = self.response else { return };
        if let Some(rejection) = failure {
            response.reject(rejection);
        }
        // Nobody may be waiting any more; what was decided stands.
        let _ = self.reply.send(response);
    }
}

/// What time decides; nobody waits for it.
pub(super) fn due() -> Box<dyn Job> {
    Box::new(Pending::detached(|context: &mut Context<'_>| Decision { records: tick(context), response: () }))
}

/// What decisions are taken with, besides the image.
pub(super) struct DecisionState<'a> {
    pub config: &'a BrokerConfig,
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    pub cluster_id: &'a str,
    pub next_start: &'a mut usize,
    pub sessions: &'a mut BrokerSessions,
    pub mutations: &'a mut MutationQuotas,
    pub elapsed_ms: i64,
    /// The offset that the next record gets.
    pub next_offset: i64,
}

impl DecisionState<'_> {
    /// What the next decision looks at, which is built on `builder`.
    pub(super) fn context<'a>(
        &'a mut self,
        builder: &'a mut ImageBuilder,
        generate_id: &'a mut dyn FnMut() -> Uuid,
    ) -> Context<'a> {
        Context {
            builder,
            config: self.config,
            static_config: self.static_config,
            node_id: self.node_id,
            generate_id,
            next_start: self.next_start,
            sessions: self.sessions,
            mutations: self.mutations,
            elapsed_ms: self.elapsed_ms,
            next_offset: self.next_offset,
            cluster_id: self.cluster_id,
            authorization: Authorization::ALL,
            client: None,
            throttle_time_ms: 0,
        }
    }
}

/// Decides on each request of a group, on what was decided before it. Returns the appends to make: each request's
/// records stand in one batch, unless they are too many for one.
pub(super) fn decide_all(
    group: &mut [Box<dyn Job>],
    builder: &mut ImageBuilder,
    decision_state: &mut DecisionState<'_>,
    mut encode: impl FnMut(&[MetadataRecord], i16, &mut Vec<u8>) -> Result<(), ControllerError>,
) -> Result<Vec<Vec<u8>>, ControllerError> {
    let mut appends: Vec<Vec<u8>> = Vec::new();
    for job in group {
        let records = job.decide(&mut decision_state.context(builder, &mut random::id));
        decision_state.next_offset += records.len() as i64;
        let level = level_of(builder.image());
        for records in records.chunks(BATCH_RECORDS_MAX) {
            let mut batch = Vec::new();
            encode(records, level, &mut batch)?;
            match appends.last_mut() {
                Some(last) if last.len() + batch.len() <= APPEND_BYTES_MAX => last.append(&mut batch),
                _ => appends.push(batch),
            }
        }
    }
    Ok(appends)
}

/// The level that records are written for.
pub(super) fn level_of(image: &Image) -> i16 {
    match image.feature(METADATA_VERSION) {
        0 => *LEVELS.end(),
        level => level,
    }
}
