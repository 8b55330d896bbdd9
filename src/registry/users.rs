//! Users of the cluster at the registry: a name and a password are good where the cluster takes them, and what somebody may do to
//! schemas is what they may do to the topic that has them.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_client::{Bootstrap, ClientConfig, ClientError, Cluster, ConnectionError};
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};

/// Passwords and rights are asked for anew after this.
const REMEMBERED: Duration = Duration::from_secs(60);
const REMEMBERED_MAX: usize = 10_000;

/// Kafka's numbers of operations.
const READ: u32 = 3;
const WRITE: u32 = 4;

/// What somebody may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rights {
    pub(super) read: bool,
    pub(super) write: bool,
}

/// Why nobody is let in.
#[derive(Debug)]
pub(super) enum Stranger {
    /// No name and password, or wrong ones.
    Unknown,
    /// The cluster does not answer.
    Unasked(ClientError),
}

/// What the cluster has said of a login, and until when that counts; nothing for a wrong one.
type Remembered = (Option<Rights>, Duration);

/// Those who log in.
pub(super) struct Users {
    /// How the registry itself connects.
    config: ClientConfig,
    bootstrap: Bootstrap,
    /// The topic whose rights count.
    pub(super) topic: String,
    /// By a hash of name and password.
    known: Mutex<HashMap<Vec<u8>, Remembered>>,
}

impl Users {
    pub(super) fn new(config: ClientConfig, bootstrap: Bootstrap, topic: String) -> Self {
        Self { config, bootstrap, topic, known: Mutex::default() }
    }

    /// What the sender of a request may do, by its field `Authorization`.
    pub(super) async fn rights(&self, authorization: Option<&str>) -> Result<Rights, Stranger> {
        let (scheme, coded) = authorization.and_then(|text| text.split_once(' ')).ok_or(Stranger::Unknown)?;
        let decoded = STANDARD.decode(coded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"));
        let text = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or(Stranger::Unknown)?;
        let (name, password) = text.split_once(':').ok_or(Stranger::Unknown)?;
        let key = digest(&SHA256, text.as_bytes()).as_ref().to_vec();
        let clock = &self.config.client.clock;
        let known =
            self.known.lock().get(&key).filter(|(_, until)| *until > clock.elapsed()).map(|(it, _)| *it);
        let rights = match known {
            Some(rights) => rights,
            None => {
                let rights = self.ask(name, password).await.map_err(Stranger::Unasked)?;
                let mut known = self.known.lock();
                if known.len() >= REMEMBERED_MAX {
                    known.clear();
                }
                known.insert(key, (rights, clock.elapsed() + REMEMBERED));
                rights
            }
        };
        rights.ok_or(Stranger::Unknown)
    }

    /// Logs in to the cluster with the name, and asks what it may do; `None` where the login is refused.
    async fn ask(&self, name: &str, password: &str) -> Result<Option<Rights>, ClientError> {
        let mut config = self.config.clone();
        if config.log_in_as(name, password).is_err() {
            return Ok(None);
        }
        let cluster = match Cluster::connect(self.bootstrap.clone(), config.client).await {
            Err(ClientError::Connection(ConnectionError::Login { .. })) => return Ok(None),
            cluster => cluster?,
        };
        let topic = MetadataRequestTopic { name: Some(self.topic.as_str().into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let answer = cluster.any(&request).await?;
        let operations = answer.topics.first().filter(|topic| topic.error_code == 0);
        // A topic that one may not describe is unknown to one.
        let operations = operations.map_or(0, |topic| topic.topic_authorized_operations);
        let may = |operation: u32| operations >= 0 && operations & (1 << operation) != 0;
        Ok(Some(Rights { read: may(READ), write: may(WRITE) }))
    }
}
