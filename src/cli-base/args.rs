//! Arguments shared by most commands: the cluster or log directory to use, and client properties.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, Command};
use klamm_client::{Bootstrap, ClientConfig, ClientOptions, Cluster};
use klamm_directory::{require_log_directory, writing};

use crate::client_settings::{Properties, RegistryProperties, variable};
use crate::durations::parse_duration;
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Exit, bad_file, block_on, has_failed, is_signalled, usage};
use crate::format_properties::FormatProperty;
use crate::java_options::JavaOptions;
use crate::named_clusters::NamedCluster;
use crate::output::{Output, error_directly, warn_directly};
use crate::providers;

/// Used if neither a flag nor the environment selects a target.
const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

/// A shorter `--timeout`, as for `verify --against` without waiting for a mirror, would give up on a healthy broker.
pub const UNRESPONSIVE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Help heading of the connection flags.
pub const CONNECTION_HEADING: &str = "Connection";

/// Selects a cluster or a log directory. Commands include it with `#[command(flatten)]`.
#[derive(Debug, Clone, clap::Args)]
pub struct Connection {
    /// The cluster to use. That is its bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT[,…]", conflicts_with = "dir", help_heading = CONNECTION_HEADING)]
    pub bootstrap: Option<String>,

    /// Use a klamm or Apache Kafka log directory; no running broker is needed. Commands that read also take s3://BUCKET/PREFIX, or all directories of a node as FIRST,SECOND [env: KLAMM_DIR]
    #[arg(short, long, value_name = "DIR", help_heading = CONNECTION_HEADING)]
    pub dir: Option<PathBuf>,

    /// Fail if a broker, or the process that holds the directory lock, does not respond for this long, retries included
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = TimeoutParser, hide_short_help = true,
          help_heading = CONNECTION_HEADING)]
    pub timeout: Timeout,

    #[command(flatten)]
    pub properties: ClientProperties,
}

/// The value of `--timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeout {
    pub time: Duration,
    /// Whether the user set it, as opposed to the default.
    pub is_given: bool,
}

impl Timeout {
    /// Limits the wait for a broker that does not respond or deliver, if the user gave `--timeout`. Otherwise a read that ends by
    /// itself outlasts a failover.
    pub fn limit_reading(self, options: &mut ClientOptions) {
        self.limit_reaching(options);
        if self.is_given {
            options.unresponsive_timeout = Some(self.time.max(UNRESPONSIVE_TIMEOUT_MIN));
            options.read_timeout = options.unresponsive_timeout;
        }
    }

    /// Limits the wait for a cluster that answers only at its bootstrap address, for a command that neither follows nor waits.
    pub fn limit_reaching(self, options: &ClientOptions) {
        options.reach_limit.set(self.time.max(UNRESPONSIVE_TIMEOUT_MIN));
    }

    /// Lets the calls of a reader or a group member be retried for at least a given `--timeout`.
    pub fn prolong_retries(self, options: &mut ClientOptions) {
        if self.is_given {
            options.api_timeout = options.api_timeout.max(self.time);
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct TimeoutParser;

impl TypedValueParser for TimeoutParser {
    type Value = Timeout;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<Timeout, clap::Error> {
        let time = parse_duration.parse_ref(command, arg, value)?;
        Ok(Timeout { time, is_given: true })
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Timeout, clap::Error> {
        let is_given = source != ValueSource::DefaultValue;
        Ok(Timeout { is_given, ..self.parse_ref(command, arg, value)? })
    }
}

/// `--dry-run` for a command that changes nothing without `--execute`.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct DryRun {
    /// Only show what would be done, as without --execute
    #[arg(long, conflicts_with = "execute", hide_short_help = true)]
    dry_run: bool,
}

/// Client properties from `-F` and `-X`.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ClientProperties {
    /// Read client properties from a file. It is the file of Kafka's tools; -X overrides them. It can also have the formats of topics, as in topic.orders.schema=order.proto [env: KLAMM_CLIENT_CONFIG]
    #[arg(short = 'F', long, value_name = "FILE",
          value_parser = PathBufValueParser::new().map(|path| Properties::read(&path)), help_heading = CONNECTION_HEADING)]
    pub command_config: Option<Result<Properties, String>>,

    /// Set a client property. It may have its Java or its librdkafka name. Arguments are visible in ps, so put passwords in a file
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = parse_property, help_heading = CONNECTION_HEADING)]
    pub x: Vec<(String, String)>,

    #[arg(skip)]
    pub(crate) second_cluster: Option<SecondCluster>,
}

/// The flags of a command's second cluster, for messages.
#[derive(Debug, Clone, Copy)]
pub struct SecondCluster {
    /// Takes the place of `-b`.
    pub servers_flag: &'static str,
    /// Takes the place of `-F`.
    pub file_flag: &'static str,
}

impl ClientProperties {
    /// The properties for a command's second cluster: only those in `file`, because `-F`, `-X` and the environment have
    /// the credentials of the first.
    pub fn of_second_cluster(flags: SecondCluster, file: Option<&Path>) -> anyhow::Result<Self> {
        let properties = file.map(Properties::read).transpose();
        let properties = properties.map_err(|error| bad_file(format!("'{}': {error}", flags.file_flag)))?;
        Ok(Self {
            command_config: Some(Ok(properties.unwrap_or_default())),
            x: Vec::new(),
            second_cluster: Some(flags),
        })
    }

    /// The file given by `-F`. It is read once, during argument parsing, because it may be a pipe.
    fn named(&self) -> anyhow::Result<Option<&Properties>> {
        let named = self.command_config.as_ref().map(Result::as_ref).transpose();
        named.map_err(|error| bad_file(format!("'--command-config': {error}")))
    }

    /// The file given by `-F`, or else by the environment.
    fn file(
        &self,
        environment: impl Fn(&str) -> Option<OsString>,
    ) -> anyhow::Result<Option<Cow<'_, Properties>>> {
        if let Some(file) = self.named()? {
            return Ok(Some(Cow::Borrowed(file)));
        }
        let Some(path) = environment("KLAMM_CLIENT_CONFIG") else { return Ok(None) };
        let file = Properties::read(Path::new(&path));
        Ok(Some(Cow::Owned(file.map_err(|error| bad_file(format!("KLAMM_CLIENT_CONFIG: {error}")))?)))
    }

    /// The registry in the file, or else in that of a named `cluster`.
    pub(crate) fn registry(
        &self,
        cluster: Option<NamedCluster>,
    ) -> anyhow::Result<Option<RegistryProperties>> {
        let file = self.file(|name| variable(name).filter(|_| cluster.is_none()))?;
        Ok(file.and_then(|file| file.registry.clone()).or_else(|| cluster?.registry))
    }

    /// The formats in the file, and then those in that of a named `cluster`.
    pub(crate) fn formats(&self, cluster: Option<NamedCluster>) -> anyhow::Result<Vec<Vec<FormatProperty>>> {
        let file = self.file(|name| variable(name).filter(|_| cluster.is_none()))?;
        let of_file = file.map(|file| file.formats.clone());
        Ok(of_file.into_iter().chain(cluster.map(|cluster| cluster.formats)).collect())
    }

    /// Builds the client configuration and warns about properties that have no effect. TLS and SASL are set up only if
    /// the command `connects` to a cluster.
    pub fn client_config(
        &self,
        timeout: Duration,
        connects: bool,
        output: &mut Output,
    ) -> anyhow::Result<ClientConfig> {
        self.config_over(None, timeout, connects, output)
    }

    /// `-X` overrides `-F`, which overrides a named `cluster`. Such a cluster replaces `KLAMM_CLIENT_CONFIG`, whose
    /// credentials are meant for another.
    fn config_over(
        &self,
        cluster: Option<&NamedCluster>,
        timeout: Duration,
        connects: bool,
        output: &mut Output,
    ) -> anyhow::Result<ClientConfig> {
        let mut config = ClientConfig::default();
        config.client.bootstrap_timeout = timeout;
        config.client.warn = |message| warn_directly(message);
        config.client.report_omission = |message| error_directly(message);
        config.client.properties_flag = self.second_cluster.map(|flags| flags.file_flag);
        config.client.is_stopping = is_signalled;
        fn pairs(all: &[(String, String)]) -> impl Iterator<Item = (&str, &str)> {
            all.iter().map(|(key, value)| (key.as_str(), value.as_str()))
        }
        let mut named = cluster.map(|cluster| cluster.pairs.clone()).unwrap_or_default();
        let file = self.file(|name| variable(name).filter(|_| cluster.is_none()))?;
        let mut file = file.map(|file| file.pairs.clone()).unwrap_or_default();
        let mut flags = self.x.clone();
        let java = JavaOptions::from_environment();
        let mut notes = providers::resolve([&mut named, &mut file, &mut flags], &java).map_err(bad_file)?;
        if let Some(cluster) = cluster {
            let outcome = config.set_all(pairs(&named));
            notes.extend(outcome.map_err(|error| bad_file(format!("{}: {error}", cluster.path.display())))?);
        }
        let outcome = config.set_all(pairs(&file));
        notes.extend(outcome.map_err(|error| bad_file(format!("'--command-config': {error}")))?);
        notes.extend(config.set_all(pairs(&flags)).map_err(|error| usage(format!("'-X': {error}")))?);
        if connects {
            java.add_client_login(&mut config).map_err(bad_file)?;
            notes.extend(config.secure().map_err(|error| usage(error.to_string()))?);
        }
        for note in notes {
            output.warn(note);
        }
        Ok(config)
    }
}

/// What [`Connection`] points at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A running cluster, by its bootstrap servers.
    Cluster(String),
    Dir(PathBuf),
}

impl Connection {
    /// For commands that declare `-b` themselves.
    pub fn to_cluster(bootstrap: &str, timeout: Duration, properties: &ClientProperties) -> Self {
        Self {
            bootstrap: Some(bootstrap.to_owned()),
            dir: None,
            timeout: Timeout { time: timeout, is_given: false },
            properties: properties.clone(),
        }
    }

    /// With `is_alert`, the default `--timeout` limits every wait, as a given one does.
    pub fn for_alert(&self, is_alert: bool) -> Self {
        Self {
            timeout: Timeout { is_given: self.timeout.is_given || is_alert, ..self.timeout },
            ..self.clone()
        }
    }

    /// In order of precedence: the flag, the `-F` file, the environment, [`DEFAULT_BOOTSTRAP`].
    ///
    /// It is a usage error if the environment sets both a cluster and a directory and no flag selects one.
    pub fn target(&self) -> anyhow::Result<Target> {
        Ok(match self.named_cluster()? {
            Some(cluster) => Target::Cluster(cluster.bootstrap),
            None => self.target_with(variable)?,
        })
    }

    /// The addresses of the target. It is a usage error if one is invalid, or if the target is a directory.
    pub fn servers(&self) -> anyhow::Result<Bootstrap> {
        let Target::Cluster(list) = self.target()? else {
            return Err(usage("this command requires a running broker: specify one with '-b HOST:PORT'"));
        };
        match Bootstrap::parse(&list) {
            Ok(servers) => Ok(servers),
            Err(error) => Err(usage(format!("{}: {error}", self.origin_of_servers()?))),
        }
    }

    /// The file, flag or variable that has the addresses of the target.
    fn origin_of_servers(&self) -> anyhow::Result<String> {
        if let Some(cluster) = self.named_cluster()? {
            return Ok(cluster.path.display().to_string());
        }
        if self.bootstrap.is_some() {
            let flag = self.properties.second_cluster.map_or("--bootstrap", |flags| flags.servers_flag);
            return Ok(format!("'{flag}'"));
        }
        if self.properties.named()?.is_some_and(|file| file.bootstrap.is_some()) {
            return Ok("'--command-config'".to_owned());
        }
        let name =
            if variable("KLAMM_BOOTSTRAP").is_some() { "KLAMM_BOOTSTRAP" } else { "KLAMM_CLIENT_CONFIG" };
        Ok(name.to_owned())
    }

    /// Whether a flag, a file or the environment names the target, which is otherwise [`DEFAULT_BOOTSTRAP`].
    pub fn has_named_target(&self) -> anyhow::Result<bool> {
        let has_variable = variable("KLAMM_BOOTSTRAP").or_else(|| variable("KLAMM_DIR")).is_some();
        let is_named = self.bootstrap.is_some() || self.dir.is_some() || has_variable;
        Ok(is_named || self.properties.file(variable)?.is_some_and(|file| file.bootstrap.is_some()))
    }

    /// The cluster that the target names as `@NAME`, if it does.
    pub fn named_cluster(&self) -> anyhow::Result<Option<NamedCluster>> {
        let Target::Cluster(list) = self.target_with(variable)? else { return Ok(None) };
        list.strip_prefix('@').map(|name| NamedCluster::read(name, variable)).transpose()
    }

    /// Builds the client configuration from `-F`, `-X` and `--timeout`, and warns about properties that have no effect.
    pub fn client_config(&self, output: &mut Output) -> anyhow::Result<ClientConfig> {
        let connects = matches!(self.target()?, Target::Cluster(_));
        let named = self.named_cluster()?;
        let mut config = self.properties.config_over(named.as_ref(), self.timeout.time, connects, output)?;
        config.client.target_flags = self.target_flags();
        if self.timeout.is_given {
            config.client.token_timeout = self.timeout.time;
        }
        Ok(config)
    }

    /// Client options for a short-lived command. `--timeout` limits the wait for an unresponsive broker, and for a
    /// partition leader, because there may never be one. If it is explicit, it also limits each call to a broker that is
    /// only slow; otherwise Kafka's client defaults do.
    fn options(&self, output: &mut Output) -> anyhow::Result<ClientOptions> {
        let mut options = self.client_config(output)?.client;
        options.leader_timeout.get_or_insert(self.timeout.time);
        options.unresponsive_timeout = Some(self.timeout.time.max(UNRESPONSIVE_TIMEOUT_MIN));
        self.timeout.limit_reaching(&options);
        if self.timeout.is_given {
            options.limit(self.timeout.time);
        }
        Ok(options)
    }

    /// Connects to the cluster, for read-only commands. With `-d` those read the directory's files and do not call
    /// this.
    pub async fn cluster(&self, output: &mut Output) -> anyhow::Result<Cluster> {
        self.cluster_with(output, |_| ()).await
    }

    /// Like [`Self::cluster`]. With `is_alert`, it fails within `--timeout` unless the cluster's answers are current.
    pub async fn current_cluster(&self, is_alert: bool, output: &mut Output) -> anyhow::Result<Cluster> {
        let cluster = self.for_alert(is_alert).cluster(output).await?;
        if is_alert {
            cluster.check_quorum().await?;
        }
        Ok(cluster)
    }

    /// Like [`Self::cluster`], with adjusted options such as shorter timeouts.
    pub async fn cluster_with(
        &self,
        output: &mut Output,
        adjust: impl FnOnce(&mut ClientOptions),
    ) -> anyhow::Result<Cluster> {
        let servers = self.servers()?;
        let mut options = self.options(output)?;
        adjust(&mut options);
        Ok(Cluster::connect(servers, options).await?)
    }

    /// Runs `work`, which modifies existing resources, against the cluster or an existing log directory.
    pub fn for_changing<F>(&self, output: &mut Output, work: F) -> anyhow::Result<Exit>
    where
        F: AsyncFnOnce(Cluster, &mut Output) -> anyhow::Result<Exit>,
    {
        if let Target::Dir(dir) = self.target()? {
            crate::buckets::require_local(&dir)?;
            require_log_directory(&dir)?;
        }
        self.for_writing(output, work)
    }

    /// Like [`Self::for_changing`], but formats a new directory first.
    pub fn for_writing<F>(&self, output: &mut Output, work: F) -> anyhow::Result<Exit>
    where
        F: AsyncFnOnce(Cluster, &mut Output) -> anyhow::Result<Exit>,
    {
        self.with_broker(Purpose::Changing, output, work)
    }

    /// Runs `work` against the cluster, or against the broker of the directory, which is stopped afterwards.
    pub fn with_broker<F>(&self, purpose: Purpose, output: &mut Output, work: F) -> anyhow::Result<Exit>
    where
        F: AsyncFnOnce(Cluster, &mut Output) -> anyhow::Result<Exit>,
    {
        let threads = if matches!(self.target()?, Target::Dir(_)) { 2 } else { 0 };
        block_on(threads, async {
            let (cluster, embedded) = self.connect_for(purpose, self.options_of_target(output)?).await?;
            let outcome = work(cluster, output).await;
            // The changes must be on disk before the command reports success.
            if let Some(embedded) = embedded {
                embedded.stop_after(has_failed(&outcome)).await?;
            }
            outcome
        })
    }

    /// Connects to the cluster, or to the embedded broker of the directory, for a command that outlasts a broker's restart.
    pub async fn open(&self, output: &mut Output) -> anyhow::Result<(Cluster, Option<Embedded>)> {
        self.open_for(Purpose::Writing, output, |options| options.unresponsive_timeout = None).await
    }

    /// Connects to the cluster or to the embedded broker, with the options of a short-lived command after `adjust`.
    pub async fn open_for(
        &self,
        purpose: Purpose,
        output: &mut Output,
        adjust: impl FnOnce(&mut ClientOptions),
    ) -> anyhow::Result<(Cluster, Option<Embedded>)> {
        let mut options = self.options_of_target(output)?;
        adjust(&mut options);
        self.connect_for(purpose, options).await
    }

    fn options_of_target(&self, output: &mut Output) -> anyhow::Result<ClientOptions> {
        match self.target()? {
            Target::Cluster(_) => self.options(output),
            Target::Dir(_) => Ok(self.client_config(output)?.client),
        }
    }

    /// Like [`Self::open`], with the given `options`. The caller must stop the [`Embedded`] broker before it exits.
    pub async fn connect(&self, options: ClientOptions) -> anyhow::Result<(Cluster, Option<Embedded>)> {
        self.connect_for(Purpose::Writing, options).await
    }

    async fn connect_for(
        &self,
        purpose: Purpose,
        options: ClientOptions,
    ) -> anyhow::Result<(Cluster, Option<Embedded>)> {
        let Target::Dir(dir) = self.target()? else {
            return Ok((Cluster::connect(self.servers()?, options).await?, None));
        };
        let embedded = Embedded::start(&dir, purpose, self.timeout.time, self.timeout.is_given).await?;
        match writing::connect(&dir, embedded.bootstrap.clone(), embedded.clock.clone(), options).await {
            Ok(cluster) => Ok((cluster, Some(embedded))),
            Err(error) => {
                embedded.stop_after(true).await?;
                Err(error.into())
            }
        }
    }

    pub(crate) fn target_with(
        &self,
        environment: impl Fn(&str) -> Option<OsString>,
    ) -> anyhow::Result<Target> {
        let named = self.properties.named()?;
        if let Some(bootstrap) = &self.bootstrap {
            return Ok(Target::Cluster(bootstrap.clone()));
        }
        if let Some(dir) = &self.dir {
            return Ok(Target::Dir(dir.clone()));
        }
        if let Some(bootstrap) = named.and_then(|file| file.bootstrap.as_ref()) {
            return Ok(Target::Cluster(bootstrap.clone()));
        }
        match (environment("KLAMM_BOOTSTRAP"), environment("KLAMM_DIR")) {
            (Some(_), Some(_)) => Err(usage(
                "KLAMM_BOOTSTRAP and KLAMM_DIR are both set: choose with '-b HOST:PORT' or '-d DIR', or unset one",
            )),
            (Some(bootstrap), None) => match bootstrap.into_string() {
                Ok(bootstrap) => Ok(Target::Cluster(bootstrap)),
                Err(_) => Err(usage("KLAMM_BOOTSTRAP is not UTF-8: HOST:PORT[,…] is expected")),
            },
            (None, Some(dir)) => Ok(Target::Dir(dir.into())),
            (None, None) => {
                let file = self.properties.file(environment)?;
                let named = file.and_then(|file| file.bootstrap.clone());
                Ok(Target::Cluster(named.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned())))
            }
        }
    }
}

/// Parses `key=value`. The value may be empty and may contain `=`.
pub fn parse_property(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("KEY=VALUE is expected".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(bootstrap: Option<&str>, dir: Option<&str>) -> Connection {
        Connection {
            bootstrap: bootstrap.map(str::to_owned),
            dir: dir.map(PathBuf::from),
            timeout: Timeout { time: Duration::from_secs(5), is_given: false },
            properties: ClientProperties::default(),
        }
    }

    #[test]
    fn flags_override_the_environment_and_resolve_conflicting_variables() {
        let both = |name: &str| Some(OsString::from(if name == "KLAMM_DIR" { "/d" } else { "h:1" }));
        let flagged = connection(None, Some("/flag")).target_with(both).unwrap();
        assert_eq!(flagged, Target::Dir("/flag".into()));
        let flagged = connection(Some("f:1"), None).target_with(both).unwrap();
        assert_eq!(flagged, Target::Cluster("f:1".into()));
        let error = connection(None, None).target_with(both).unwrap_err();
        assert!(error.is::<crate::exit::Usage>());
        let neither = connection(None, None).target_with(|_| None).unwrap();
        assert_eq!(neither, Target::Cluster(DEFAULT_BOOTSTRAP.into()));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "bootstrap.servers=f:1\nsecurity.protocol=SSL\n").unwrap();
        let of_file =
            |name: &str| (name == "KLAMM_CLIENT_CONFIG").then(|| file.path().as_os_str().to_owned());
        assert_eq!(connection(None, None).target_with(of_file).unwrap(), Target::Cluster("f:1".into()));
    }

    #[test]
    fn a_given_timeout_prolongs_retries_and_never_shortens_them() {
        for (seconds, is_given, expected) in [(120, true, 120), (2, true, 60), (120, false, 60)] {
            let mut options = ClientOptions::default();
            Timeout { time: Duration::from_secs(seconds), is_given }.prolong_retries(&mut options);
            assert_eq!(options.api_timeout, Duration::from_secs(expected));
        }
    }

    #[test]
    fn properties_are_pairs() {
        assert_eq!(parse_property("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(parse_property("a="), Ok(("a".into(), String::new())));
        assert!(parse_property("=b").is_err());
        assert!(parse_property("a").is_err());
    }
}
