//! The TLS certificates of this node, for its listeners and for its connections to other nodes.
//!
//! Certificates are reloaded at runtime: the files are checked every few seconds, and immediately on request. Unusable
//! files change nothing, and the reason is logged. Open connections are not affected.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, ListenerTls};
use klamm_controller::Controller;
use klamm_net::outgoing::ConnectionOptions;
use klamm_net::tls::{TlsClient, TlsError, TlsServer};
use klamm_types::{Clock, SystemClock};
use parking_lot::Mutex;
use thiserror::Error;
use tracing::{info, warn};

use crate::access::authentication::{SaslConfigError, login_to};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Warn if a certificate expires within this many days.
const DAYS_LEFT_MIN: i64 = 30;

/// A listener's TLS settings or files cannot be used.
#[derive(Debug, Error)]
#[error("listener {listener}: {error}")]
pub struct ListenerTlsError {
    pub listener: String,
    pub error: TlsError,
}

/// The certificates of this node, by listener name.
pub struct Certificates {
    servers: BTreeMap<String, Arc<TlsServer>>,
    clients: BTreeMap<String, Arc<TlsClient>>,
    loaded_from: Mutex<BTreeMap<String, Loaded>>,
    /// The overrides that name no listener, as of the current configuration.
    astray: Mutex<BTreeSet<String>>,
}

/// The settings and files that a listener's certificates were loaded from.
struct Loaded {
    tls: ListenerTls,
    files: Stamps,
    /// The files at the last check. A reload waits until they stop changing, because the key may be written after its
    /// certificate.
    seen: Stamps,
}

/// Inode, modification time and size of each file, to detect a rewrite or a replacement.
type Stamps = Vec<Option<(u64, i64, i64, u64)>>;

/// TLS and SASL options for connections to other nodes.
#[derive(Clone, Default)]
pub struct OutgoingOptions {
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
    pub fn load(config: &BrokerConfig) -> Result<Self, ListenerTlsError> {
        let wrong =
            |listener: &str, error: TlsError| ListenerTlsError { listener: listener.to_owned(), error };
        let mut servers = BTreeMap::new();
        let mut clients = BTreeMap::new();
        let mut loaded_from = BTreeMap::new();
        for (name, tls) in &config.tls {
            let files = stamps(tls);
            loaded_from.insert(name.clone(), Loaded { tls: tls.clone(), seen: files.clone(), files });
            if config.listeners.iter().any(|listener| listener.name == *name) {
                let server = TlsServer::new(tls, &read).map_err(|error| wrong(name, error))?;
                warn_if_expiring(name, &server);
                servers.insert(name.clone(), Arc::new(server));
            }
            if is_called(config, name) {
                let client = TlsClient::new(&tls.settings, &read).map_err(|error| wrong(name, error))?;
                clients.insert(name.clone(), Arc::new(client));
            }
        }
        let astray = Mutex::new(config.overrides_without_listener().collect());
        Ok(Self { servers, clients, loaded_from: Mutex::new(loaded_from), astray })
    }

    /// `None` for a listener without TLS.
    pub fn of_listener(&self, name: &str) -> Option<Arc<TlsServer>> {
        self.servers.get(name).cloned()
    }

    /// The options for connecting to the inter-broker and controller listeners of other nodes.
    pub fn calls(
        &self,
        config: &BrokerConfig,
        clock: &Arc<dyn Clock>,
    ) -> Result<OutgoingOptions, SaslConfigError> {
        let by = |name: Option<&String>| -> Result<ConnectionOptions, SaslConfigError> {
            let options = ConnectionOptions { clock: Arc::clone(clock), ..ConnectionOptions::default() };
            let Some(name) = name else { return Ok(options) };
            let tls = self.clients.get(name).cloned();
            let login = login_to(config, name)?;
            Ok(ConnectionOptions { tls, login, ..options })
        };
        Ok(OutgoingOptions {
            brokers: by(config.replication.inter_broker_listener.as_ref())?,
            controllers: by(config.controller_listener.as_ref())?,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.clients.is_empty()
    }

    /// When each listener's certificate expires, in seconds since the Unix epoch.
    pub fn valid_until(&self) -> Vec<(String, i64)> {
        self.servers.iter().map(|(name, server)| (name.clone(), server.valid_until())).collect()
    }

    /// Reloads changed files for as long as it is polled.
    pub async fn watch(self: Arc<Self>, clock: Arc<dyn Clock>) {
        while !self.is_empty() {
            clock.wait(CHECK_INTERVAL).await;
            self.reload_changed(false);
        }
    }

    /// Reloads files that have changed. Unless `immediately`, they must also be unchanged since the previous check.
    pub fn reload_changed(&self, immediately: bool) {
        for (name, made) in &mut *self.loaded_from.lock() {
            let files = stamps(&made.tls);
            if files == made.files {
                continue;
            }
            let is_settled = std::mem::replace(&mut made.seen, files.clone()) == files;
            if is_settled || immediately {
                made.files = files;
                self.reload(name, &made.tls);
            }
        }
    }

    /// Applies changed TLS settings.
    pub fn follow(&self, config: &BrokerConfig) {
        *self.astray.lock() = config.overrides_without_listener().collect();
        for (name, made) in &mut *self.loaded_from.lock() {
            let Some(tls) = config.tls.get(name).filter(|tls| **tls != made.tls) else { continue };
            let files = stamps(tls);
            *made = Loaded { tls: tls.clone(), seen: files.clone(), files };
            self.reload(name, tls);
        }
    }

    /// Applies the dynamic TLS settings of a node that has no broker to do that.
    pub async fn follow_metadata(self: Arc<Self>, controller: Controller) {
        let mut changes = controller.changes();
        while !self.is_empty() {
            let image = Arc::clone(&changes.borrow_and_update());
            self.follow(&controller.broker_config());
            if changes.wait_for(|next| !next.shares_configs_with(&image)).await.is_err() {
                return;
            }
        }
    }

    /// Why the TLS settings in `config` would not take effect, if so.
    pub fn reject(&self, config: &BrokerConfig) -> Option<String> {
        if let Some(name) =
            config.overrides_without_listener().find(|name| !self.astray.lock().contains(name))
        {
            return Some(format!(
                "{name} would have no effect: this broker has no TLS listener of that name"
            ));
        }
        let loaded_from = self.loaded_from.lock();
        config.tls.iter().find_map(|(name, tls)| {
            loaded_from.get(name).filter(|made| made.tls != *tls)?;
            let error = self.servers.get(name)?.check(tls, &read).err()?;
            Some(format!("listener {name}: {error}"))
        })
    }

    fn reload(&self, name: &str, tls: &ListenerTls) {
        let server = self.servers.get(name);
        let taken = server.map_or(Ok(()), |server| server.renew(tls, &read));
        let client = self.clients.get(name);
        let taken = taken.and_then(|()| client.map_or(Ok(()), |client| client.renew(&tls.settings, &read)));
        match taken {
            Ok(()) => {
                info!(listener = name, "reloaded the TLS certificates; open connections keep the old ones");
                if let Some(server) = server {
                    warn_if_expiring(name, server);
                }
            }
            Err(error) => {
                warn!(listener = name, "cannot reload the TLS certificates, keeping the old ones: {error}");
            }
        }
    }
}

fn warn_if_expiring(listener: &str, server: &TlsServer) {
    let seconds = server.valid_until() - SystemClock::new().now_ms() / 1000;
    match seconds.div_euclid(86_400) {
        ..0 => warn!(listener, "the listener's certificate has expired: clients will not accept it"),
        days @ 0..DAYS_LEFT_MIN => warn!(listener, "the listener's certificate expires in {days} days"),
        _ => {}
    }
}

/// Whether this node connects to listeners of that name. A standalone node connects to none.
fn is_called(config: &BrokerConfig, name: &str) -> bool {
    let called = [config.replication.inter_broker_listener.as_deref(), config.controller_listener.as_deref()];
    config.quorum.is_some() && called.contains(&Some(name))
}
