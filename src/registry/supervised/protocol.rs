//! What a broker and its registry process send each other. Messages are lines of JSON.
//!
//! ```text
//! control socket (the child's standard input)
//!   broker → child   the listening socket (SCM_RIGHTS), then Settings, then any number of Commands
//!   child → broker   one new socket for each call (SCM_RIGHTS)
//! socket of a call
//!   child → broker   a Call
//!   broker → child   its result; after Call::Connect, Kafka's protocol instead
//! ```
//!
//! The end of the control socket tells each side that the other has exited. No socket has a name, so no other process can connect.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use klamm_config::{
    ClientAuth, KeyStore, ListenerTls, Password, ServerVerification, Source, TlsSettings, TlsVersion,
    TrustStore,
};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Interest,
};
use tokio::net::UnixStream;

use crate::Credentials;

/// Set in the environment of `klamm registry` if a broker supervises it.
pub const SUPERVISED_VARIABLE: &str = "KLAMM_REGISTRY_SUPERVISED";
/// Enough for a large truststore.
const MESSAGE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Serialize, Deserialize)]
pub struct Settings {
    /// The host name under which other registries reach this one.
    pub host: Option<String>,
    pub tls: Option<InlineTls>,
    /// Whether every HTTP client must pass [`Call::Authenticate`].
    pub checks_clients: bool,
    /// The previous child's id in the election group. Without it, the next election would wait for that session to expire.
    pub member_id: String,
}

#[derive(Serialize, Deserialize)]
pub enum Command {
    RenewTls(InlineTls),
    /// Leave the election group and exit.
    Stop,
}

#[derive(Serialize, Deserialize)]
pub enum Call {
    /// Opens a connection to the cluster.
    Connect,
    /// Returns an [`crate::AuthResult`].
    Authenticate(Credentials),
    /// Returns when the broker's record validation has read the schemas topic up to this offset.
    AwaitOffset(i64),
    /// Reports the next [`Settings::member_id`].
    MemberId(String),
    /// Reports that the registry serves requests, or why it cannot.
    Started(Result<(), String>),
}

/// A listener's TLS settings, with its key and certificates as PEM.
#[derive(Clone, Serialize, Deserialize)]
pub struct InlineTls {
    certificates: String,
    key: String,
    authorities: Option<String>,
    allows_tls_1_2: bool,
    allows_tls_1_3: bool,
    cipher_suites: Vec<String>,
    checks_host_names: bool,
    /// `None`: no client certificate is requested.
    requires_client_certificate: Option<bool>,
    principal_rules: Option<String>,
}

impl InlineTls {
    /// `tls` must come from [`klamm_net::tls::TlsServer::watch_settings`], which names no files.
    pub fn new(tls: &ListenerTls) -> Self {
        let text = |source: &Source| match source {
            Source::Text(text) => text.reveal().to_owned(),
            Source::File(_) => String::new(),
        };
        let TlsSettings { key_store, trust_store, versions, cipher_suites, server_check } = &tls.settings;
        Self {
            certificates: key_store.as_ref().map(|store| text(&store.certificates)).unwrap_or_default(),
            key: key_store.as_ref().map(|store| text(&store.key)).unwrap_or_default(),
            authorities: trust_store.as_ref().map(|store| text(&store.certificates)),
            allows_tls_1_2: versions.contains(&TlsVersion::V1_2),
            allows_tls_1_3: versions.contains(&TlsVersion::V1_3),
            cipher_suites: cipher_suites.clone(),
            checks_host_names: *server_check == ServerVerification::Name,
            requires_client_certificate: match tls.client_auth {
                ClientAuth::None => None,
                ClientAuth::Requested => Some(false),
                ClientAuth::Required => Some(true),
            },
            principal_rules: tls.principal_rules.clone(),
        }
    }

    pub(super) fn into_settings(self) -> ListenerTls {
        let source = |text: String| Source::Text(Password::new(text));
        let certificates = source(self.certificates);
        let key = source(self.key);
        let versions = [(self.allows_tls_1_2, TlsVersion::V1_2), (self.allows_tls_1_3, TlsVersion::V1_3)];
        ListenerTls {
            settings: TlsSettings {
                key_store: Some(KeyStore { certificates, key, password: None, key_password: None }),
                trust_store: self
                    .authorities
                    .map(|text| TrustStore { certificates: source(text), password: None }),
                versions: versions
                    .into_iter()
                    .filter_map(|(allowed, version)| allowed.then_some(version))
                    .collect(),
                cipher_suites: self.cipher_suites,
                server_check: if self.checks_host_names {
                    ServerVerification::Name
                } else {
                    ServerVerification::Authority
                },
            },
            client_auth: match self.requires_client_certificate {
                None => ClientAuth::None,
                Some(false) => ClientAuth::Requested,
                Some(true) => ClientAuth::Required,
            },
            principal_rules: self.principal_rules,
            // The broker has already accepted any renewal that it passes on.
            allow_dn_changes: true,
            allow_san_changes: true,
        }
    }
}

pub async fn write_message(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

/// Not cancel safe.
pub async fn read_message<T: DeserializeOwned>(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<T> {
    let mut line = Vec::new();
    if stream.take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut line).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}

pub async fn send_descriptor(stream: &UnixStream, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let descriptors = [descriptor];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        Ok(sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?)
    };
    stream.async_io(Interest::WRITABLE, send).await.map(drop)
}

/// `None` if the kernel dropped the descriptor because this process has too many open. The end of the stream is an error.
pub async fn receive_descriptor(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        if recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?.bytes
            == 0
        {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        }))
    };
    stream.async_io(Interest::READABLE, receive).await
}
