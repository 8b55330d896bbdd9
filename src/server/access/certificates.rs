//! TLS of this node: what its listeners show to whoever connects, and how it connects to the listeners of others.
//!
//! New certificates are taken while it runs: the files are looked at every few seconds, and at once when somebody asks.
//! Those that cannot be used change nothing, and the log says why. Connections live on as they are.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, ListenerTls};
use klamm_net::outgoing::ConnectionOptions;
use klamm_net::tls::{TlsClient, TlsError, TlsServer};
use klamm_types::{Clock, SystemClock};
use parking_lot::Mutex;
use thiserror::Error;
use tracing::{info, warn};

use crate::access::authentication::{LoginError, login_to};

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(3);
/// A certificate that ends so soon is worth a line.
const DAYS_LEFT_MIN: i64 = 30;

/// A listener's TLS settings or files cannot be used.
#[derive(Debug, Error)]
#[error("listener {listener}: {error}")]
pub struct ListenerTlsError {
    pub listener: String,
    pub error: TlsError,
}

/// The certificates of this node, by the name of the listener.
pub struct Certificates {
    servers: BTreeMap<String, Arc<TlsServer>>,
    clients: BTreeMap<String, Arc<TlsClient>>,
    made_of: Mutex<BTreeMap<String, Made>>,
}

/// What the certificates of a listener were made of.
struct Made {
    tls: ListenerTls,
    files: Stamps,
    /// Files as they were at the last look. Those that still change are waited for: a key comes after its certificate.
    seen: Stamps,
}

/// How files look from outside: one that was written anew, or has another in its place, looks different.
type Stamps = Vec<Option<(u64, i64, i64, u64)>>;

/// How this node connects to others: as the listener that it calls has it.
#[derive(Clone, Default)]
pub struct Calls {
    pub brokers: ConnectionOptions,
    pub controllers: ConnectionOptions,
}

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    fs::read(path)
}

fn stamps(tls: &ListenerTls) -> Stamps {
    let stamp = |path: &Path| {
        let file = fs::metadata(path).ok()?;
        Some((file.ino(), file.mtime(), file.mtime_nsec(), file.len()))
    };
    tls.settings.files().iter().map(|path| stamp(path)).collect()
}

impl Certificates {
    /// Reads the files that the configuration names.
    pub fn load(config: &BrokerConfig) -> Result<Self, ListenerTlsError> {
        let wrong =
            |listener: &str, error: TlsError| ListenerTlsError { listener: listener.to_owned(), error };
        let (mut servers, mut clients, mut made_of) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for (name, tls) in &config.tls {
            let files = stamps(tls);
            made_of.insert(name.clone(), Made { tls: tls.clone(), seen: files.clone(), files });
            if config.listeners.iter().any(|listener| listener.name == *name) {
                let server = TlsServer::new(tls, &read).map_err(|error| wrong(name, error))?;
                warn_of_its_end(name, &server);
                servers.insert(name.clone(), Arc::new(server));
            }
            if is_called(config, name) {
                let client = TlsClient::new(&tls.settings, &read).map_err(|error| wrong(name, error))?;
                clients.insert(name.clone(), Arc::new(client));
            }
        }
        Ok(Self { servers, clients, made_of: Mutex::new(made_of) })
    }

    /// What the listener of this name greets with; `None` where it speaks plain text.
    pub fn of_listener(&self, name: &str) -> Option<Arc<TlsServer>> {
        self.servers.get(name).cloned()
    }

    /// How this node connects to others.
    pub fn calls(&self, config: &BrokerConfig, clock: &Arc<dyn Clock>) -> Result<Calls, LoginError> {
        let by = |name: Option<&String>| -> Result<ConnectionOptions, LoginError> {
            let options = ConnectionOptions { clock: Arc::clone(clock), ..ConnectionOptions::default() };
            let Some(name) = name else { return Ok(options) };
            let (tls, login) = (self.clients.get(name).cloned(), login_to(config, name)?);
            Ok(ConnectionOptions { tls, login, ..options })
        };
        Ok(Calls {
            brokers: by(config.replication.inter_broker_listener.as_ref())?,
            controllers: by(config.controller_listener.as_ref())?,
        })
    }

    /// Whether there are any.
    pub fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.clients.is_empty()
    }

    /// The last second of each listener's certificate, since 1970.
    pub fn valid_until(&self) -> Vec<(String, i64)> {
        self.servers.iter().map(|(name, server)| (name.clone(), server.valid_until())).collect()
    }

    /// Takes new files for as long as it is polled.
    pub async fn watch(self: Arc<Self>, clock: Arc<dyn Clock>) {
        while !self.is_empty() {
            clock.wait(LOOK).await;
            self.look(false);
        }
    }

    /// Takes the files anew that have changed; those that may still change only where `at_once`.
    pub fn look(&self, at_once: bool) {
        for (name, made) in &mut *self.made_of.lock() {
            let files = stamps(&made.tls);
            if files == made.files {
                continue;
            }
            let is_settled = std::mem::replace(&mut made.seen, files.clone()) == files;
            if is_settled || at_once {
                made.files = files;
                self.take(name, &made.tls);
            }
        }
    }

    /// Takes other settings over.
    pub fn follow(&self, config: &BrokerConfig) {
        for (name, made) in &mut *self.made_of.lock() {
            let Some(tls) = config.tls.get(name).filter(|tls| **tls != made.tls) else { continue };
            let files = stamps(tls);
            *made = Made { tls: tls.clone(), seen: files.clone(), files };
            self.take(name, tls);
        }
    }

    /// Why certificates as `config` has them would not be taken.
    pub fn refuse(&self, config: &BrokerConfig) -> Option<String> {
        let made_of = self.made_of.lock();
        config.tls.iter().find_map(|(name, tls)| {
            made_of.get(name).filter(|made| made.tls != *tls)?;
            let error = self.servers.get(name)?.check(tls, &read).err()?;
            Some(format!("listener {name}: {error}"))
        })
    }

    fn take(&self, name: &str, tls: &ListenerTls) {
        let server = self.servers.get(name);
        let taken = server.map_or(Ok(()), |server| server.renew(tls, &read));
        let client = self.clients.get(name);
        let taken = taken.and_then(|()| client.map_or(Ok(()), |client| client.renew(&tls.settings, &read)));
        match taken {
            Ok(()) => {
                info!(listener = name, "reloaded the TLS certificates; open connections keep the old ones");
                if let Some(server) = server {
                    warn_of_its_end(name, server);
                }
            }
            Err(error) => {
                warn!(listener = name, "cannot reload the TLS certificates, keeping the old ones: {error}")
            }
        }
    }
}

fn warn_of_its_end(listener: &str, server: &TlsServer) {
    let seconds = server.valid_until() - SystemClock::new().now_ms() / 1000;
    match seconds.div_euclid(86_400) {
        ..0 => warn!(listener, "the listener's certificate has expired: clients will not accept it"),
        days @ 0..DAYS_LEFT_MIN => warn!(listener, "the listener's certificate expires in {days} days"),
        _ => {}
    }
}

/// Whether this node connects to listeners of that name. One that is alone connects to nobody.
fn is_called(config: &BrokerConfig, name: &str) -> bool {
    let called = [config.replication.inter_broker_listener.as_deref(), config.controller_listener.as_deref()];
    config.quorum.is_some() && called.contains(&Some(name))
}
