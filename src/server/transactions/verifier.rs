//! Transaction verification (KIP-890): before a transaction first writes to a partition, the leader checks with the
//! transaction coordinator.
//!
//! The local coordinator is called directly. Another broker gets one AddPartitionsToTxn request at a time, for all
//! transactions that have queued up; a transaction that is queued twice waits for the next request. If the coordinator
//! moves, the new one gets the request immediately.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::transactions::{Request, Response, Shard};
use klamm_metadata::Image;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
};
use klamm_protocol::{ErrorCode, Message as _, Str};
use klamm_types::{Backoff, ProducerEpoch, ProducerId, duration_of_ms};
use parking_lot::Mutex;

use super::shard::TransactionCoordinator;
use crate::coordinators::{Shard as _, coordinator_of};
use crate::core::Core;
use crate::inter_broker::channel::{Batched, BrokerChannels};

pub type PendingVerification =
    Pin<Box<dyn Future<Output = Result<AddPartitionsToTxnResult, ErrorCode>> + Send>>;

/// A transaction coordinator as partition leaders use it.
pub trait VerifyTransactions: Send + Sync {
    /// Handles one transaction of AddPartitionsToTxn version 5: adds its partitions, or with `verify_only` checks that
    /// they have been added.
    fn add_partitions(&self, transaction: AddPartitionsToTxnTransaction) -> PendingVerification;
}

/// What a client supports, judging by its request version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionSupport {
    /// Only the original error codes.
    Plain,
    /// Also TRANSACTION_ABORTABLE.
    Abortable,
    /// Transactions version 2: writing adds the partition, and each transaction has its own epoch.
    ImplicitAdds,
}

impl TransactionSupport {
    pub fn of_produce(version: i16) -> Self {
        match version {
            ..=10 => Self::Plain,
            11 => Self::Abortable,
            12.. => Self::ImplicitAdds,
        }
    }

    pub fn of_offset_commit(version: i16) -> Self {
        match version {
            ..=3 => Self::Plain,
            4 => Self::Abortable,
            5.. => Self::ImplicitAdds,
        }
    }

    /// Whether partitions are added to the transaction rather than only verified.
    pub fn adds(self) -> bool {
        self == Self::ImplicitAdds
    }

    fn translate(self, code: ErrorCode) -> ErrorCode {
        match code {
            // Producers expect this code in a Produce response.
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if self == Self::Plain => ErrorCode::InvalidTxnState,
            code => code,
        }
    }
}

/// A transaction, and the partitions that are new to it.
#[derive(Debug, Clone, PartialEq)]
pub struct VerificationQuery {
    pub transactional_id: Str,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// Topic and partition index.
    pub partitions: Vec<(Str, i32)>,
    /// Selects the error codes that the client understands.
    pub support: TransactionSupport,
}

impl VerificationQuery {
    fn transaction(&self) -> AddPartitionsToTxnTransaction {
        let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
        for (name, index) in &self.partitions {
            match topics.last_mut().filter(|topic| topic.name == *name) {
                Some(topic) => topic.partitions.push(*index),
                None => topics.push(AddPartitionsToTxnTopic {
                    name: name.clone(),
                    partitions: vec![*index],
                    ..AddPartitionsToTxnTopic::default()
                }),
            }
        }
        AddPartitionsToTxnTransaction {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.producer_id.0,
            producer_epoch: self.producer_epoch.0,
            verify_only: !self.support.adds(),
            topics,
            ..AddPartitionsToTxnTransaction::default()
        }
    }

    /// The error code for each partition, in order.
    fn read(&self, response: Result<AddPartitionsToTxnResult, ErrorCode>) -> Vec<ErrorCode> {
        let result = match response {
            Ok(result) => result,
            Err(code) => return vec![self.support.translate(code); self.partitions.len()],
        };
        let mut codes = HashMap::new();
        for topic in &result.topic_results {
            for partition in &topic.results_by_partition {
                let code = ErrorCode::from_wire(partition.partition_error_code);
                codes.insert((&*topic.name, partition.partition_index), code);
            }
        }
        let code = |(name, index): &(Str, i32)| {
            // A partition that is missing from the response is not verified.
            let received = codes.get(&(&**name, *index)).copied().unwrap_or(ErrorCode::NetworkException);
            self.support.translate(received)
        };
        self.partitions.iter().map(code).collect()
    }
}

/// The wait of a request for the end of its producer's previous transaction. That is brief, so the broker verifies again, and spares
/// the producer its backoff and a resend.
pub struct CompletionWait {
    deadline: Duration,
    backoff: Backoff,
    attempts: u32,
}

impl CompletionWait {
    /// The markers usually take one sync.
    const FIRST_PAUSE: Duration = Duration::from_millis(1);

    pub fn begin(core: &Core) -> Self {
        let config = core.config();
        let patience_ms = config.verification.retry_backoff_max_ms.min(config.request_timeout_ms);
        Self {
            deadline: core.clock.elapsed() + duration_of_ms(patience_ms),
            backoff: Backoff::up_to(Self::FIRST_PAUSE, duration_of_ms(config.verification.retry_backoff_ms)),
            attempts: 0,
        }
    }

    /// Whether to verify again after these `codes`. If so, it has paused.
    pub async fn repeats(&mut self, core: &Core, query: &VerificationQuery, codes: &[ErrorCode]) -> bool {
        let is_completing = query.support.adds() && codes.contains(&ErrorCode::ConcurrentTransactions);
        if !is_completing || core.clock.elapsed() >= self.deadline {
            return false;
        }
        self.attempts += 1;
        core.clock.wait(self.backoff.after(self.attempts)).await;
        true
    }
}

pub struct TransactionVerifier {
    core: Arc<Core>,
    transactions: Arc<TransactionCoordinator>,
    /// Replaces the local coordinator in tests.
    own: Mutex<Option<Arc<dyn VerifyTransactions>>>,
    others: BrokerChannels<AddPartitionsToTxnTransaction>,
}

impl TransactionVerifier {
    pub fn new(transactions: &Arc<TransactionCoordinator>) -> Self {
        Self {
            core: Arc::clone(&transactions.core),
            transactions: Arc::clone(transactions),
            own: Mutex::default(),
            others: BrokerChannels::default(),
        }
    }

    pub fn set_own(&self, own: Arc<dyn VerifyTransactions>) {
        *self.own.lock() = Some(own);
    }

    /// Returns an error code for each partition, in order.
    pub async fn verify(&self, query: &VerificationQuery) -> Vec<ErrorCode> {
        let response = tokio::select! {
            response = self.call(query) => response,
            // A waiting client would delay shutdown.
            () = self.core.stopping() => Err(ErrorCode::NetworkException),
        };
        query.read(response)
    }

    async fn call(&self, query: &VerificationQuery) -> Result<AddPartitionsToTxnResult, ErrorCode> {
        let mut changes = self.core.controller.changes();
        loop {
            let image = Arc::clone(&changes.borrow_and_update());
            let broker = coordinator_of(&image, Shard::TOPIC, &query.transactional_id);
            let broker = broker.ok_or(ErrorCode::CoordinatorNotAvailable)?;
            let transaction = query.transaction();
            if broker.id == self.core.id.0 {
                let own = self.own.lock().clone();
                return match own {
                    Some(own) => own.add_partitions(transaction).await,
                    None => call_own(&self.transactions, transaction).await,
                };
            }
            let is_another = |image: &Arc<Image>| {
                let now = coordinator_of(image, Shard::TOPIC, &query.transactional_id);
                now.is_none_or(|now| (now.id, now.epoch) != (broker.id, broker.epoch))
            };
            tokio::select! {
                biased;
                // The request is idempotent, so it can be sent to the new coordinator too.
                Ok(_) = changes.wait_for(is_another) => {}
                response = self.others.call(&self.core, broker, transaction) => return response,
            }
        }
    }
}

async fn call_own(
    transactions: &TransactionCoordinator,
    transaction: AddPartitionsToTxnTransaction,
) -> Result<AddPartitionsToTxnResult, ErrorCode> {
    let id = transaction.transactional_id.clone();
    let request = Request::AddPartitions { transaction, unauthorized: Vec::new() };
    let pending = transactions.submit_as_broker(&id, *AddPartitionsToTxnRequest::VERSIONS.end(), request);
    match pending.outcome().await? {
        Response::AddPartitions(result) => Ok(result),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

impl Batched for AddPartitionsToTxnTransaction {
    type Key = Str;
    type Response = AddPartitionsToTxnResult;
    type Request = AddPartitionsToTxnRequest;
    const PURPOSE: &'static str = "transaction-verifier";
    const VERSION_MIN: i16 = 4;

    fn key(&self) -> Str {
        self.transactional_id.clone()
    }

    fn request(transactions: Vec<Self>) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest { transactions, ..AddPartitionsToTxnRequest::default() }
    }

    fn split(
        response: AddPartitionsToTxnResponse,
    ) -> Result<HashMap<Str, AddPartitionsToTxnResult>, ErrorCode> {
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {}
            // This broker is not authorized. The client is not at fault, but its write stays unverified.
            ErrorCode::ClusterAuthorizationFailed => return Err(ErrorCode::InvalidTxnState),
            code => return Err(code),
        }
        let results = response.results_by_transaction.into_iter();
        Ok(results.map(|result| (result.transactional_id.clone(), result)).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use klamm_net::outgoing::{Address, ConnectionOptions};
    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
    };
    use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
    use klamm_test_support::mock_broker::{MockRequest, MockResponse, api_versions, listen_tcp};
    use klamm_types::{LeaderEpoch, Offset};
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::inter_broker::channel::{Channel as BrokerChannel, Destination};

    type Channel = BrokerChannel<AddPartitionsToTxnTransaction>;

    #[derive(Clone, Copy)]
    enum Act {
        Agree,
        Reject(ErrorCode),
        HangUp,
        KeepSilent,
    }

    /// A mock coordinator that reports the transactional ids of each request, then performs the next of `acts`.
    async fn coordinator(
        highest: i16,
        acts: impl IntoIterator<Item = Act>,
    ) -> (Arc<Channel>, mpsc::UnboundedReceiver<Vec<String>>) {
        let (reported, requested) = mpsc::unbounded_channel();
        let acts = Mutex::new(acts.into_iter().collect::<VecDeque<_>>());
        let address = listen_tcp(move |mut entry: MockRequest| {
            if entry.key() == ApiKey::ApiVersions {
                let mut versions = api_versions();
                let api = versions.api_keys.iter_mut().find(|api| api.api_key == 24).unwrap();
                api.max_version = highest;
                return entry.respond(&versions);
            }
            let request: AddPartitionsToTxnRequest = entry.read();
            let ids = request.transactions.iter().map(|it| it.transactional_id.to_string());
            reported.send(ids.collect()).unwrap();
            match acts.lock().pop_front().unwrap_or(Act::Agree) {
                Act::Agree => entry.respond(&agree(&request)),
                Act::Reject(code) => entry.respond(&AddPartitionsToTxnResponse {
                    error_code: code.code(),
                    ..AddPartitionsToTxnResponse::default()
                }),
                Act::HangUp => MockResponse::Close,
                Act::KeepSilent => MockResponse::Nothing,
            }
        })
        .await;
        let address = Address::Tcp { host: address.ip().to_string(), port: address.port() };
        (Channel::new(Destination { broker: 2, epoch: 7, address }), requested)
    }

    /// An image with broker 2. The mock coordinator is broker 2 with epoch 7.
    fn image(epoch: i64, fenced: bool) -> Arc<Image> {
        let mut builder = Image::default().builder();
        let broker = RegisterBrokerRecord { broker_id: 2, broker_epoch: epoch, fenced, ..Default::default() };
        builder.apply(broker.into()).unwrap();
        Arc::new(builder.finish(Offset(1), LeaderEpoch(1)))
    }

    fn agree(request: &AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
        let result = |transaction: &AddPartitionsToTxnTransaction| AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id.clone(),
            topic_results: vec![AddPartitionsToTxnTopicResult {
                name: "t".into(),
                results_by_partition: vec![AddPartitionsToTxnPartitionResult::default()],
                ..AddPartitionsToTxnTopicResult::default()
            }],
            ..AddPartitionsToTxnResult::default()
        };
        AddPartitionsToTxnResponse {
            results_by_transaction: request.transactions.iter().map(result).collect(),
            ..AddPartitionsToTxnResponse::default()
        }
    }

    fn query(id: &str, support: TransactionSupport) -> VerificationQuery {
        VerificationQuery {
            transactional_id: id.into(),
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            partitions: vec![("t".into(), 0)],
            support,
        }
    }

    async fn call(channel: &Arc<Channel>, id: &str) -> ErrorCode {
        call_while(channel, id, watch::Sender::new(image(7, false)).subscribe()).await
    }

    async fn call_while(channel: &Arc<Channel>, id: &str, changes: watch::Receiver<Arc<Image>>) -> ErrorCode {
        let query = query(id, TransactionSupport::ImplicitAdds);
        let options =
            ConnectionOptions { request_timeout: Duration::from_secs(3_600), ..ConnectionOptions::default() };
        let response = channel.call(&options, changes, query.transaction()).await;
        query.read(response)[0]
    }

    #[tokio::test]
    async fn one_request_serves_all_that_came_while_another_was_on_its_way() {
        let (channel, mut requested) = coordinator(5, []).await;
        // The runtime has one thread, so all four are queued before anything is sent.
        let codes =
            tokio::join!(call(&channel, "a"), call(&channel, "b"), call(&channel, "a"), call(&channel, "c"));
        assert_eq!(codes, (ErrorCode::None, ErrorCode::None, ErrorCode::None, ErrorCode::None));
        assert_eq!(requested.recv().await.unwrap(), ["a", "b", "c"]);
        assert_eq!(requested.recv().await.unwrap(), ["a"], "twice in one request would be one answer");
        assert_eq!(call(&channel, "d").await, ErrorCode::None);
        assert!(channel.is_idle());
    }

    #[tokio::test]
    async fn a_cancelled_query_is_not_sent() {
        let (channel, mut requested) = coordinator(5, []).await;
        tokio::select! {
            biased;
            code = call(&channel, "gone") => panic!("{code:?}"),
            () = std::future::ready(()) => {}
        }
        assert_eq!(call(&channel, "a").await, ErrorCode::None);
        assert_eq!(requested.recv().await.unwrap(), ["a"]);
    }

    #[tokio::test]
    async fn after_a_disconnect_or_a_rejection_the_next_query_tries_again() {
        let reject = [Act::HangUp, Act::Reject(ErrorCode::ClusterAuthorizationFailed)];
        let (channel, _requested) = coordinator(5, reject).await;
        assert_eq!(call(&channel, "a").await, ErrorCode::NetworkException);
        assert_eq!(call(&channel, "a").await, ErrorCode::InvalidTxnState);
        assert_eq!(call(&channel, "a").await, ErrorCode::None);
    }

    #[tokio::test]
    async fn a_fenced_or_restarted_coordinator_is_not_awaited() {
        for after in [image(7, true), image(8, false), Arc::default()] {
            let (channel, mut requested) = coordinator(5, [Act::KeepSilent]).await;
            let changes = watch::Sender::new(image(7, false));
            // The second request queues behind the first.
            let then = async {
                assert_eq!(requested.recv().await.unwrap(), ["a"]);
                let fence = async { changes.send_replace(after) };
                tokio::join!(call_while(&channel, "b", changes.subscribe()), fence).0
            };
            let codes = tokio::join!(call_while(&channel, "a", changes.subscribe()), then);
            assert_eq!(codes, (ErrorCode::NetworkException, ErrorCode::NetworkException));
            // Once unfenced, the broker is reached over a new connection.
            changes.send_replace(image(7, false));
            assert_eq!(call_while(&channel, "c", changes.subscribe()).await, ErrorCode::None);
        }
    }

    #[tokio::test]
    async fn a_broker_that_cannot_verify_confirms_nothing() {
        let (channel, _requested) = coordinator(3, []).await;
        assert_eq!(call(&channel, "a").await, ErrorCode::NetworkException);
    }

    #[test]
    fn a_partition_that_is_not_in_the_response_is_not_confirmed() {
        let mut query = query("a", TransactionSupport::Plain);
        query.partitions = vec![("t".into(), 0), ("t".into(), 1), ("u".into(), 0)];
        let transaction = query.transaction();
        assert!(transaction.verify_only);
        assert_eq!(transaction.topics.len(), 2);
        let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let codes = query.read(Ok(agree(&request).results_by_transaction.remove(0)));
        assert_eq!(codes, [ErrorCode::None, ErrorCode::NetworkException, ErrorCode::NetworkException]);
    }
}
