//! One term of the active controller, independent of the log: the image including uncommitted decisions, and the
//! requests that wait for a commit. The owner appends the decisions, reports the high watermark, and ends the term when
//! the quorum epoch ends.
//!
//! Guarantees: a response that depends on uncommitted records waits for their commit, and decisions complete in order.

use std::collections::VecDeque;
use std::sync::Arc;

use klamm_config::{BrokerConfig, MIN_INSYNC_REPLICAS};
use klamm_metadata::record::LEVEL_TRANSACTIONS;
use klamm_metadata::{Image, ImageBuilder, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::abort_transaction_record::AbortTransactionRecord;
use klamm_protocol::messages::begin_transaction_record::BeginTransactionRecord;
use klamm_protocol::messages::end_transaction_record::EndTransactionRecord;
use klamm_types::{LeaderEpoch, Offset};

use super::brokers::min_isr_record;
use super::decision::{Context, QuorumFeatures};
use super::job::DecisionState;
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;

/// A term of the active controller. `W` is the type of the waiting requests.
#[derive(Debug)]
pub struct Term<W> {
    epoch: LeaderEpoch,
    image: Arc<Image>,
    waiting: VecDeque<Waiting<W>>,
    pub(super) sessions: BrokerSessions,
    pub(super) next_start: usize,
    mutations: MutationQuotas,
    pub(super) quorum: QuorumFeatures,
}

#[derive(Debug)]
struct Waiting<W> {
    end_offset: Offset,
    image: Arc<Image>,
    who: W,
}

/// The inputs of a decision that the term does not own.
#[derive(Clone, Copy, Debug)]
pub struct TermContext<'a> {
    /// This broker's configuration, dynamic values included.
    pub config: &'a BrokerConfig,
    /// The configuration at startup.
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    pub cluster_id: &'a str,
    /// Monotonic time.
    pub elapsed_ms: i64,
    /// The log end offset.
    pub next_offset: i64,
}

impl<W> Term<W> {
    /// Starts the term of `epoch` from the committed image, with a fresh session for every broker.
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
            quorum: QuorumFeatures::default(),
        }
    }

    /// The quorum epoch of this term.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The image, including uncommitted decisions.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// Whether any decision is uncommitted.
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Removes and returns the oldest decision if it is committed.
    pub fn take_agreed(&mut self, high_watermark: Offset) -> Option<(Arc<Image>, W)> {
        self.waiting.front().filter(|oldest| oldest.end_offset <= high_watermark)?;
        let Waiting { image, who, .. } = self.waiting.pop_front()?;
        Some((image, who))
    }

    /// Continues from an image that has advanced past the quorum's control records. No decision may be waiting.
    pub fn go_on_from(&mut self, image: Arc<Image>) {
        assert!(self.waiting.is_empty(), "uncommitted decisions must not be discarded");
        self.image = image;
    }

    /// Records that all decisions so far are in the log, which ends at `end_offset`. `builder` holds their image if
    /// they produced records. Returns `who` if it need not wait.
    pub fn decided(&mut self, builder: Option<ImageBuilder>, end_offset: Offset, who: W) -> Option<W> {
        match builder {
            Some(builder) => self.image = Arc::new(builder.finish(end_offset, self.epoch)),
            None if self.waiting.is_empty() => return Some(who),
            None => {}
        }
        // Even a response without records may depend on uncommitted ones.
        let end_offset = self.image.end_offset();
        self.waiting.push_back(Waiting { end_offset, image: Arc::clone(&self.image), who });
        None
    }

    /// Ends the term and returns the waiting requests.
    pub fn end(self) -> impl Iterator<Item = W> {
        self.waiting.into_iter().map(|waiting| waiting.who)
    }

    /// The monotonic time of the next timer; see [`BrokerSessions::next_deadline_ms`].
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.sessions.next_deadline_ms(&self.image)
    }

    pub(super) fn decision_state<'a>(
        &'a mut self,
        around: TermContext<'a>,
    ) -> (ImageBuilder, DecisionState<'a>) {
        let decision_state = DecisionState {
            config: around.config,
            static_config: around.static_config,
            node_id: around.node_id,
            cluster_id: around.cluster_id,
            next_start: &mut self.next_start,
            sessions: &mut self.sessions,
            mutations: &mut self.mutations,
            quorum: &mut self.quorum,
            elapsed_ms: around.elapsed_ms,
            next_offset: around.next_offset,
        };
        (self.image.builder(), decision_state)
    }
}

/// Applies and returns a term's first records: they abort a transaction that the previous leader left open, and add
/// `features` to a log without any.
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
            tracing::error!(why = rejection.description(), "the new cluster's features are invalid");
            Vec::new()
        }
    }
}

/// The bootstrap records for a log without features.
fn bootstrap(features: &[MetadataRecord], config: &BrokerConfig) -> Vec<MetadataRecord> {
    let level_named = |requested: &str| {
        features.iter().find_map(|record| match record {
            MetadataRecord::FeatureLevel(feature) if &*feature.name == requested => {
                Some(feature.feature_level)
            }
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
    // Unlike Kafka, it stores no default, which would look like a setting.
    if level_named("eligible.leader.replicas.version").is_some_and(|level| level > 0) {
        records.extend(config.static_count(MIN_INSYNC_REPLICAS).map(min_isr_record));
    }
    if in_transaction {
        records.push(EndTransactionRecord::default().into());
    }
    records
}
