//! A TLS listener as its clients see it: what they send and get, who they are, and how they are refused.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_config::{BrokerConfig, Layers, ListenAddress};
use klamm_net::listener::{Listener, SocketServer};
use klamm_net::memory::Pools;
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_net::tls::TlsServer;
use klamm_net::{Limits, Peer, Piece, Reply, RequestOutcome, Service};
use klamm_node::{NodeOptions, RunningNode};
use klamm_security::quotas::AddressRates;
use klamm_types::{Clock, ManualClock, SystemClock};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::authority::{Authority, Issued, config, settings};
use crate::support::PATIENCE;
use crate::support::in_process::{Client, batch};

const HOSTS: &[&str] = &["localhost", "127.0.0.1"];

/// A client that trusts `authority`, speaks `versions`, and may show a certificate.
pub fn client(
    authority: &Authority,
    versions: &[&'static SupportedProtocolVersion],
    shown: Option<&Issued>,
) -> TlsConnector {
    let mut trusted = RootCertStore::empty();
    trusted.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    #[expect(deprecated, reason = "as in the product")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions).unwrap();
    let builder = builder.with_root_certificates(trusted);
    let config = match shown {
        None => builder.with_no_client_auth(),
        Some(Issued { certificate, key }) => {
            let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
            builder
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap())
                .unwrap()
        }
    };
    Arc::new(config).into()
}

pub async fn connect(connector: &TlsConnector, address: &str) -> std::io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(address).await?;
    connector.connect(ServerName::try_from("localhost").unwrap(), tcp).await
}

/// The harness's client, whose bytes go through TLS.
pub fn speaking(mut stream: TlsStream<TcpStream>) -> Client {
    let (ours, mut theirs) = UnixStream::pair().unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut stream, &mut theirs).await });
    Client::over(ours)
}

#[tokio::test(flavor = "multi_thread")]
async fn records_pass_through_tls_as_they_are() {
    let authority = Authority::new("authority");
    let root = tempfile::tempdir().unwrap();
    let flags = settings(&authority.issue("broker", HOSTS), &[]);
    let layers = Layers { flags, dirs: vec![root.path().to_owned()], ..Layers::default() };
    let node = RunningNode::start(NodeOptions::new(BrokerConfig::load(layers).unwrap().0)).await.unwrap();
    let address = node.ready().listeners[0].to_string();
    for (topic, version) in [("old", &rustls::version::TLS12), ("new", &rustls::version::TLS13)] {
        let connector = client(&authority, &[version], None);
        let mut client = speaking(connect(&connector, &address).await.unwrap());
        client.create_topic(topic, 1, &[]).await;
        // Answers with several ranges of files, larger than what TLS encrypts at a time.
        let values: Vec<Vec<u8>> = (1..=5_u8).map(|n| vec![n; 300_000 * usize::from(n) / 2]).collect();
        for value in &values {
            assert_eq!(client.produce(topic, 0, batch([value.as_slice()])).await.error_code, 0);
        }
        let read = client.read_all(topic, 0).await;
        assert!(read.iter().map(|(_, value)| value).eq(&values), "{version:?}");
    }
    node.shutdown().await.unwrap();
}

/// Tells each client who it is.
struct Mirror;

impl Service for Mirror {
    type Session = String;

    fn open(&self, peer: &Peer) -> String {
        peer.principal.to_string()
    }

    fn call(self: &Arc<Self>, name: &mut String, _: Bytes) -> Reply {
        let size = u32::try_from(name.len()).unwrap().to_be_bytes();
        let framed = [&size, name.as_bytes()].concat();
        Reply::Now(RequestOutcome::Send(vec![Piece::Bytes(framed.into())]))
    }
}

fn mirror(config: &BrokerConfig, clock: Arc<dyn Clock>) -> (SocketServer<Mirror>, String) {
    let quotas = ConnectionQuotas::new(Arc::clone(&clock), ConnectionLimits::none(), AddressRates::default());
    let gate = SocketServer::new(
        Arc::new(Mirror),
        Limits::default(),
        quotas,
        Pools::new(Default::default(), 1 << 20),
        clock,
    );
    let tls = TlsServer::new(&config.tls["SSL"], &|path| std::fs::read(path)).unwrap();
    let listener = Listener::bind("SSL", &ListenAddress::parse("127.0.0.1:0").unwrap(), 50).unwrap();
    let address = listener.address().to_string();
    gate.open(listener.with_tls(Some(Arc::new(tls))));
    (gate, address)
}

/// Who the listener says a client is; an error where it lets nobody in.
async fn name(connector: &TlsConnector, address: &str) -> std::io::Result<String> {
    let mut stream = connect(connector, address).await?;
    stream.write_all(b"\0\0\0\x08whoami??").await?;
    let mut name = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut name).await?;
    Ok(String::from_utf8(name).unwrap())
}

#[tokio::test]
async fn a_client_certificate_gives_the_principal_where_the_listener_requests_one() {
    let authority = Authority::new("authority");
    let stranger = Authority::new("stranger");
    let broker = authority.issue("broker", HOSTS);
    let anna = authority.issue("Anna", &[]);
    let expired = authority.issue_expired("Anna", &[]);
    let forged = stranger.issue("Anna", &[]);
    let trusted = authority.pem();
    let by_rule = ("ssl.principal.mapping.rules", "RULE:^CN=(A[a-z]+),.*$/$1/L");
    let user = Some("User:CN=Anna,O=klamm");
    let nobody = Some("User:ANONYMOUS");
    for (auth, rules, shown, principal) in [
        ("none", None, Some(&anna), nobody),
        ("requested", None, None, nobody),
        ("requested", None, Some(&anna), user),
        ("requested", None, Some(&forged), None),
        ("required", None, Some(&anna), user),
        ("required", None, None, None),
        ("required", None, Some(&forged), None),
        ("required", None, Some(&expired), None),
        ("required", Some(by_rule), Some(&anna), Some("User:anna")),
        ("required", Some(by_rule), Some(&broker), None),
    ] {
        let mut more = vec![("ssl.client.auth", auth), ("ssl.truststore.certificates", trusted.as_str())];
        more.extend(rules);
        let (_gate, address) = mirror(&config(&broker, &more), SystemClock::new());
        for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
            let named = name(&client(&authority, &[version], shown), &address).await;
            assert_eq!(named.as_deref().ok(), principal, "{auth}, {rules:?}, {version:?}: {named:?}");
        }
    }
}

#[tokio::test]
async fn only_the_versions_that_are_enabled_are_spoken() {
    let authority = Authority::new("authority");
    let config = config(&authority.issue("broker", HOSTS), &[("ssl.enabled.protocols", "TLSv1.3")]);
    let (_gate, address) = mirror(&config, SystemClock::new());
    assert!(name(&client(&authority, &[&rustls::version::TLS12], None), &address).await.is_err());
    assert!(name(&client(&authority, &[&rustls::version::TLS13], None), &address).await.is_ok());
}

/// What the log says of a client that sends `bytes` and no more.
async fn handshake_error(tls: &TlsServer, bytes: &[u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.write_all(bytes).await.unwrap();
    client.shutdown().await.unwrap();
    let rejected = tls.greet(listener.accept().await.unwrap().0).await.unwrap_err();
    let mut response = Vec::new();
    // A reset is no response either.
    let _ = client.read_to_end(&mut response).await;
    assert!(response.is_empty(), "a client that speaks no TLS would take it for a size");
    rejected.to_string()
}

#[tokio::test]
async fn a_client_without_tls_is_named_as_such() {
    let config = config(&Authority::new("authority").issue("broker", HOSTS), &[]);
    let tls = TlsServer::new(&config.tls["SSL"], &|_| Err(std::io::ErrorKind::NotFound.into())).unwrap();
    for (bytes, word) in [
        (
            &b"\0\0\0\x14\0\x12\0\x03\0\0\0\x01"[..],
            "the client sent plain text, but this listener uses TLS: set the client's security.protocol to SSL",
        ),
        (b"GET / HTTP/1.1\r\n", "the client sent HTTP"),
        (b"", "before the TLS handshake"),
        (b"\x16\x03\x01", "in the middle of the TLS handshake"),
    ] {
        let message = handshake_error(&tls, bytes).await;
        assert!(message.contains(word), "{bytes:?}: {message}");
    }
}

#[tokio::test]
async fn a_handshake_that_does_not_end_is_closed_in_time() {
    let authority = Authority::new("authority");
    let clock = ManualClock::new(0);
    let (_gate, address) =
        mirror(&config(&authority.issue("broker", HOSTS), &[]), Arc::<ManualClock>::clone(&clock));
    let mut slow = TcpStream::connect(&address).await.unwrap();
    slow.write_all(b"\x16\x03\x01\x02").await.unwrap();
    let mut byte = [0];
    let closed = loop {
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        match slow.try_read(&mut byte) {
            Ok(0) => break clock.elapsed(),
            Ok(_) => panic!("an answer to half a handshake"),
            Err(_) => clock.advance(Duration::from_secs(1)),
        }
        assert!(clock.elapsed() < Duration::from_secs(1_000));
    };
    assert!(closed >= Duration::from_secs(30), "{closed:?}");
}

#[tokio::test]
async fn damage_within_tls_costs_its_own_connection_alone() {
    let authority = Authority::new("authority");
    let (_gate, address) = mirror(&config(&authority.issue("broker", HOSTS), &[]), SystemClock::new());
    let connector = client(&authority, &[&rustls::version::TLS13], None);
    let mut bystander = connect(&connector, &address).await.unwrap();
    let mut damaged = connect(&connector, &address).await.unwrap();
    damaged.get_mut().0.write_all(&[0x17, 3, 3, 0, 40]).await.unwrap();
    damaged.get_mut().0.write_all(&[7; 40]).await.unwrap();
    let mut rest = Vec::new();
    assert!(damaged.read_to_end(&mut rest).await.is_err() && rest.is_empty());
    bystander.write_all(b"\0\0\0\x08whoami??").await.unwrap();
    assert_eq!(bystander.read_u32().await.unwrap(), 14, "User:ANONYMOUS");
}

#[tokio::test]
async fn a_listener_whose_certificate_cannot_be_used_does_not_start() {
    let authority = Authority::new("authority");
    let broker = authority.issue("broker", HOSTS);
    let other = authority.issue("other", HOSTS);
    let mixed = Issued { certificate: broker.certificate, key: other.key };
    let root = tempfile::tempdir().unwrap();
    let start = async |flags: Vec<(String, String)>| {
        let layers = Layers { flags, dirs: vec![root.path().to_owned()], ..Layers::default() };
        let started = RunningNode::start(NodeOptions::new(BrokerConfig::load(layers).unwrap().0)).await;
        started.err().unwrap().to_string()
    };
    let message = start(settings(&mixed, &[])).await;
    assert!(message.contains("listener SSL") && message.contains("does not belong"), "{message}");
    let testdata = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata/tls");
    for (file, word) in [("keytool.jks", "ssl.key.password"), ("ed448.pem", "its key is Ed448")] {
        let path = testdata.join(file).display().to_string();
        let flags = [("listeners", "SSL://127.0.0.1:0"), ("ssl.keystore.location", &path)];
        let message = start(flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec()).await;
        assert!(message.contains(word), "{file}: {message}");
    }
    assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0, "nothing was written");
}

#[tokio::test]
async fn a_tls_port_counts_its_connections_from_the_first_byte() {
    let authority = Authority::new("authority");
    let (gate, address) = mirror(&config(&authority.issue("broker", HOSTS), &[]), ManualClock::new(0));
    let address: SocketAddr = address.parse().unwrap();
    let silent = TcpStream::connect(address).await.unwrap();
    // A stop does not wait for an unfinished handshake. The clock stands still, so no timeout ends it.
    tokio::time::timeout(PATIENCE, gate.close(Duration::from_secs(60))).await.unwrap();
    drop(silent);
}
