//! The TLS certificates of this node, for its listeners and for its connections to other nodes.
//!
//! Certificates are reloaded at runtime: the files are checked every few seconds, and immediately on request. Unusable
//! files change nothing, and the reason is logged. Open connections are not affected.
//!
//! A node knows only its own settings, so they stand for those of the other nodes. A change that is requested must fit
//! the settings in effect, which the others may still have. One that is stored, or found in the files, must only fit
//! itself: all nodes may get it at once, and a node that starts may be several changes behind.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use klamm_config::{BrokerConfig, ListenAddress, ListenerTls};
use klamm_controller::Controller;
use klamm_metadata::Image;
use klamm_net::outgoing::ConnectionOptions;
use klamm_net::tls::{
    TlsClient, TlsError, TlsServer, inlined, rehearse_as_client, rehearse_handshake, trusted_as_pem,
    verify_client,
};
use klamm_types::{Clock, SystemClock};
use parking_lot::Mutex;
use thiserror::Error;
use tracing::{info, warn};

use crate::access::authentication::{SaslConfigError, login_to};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// A warning about a certificate's dates is repeated this often.
const WARNING_INTERVAL_MS: i64 = 86_400_000;
const FROM_OTHERS: &str = "other nodes could not connect to this one";
const TO_OTHERS: &str = "this node could not connect to the others";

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
    /// Whether the cluster has other nodes, from which this one can be cut off.
    has_peers: AtomicBool,
    /// The end offset of the newest metadata image whose settings were applied.
    followed_offset: AtomicI64,
}

/// The settings and files that a listener's certificates were loaded from.
struct Loaded {
    tls: ListenerTls,
    /// What was accepted of them, with PEM text in place of files.
    in_effect: ListenerTls,
    /// The host by which other nodes connect to the listener.
    host: Option<String>,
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
            if config.listeners.iter().any(|listener| listener.name == *name) {
                let server = TlsServer::new(tls, &read).map_err(|error| wrong(name, error))?;
                warn_of_dates(name, &server);
                servers.insert(name.clone(), Arc::new(server));
            }
            if is_called(config, name) {
                let client = TlsClient::new(&tls.settings, &read).map_err(|error| wrong(name, error))?;
                clients.insert(name.clone(), Arc::new(client));
            }
            let in_effect = match servers.get(name) {
                Some(server) => server.watch_settings().borrow().clone(),
                None => inlined(tls, &read).unwrap_or_else(|_| tls.clone()),
            };
            let host = advertised_host(config, name);
            loaded_from.insert(
                name.clone(),
                Loaded { tls: tls.clone(), in_effect, host, seen: files.clone(), files },
            );
        }
        let astray = Mutex::new(config.overrides_without_listener().collect());
        Ok(Self {
            servers,
            clients,
            loaded_from: Mutex::new(loaded_from),
            astray,
            has_peers: AtomicBool::new(!config.may_run_alone()),
            followed_offset: AtomicI64::new(i64::MIN),
        })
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

    /// The earliest expiry in each listener's certificate chain, in seconds since the Unix epoch.
    pub fn valid_until(&self) -> Vec<(String, i64)> {
        self.servers.iter().map(|(name, server)| (name.clone(), server.validity().until())).collect()
    }

    /// Reloads changed files and warns of an expiry, for as long as it is polled.
    pub async fn watch(self: Arc<Self>, clock: Arc<dyn Clock>) {
        let mut checked_ms = clock.now_ms();
        while !self.is_empty() {
            clock.wait(CHECK_INTERVAL).await;
            self.reload_changed(false);
            let now_ms = clock.now_ms();
            for (listener, message) in self.warnings_due(checked_ms, now_ms) {
                warn!(listener, "{message}");
            }
            checked_ms = now_ms;
        }
    }

    /// The warnings about dates since the check at `checked_ms`, by listener: one a day, and one at the expiry.
    pub fn warnings_due(&self, checked_ms: i64, now_ms: i64) -> Vec<(&str, String)> {
        let mut warnings = Vec::new();
        for (name, server) in &self.servers {
            let validity = server.validity();
            let state_at = |time_ms: i64| (time_ms / WARNING_INTERVAL_MS, time_ms / 1_000 > validity.until());
            if state_at(now_ms) != state_at(checked_ms)
                && let Some(problem) = validity.problem(now_ms)
            {
                warnings.push((name.as_str(), problem.message));
            }
        }
        warnings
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
                self.reload(name, made);
            }
        }
    }

    /// Applies changed TLS settings. `config` has the dynamic settings of `image`.
    ///
    /// A start applies those of the whole metadata log, which it may need to reach the quorum. The images that lead up to
    /// them again are ignored.
    pub fn follow(&self, config: &BrokerConfig, image: &Image) {
        let offset = image.end_offset().0;
        if self.followed_offset.fetch_max(offset, Ordering::Relaxed) > offset {
            return;
        }
        let mut nodes = image.brokers().keys().chain(image.controllers().keys());
        self.has_peers.fetch_or(nodes.any(|id| Some(*id) != config.node_id), Ordering::Relaxed);
        *self.astray.lock() = config.overrides_without_listener().collect();
        for (name, made) in &mut *self.loaded_from.lock() {
            let Some(tls) = config.tls.get(name).filter(|tls| **tls != made.tls) else { continue };
            made.tls = tls.clone();
            made.files = stamps(tls);
            made.seen.clone_from(&made.files);
            self.reload(name, made);
        }
    }

    /// Applies the dynamic TLS settings of a node that has no broker to do that.
    pub async fn follow_metadata(self: Arc<Self>, controller: Controller) {
        let mut changes = controller.changes();
        while !self.is_empty() {
            let image = Arc::clone(&changes.borrow_and_update());
            self.follow(&controller.broker_config(), &image);
            let is_behind = image.end_offset().0 < self.followed_offset.load(Ordering::Relaxed);
            let is_news = |next: &Arc<Image>| {
                !next.shares_configs_with(&image) || (is_behind && next.end_offset() > image.end_offset())
            };
            if changes.wait_for(is_news).await.is_err() {
                return;
            }
        }
    }

    /// Why the TLS settings in `config` would not take effect or would cut this node off, if so. `keys` are being set.
    pub fn reject(&self, config: &BrokerConfig, keys: &[&str]) -> Option<String> {
        if let Some(name) =
            config.overrides_without_listener().find(|name| !self.astray.lock().contains(name))
        {
            return Some(format!(
                "{name} would have no effect: this broker has no TLS listener of that name"
            ));
        }
        // An authority may just have been added to the truststore's file. As in Kafka, setting a file again loads it.
        self.reload_changed(true);
        let loaded_from = self.loaded_from.lock();
        config.tls.iter().find_map(|(name, tls)| {
            let prefix = format!("listener.name.{}.ssl.", name.to_ascii_lowercase());
            let is_named = keys.iter().any(|key| key.starts_with(&prefix));
            let made = loaded_from.get(name).filter(|made| is_named || made.tls != *tls)?;
            let error = self.check_request(name, made, tls).err()?;
            Some(format!("listener {name}: {error}"))
        })
    }

    fn check_request(&self, name: &str, made: &Loaded, tls: &ListenerTls) -> Result<(), TlsError> {
        let old = &made.in_effect;
        if let Some(store) = &tls.settings.trust_store
            && tls.settings.trust_store != made.tls.settings.trust_store
        {
            trusted_as_pem(store, &read)?;
        }
        self.check(name, made, tls)?;
        if !self.is_between_nodes(name) {
            return Ok(());
        }
        if !self.servers.contains_key(name) {
            return rehearse_as_client(&old.settings, &tls.settings, &read).map_err(cut_off(TO_OTHERS));
        }
        made.rehearse(&[(old, tls, FROM_OTHERS), (tls, old, TO_OTHERS)])
    }

    /// Whether `tls` can be loaded, and nodes that all have it could connect to each other.
    fn check(&self, name: &str, made: &Loaded, tls: &ListenerTls) -> Result<(), TlsError> {
        if self.clients.contains_key(name) {
            TlsClient::new(&tls.settings, &read)?;
        }
        let server = self.servers.get(name);
        server.map_or(Ok(()), |server| server.check(tls, &read))?;
        let trusts_itself = |tls: &ListenerTls| verify_client(&tls.settings, &tls.settings, &read);
        match server {
            _ if !self.is_between_nodes(name) => Ok(()),
            Some(_) => made.rehearse(&[(tls, tls, FROM_OTHERS)]),
            None if trusts_itself(&made.in_effect).is_ok() => trusts_itself(tls).map_err(cut_off(TO_OTHERS)),
            None => Ok(()),
        }
    }

    fn is_between_nodes(&self, name: &str) -> bool {
        self.clients.contains_key(name) && self.has_peers.load(Ordering::Relaxed)
    }

    /// Applies `made.tls`. If one part of it is unusable, the rest applies, so that certificates are still renewed.
    fn reload(&self, name: &str, made: &mut Loaded) {
        let wanted = made.tls.clone();
        let Err(error) = self.apply(name, made, &wanted) else {
            info!(listener = name, "reloaded the TLS certificates; open connections keep the old ones");
            if let Some(server) = self.servers.get(name) {
                warn_of_dates(name, server);
            }
            return;
        };
        let old = made.in_effect.clone();
        let [mut old_key, mut old_trust, mut old_ciphers] = [(); 3].map(|()| wanted.clone());
        old_key.settings.key_store = old.settings.key_store;
        (old_trust.settings.trust_store, old_trust.client_auth) = (old.settings.trust_store, old.client_auth);
        (old_ciphers.settings.cipher_suites, old_ciphers.settings.versions) =
            (old.settings.cipher_suites, old.settings.versions);
        let parts =
            [("keystore", old_key), ("truststore", old_trust), ("cipher suites and versions", old_ciphers)];
        let kept = parts.iter().find(|(_, tls)| self.apply(name, made, tls).is_ok());
        let kept = kept.map_or("certificates", |(part, _)| part);
        warn!(listener = name, "cannot reload the TLS {kept}, keeping the old: {error}");
    }

    fn apply(&self, name: &str, made: &mut Loaded, tls: &ListenerTls) -> Result<(), TlsError> {
        self.check(name, made, tls)?;
        made.in_effect = match self.servers.get(name) {
            Some(server) => server.renew(tls, &read).map(|()| server.watch_settings().borrow().clone())?,
            None => inlined(tls, &read)?,
        };
        self.clients.get(name).map_or(Ok(()), |client| client.renew(&tls.settings, &read))
    }
}

impl Loaded {
    /// Rehearses connections from a client's settings to a listener's, each with what its failure would mean.
    ///
    /// Only what the settings in effect pass is required. They fail if the certificate has expired, and if a node
    /// trusts only the certificates of the others.
    fn rehearse(&self, connections: &[(&ListenerTls, &ListenerTls, &'static str)]) -> Result<(), TlsError> {
        let passes =
            |host: &Option<&str>| rehearse_handshake(&self.in_effect, &self.in_effect, *host, &read).is_ok();
        let Some(host) = [self.host.as_deref(), None].into_iter().find(passes) else { return Ok(()) };
        connections.iter().try_for_each(|(client, server, meaning)| {
            rehearse_handshake(client, server, host, &read).map_err(cut_off(meaning))
        })
    }
}

fn cut_off(meaning: &'static str) -> impl Fn(TlsError) -> TlsError {
    move |error| {
        TlsError::Handshake(format!(
            "{meaning}: {error}. To change the authority, add the new one to the truststore of every node, then change \
            every keystore, and only then remove the old one"
        ))
    }
}

fn advertised_host(config: &BrokerConfig, name: &str) -> Option<String> {
    match &config.advertised_listeners.iter().find(|listener| listener.name == name)?.address {
        ListenAddress::Tcp { host, .. } => Some(host.clone()),
        ListenAddress::Unix(_) => None,
    }
}

fn warn_of_dates(listener: &str, server: &TlsServer) {
    if let Some(problem) = server.validity().problem(SystemClock::new().now_ms()) {
        warn!(listener, "{}", problem.message);
    }
}

/// Whether this node connects to listeners of that name. A standalone node connects to none.
fn is_called(config: &BrokerConfig, name: &str) -> bool {
    let called = [config.replication.inter_broker_listener.as_deref(), config.controller_listener.as_deref()];
    config.quorum.is_some() && called.contains(&Some(name))
}
