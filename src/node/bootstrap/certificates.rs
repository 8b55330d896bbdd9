//! Bootstrap certificates (`klamm serve --tls`): a certificate authority, created once, signs this node's certificate.
//! Existing files are kept while they are valid. The authority is always kept: clients trust it, and the clock may be wrong.
//!
//! ```text
//! DIR/                      that of --tls=DIR, else the first log directory
//!   authority.pem           the authority, with its key: other nodes need a copy before they start
//!   cluster.secret          the source of generated passwords: other nodes need a copy, too
//!   ca.pem                  its certificate, which clients trust
//!   client.pem              a client key and certificate, if a listener requires one
//! LOG DIRECTORY/
//!   node.pem                this node's key and certificate
//! ```
//! If DIR is read-only, as a mounted secret is, it needs only the first two, and the others are in the log directory.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use klamm_client::files::{ClientCertificate, ClientTls, with_renewed_pem};
use klamm_config::{
    BrokerConfig, CertificateFiles, ClientAuth, ListenAddress, ListenerTls, NODE_USER, Source,
};
use klamm_net::tls::{Authority, TlsError};
use klamm_storage::disk::{create_dir_with_mode, create_log_dir, create_secret_file, replace_with_mode};
use klamm_types::{Clock as _, Order as _, SystemClock};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::ifaddrs::getifaddrs;
use nix::unistd::{AccessFlags, faccessat};
use thiserror::Error;
use tracing::warn;

use super::secret::{self, AUTHORITY_HEAD, PasswordSecrets, SecretError};
use crate::start::host_name;

/// The subject of the client certificate. It is granted no permissions.
const CLIENTS: &str = "klamm-client";
const PUBLIC_FILE: &str = "ca.pem";
const NODE_FILE: &str = "node.pem";

#[derive(Debug, Clone)]
pub struct BootstrapCertificates {
    dir: PathBuf,
    clients_dir: PathBuf,
    certificates: CertificateFiles,
}

#[derive(Debug, Error)]
pub enum BootstrapCertificatesError {
    #[error("{}: {error}", .path.display())]
    File { path: PathBuf, error: io::Error },
    #[error(
        "{0} is read-only and has no authority.pem; create that and cluster.secret with '--tls=DIR' in a writable DIR, \
        and copy both"
    )]
    NoAuthority(String),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Secret(#[from] SecretError),
}

fn at(path: &Path) -> impl Fn(io::Error) -> BootstrapCertificatesError + '_ {
    |error| BootstrapCertificatesError::File { path: path.to_owned(), error }
}

impl BootstrapCertificates {
    /// The authority is in `dir`, and this node's key in `log_dir`.
    pub fn new(dir: &Path, log_dir: &Path) -> Self {
        let access = faccessat(AT_FDCWD, dir, AccessFlags::W_OK, AtFlags::AT_EACCESS);
        let clients_dir = if matches!(access, Err(Errno::EROFS | Errno::EACCES)) { log_dir } else { dir };
        let certificates =
            CertificateFiles { authority: clients_dir.join(PUBLIC_FILE), node: log_dir.join(NODE_FILE) };
        Self { dir: dir.to_owned(), clients_dir: clients_dir.to_owned(), certificates }
    }

    /// Uses the `ca.pem` of a read-only directory if `config` has only its own keys, for which none is derived.
    pub fn keep_given_trust(&mut self, config: &BrokerConfig) {
        if !has_key_file(config, &self.certificates.node) {
            self.certificates.authority = self.dir.join(PUBLIC_FILE);
        }
    }

    /// Where the files for clients are written.
    pub fn clients_dir(&self) -> &Path {
        &self.clients_dir
    }

    /// The directory of the certificate authority.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn certificates(&self) -> &CertificateFiles {
        &self.certificates
    }

    /// Creates the missing files, if a listener of `config` uses them.
    pub fn prepare(&self, config: &BrokerConfig) -> Result<(), BootstrapCertificatesError> {
        // With these files in it, a log directory would no longer count as new.
        for dir in config.all_dirs() {
            if self.dir.starts_with(&dir) || self.certificates.node.starts_with(&dir) {
                create_log_dir(&dir).map_err(at(&dir))?;
            }
        }
        if !has_key_file(config, &self.certificates.node) {
            return Ok(());
        }
        let now_ms = SystemClock::new().now_ms();
        let is_for_this_node = self.certificates.node.parent() == Some(&*self.dir);
        if config.quorum.is_some() && is_for_this_node && !self.dir.join("authority.pem").exists() {
            warn!(
                "this node is creating its own certificate authority in {}, and the other nodes will not trust it: give \
                each node '--tls=DIR' with the same DIR, or a copy of authority.pem and cluster.secret before its first start",
                self.dir.display()
            );
        }
        let authority = Authority::read(&self.authority_text(now_ms)?)?;
        let public = &self.certificates.authority;
        if fs::read_to_string(public).ok().as_deref() != Some(authority.certificate()) {
            self.replace_for_clients(public, authority.certificate(), 0o644)?;
        }
        let node = &self.certificates.node;
        let hosts = hosts(config, addresses_of_machine);
        let known = fs::read_to_string(node).unwrap_or_default();
        if !authority.still_holds(&known, &hosts, now_ms) {
            replace_with_mode(node, &authority.issue(NODE_USER, &hosts, now_ms)?, 0o600).map_err(at(node))?;
        }
        Ok(())
    }

    /// The TLS files for clients of a listener. Issues a client certificate if the listener requires one.
    pub fn for_clients(
        &self,
        listener: Option<&ListenerTls>,
    ) -> Result<ClientTls, BootstrapCertificatesError> {
        let authority = self.certificates.authority.clone();
        let requires_certificate = listener.filter(|listener| listener.client_auth == ClientAuth::Required);
        let trusted = requires_certificate
            .map(|listener| listener.settings.trust_store.as_ref().map(|it| &it.certificates));
        let certificate = match trusted {
            None => ClientCertificate::Unneeded,
            Some(Some(Source::File(path))) if *path == authority || *path == self.dir.join(PUBLIC_FILE) => {
                ClientCertificate::Own(self.client_certificate()?)
            }
            Some(_) => ClientCertificate::Foreign,
        };
        Ok(ClientTls { authority, certificate })
    }

    fn client_certificate(&self) -> Result<PathBuf, BootstrapCertificatesError> {
        let now_ms = SystemClock::new().now_ms();
        let authority = Authority::read(&self.authority_text(now_ms)?)?;
        let path = self.clients_dir.join("client.pem");
        if !authority.still_holds(&fs::read_to_string(&path).unwrap_or_default(), &[], now_ms) {
            self.replace_for_clients(&path, &authority.issue_to_client(CLIENTS, now_ms)?, 0o600)?;
        }
        Ok(path)
    }

    /// Replaces a PEM file, and before that its copies in the client files, which only its old text identifies.
    fn replace_for_clients(
        &self,
        path: &Path,
        pem: &str,
        mode: u32,
    ) -> Result<(), BootstrapCertificatesError> {
        let old = fs::read_to_string(path).unwrap_or_default();
        for entry in fs::read_dir(&self.clients_dir).into_iter().flatten().flatten() {
            let file = entry.path();
            if entry.file_name().to_string_lossy().starts_with("client")
                && file.extension().is_some_and(|it| it == "properties")
                && let Ok(text) = fs::read_to_string(&file)
                && let Some(renewed) = with_renewed_pem(&text, &old, pem)
                && let Err(error) = replace_with_mode(&file, &renewed, 0o600)
            {
                warn!("{} keeps the old contents of {}: {error}", file.display(), path.display());
            }
        }
        replace_with_mode(path, pem, mode).map_err(at(path))
    }

    /// What the generated passwords of a node with `config` are derived from.
    pub fn secrets(&self, config: &BrokerConfig) -> Result<PasswordSecrets, BootstrapCertificatesError> {
        let authority = self.authority_text(SystemClock::new().now_ms())?;
        Ok(PasswordSecrets::read(&self.dir, &authority, config.lacks_inter_broker_credentials())?)
    }

    /// Reads `authority.pem`, and creates it if it is missing. If several nodes race to create it, the first one wins.
    fn authority_text(&self, now_ms: i64) -> Result<String, BootstrapCertificatesError> {
        let path = self.dir.join("authority.pem");
        create_dir_with_mode(&self.dir, 0o777).map_err(at(&self.dir))?;
        if !path.try_exists().map_err(at(&path))? {
            if self.clients_dir != self.dir {
                return Err(BootstrapCertificatesError::NoAuthority(self.dir.display().to_string()));
            }
            // The secret comes first, so that a node which finds the authority finds both.
            let secret = self.dir.join(secret::FILE);
            secret::create(&secret).map_err(at(&secret))?;
            let (_, text) = Authority::generate(now_ms)?;
            create_secret_file(&path, &format!("{AUTHORITY_HEAD}{text}")).map_err(at(&path))?;
        }
        fs::read_to_string(&path).map_err(at(&path))
    }
}

/// Whether a listener takes its key from this file.
fn has_key_file(config: &BrokerConfig, file: &Path) -> bool {
    let mut stores = config.tls.values().filter_map(|tls| tls.settings.key_store.as_ref());
    stores.any(|store| matches!(&store.key, Source::File(path) if path == file))
}

/// Every name that clients may use for this node.
fn hosts(config: &BrokerConfig, addresses: impl FnOnce() -> Vec<IpAddr>) -> Vec<String> {
    let mut hosts = vec![
        "localhost".to_owned(),
        IpAddr::from(Ipv4Addr::LOCALHOST).to_string(),
        IpAddr::from(Ipv6Addr::LOCALHOST).to_string(),
        host_name(),
    ];
    let advertised = config.advertised_listeners.iter().map(|it| &it.address);
    for address in advertised.chain(config.listeners.iter().map(|it| &it.address)) {
        if let ListenAddress::Tcp { host, .. } = address
            && !address.is_wildcard()
        {
            hosts.push(host.clone());
        }
    }
    if config.listeners.iter().any(|listener| listener.address.is_wildcard()) {
        hosts.extend(addresses().iter().map(IpAddr::to_string));
    }
    hosts.retain(|host| !host.is_empty());
    hosts.order();
    hosts.dedup();
    hosts
}

/// The addresses by which other machines may reach this one.
fn addresses_of_machine() -> Vec<IpAddr> {
    let interfaces = getifaddrs().inspect_err(|error| {
        warn!(
            "cannot list this machine's addresses ({error}), so its certificate may lack them, and clients must connect by \
            name: under systemd, add AF_NETLINK to RestrictAddressFamilies"
        );
    });
    let addresses = interfaces.into_iter().flatten().filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::from(it.ip())))
    });
    // A link-local address needs a zone id, which a certificate cannot hold.
    addresses.filter(|it| !matches!(it, IpAddr::V6(it) if it.is_unicast_link_local())).collect()
}

#[cfg(test)]
mod tests {
    use klamm_config::Layers;

    use super::*;

    #[test]
    fn a_certificate_has_the_machines_addresses_where_every_one_is_listened_on() {
        let hosts = |listen: &str| {
            let layers = Layers {
                listen: vec![listen.to_owned()],
                advertise: vec!["kafka.example.org:9092".to_owned()],
                dirs: vec!["/d".into()],
                ..Layers::default()
            };
            hosts(&BrokerConfig::load(layers).unwrap().0, || vec!["192.0.2.7".parse().unwrap()])
        };
        for (listen, has_address) in [("0.0.0.0:9092", true), ("[::]:9092", true), ("192.0.2.8:9092", false)]
        {
            let hosts = hosts(listen);
            let has = |host: &str| hosts.iter().any(|it| it == host);
            assert!(has("localhost") && has("kafka.example.org"), "{hosts:?}");
            assert_eq!((has("192.0.2.7"), has("192.0.2.8")), (has_address, !has_address), "{hosts:?}");
            assert!(!has("0.0.0.0") && !has("::"), "{hosts:?}");
        }
    }
}
