//! `klamm serve`: runs one node in the foreground.
//!
//! 1. [`run`] collects the settings from the flags, the file, the [`environment`] and their [`references`], and validates them.
//! 2. `check_config` rejects what cannot work, and warns of what is unsafe. `prepare` adds the certificates and the [`users`].
//! 3. `serve` starts the node (`node/start`), creates the [`topics`], starts the [`registry`], and waits for a signal.
//!
//! It prints a line on stdout when it accepts connections, notifies systemd, and logs to stderr. SIGTERM, SIGHUP and
//! SIGINT start a clean shutdown: requests that were read get their responses, logs are flushed, and the directory is
//! marked clean. Further signals are ignored, as in Kafka, because `timeout` and some supervisors send more than one.
//! Without a terminal, SIGHUP reloads the certificates instead, if there are any or if the broker is a service of systemd.

mod environment;
mod heap;
mod invalid_setting;
mod ipv6;
mod memory_limit;
mod metadata_dir;
mod metrics;
mod references;
mod registry;
mod review;
mod systemd;
mod topics;
mod unprotected;
mod users;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use environment::EnvironmentArgs;
use klamm_cli_base::args::parse_property;
use klamm_cli_base::buckets::{check_tier, require_local};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, Signals, bad_file, usage};
use klamm_cli_base::output::{Output, WhenClosed};
use klamm_cli_base::process::return_large_allocations;
use klamm_cli_base::text_file;
use klamm_client::files::{ClientCertificate, ClientFiles};
use klamm_config::{BrokerConfig, ConfigError, Layers, ListenerTls, SecurityProtocol, properties};
use klamm_directory::writing::{check_path, reject_zookeeper_mode};
use klamm_node::embedded::{LockHolder, unwritable_partition};
use klamm_node::registry::{RegistryConfig, SupervisedRegistry};
use klamm_node::{
    AuditFile, AuditLog, AuditTarget, BootstrapCertificates, BootstrapTopic, BootstrapUser, BootstrapUsers,
    NodeOptions, PasswordSecrets, Ready, RunningNode, SecurityFlags, StopError,
};
use klamm_storage::disk::replace_with_mode;
use klamm_types::{TopicName, suggest};
pub(crate) use review::review;
use topics::TopicArgs;

/// Run a broker until SIGTERM or SIGINT
///
/// Serves Apache Kafka clients from a log directory in Kafka's format, and creates the directory if it is missing.
/// A new directory is private to its owner.
/// Prints `ready node=… listener=…` on stdout once it accepts requests, and notifies systemd (Type=notify). Logs go to
/// stderr; KLAMM_LOG sets their level (error, warn, info, debug).
///
/// Commands with -d DIR keep working: the broker takes the directory over from running commands, and serves them
/// through the socket DIR/.klamm.sock. DIR/.lock is empty, but reserves up to 8 MiB so that a broker can start on a
/// full disk.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm serve -d data
  klamm serve -d data --listen 127.0.0.1:0 --listen unix:/run/klamm.sock
  klamm serve -d data --topic orders:3 --topic events:6:1,cleanup.policy=compact
  klamm serve -d /disk1 -d /disk2 --listen 127.0.0.1:9094
  klamm serve -d data --set listeners=PLAINTEXT://0.0.0.0:9092 --advertise kafka.example.org:9092
  klamm serve -d n1 --node 1 --listen 127.0.0.1:9092 --quorum 1@127.0.0.1:9192,2@127.0.0.1:9193,3@127.0.0.1:9194
  klamm serve -d data --listen 0.0.0.0:9093 --advertise kafka.example.org:9093 --tls --user anna
  klamm serve -d data --tier s3://kafka/prod --topic events,remote.storage.enable=true
  klamm serve -d data --registry 127.0.0.1:8081
  klamm serve -d data --user anna --audit-log /var/log/klamm/audit.json
  klamm serve --config server.properties --set log.retention.hours=24")]
pub struct Args {
    /// Log directory; repeat for several disks. The first one holds the metadata log, unless --set names a
    /// metadata.log.dir [env: KLAMM_DIR]
    #[arg(short, long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,

    /// Address to listen on, or unix:PATH; port 0 chooses a free port [default: 127.0.0.1:9092]
    ///
    /// An address beyond the loopback needs authentication, such as --user. For a listener that admits everybody, use
    /// '--set listeners=PLAINTEXT://HOST:PORT' instead.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Vec<String>,

    /// Address that clients connect to, if it differs from --listen
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Vec<String>,

    /// Id of the node; an existing directory keeps its id [default: 1]
    #[arg(long, value_name = "ID")]
    node: Option<i32>,

    /// Voters of the controller quorum. If this node is one of them, its entry is its controller listener
    #[arg(long, value_name = "ID@HOST:PORT,…")]
    quorum: Option<String>,

    /// Enable TLS, with certificates that klamm generates once. DIR stores them and the client properties files.
    /// If DIR is read-only, new files go to the first log directory. Listeners from --config or --set keep their
    /// protocol [default: the first log directory]
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true)]
    tls: Option<Option<PathBuf>>,

    /// Require SASL/SCRAM authentication, and create this super user; repeat for several. SOURCE supplies the password:
    /// file:PATH, env:VARIABLE or - (standard input) [default: a generated password]
    ///
    /// The credentials are written to client.properties and librdkafka.properties, in the directory of --tls or the
    /// first log directory. Other clients need credentials ('klamm users add') and ACLs ('klamm acls allow'). In a
    /// cluster, give every node the same --user flags and --tls=DIR. A directory that has been served with --user or --tls
    /// refuses to start with less.
    #[arg(long = "user", value_name = "NAME[=SOURCE]")]
    users: Vec<String>,

    /// Log each denied request as JSON, to a line of FILE or a record of a topic in this cluster
    ///
    /// The fields are time, principal, host, operation, resource_type, resource, allowed, rule, request, references.
    /// Requests never wait for the audit log: entries that cannot be written in time are counted in a field 'lost'.
    #[arg(long, value_name = "FILE|topic:NAME")]
    audit_log: Option<String>,

    /// Also write allowed requests to the audit log
    #[arg(long, requires = "audit_log")]
    audit_allowed: bool,

    /// Bucket for the older segments of topics with remote.storage.enable=true; also gs:// and az://
    ///
    /// Every node of a cluster needs the same address. Credentials come from the environment, as for 'klamm backup'.
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    tier: Option<String>,

    #[command(flatten)]
    metrics: metrics::Args,

    #[command(flatten)]
    registry: registry::Args,

    #[command(flatten)]
    topics: TopicArgs,

    #[command(flatten)]
    environment: EnvironmentArgs,

    /// Id of a new cluster [default: random, or derived from the list of voters]
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,

    /// A server.properties of Apache Kafka; 'klamm man klamm.properties' explains its keys
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a Kafka configuration key; overrides the file. klamm adds some of its own, such as klamm.memory.limit.bytes
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_property)]
    settings: Vec<(String, String)>,

    /// Time out if a command that holds the directory does not respond for this long
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
}

/// What the node sets up at startup besides the broker.
#[derive(Default)]
struct Startup {
    tls: Option<BootstrapCertificates>,
    users: Option<BootstrapUsers>,
    /// The directory of the client properties files.
    dir: PathBuf,
    /// TLS settings by listener name.
    listeners: BTreeMap<String, ListenerTls>,
    topics: Vec<BootstrapTopic>,
    registry: Option<RegistryConfig>,
    security_flags: SecurityFlags,
    /// Whether it replaces one of Kafka's container images.
    is_for_image: bool,
    /// How long to wait for an unresponsive command that holds a log directory.
    timeout: Duration,
}

pub fn run(mut args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    let tls = args.tls.take();
    klamm_observe::log_to_stderr("info");
    return_large_allocations();
    let audit = args.audit_log.take();
    let audit_allowed = args.audit_allowed;
    let mut topics = std::mem::take(&mut args.topics.topics);
    let registry = args.registry.address.take();
    let is_for_image = args.environment.environment;
    let timeout = args.timeout;
    let file = args.config.clone();
    let users = users::read(&args.users, |name| std::env::var(name).ok())?;

    // The layers of settings: the file, the environment, the flags, and what those imply.
    let mut layers = args.layers(|name| std::env::var_os(name).filter(|value| !value.is_empty()))?;
    let mut request = unprotected::Request::of(&layers);
    let is_secured = tls.is_some() || !users.is_empty();
    let has_default_listeners =
        is_for_image && environment::add_to(&mut layers, &mut topics, &mut request, is_secured)?;
    references::resolve(&mut layers)?.iter().for_each(|warning| tracing::warn!("{warning}"));
    reject_buckets(&layers)?;
    metadata_dir::reconcile(&mut layers);
    layers.users = users.iter().map(|user| user.name.clone()).collect();
    let tls = tls.map(|directory| bootstrap_certificates(directory.as_deref(), &layers));
    layers.tls = tls.as_ref().map(|tls| tls.certificates().clone());
    if has_default_listeners {
        ipv6::widen_defaults(&mut layers);
    }
    references::add_jaas_file(&mut layers).iter().for_each(|warning| tracing::warn!("{warning}"));
    let registry = registry.map(|address| registry::configure(address, &mut layers)).transpose()?;

    let system_memory = layers.system_memory;
    let (config, warnings) = invalid_setting::load(layers, file.as_deref())?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    memory_limit::report(config.memory, system_memory);
    heap::fit_into(config.memory);
    topics::check(&topics, &config)?;
    let security_flags = request.check(&config, tls.as_ref(), &users)?;
    check_config(&config, SecurityProtocol::with(tls.is_some(), !users.is_empty()))?;

    // From here on, files are written.
    let (config, startup) = prepare(config, tls, users)?;
    let mut startup = Startup { topics, registry, security_flags, is_for_image, timeout, ..startup };
    let audit = audit.map(|target| open_audit(&target, audit_allowed, &config)).transpose()?;
    let processors = available_parallelism().map_or(2, usize::from);
    let runtime = klamm_workers::serving_runtime(processors, config.memory.threads_max())?;
    runtime.spawn(heap::trim_periodically());
    let exit = runtime.block_on(serve(config, &mut startup, audit, output));
    // After a signal during startup, a thread that is still recovering logs must not delay the exit.
    runtime.shutdown_background();
    exit
}

fn reject_buckets(layers: &Layers) -> anyhow::Result<()> {
    layers.dirs.iter().try_for_each(|dir| require_local(dir))?;
    // Releases up to 0.4.0 took an address in a setting for a local directory.
    layers.log_dirs().iter().filter(|dir| !dir.exists()).try_for_each(|dir| require_local(dir))
}

/// `protocol` is what `--tls` and `--user` ask for.
fn check_config(config: &BrokerConfig, protocol: SecurityProtocol) -> anyhow::Result<()> {
    config.tier.url.as_deref().map_or(Ok(()), check_tier)?;
    unprotected::warn(config, protocol);
    metrics::warn_if_public(config);
    ipv6::warn(config);
    reject_zookeeper_mode(&config.all_dirs())?;
    for dir in &config.log_dirs {
        check_path(dir)?.inspect(|warning| tracing::warn!("{warning}"));
        unwritable_partition(dir).inspect(|why| tracing::error!("{why}"));
    }
    Ok(())
}

fn open_audit(target: &str, with_allowed: bool, config: &BrokerConfig) -> anyhow::Result<AuditLog> {
    if config.authorizer.is_none() {
        tracing::warn!(
            "no authorizer is configured, so the audit log stays empty: use --user NAME or set authorizer.class.name"
        );
    }
    let target = match target.strip_prefix("topic:") {
        None => AuditTarget::File(target.into()),
        Some(_) if config.client_listeners().next().is_none() => {
            return Err(usage(
                "a controller-only node can write its audit log only to a file: '--audit-log FILE'",
            ));
        }
        Some(topic) => {
            AuditTarget::Topic(TopicName::new(topic).map_err(|error| usage(format!("--audit-log: {error}")))?)
        }
    };
    let location = target.to_string();
    AuditLog::open(target, with_allowed).with_context(|| format!("cannot write the audit log to {location}"))
}

fn bootstrap_certificates(dir: Option<&Path>, layers: &Layers) -> BootstrapCertificates {
    let log_dir = layers.log_dirs().into_iter().next().unwrap_or_default();
    let mut own = BootstrapCertificates::new(dir.unwrap_or(&log_dir), &log_dir);
    // The caller reports an invalid configuration.
    if let Ok((config, _)) =
        BrokerConfig::load(Layers { tls: Some(own.certificates().clone()), ..layers.clone() })
    {
        own.keep_given_trust(&config);
    }
    own
}

/// Generates the requested certificates and passwords that are missing.
fn prepare(
    config: BrokerConfig,
    tls: Option<BootstrapCertificates>,
    users: Vec<BootstrapUser>,
) -> anyhow::Result<(BrokerConfig, Startup)> {
    let dir = tls.as_ref().map(|own| own.clients_dir().to_owned());
    let dir = dir.or_else(|| config.log_dirs.first().cloned()).unwrap_or_default();
    if !users.is_empty() {
        if config.client_listeners().next().is_some() && config.sasl.is_empty() {
            return Err(usage(
                "'--user' needs a SASL listener, and the configuration has none: replace its listeners with \
                '--listen HOST:PORT', or give one SASL_SSL in listener.security.protocol.map",
            ));
        }
        if tls.is_none() && config.lacks_inter_broker_credentials() {
            return Err(usage(
                "'--user' on a node of a cluster needs '--tls=DIR' with the same DIR for all nodes: they authenticate to each \
                other with its files",
            ));
        }
    }
    if let Some(tls) = &tls {
        tls.prepare(&config)?;
    }
    let listeners = config.tls.clone();
    if users.is_empty() {
        return Ok((config, Startup { tls, dir, listeners, ..Startup::default() }));
    }
    let secrets = tls.as_ref().map(|tls| tls.secrets(&config)).transpose()?;
    let given_dir = tls.as_ref().map_or(dir.as_path(), BootstrapCertificates::dir);
    let users = BootstrapUsers::new(users, given_dir, &dir, &secrets.unwrap_or_else(PasswordSecrets::random));
    let config = config.with_inter_broker_password(users.inter_broker_password().reveal());
    Ok((config, Startup { tls, users: Some(users), dir, listeners, ..Startup::default() }))
}

async fn serve(
    config: BrokerConfig,
    startup: &mut Startup,
    audit: Option<AuditLog>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::all()?;
    let (mut broker, mut holder) = tokio::select! {
        started = start(config, &mut *startup) => started?,
        exit = systemd::stop_signal(&mut signals) => return Ok(exit),
    };
    let audit = audit.and_then(|log| broker.write_audit(log));
    let mut registry = None;
    let started = tokio::select! {
        started = announce(&broker, startup, &mut registry, output) => started.map(|()| None),
        exit = systemd::stop_signal(&mut signals) => Ok(Some(exit)),
    };
    let outcome = match started.transpose() {
        Some(outcome) => outcome,
        None => loop {
            tokio::select! {
                exit = signals.next_of_service() => match exit {
                    // SIGHUP without a terminal reloads the certificates.
                    None if broker.renew_certificates() || systemd::is_service() => {}
                    exit => break Ok(exit.unwrap_or(Exit::Done)),
                },
                request = holder.next() => holder.handle(request, &mut broker),
                () = broker.failed() => return Err(anyhow!("all log directories have failed; the next start will recover their logs")),
            }
        },
    };
    systemd::notify(systemd::STOPPING);
    if let Some(registry) = registry {
        registry.stop().await;
    }
    tokio::select! {
        stopped = stop(broker, audit) => {
            stopped.context("the directory could not be marked clean; the next start will recover its logs")?;
        }
        () = ignore(&mut signals) => {}
    }
    outcome
}

/// Starts the registry, if there is one, and prints the ready lines.
async fn announce(
    broker: &RunningNode,
    startup: &mut Startup,
    registry: &mut Option<SupervisedRegistry>,
    output: &mut Output,
) -> anyhow::Result<()> {
    startup.write_client_files(broker, output)?;
    klamm_cli_base::UNOPTIMIZED.inspect(|note| tracing::info!("{note}"));
    output.when_closed(WhenClosed::Fail("the broker cannot say that it is ready, and stops"));
    output.line(broker.ready())?;
    if let Some(config) = startup.registry.take() {
        let registry = registry.insert(SupervisedRegistry::start(broker, config).await?);
        output.line(format_args!("ready registry={}", registry.url()))?;
    }
    if startup.is_for_image {
        environment::print_startup_lines(broker.ready(), output)?;
    }
    output.flush_all()?;
    systemd::notify(systemd::READY);
    Ok(())
}

/// Stops the broker, and then the audit log, which must get the last decisions.
async fn stop(broker: RunningNode, audit: Option<AuditFile>) -> Result<(), StopError> {
    let stopped = broker.shutdown().await;
    if let Some(audit) = audit {
        audit.close().await;
    }
    stopped
}

/// Starts the broker. The bootstrap users and topics exist when this returns.
async fn start(config: BrokerConfig, startup: &mut Startup) -> anyhow::Result<(RunningNode, LockHolder)> {
    let awaits_schemas = startup.registry.is_some();
    let security_flags = startup.security_flags;
    let options = || NodeOptions { awaits_schemas, security_flags, ..NodeOptions::new(config.clone()) };
    let (mut broker, holder) = LockHolder::take_over(options, startup.timeout).await?;
    match complete(&mut broker, startup).await {
        Ok(()) => Ok((broker, holder)),
        Err(error) => {
            broker.shutdown().await?;
            Err(error)
        }
    }
}

/// Creates the bootstrap users and topics.
async fn complete(broker: &mut RunningNode, startup: &mut Startup) -> anyhow::Result<()> {
    if let Some(users) = &mut startup.users {
        users.add_to(broker).await?;
    }
    Ok(broker.create_topics(std::mem::take(&mut startup.topics)).await?)
}

impl Startup {
    /// Writes the client properties files, and prints how to use them.
    fn write_client_files(&self, broker: &RunningNode, output: &mut Output) -> anyhow::Result<()> {
        let has_tls = self.tls.is_some();
        let has_users = self.users.is_some();
        // The files may be the only place that has a user's password, so any SASL listener will do.
        let other = || broker.client_endpoints(!has_tls, true).filter(|_| has_users);
        let Some((listener, endpoints)) = broker.client_endpoints(has_tls, has_users).or_else(other) else {
            return Ok(());
        };
        let has_tls = endpoints.protocol.has_tls();
        let of_tls = |tls: &BootstrapCertificates| tls.for_clients(self.listeners.get(&listener));
        let client = self.tls.as_ref().filter(|_| has_tls).map(of_tls).transpose()?;
        let (files, needs) = match (&self.users, &self.tls) {
            (None, None) => return Ok(()),
            (Some(users), _) => {
                let needs = if has_tls { "TLS and credentials" } else { "credentials" };
                // The reason has been logged.
                let Some(files) = users.write_client_files(&endpoints, client.as_ref())? else {
                    return Ok(());
                };
                (files, needs)
            }
            (None, Some(_)) => {
                let files = ClientFiles::of(&self.dir, None);
                files.write(&endpoints, client.as_ref(), None, replace_with_mode)?;
                (files, "TLS")
            }
        };
        let bootstrap = &endpoints.bootstrap;
        let java = files.java.display();
        let librdkafka = files.librdkafka.display();
        let is_foreign = client.is_some_and(|client| client.certificate == ClientCertificate::Foreign);
        if is_foreign && !files.have_certificate() {
            output.info(format_args!(
                "clients need {needs} and a certificate (ssl.client.auth), signed by an authority in the listener's \
                ssl.truststore.location. Only the certificate is missing in these files: name it in {java} \
                (ssl.keystore.location) and {librdkafka} (ssl.certificate.location, ssl.key.location)"
            ));
            return Ok(());
        }
        output.info(format_args!("clients need {needs}; these files configure them:"));
        output.info(format_args!("  {}", suggest!("topics list -F {}", java).without_target().line()));
        output.info(format_args!(
            "  kafka-topics.sh --list --bootstrap-server {bootstrap} --command-config {java}"
        ));
        output.info(format_args!("  kcat -L -F {librdkafka}"));
        if has_tls {
            output.info(match self.tls {
                Some(_) => "on another machine, the last one needs the files that its ssl. lines name, too",
                None => "add the listener's authority to them (ssl.truststore.location, ssl.ca.location), unless the system trusts it",
            });
        }
        Ok(())
    }
}

/// Logs each further signal; never resolves.
async fn ignore(signals: &mut Signals) {
    loop {
        signals.next().await;
        tracing::warn!(
            "the broker is already shutting down; SIGKILL ends it immediately, but its logs must then be recovered"
        );
    }
}

/// Reads a server.properties in UTF-8, UTF-16 or ISO 8859-1.
fn read_properties(path: &Path) -> anyhow::Result<properties::Pairs> {
    parse_properties(path, &read_file(path)?)
}

fn read_file(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn parse_properties(path: &Path, bytes: &[u8]) -> anyhow::Result<properties::Pairs> {
    let name = path.display();
    let wrong = |error: ConfigError| bad_file(format!("{name}: {error}"));
    if text_file::needs_decoding(bytes) {
        let text = text_file::decode(bytes).map_err(|why| bad_file(format!("{name}: {why}")))?;
        return properties::parse(&text).map_err(wrong);
    }
    let (pairs, warning) = properties::parse_bytes(bytes).map_err(wrong)?;
    if let Some(warning) = warning {
        tracing::warn!("{name}: {warning}");
    }
    Ok(pairs)
}

impl Args {
    fn layers(mut self, environment: impl Fn(&str) -> Option<OsString>) -> anyhow::Result<Layers> {
        self.topics.add_to(&mut self.settings)?;
        let mut dirs = self.dirs;
        if dirs.is_empty() && self.config.is_none() && !self.environment.environment {
            match (environment("KLAMM_DIR"), environment("KLAMM_BOOTSTRAP")) {
                (Some(_), Some(_)) => {
                    return Err(usage(
                        "KLAMM_DIR and KLAMM_BOOTSTRAP are both set: name the directory to serve with '-d DIR'",
                    ));
                }
                (Some(dir), None) => dirs.push(dir.into()),
                (None, _) if self.settings.iter().any(|(key, _)| key == "log.dirs" || key == "log.dir") => {}
                (None, _) => {
                    return Err(usage(
                        "no log directory was given: use '-d DIR', or '--config FILE' with log.dirs",
                    ));
                }
            }
        }
        let file = match &self.config {
            None => Vec::new(),
            Some(path) if path.is_dir() => bail!(
                "{} is a directory, not a configuration file; {} serves a log directory",
                path.display(),
                suggest!("serve -d {}", path.display())
            ),
            Some(path) => read_properties(path)?,
        };
        let listen = self.listen;
        let advertise = self.advertise;
        let quorum = self.quorum;
        let cluster_id = self.cluster_id;
        Ok(Layers {
            file,
            flags: self
                .settings
                .into_iter()
                .chain(self.metrics.setting())
                .chain(self.tier.map(|url| (klamm_config::TIER_URL.to_owned(), url)))
                .collect(),
            listen,
            advertise,
            dirs,
            node: self.node,
            quorum,
            cluster_id,
            tls: None,
            users: Vec::new(),
            system_memory: memory_limit::of_system(),
        })
    }
}

#[cfg(test)]
mod tests {
    use klamm_cli_base::exit::Usage;

    use super::*;

    fn args() -> Args {
        Args {
            tier: None,
            dirs: Vec::new(),
            listen: Vec::new(),
            advertise: Vec::new(),
            node: None,
            quorum: None,
            tls: None,
            users: Vec::new(),
            audit_log: None,
            audit_allowed: false,
            metrics: metrics::Args::default(),
            registry: registry::Args::default(),
            topics: TopicArgs::default(),
            environment: EnvironmentArgs::default(),
            cluster_id: None,
            config: None,
            settings: Vec::new(),
            timeout: Duration::ZERO,
        }
    }

    #[test]
    fn a_file_has_the_same_settings_however_it_is_saved() {
        let text = "# f\u{fc}r den Laden\r\nnum.partitions=6\r\nbroker.rack=K\u{f6}ln\r\n";
        let meant = properties::parse(text).unwrap();
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let file = tempfile::NamedTempFile::new().unwrap();
        for (name, bytes) in [
            ("UTF-16", [&b"\xff\xfe"[..], &utf16].concat()),
            ("UTF-8 with a mark", [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat()),
            ("UTF-8", text.as_bytes().to_vec()),
            ("ISO 8859-1", text.chars().map(|c| u8::try_from(c).unwrap()).collect()),
        ] {
            fs::write(file.path(), bytes).unwrap();
            assert_eq!(read_properties(file.path()).unwrap(), meant, "{name}");
        }
        fs::write(file.path(), utf16).unwrap();
        let message = read_properties(file.path()).unwrap_err().to_string();
        assert!(message.contains("UTF-16LE"), "{message}");
    }

    #[test]
    fn a_directory_is_needed_from_somewhere() {
        let none = |_: &str| None;
        assert!(args().layers(none).unwrap_err().is::<Usage>());
        let from_environment = |name: &str| (name == "KLAMM_DIR").then(|| OsString::from("/d"));
        assert_eq!(args().layers(from_environment).unwrap().dirs, [PathBuf::from("/d")]);
        let set = Args { settings: vec![("log.dirs".to_owned(), "/set".to_owned())], ..args() };
        assert_eq!(set.layers(none).unwrap().log_dirs(), [PathBuf::from("/set")]);
        let both = |_: &str| Some(OsString::from("x"));
        assert!(args().layers(both).unwrap_err().is::<Usage>());
        let flag = Args { dirs: vec!["/flag".into()], ..args() };
        assert_eq!(flag.layers(both).unwrap().dirs, [PathBuf::from("/flag")]);
    }
}
