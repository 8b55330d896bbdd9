//! `klamm registry`: a schema registry that stores its schemas in a topic.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::embedded::Purpose;
use klamm_cli_base::exit::{Exit, Signals, usage};
use klamm_cli_base::output::{Output, WhenClosed};
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientConfig, Cluster};
use klamm_config::{ClientAuth, KeyStore, ListenerTls, Source, TlsSettings};
use klamm_net::tls::TlsServer;
use klamm_registry::supervised::{self, protocol::SUPERVISED_VARIABLE};
use klamm_registry::{Authenticator, ClusterAuthenticator, GROUP, RegistryOptions, RunningRegistry};
use klamm_types::SCHEMAS_TOPIC;
use tokio::net::TcpListener;

/// Run a Confluent-compatible schema registry
///
/// Schemas are stored in the topic _schemas in the format of Confluent's registry, so either can take over from the
/// other. Processes that share a topic elect a leader, which writes; all of them serve requests. Prints `ready …` on
/// stdout once it accepts requests.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm registry -d data
  klamm registry -b kafka1:9092
  klamm registry -b kafka1:9092 --listen 0.0.0.0:8081 --advertise schemas1.example.org --login
  klamm registry --certificate server.pem --key server.key --listen 0.0.0.0:8081
  curl -X POST -d '{\"schema\": \"\\\"string\\\"\"}' http://localhost:8081/subjects/orders-value/versions")]
pub struct Args {
    /// Address to listen on; port 0 chooses a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8081")]
    listen: String,

    /// Host name under which other registries reach this one [default: the address of --listen, or the host name for 0.0.0.0]
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,

    /// Authenticate clients as users of the cluster; reading and changing schemas requires the Read and Write
    /// permissions on the topic
    #[arg(long)]
    login: bool,

    /// Enable TLS with the certificate in this file, PEM or PKCS12
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,

    /// The certificate's private key, if it is in a separate file
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,

    /// Topic that stores the schemas
    #[arg(long, value_name = "TOPIC", default_value = SCHEMAS_TOPIC)]
    topic: String,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    klamm_observe::log_to_stderr("info");
    if std::env::var_os(SUPERVISED_VARIABLE).is_some() {
        return run_supervised();
    }
    let tls = args.certificate.as_ref().map(|file| tls(file, args.key.as_ref())).transpose()?;
    if args.login && matches!(args.connection.target()?, Target::Dir(_)) {
        return Err(usage("'--login' requires a running broker: specify one with '-b HOST:PORT'"));
    }
    let logins = if args.login { Some(args.connection.client_config(output)?) } else { None };
    args.connection.with_broker(Purpose::Writing, output, async |cluster, output| {
        cluster.options().reach_limit.lift();
        serve(args, cluster, logins, tls, output).await
    })
}

/// Runs as the child process of `serve --registry`.
fn run_supervised() -> anyhow::Result<Exit> {
    // Linux names a process that was started through /proc/self/exe "exe".
    let _ = std::fs::write("/proc/self/comm", "klamm-registry");
    let runtime = Runtime::new(std::thread::available_parallelism().map_or(2, usize::from))?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::all()?;
        supervised::run(async { while signals.next_of_service().await.is_none() {} }).await
    });
    runtime.shutdown_timeout(Duration::ZERO);
    Ok(if outcome? { Exit::Done } else { Exit::Failed })
}

/// Registries that share a topic elect their leader in this group.
fn group(topic: &str) -> String {
    if topic == SCHEMAS_TOPIC { GROUP.to_owned() } else { format!("{GROUP}-{topic}") }
}

fn tls(certificate: &std::path::Path, key: Option<&PathBuf>) -> anyhow::Result<Arc<TlsServer>> {
    let key = key.map_or(certificate, PathBuf::as_path);
    let key_store = KeyStore {
        certificates: Source::File(certificate.to_owned()),
        key: Source::File(key.to_owned()),
        password: None,
        key_password: None,
    };
    let tls = ListenerTls {
        settings: TlsSettings { key_store: Some(key_store), ..TlsSettings::default() },
        client_auth: ClientAuth::None,
        principal_rules: None,
        allow_dn_changes: true,
        allow_san_changes: true,
    };
    let server = TlsServer::new(&tls, &|path| std::fs::read(path));
    Ok(Arc::new(server.map_err(|error| usage(format!("'--certificate': {error}")))?))
}

async fn serve(
    args: &Args,
    cluster: Cluster,
    logins: Option<ClientConfig>,
    tls: Option<Arc<TlsServer>>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::all()?;
    let address = &args.listen;
    let listener = TcpListener::bind(address).await;
    let listener = listener
        .with_context(|| format!("cannot listen on {address}: choose another one with '--listen'"))?;
    let local = listener.local_addr()?;
    if !local.ip().is_loopback() && logins.is_none() {
        tracing::warn!(
            "the registry ({local}) has no authentication: anyone who reaches it can read and change schemas. --login enables it"
        );
    }
    let scheme = if tls.is_some() { "https" } else { "http" };
    let authenticator = logins.map(|config| -> Arc<dyn Authenticator> {
        Arc::new(ClusterAuthenticator {
            config,
            bootstrap: cluster.bootstrap().clone(),
            topic: args.topic.clone(),
        })
    });
    let options = RegistryOptions {
        forwarding_tls: cluster.options().tls.clone(),
        cluster,
        authenticator,
        tls,
        host: args.advertise.clone(),
        topic: args.topic.clone(),
        group: group(&args.topic),
    };
    let mut registry = RunningRegistry::start(options, listener).await?;
    output.when_closed(WhenClosed::Fail("the registry cannot say that it is ready, and stops"));
    output.line(format_args!("ready listener={scheme}://{}", registry.address()))?;
    output.flush_all()?;
    let exit = loop {
        tokio::select! {
            requested = signals.next_of_service() => if let Some(exit) = requested { break exit },
            () = registry.failed() => anyhow::bail!("the registry has failed; see the log lines above"),
        }
    };
    registry.stop().await;
    Ok(exit)
}
