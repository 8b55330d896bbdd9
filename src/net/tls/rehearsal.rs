//! Handshakes in memory, which show whether two nodes' settings fit before either uses them.

use klamm_config::{ClientAuth, ListenerTls, ServerVerification, TlsSettings};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{Connection, Error};

use super::handshake_error::{ConnectError, HandshakeError};
use super::trust::{ClientTrust, Trust};
use super::{ReadFile, SERVER_GROUPS, TlsClient, TlsError, TlsServer, provider, stores};

/// `tls` with PEM text in place of files, which may change.
pub fn inlined(tls: &ListenerTls, read: &ReadFile<'_>) -> Result<ListenerTls, TlsError> {
    let mut inlined = tls.clone();
    if let Some(store) = &mut inlined.settings.key_store {
        *store = stores::inline_key_store(&stores::identity(store, read)?);
    }
    if let Some(store) = &mut inlined.settings.trust_store {
        *store = stores::inline_trust_store(&stores::authorities(store, read)?);
    }
    Ok(inlined)
}

/// Connects a node with the settings `client` to a listener with `server`. Without a `host`, no name is verified.
pub fn rehearse_handshake(
    client: &ListenerTls,
    server: &ListenerTls,
    host: Option<&str>,
    read: &ReadFile<'_>,
) -> Result<(), TlsError> {
    let mut settings = client.settings.clone();
    if host.is_none() && settings.server_check == ServerVerification::Name {
        settings.server_check = ServerVerification::Authority;
    }
    let client = TlsClient::new(&settings, read)?.session(host.unwrap_or("localhost"));
    let mut client = Connection::from(client.map_err(|error| TlsError::Handshake(error.to_string()))?);
    let mut server = Connection::from(TlsServer::new(server, read)?.session()?);
    loop {
        let sent = deliver(&mut client, &mut server).map_err(refused_by_server)?;
        let answered = deliver(&mut server, &mut client)
            .map_err(|error| TlsError::Handshake(ConnectError::Tls(error).cause()))?;
        if !sent && !answered {
            return Ok(());
        }
    }
}

/// Whether `from` had anything to send.
fn deliver(from: &mut Connection, to: &mut Connection) -> Result<bool, Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(!bytes.is_empty())
}

fn refused_by_server(error: Error) -> TlsError {
    TlsError::Handshake(HandshakeError::Tls(error).to_string())
}

/// Checks the change from `old` to `new` of a node that only connects. Its certificate may be unfit for a listener, so
/// the old truststore stands for the listeners: for the clients that they accept, and for the authorities that they have.
pub fn rehearse_as_client(old: &TlsSettings, new: &TlsSettings, read: &ReadFile<'_>) -> Result<(), TlsError> {
    let (before, after) = (trusted(old, read)?, trusted(new, read)?);
    if !before.is_empty() && !before.iter().any(|authority| after.contains(authority)) {
        return Err(TlsError::Handshake("the new truststore has no certificate of the old one".to_owned()));
    }
    if verify_client(old, old, read).is_ok() {
        verify_client(old, new, read)?;
        verify_client(new, old, read)?;
    }
    Ok(())
}

/// Checks that a listener with the truststore of `listener` accepts the certificate of `client`.
pub fn verify_client(
    listener: &TlsSettings,
    client: &TlsSettings,
    read: &ReadFile<'_>,
) -> Result<(), TlsError> {
    let store = client.key_store.as_ref().ok_or_else(|| refused_by_server(Error::NoCertificatesPresented))?;
    let chain = stores::identity(store, read)?.certificates;
    let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let trust = Trust::new(trusted(listener, read)?, &*provider(listener, SERVER_GROUPS)?);
    let verified =
        ClientTrust::new(trust, ClientAuth::Required).verify_client_cert(own, issuers, UnixTime::now());
    verified.map(drop).map_err(refused_by_server)
}

fn trusted(settings: &TlsSettings, read: &ReadFile<'_>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    settings.trust_store.as_ref().map_or(Ok(Vec::new()), |store| stores::authorities(store, read))
}
