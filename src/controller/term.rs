//! A term of the active controller, without its log: the image as it will be once everything decided is agreed on, and
//! what waits until a majority has its records. The owner appends what was decided to the log, tells how far that is
//! agreed on, and ends the term with the quorum's.
//!
//! Promised: an answer that follows from records that are not agreed on yet waits for them; what was decided is handed
//! out in the order in which it was decided.

use std::collections::VecDeque;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::record::LEVEL_TRANSACTIONS;
use klamm_metadata::{Image, ImageBuilder, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::abort_transaction_record::AbortTransactionRecord;
use klamm_protocol::messages::begin_transaction_record::BeginTransactionRecord;
use klamm_protocol::messages::end_transaction_record::EndTransactionRecord;
use klamm_types::{LeaderEpoch, Offset};

use super::brokers::min_isr_record;
use super::decision::Context;
use super::job::DecisionState;
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;

/// See the module; `W` is who waits.
#[derive(Debug)]
pub struct Term<W> {
    epoch: LeaderEpoch,
    image: Arc<Image>,
    waiting: VecDeque<Waiting<W>>,
    pub(super) sessions: BrokerSessions,
    pub(super) next_start: usize,
    mutations: MutationQuotas,
}

#[derive(Debug)]
struct Waiting<W> {
    end_offset: Offset,
    image: Arc<Image>,
    who: W,
}

/// What decisions look at besides the term.
#[derive(Clone, Copy, Debug)]
pub struct Around<'a> {
    /// This broker's configuration, dynamic values included.
    pub config: &'a BrokerConfig,
    /// The configuration it was started with.
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// Milliseconds of a clock that never goes back.
    pub elapsed_ms: i64,
    /// The offset that the next record gets.
    pub next_offset: i64,
}

impl<W> Term<W> {
    /// The term of `epoch` begins on what was agreed on; every broker counts as heard of now.
    #[must_use]
    pub fn begin(epoch: LeaderEpoch, image: Arc<Image>, session_timeout_ms: i64, elapsed_ms: i64) -> Self {
        let sessions = BrokerSessions::new(&image, session_timeout_ms, None, elapsed_ms);
        Self::with_sessions(epoch, image, sessions)
    }

    pub(super) fn with_sessions(epoch: LeaderEpoch, image: Arc<Image>, sessions: BrokerSessions) -> Self {
        Self {
            epoch,
            image,
            waiting: VecDeque::new(),
            sessions,
            next_start: 0,
            mutations: MutationQuotas::default(),
        }
    }

    /// The epoch of the quorum that it is the term of.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The image as it will be.
    #[must_use]
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// Whether something that was decided is not agreed on yet.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The oldest that was decided, if all of it is before the high watermark.
    pub fn take_agreed(&mut self, high_watermark: Offset) -> Option<(Arc<Image>, W)> {
        self.waiting.front().filter(|oldest| oldest.end_offset <= high_watermark)?;
        let Waiting { image, who, .. } = self.waiting.pop_front()?;
        Some((image, who))
    }

    /// The quorum's own records are behind what was decided; nothing waits.
    pub fn go_on_from(&mut self, image: Arc<Image>) {
        assert!(self.waiting.is_empty(), "uncommitted decisions must not be discarded");
        self.image = image;
    }

    /// Everything that was decided up to now is in the log, which ends at `end_offset`: `builder` has made the image of
    /// it, where there were records at all. Who need not wait comes back.
    pub fn decided(&mut self, builder: Option<ImageBuilder>, end_offset: Offset, who: W) -> Option<W> {
        match builder {
            Some(builder) => self.image = Arc::new(builder.finish(end_offset, self.epoch)),
            None if self.waiting.is_empty() => return Some(who),
            None => {}
        }
        // An answer that follows from what is not agreed on yet waits for it.
        let end_offset = self.image.end_offset();
        self.waiting.push_back(Waiting { end_offset, image: Arc::clone(&self.image), who });
        None
    }

    /// The term is over: who waits.
    pub fn end(self) -> impl Iterator<Item = W> {
        self.waiting.into_iter().map(|waiting| waiting.who)
    }

    /// When time decides something next, on the clock that never goes back; see
    /// [`BrokerSessions::next_deadline_ms`].
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.sessions.next_deadline_ms(&self.image)
    }

    pub(super) fn decision_state<'a>(&'a mut self, around: Around<'a>) -> (ImageBuilder, DecisionState<'a>) {
        let decision_state = DecisionState {
            config: around.config,
            static_config: around.static_config,
            node_id: around.node_id,
            cluster_id: around.cluster_id,
            next_start: &mut self.next_start,
            sessions: &mut self.sessions,
            mutations: &mut self.mutations,
            elapsed_ms: around.elapsed_ms,
            next_offset: around.next_offset,
        };
        (self.image.builder(), decision_state)
    }
}

/// The records that a term begins with, built on: a transaction that whoever led before left open counts for nothing,
/// and a log without any features gets `features`.
pub(super) fn opening(context: &mut Context<'_>, features: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if context.image().in_transaction() {
        tracing::warn!("aborted the metadata transaction that the previous controller left open");
        records.push(AbortTransactionRecord::default().into());
    }
    if context.image().features().is_empty() {
        records.append(&mut bootstrap(features, context.static_config));
    }
    match context.apply(&records) {
        Ok(()) => records,
        Err(rejection) => {
            tracing::error!(why = rejection.message, "the new cluster's features are invalid");
            Vec::new()
        }
    }
}

/// The records that a log without features begins with.
fn bootstrap(features: &[MetadataRecord], config: &BrokerConfig) -> Vec<MetadataRecord> {
    let level_named = |wanted: &str| {
        features.iter().find_map(|record| match record {
            MetadataRecord::FeatureLevel(feature) if &*feature.name == wanted => Some(feature.feature_level),
            _ => None,
        })
    };
    let in_transaction = level_named(METADATA_VERSION).is_some_and(|level| level >= LEVEL_TRANSACTIONS);
    let mut records = Vec::with_capacity(features.len() + 3);
    if in_transaction {
        let begin = BeginTransactionRecord {
            name: Some("Bootstrap records".into()),
            ..BeginTransactionRecord::default()
        };
        records.push(begin.into());
    }
    records.extend_from_slice(features);
    if level_named("eligible.leader.replicas.version").is_some_and(|level| level > 0) {
        records.push(min_isr_record(config.topic_defaults.min_insync_replicas));
    }
    if in_transaction {
        records.push(EndTransactionRecord::default().into());
    }
    records
}
