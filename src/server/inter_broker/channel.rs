//! Channels to other brokers, one per broker and purpose. A channel has one round of requests in flight; items that
//! arrive meanwhile are batched into the next round, unless their caller has gone. Waiting ends when the broker is
//! fenced, because it may never respond.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::{BrokerRegistration, Image};
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_protocol::{ErrorCode, Request};
use klamm_types::{duration_of_ms, task};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

use crate::core::Core;

/// An item of work that is batched with others into one request.
pub trait Batched: Send + Sized + 'static {
    /// Matches results to items. Items with the same key go into different requests.
    type Key: Eq + Hash + Clone + Send;
    type Response: Send + 'static;
    type Request: Request<Response: Send> + Send;
    /// Part of the client id.
    const PURPOSE: &'static str;
    /// The lowest API version that brokers may use with each other.
    const VERSION_MIN: i16;

    fn key(&self) -> Self::Key;

    /// Set if a request can cover one group only. The requests of a round are pipelined.
    fn group(&self) -> Option<Arc<str>> {
        None
    }

    fn request(items: Vec<Self>) -> Self::Request;

    /// The results by key, or the top-level error.
    fn split(
        response: <Self::Request as Request>::Response,
    ) -> Result<HashMap<Self::Key, Self::Response>, ErrorCode>;
}

/// The channels to all brokers for one purpose.
pub struct BrokerChannels<G: Batched> {
    by_broker: Mutex<HashMap<i32, Arc<Channel<G>>>>,
}

impl<G: Batched> Default for BrokerChannels<G> {
    fn default() -> Self {
        Self { by_broker: Mutex::default() }
    }
}

impl<G: Batched> BrokerChannels<G> {
    /// Sends `question` and waits for its result. Fails with NETWORK_EXCEPTION if no response came or none can be
    /// expected, and otherwise with the broker's top-level error.
    pub async fn call(
        &self,
        core: &Core,
        broker: &BrokerRegistration,
        question: G,
    ) -> Result<G::Response, ErrorCode> {
        let config = core.config();
        let address = inter_broker_address(&config, broker).ok_or(ErrorCode::NetworkException)?;
        let options = ConnectionOptions {
            client_id: format!("broker-{}-{}", core.id.0, G::PURPOSE).into(),
            request_timeout: duration_of_ms(config.request_timeout_ms),
            ..core.inter_broker_options.expecting(core.controller.expected_node(broker.id))
        };
        let end = Destination { broker: broker.id, epoch: broker.epoch, address };
        self.channel(end).call(&options, core.controller.changes(), question).await
    }

    fn channel(&self, end: Destination) -> Arc<Channel<G>> {
        let mut by_broker = self.by_broker.lock();
        let known = by_broker.get(&end.broker).filter(|channel| channel.end == end);
        if let Some(channel) = known {
            return Arc::clone(channel);
        }
        let broker = end.broker;
        let channel = Channel::new(end);
        by_broker.insert(broker, Arc::clone(&channel));
        channel
    }
}

/// One incarnation of a broker.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) broker: i32,
    /// The broker epoch of its registration.
    pub(crate) epoch: i64,
    pub(crate) address: Address,
}

impl Destination {
    fn is_gone(&self, image: &Image) -> bool {
        let registered = image.broker(self.broker).filter(|broker| broker.epoch == self.epoch);
        registered.is_none_or(|broker| broker.fenced)
    }
}

pub(crate) struct Channel<G: Batched> {
    end: Destination,
    queue: Mutex<Queue<G>>,
}

/// An item, and the caller that waits for its result.
type Waiting<G> = (G, oneshot::Sender<Result<<G as Batched>::Response, ErrorCode>>);

struct Queue<G: Batched> {
    waiting: Vec<Waiting<G>>,
    /// A task is sending requests until the queue is empty.
    is_served: bool,
    /// The idle connection, for reuse.
    connection: Option<Connection>,
}

impl<G: Batched> Channel<G> {
    pub(crate) fn new(end: Destination) -> Arc<Self> {
        let queue = Queue { waiting: Vec::new(), is_served: false, connection: None };
        Arc::new(Self { end, queue: Mutex::new(queue) })
    }

    pub(crate) async fn call(
        self: &Arc<Self>,
        options: &ConnectionOptions,
        changes: watch::Receiver<Arc<Image>>,
        question: G,
    ) -> Result<G::Response, ErrorCode> {
        let (response, receiver) = oneshot::channel();
        if self.enqueue(question, response) {
            // A separate task, because the first caller may be cancelled before the others have their results.
            task::spawn(Arc::clone(self).serve(options.clone(), changes));
        }
        receiver.await.unwrap_or(Err(ErrorCode::NetworkException))
    }

    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.lock().waiting.is_empty()
    }

    /// Returns `true` if the caller has to start the sending task.
    fn enqueue(&self, question: G, response: oneshot::Sender<Result<G::Response, ErrorCode>>) -> bool {
        let mut queue = self.queue.lock();
        queue.waiting.push((question, response));
        !std::mem::replace(&mut queue.is_served, true)
    }

    async fn serve(self: Arc<Self>, options: ConnectionOptions, mut changes: watch::Receiver<Arc<Image>>) {
        let mut connection = self.queue.lock().connection.take();
        while let Some(round) = self.next_round(&mut connection) {
            let mut requests = Vec::new();
            let mut askers = Vec::new();
            for waiting in round {
                let (questions, outcomes): (Vec<G>, Vec<_>) = waiting.into_iter().unzip();
                askers.push(questions.iter().map(G::key).zip(outcomes).collect::<Vec<_>>());
                requests.push(G::request(questions));
            }
            let received = tokio::select! {
                biased;
                Ok(_) = changes.wait_for(|image| self.end.is_gone(image)) => None,
                received = self.send(&mut connection, &options, requests) => Some(received),
            };
            let responses = match received {
                Some(Ok(responses)) => responses,
                Some(Err(error)) => {
                    warn!(broker = %self.end.address, "{} request failed: {error}", <G::Request as Request>::KEY.name());
                    Vec::new()
                }
                None => {
                    connection = None;
                    info!(broker = %self.end.address, "abandoned the {} request: the broker is fenced", <G::Request as Request>::KEY.name());
                    Vec::new()
                }
            };
            // Callers without a response see their channel closed.
            for (askers, response) in askers.into_iter().zip(responses) {
                let mut results = G::split(response);
                for (key, outcome) in askers {
                    let result = match &mut results {
                        Ok(results) => results.remove(&key).ok_or(ErrorCode::NetworkException),
                        Err(code) => Err(*code),
                    };
                    let _ = outcome.send(result);
                }
            }
        }
    }

    /// The items of each request of the next round. If none wait, stores the connection for reuse and returns `None`.
    fn next_round(&self, connection: &mut Option<Connection>) -> Option<Vec<Vec<Waiting<G>>>> {
        let mut queue = self.queue.lock();
        // An item whose caller has gone is either no longer needed or was sent to another broker.
        queue.waiting.retain(|(_, response)| !response.is_closed());
        if queue.waiting.is_empty() {
            queue.is_served = false;
            queue.connection = connection.take();
            return None;
        }
        let mut keys = HashSet::new();
        let mut by_group: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for waiting in
            queue.waiting.extract_if(.., |(question, _)| keys.insert((question.group(), question.key())))
        {
            by_group.entry(waiting.0.group()).or_default().push(waiting);
        }
        Some(by_group.into_values().collect())
    }

    async fn send(
        &self,
        connection: &mut Option<Connection>,
        options: &ConnectionOptions,
        requests: Vec<G::Request>,
    ) -> Result<Vec<<G::Request as Request>::Response>, ConnectionError> {
        let open = match connection.take().filter(|open| open.broken().is_none()) {
            Some(open) => open,
            None => Connection::connect(&self.end.address, options).await?,
        };
        let version = open.version_of::<G::Request>(i16::MAX)?;
        if version < G::VERSION_MIN {
            return Err(ConnectionError::UnsupportedVersion {
                peer: open.peer().into(),
                api: G::Request::KEY,
                theirs: format!("has versions up to {version}"),
                ours: format!("needs version {} or later", G::VERSION_MIN),
            });
        }
        let started =
            requests.into_iter().map(|request| open.start(&request, version, options.request_timeout));
        let started = started.collect::<Result<Vec<_>, _>>()?;
        let mut responses = Vec::with_capacity(started.len());
        for pending in started {
            responses.push(pending.response().await?);
        }
        *connection = Some(open);
        Ok(responses)
    }
}

/// The address of `broker` on `inter.broker.listener.name`, or else on its first PLAINTEXT listener.
pub fn inter_broker_address(config: &BrokerConfig, broker: &BrokerRegistration) -> Option<Address> {
    let requested = config.replication.inter_broker_listener.as_deref();
    let endpoint = match requested {
        Some(name) => broker.endpoints.iter().find(|endpoint| endpoint.name == name),
        None => broker.endpoints.iter().find(|endpoint| endpoint.security_protocol == 0),
    }?;
    Address::from_metadata(&endpoint.host, i32::from(endpoint.port))
}
