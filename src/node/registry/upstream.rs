//! How the broker reaches the cluster on behalf of its registry.
//!
//! A standalone node serves the connections itself, as the principal `Service:schema-registry`, which has fixed ACLs. In a
//! cluster, the schemas topic and the election group can be on any broker, so the connections go to the inter-broker listeners
//! with this node's credentials. Those never leave the broker process.

use std::io;
use std::sync::Arc;

use klamm_client::{Bootstrap, ClientError, ClientOptions, Cluster};
use klamm_net::Peer;
use klamm_net::listener::Attacher;
use klamm_net::outgoing::{Address, ConnectionOptions, Dial, Dialed};
use klamm_net::socket::Socket;
use klamm_registry::supervised::CLIENT_ID;
use klamm_security::Principal;
use klamm_types::Boxed;
use tokio::net::UnixStream;

/// Names of configured listeners are upper case, so this one never requires SASL.
const LISTENER: &str = "registry";

#[derive(Clone)]
pub(super) struct Upstream {
    bootstrap: Bootstrap,
    pub(super) options: ClientOptions,
}

impl Upstream {
    pub(super) fn new(attacher: &Attacher, inter_broker: Option<(Vec<Address>, ConnectionOptions)>) -> Self {
        let options = ClientOptions { client_id: CLIENT_ID.to_owned(), ..ClientOptions::default() };
        match inter_broker {
            None => Self { bootstrap: Bootstrap::Dial(Arc::new(InProcess(Arc::clone(attacher)))), options },
            Some((addresses, ConnectionOptions { tls, login, .. })) => Self {
                bootstrap: Bootstrap::Addresses(addresses),
                options: ClientOptions { tls, login, ..options },
            },
        }
    }

    pub(super) async fn connect(&self) -> Result<Cluster, ClientError> {
        Cluster::connect(self.bootstrap.clone(), self.options.clone()).await
    }
}

struct InProcess(Attacher);

impl Dial for InProcess {
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>> {
        Box::pin(async {
            let mut peer = Peer::new(LISTENER.into(), CLIENT_ID.into(), None);
            peer.principal = Arc::new(Principal::schema_registry());
            Ok(attach(&self.0, peer)?.into())
        })
    }
}

/// A connection that the broker serves as if it came from `peer`.
pub(super) fn attach(attacher: &Attacher, peer: Peer) -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    attacher(Socket::Unix(theirs), peer);
    Ok(ours)
}
