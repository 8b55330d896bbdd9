//! Requests queued for the controller thread, and how a group of them becomes batches of the metadata log.

use klamm_config::BrokerConfig;
use klamm_metadata::record::LEVELS;
use klamm_metadata::{Authorization, Image, ImageBuilder, METADATA_VERSION, MetadataRecord};
use klamm_protocol::ApiError;
use klamm_types::{Uuid, random};
use tokio::sync::oneshot;

use super::decision::{Context, Decision, DecisionResponse, QuorumFeatures};
use super::error::ControllerError;
use super::heartbeats::tick;
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;

/// The most records in one batch; a larger decision is split.
const BATCH_RECORDS_MAX: usize = 10_000;

/// A larger group is written in several appends. Together with the per-request limits, this keeps an append below 8
/// MiB, the minimum of `metadata.log.segment.bytes`.
const APPEND_BYTES_MAX: usize = 4 << 20;

/// A queued request.
pub(super) trait Job: Send {
    /// Runs the handler and stores the response.
    fn decide(&mut self, context: &mut Context<'_>) -> Vec<MetadataRecord>;
    /// Sends the response, as an error if the records could not be committed.
    fn respond(self: Box<Self>, failure: Option<&ApiError>);
}

/// A [`Job`] for one request type.
pub(super) struct Pending<A, F> {
    decide: F,
    response: Option<A>,
    reply: oneshot::Sender<A>,
}

impl<A, F> Pending<A, F> {
    pub(super) fn new(decide: F, reply: oneshot::Sender<A>) -> Self {
        Self { decide, response: None, reply }
    }

    /// A job whose response is discarded.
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

    fn respond(self: Box<Self>, failure: Option<&ApiError>) {
        let Some(mut response) = self.response else { return };
        if let Some(rejection) = failure {
            response.reject(rejection);
        }
        // The caller may be gone; the decision remains valid.
        let _ = self.reply.send(response);
    }
}

/// The job that runs the controller's timers.
pub(super) fn due() -> Box<dyn Job> {
    Box::new(Pending::detached(|context: &mut Context<'_>| Decision { records: tick(context), response: () }))
}

/// The inputs of a decision other than the image.
pub(super) struct DecisionState<'a> {
    pub config: &'a BrokerConfig,
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    pub cluster_id: &'a str,
    pub next_start: &'a mut usize,
    pub sessions: &'a mut BrokerSessions,
    pub mutations: &'a mut MutationQuotas,
    pub quorum: &'a mut QuorumFeatures,
    pub elapsed_ms: i64,
    pub next_offset: i64,
}

impl DecisionState<'_> {
    /// The context for the next decision, which updates `builder`.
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
            quorum: self.quorum,
            elapsed_ms: self.elapsed_ms,
            next_offset: self.next_offset,
            cluster_id: self.cluster_id,
            authorization: Authorization::ALL,
            client: None,
            is_direct: false,
            is_trial: false,
            throttle_time_ms: 0,
        }
    }
}

/// Decides a group of requests in order, each seeing the previous ones, and returns the appends. A request's records
/// form one batch unless they exceed [`BATCH_RECORDS_MAX`].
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

/// The `metadata.version` to encode records for.
pub(super) fn level_of(image: &Image) -> i16 {
    match image.feature(METADATA_VERSION) {
        0 => *LEVELS.end(),
        level => level,
    }
}
