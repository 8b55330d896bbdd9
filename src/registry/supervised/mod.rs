//! The registry as the child process of a broker (`serve --registry`). The broker supplies the listening socket, the
//! certificates and every connection to the cluster, so the child reads no configuration and holds no password.

mod parent;
pub mod protocol;

use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::Arc;

use klamm_client::{Bootstrap, ClientOptions, Cluster};
use klamm_net::tls::{TlsClient, TlsServer};
use klamm_types::SCHEMAS_TOPIC;
pub(crate) use parent::Parent;
use protocol::{Call, Command, InlineTls, Settings, read_message, receive_descriptor};
use tokio::io::BufReader;
use tokio::net::unix::OwnedReadHalf;
use tokio::net::{TcpListener, UnixStream};

use crate::{Authenticator, GROUP, RegistryError, RegistryOptions, RunningRegistry};

/// The `client.id` of the registry's requests.
pub const CLIENT_ID: &str = "schema-registry";

enum Ending {
    Stop,
    /// Nothing may delay the exit: the next broker needs the port.
    Orphaned,
}

/// Serves until the broker sends [`Command::Stop`] or exits, or until `stop` resolves. Returns `false` after a failure, which
/// has been logged or reported to the broker.
pub async fn run(stop: impl Future<Output = ()>) -> Result<bool, RegistryError> {
    let (control, listener) = inherit().await?;
    let (commands, control) = control.into_split();
    let mut commands = BufReader::new(commands);
    let parent = Arc::new(Parent { control });
    let mut settings: Settings = read_message(&mut commands).await?;
    let tls = settings.tls.take().map(Tls::new).transpose()?;
    let mut ending = std::pin::pin!(async {
        tokio::select! {
            ending = follow(commands, tls.as_ref()) => ending,
            () = stop => Ending::Stop,
        }
    });
    let starting = async {
        let started = start(settings, tls.as_ref(), listener, &parent).await;
        let report = Call::Started(started.as_ref().map(drop).map_err(ToString::to_string));
        parent.call::<()>(&report).await.ok().and(started.ok())
    };
    let mut registry = tokio::select! {
        started = starting => match started {
            Some(registry) => registry,
            None => return Ok(false),
        },
        _ = &mut ending => return Ok(true),
    };
    tokio::select! {
        ending = &mut ending => if let Ending::Stop = ending { registry.stop().await },
        () = registry.failed() => return Ok(false),
    }
    Ok(true)
}

/// The control socket and the listening socket.
async fn inherit() -> io::Result<(UnixStream, TcpListener)> {
    let control = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Fails if standard input is not a socket. A terminal must not be left non-blocking.
    control.local_addr()?;
    control.set_nonblocking(true)?;
    let control = UnixStream::from_std(control)?;
    let listener = receive_descriptor(&control).await?.ok_or(io::ErrorKind::InvalidData)?;
    Ok((control, TcpListener::from_std(listener.into())?))
}

async fn start(
    settings: Settings,
    tls: Option<&Tls>,
    listener: TcpListener,
    parent: &Arc<Parent>,
) -> Result<RunningRegistry, RegistryError> {
    let client = ClientOptions { client_id: CLIENT_ID.to_owned(), ..ClientOptions::default() };
    let authenticator: Arc<dyn Authenticator> = Arc::<Parent>::clone(parent);
    let options = RegistryOptions {
        cluster: Cluster::connect(Bootstrap::Dial(Arc::<Parent>::clone(parent)), client).await?,
        authenticator: settings.checks_clients.then_some(authenticator),
        tls: tls.map(|tls| Arc::clone(&tls.server)),
        forwarding_tls: tls.and_then(|tls| tls.client.clone()),
        host: settings.host,
        topic: SCHEMAS_TOPIC.to_owned(),
        group: GROUP.to_owned(),
    };
    RunningRegistry::start_under(Some(Arc::clone(parent)), settings.member_id, options, listener).await
}

async fn follow(mut commands: BufReader<OwnedReadHalf>, tls: Option<&Tls>) -> Ending {
    loop {
        match (read_message(&mut commands).await, tls) {
            (Ok(Command::RenewTls(renewed)), Some(tls)) => tls.renew(renewed),
            (Ok(Command::RenewTls(_)), None) => {}
            (Ok(Command::Stop), _) => return Ending::Stop,
            (Err(_), _) => return Ending::Orphaned,
        }
    }
}

struct Tls {
    server: Arc<TlsServer>,
    /// `None` if neither the listener nor the system trusts any authority.
    client: Option<Arc<TlsClient>>,
}

fn no_files(_: &Path) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::NotFound.into())
}

impl Tls {
    fn new(tls: InlineTls) -> Result<Self, RegistryError> {
        let tls = tls.into_settings();
        let client = TlsClient::new(&tls.settings, &no_files).ok().map(Arc::new);
        Ok(Self { server: Arc::new(TlsServer::new(&tls, &no_files)?), client })
    }

    fn renew(&self, tls: InlineTls) {
        let tls = tls.into_settings();
        let renewed = self.server.renew(&tls, &no_files).and_then(|()| {
            self.client.as_ref().map_or(Ok(()), |client| client.renew(&tls.settings, &no_files))
        });
        match renewed {
            Ok(()) => tracing::info!("the schema registry uses the renewed certificates"),
            Err(error) => tracing::warn!("the schema registry keeps its old certificates: {error}"),
        }
    }
}
