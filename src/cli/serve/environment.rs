//! `--environment`: reads settings from environment variables like Kafka's container images, so that klamm can replace
//! them.
//!
//! Names follow `apache/kafka` and `confluentinc/cp-kafka`: `KAFKA_` and the key in upper case, with `_` for a dot,
//! `__` for an underscore and `___` for a dash. The defaults are those of the images too: port 9092, and the data in
//! the images' volume.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_config::{Layers, ListenAddress, properties};
use klamm_security::jaas;
use klamm_types::Collect as _;

use super::unprotected::Request;
use super::{BootstrapTopic, Ready, topics};

const DATA: &str = "/var/lib/kafka/data";
const LISTEN: &str = "0.0.0.0:9092";
const ADVERTISE: &str = "localhost:9092";
/// The directory of files that a variable names without one.
const SECRETS: &str = "/etc/kafka/secrets";
/// Bitnami's images use `KAFKA_CFG_`.
const PREFIXES: [&str; 2] = ["KAFKA_CFG_", "KAFKA_"];
/// Variables that are not broker settings: JVM options, logging, topics, and what Kubernetes sets for a service named
/// kafka. `*` is a wildcard.
const NO_SETTINGS: [&str; 12] = [
    "*_OPTS",
    "OPTS",
    "JMX_*",
    "LOG4J_*",
    "TOOLS_LOG4J_*",
    "CREATE_TOPICS*",
    "VERSION",
    "HOME",
    "KRAFT_CLUSTER_ID",
    "SERVICE_*",
    "PORT",
    "PORT_*",
];
/// Keys of the images for files in [`SECRETS`], and the keys of Kafka that they stand for.
const SECRET_FILES: [(&str, &str, SecretKind); 5] = [
    ("ssl.keystore.filename", "ssl.keystore.location", SecretKind::File),
    ("ssl.keystore.credentials", "ssl.keystore.password", SecretKind::Password),
    ("ssl.key.credentials", "ssl.key.password", SecretKind::Password),
    ("ssl.truststore.filename", "ssl.truststore.location", SecretKind::File),
    ("ssl.truststore.credentials", "ssl.truststore.password", SecretKind::Password),
];

#[derive(Clone, Copy)]
enum SecretKind {
    /// The path is the value.
    File,
    /// The first line is the value.
    Password,
}

#[derive(Debug, Default, clap::Args)]
pub(super) struct EnvironmentArgs {
    /// Read settings from environment variables like Kafka's container images: KAFKA_NUM_PARTITIONS=3 is
    /// num.partitions=3
    ///
    /// '_' stands for a dot, '__' for an underscore, '___' for a dash. Values are read as in a properties file. They override --config, and --set overrides
    /// them. CLUSTER_ID is the id of a new cluster. KAFKA_CREATE_TOPICS lists topics to create, as
    /// NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY],… The policy may be compact,delete, so a topic named like a policy
    /// needs its partition count after a comma: delete:1. By default the broker listens on port 9092 of all IPv4 addresses
    /// and stores its data in /var/lib/kafka/data. When it is ready, it also prints Kafka's startup lines.
    #[arg(long)]
    pub environment: bool,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Environment {
    /// They override the properties file.
    pub settings: properties::Pairs,
    pub topics: Vec<BootstrapTopic>,
    pub cluster_id: Option<String>,
    listeners: Listeners,
}

/// Where the listeners come from.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Listeners {
    #[default]
    Given,
    Advertised,
    Default,
}

/// `is_secured`: by `--tls` or `--user`. Returns whether the addresses to listen on are defaults.
pub(super) fn add_to(
    layers: &mut Layers,
    topics: &mut Vec<BootstrapTopic>,
    request: &mut Request,
    is_secured: bool,
) -> anyhow::Result<bool> {
    let environment = read(std::env::vars_os(), &layers.file)?;
    if environment.listeners != Listeners::Default {
        request.has_listeners_key = true;
    }
    layers.file.extend(environment.settings);
    let has_defaults = environment.listeners != Listeners::Given
        && layers.listen.is_empty()
        && !layers.flags.iter().any(|(key, _)| key == "listeners");
    if is_secured && has_defaults && environment.listeners == Listeners::Default {
        secure_default_listener(layers);
    }
    topics.extend(environment.topics);
    if layers.cluster_id.is_none() {
        layers.cluster_id = environment.cluster_id.filter(|id| is_for(layers, id));
    }
    Ok(has_defaults)
}

/// Gives the default listener the protocol of `--tls` and `--user`, unless a setting refers to it by its name.
fn secure_default_listener(layers: &mut Layers) {
    let mut settings = layers.file.iter().chain(&layers.flags);
    if settings.any(|(key, _)| key == "listener.security.protocol.map")
        || layers.flags.iter().any(|(key, _)| key == "advertised.listeners")
    {
        return;
    }
    layers.listen.push(LISTEN.to_owned());
    if layers.advertise.is_empty() {
        layers.advertise.push(ADVERTISE.to_owned());
    }
}

/// Whether CLUSTER_ID applies. A formatted directory keeps its id, as in Kafka's images.
fn is_for(layers: &Layers, id: &str) -> bool {
    let Some(dir) = layers.log_dirs().into_iter().next() else { return true };
    let known = fs::read_to_string(dir.join("meta.properties")).ok();
    let known = known.and_then(|text| properties::parse(&text).ok()).unwrap_or_default();
    match known.iter().find(|(name, _)| name == "cluster.id") {
        Some((_, known)) if known != id => {
            tracing::warn!(
                "{} belongs to cluster {known} and keeps that id: CLUSTER_ID={id} applies only to a new directory",
                dir.display()
            );
            false
        }
        _ => true,
    }
}

/// `file` has the settings that the variables override.
pub(super) fn read(
    variables: impl Iterator<Item = (OsString, OsString)>,
    file: &[(String, String)],
) -> anyhow::Result<Environment> {
    let texts =
        variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let variables: BTreeMap<String, String> = texts.collect_map();
    let mut settings = BTreeMap::new();
    for (name, value) in &variables {
        let Some(rest) = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)) else { continue };
        if !is_no_setting(rest) && !rest.is_empty() {
            let key = key(rest);
            let (value, warning) = value_of(&key, value);
            warning.inspect(|why| tracing::warn!("{name} is read as a line of a properties file, {why}"));
            settings.insert(key, value);
        }
    }
    find_secrets(&mut settings, Path::new(SECRETS))?;
    forget_zookeeper(&mut settings);
    forget_host_and_port(&mut settings);
    let listeners = add_defaults(&mut settings, file);
    let topics = variables.get("KAFKA_CREATE_TOPICS").map_or(Ok(Vec::new()), |list| {
        let separator = variables.get("KAFKA_CREATE_TOPICS_SEPARATOR").map_or("", String::as_str);
        topics::parse_list(list, separator).map_err(|why| usage(format!("KAFKA_CREATE_TOPICS: {why}")))
    })?;
    let cluster_id = variables.get("CLUSTER_ID").or(variables.get("KAFKA_KRAFT_CLUSTER_ID"));
    let cluster_id = cluster_id.map(|id| id.trim().to_owned()).filter(|id| !id.is_empty());
    Ok(Environment { settings: settings.into_iter().collect(), topics, cluster_id, listeners })
}

fn is_no_setting(rest: &str) -> bool {
    NO_SETTINGS.iter().any(|name| match (name.strip_prefix('*'), name.strip_suffix('*')) {
        (Some(end), _) => rest.ends_with(end),
        (_, Some(start)) => rest.starts_with(start),
        _ => rest == *name,
    })
}

fn key(name: &str) -> String {
    name.to_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_")
}

/// The images write each variable into a properties file, where a backslash escapes the next character or continues the line.
/// A value that was evidently not written for that is taken as it stands. Also returns the end of a warning, if any.
fn value_of(key: &str, text: &str) -> (String, Option<&'static str>) {
    const KEPT: &str =
        "but makes sense only as it stands, and is used so; Kafka needs each backslash doubled";
    const DROPPED: &str = "which drops a single backslash before a letter or digit; double it to keep it";
    let Ok(value) = properties::parse_value(text) else { return (text.to_owned(), Some(KEPT)) };
    let without_pairs = text.replace("\\\\", "");
    let escapes = |requested: &dyn Fn(char) -> bool| {
        without_pairs.split('\\').skip(1).any(|rest| rest.starts_with(requested))
    };
    let is_literal = if key.ends_with("sasl.jaas.config") {
        jaas::parse(&value).is_err() && jaas::parse(text).is_ok()
    } else {
        // Without its backslash, a character class matches the wrong names, and an escaped slash ends the pattern.
        key.ends_with("ssl.principal.mapping.rules")
            && without_pairs == text
            && escapes(&|c| "dDsSwWpPb/".contains(c))
    };
    if is_literal {
        return (text.to_owned(), Some(KEPT));
    }
    (value, escapes(&|c| c.is_alphanumeric() && !"tnrfu".contains(c)).then_some(DROPPED))
}

fn find_secrets(settings: &mut BTreeMap<String, String>, dir: &Path) -> anyhow::Result<()> {
    for (theirs, ours, holds) in SECRET_FILES {
        let Some(name) = settings.remove(theirs).filter(|name| !name.is_empty()) else { continue };
        let path = dir.join(name);
        let value = match holds {
            SecretKind::File => path.display().to_string(),
            SecretKind::Password => {
                let text = fs::read_to_string(&path);
                let text = text.with_context(|| format!("cannot read {} ({theirs})", path.display()))?;
                text.lines().next().unwrap_or_default().to_owned()
            }
        };
        settings.entry(ours.to_owned()).or_insert(value);
    }
    Ok(())
}

/// Compose files written for older images still name a ZooKeeper.
fn forget_zookeeper(settings: &mut BTreeMap<String, String>) {
    let before = settings.len();
    settings.retain(|name, _| !name.starts_with("zookeeper."));
    if settings.len() < before && !settings.contains_key("controller.quorum.voters") {
        tracing::warn!(
            "klamm ignores the ZooKeeper settings: without KAFKA_CONTROLLER_QUORUM_VOTERS this broker is a standalone node"
        );
    }
}

/// Kafka 3.0 removed these keys, which older images still have.
fn forget_host_and_port(settings: &mut BTreeMap<String, String>) {
    let names = ["advertised.host.name", "advertised.port"];
    if names.map(|name| settings.remove(name)).iter().any(Option::is_some) {
        tracing::warn!(
            "KAFKA_ADVERTISED_HOST_NAME and KAFKA_ADVERTISED_PORT are ignored: give the address for clients as \
            KAFKA_ADVERTISED_LISTENERS=LISTENER://HOST:PORT"
        );
    }
}

/// Adds the default listeners and log directory.
fn add_defaults(settings: &mut BTreeMap<String, String>, file: &[(String, String)]) -> Listeners {
    // Images set these to the empty string.
    for name in ["listeners", "advertised.listeners"] {
        if settings.get(name).is_some_and(|value| value.trim().is_empty()) {
            settings.remove(name);
        }
    }
    let message = |name: &str| {
        let in_file = file.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.clone());
        settings.get(name).cloned().or(in_file)
    };
    let listeners = message("listeners");
    let advertised = message("advertised.listeners");
    let has_directory = message("log.dirs").or(message("log.dir")).is_some();
    if !has_directory {
        settings.insert("log.dirs".to_owned(), DATA.to_owned());
    }
    match (listeners, advertised) {
        (Some(_), _) => Listeners::Given,
        (None, Some(advertised)) => {
            settings.insert("listeners".to_owned(), everywhere(&advertised));
            Listeners::Advertised
        }
        (None, None) => {
            settings.insert("listeners".to_owned(), format!("PLAINTEXT://{LISTEN}"));
            settings.insert("advertised.listeners".to_owned(), format!("PLAINTEXT://{ADVERTISE}"));
            Listeners::Default
        }
    }
}

/// The same listeners on all addresses, because an advertised host may not be local.
fn everywhere(advertised: &str) -> String {
    let one = |entry: &str| match entry.split_once("://") {
        Some((name, address)) => match ListenAddress::parse(address) {
            Ok(ListenAddress::Tcp { port, .. }) => format!("{name}://0.0.0.0:{port}"),
            _ => entry.to_owned(),
        },
        // Loading the configuration reports the error.
        None => entry.to_owned(),
    };
    advertised.split(',').map(|entry| one(entry.trim())).collect::<Vec<_>>().join(",")
}

/// Prints Kafka's startup lines, which test containers and scripts wait for.
pub(super) fn print_startup_lines(ready: &Ready, output: &mut Output) -> anyhow::Result<()> {
    let node = ready.node;
    if !ready.listeners.is_empty() {
        output.line(format_args!(
            "[BrokerLifecycleManager id={node}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
        ))?;
        output.line(format_args!("[KafkaServer id={node}] started"))?;
    }
    output.line(format_args!("[KafkaRaftServer nodeId={node}] Kafka Server started"))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_from(variables: &[(&str, &str)], file: &[(&str, &str)]) -> Environment {
        let pairs = |from: &[(&str, &str)]| -> Vec<(String, String)> {
            from.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let variables = pairs(variables).into_iter().map(|(name, value)| (name.into(), value.into()));
        read(variables, &pairs(file)).unwrap()
    }

    fn settings(variables: &[(&str, &str)], file: &[(&str, &str)]) -> BTreeMap<String, String> {
        read_from(variables, file).settings.into_iter().collect()
    }

    #[test]
    fn underscores_stand_for_dots_underscores_and_dashes() {
        for (name, expected) in [
            ("NUM_PARTITIONS", "num.partitions"),
            ("LISTENER_NAME_MY__OWN_SSL_CLIENT_AUTH", "listener.name.my_own.ssl.client.auth"),
            ("LISTENER_NAME_TC___0_SCRAM___SHA___256_X", "listener.name.tc-0.scram-sha-256.x"),
            ("LISTENER_NAME_SECURE_SCRAM-SHA-256_X", "listener.name.secure.scram-sha-256.x"),
        ] {
            assert_eq!(key(name), expected);
        }
    }

    #[test]
    fn values_are_properties_text_unless_they_make_sense_only_as_they_stand() {
        let rules = "ssl.principal.mapping.rules";
        let login = "listener.name.a.plain.sasl.jaas.config";
        for (key, text, expected, warns) in [
            (
                login,
                "M required \\\n   a=\"b\" \\\r\n\tc=\\\"d\\\";\n",
                "M required a=\"b\" c=\"d\";\n",
                false,
            ),
            (login, "M required\n  a=\"b\";", "M required\n  a=\"b\";", false),
            (login, r#"M required a="b\"c";"#, r#"M required a="b\"c";"#, true),
            ("ssl.keystore.key", r"-----BEGIN-----\nAA\n", "-----BEGIN-----\nAA\n", false),
            ("ssl.keystore.key", "-----BEGIN-----\nAA\n", "-----BEGIN-----\nAA\n", false),
            (rules, r"RULE:^CN=(\\w+)$/$1/", r"RULE:^CN=(\w+)$/$1/", false),
            (rules, r"RULE:^CN=(\w+)$/$1/", r"RULE:^CN=(\w+)$/$1/", true),
            ("ssl.key.password", r"k\u00f6\\ln", r"kö\ln", false),
            ("ssl.key.password", r"a\b", "ab", true),
            ("ssl.key.password", r"a\user", r"a\user", true),
        ] {
            let (value, warning) = value_of(key, text);
            assert_eq!((value.as_str(), warning.is_some()), (expected, warns), "{text}");
        }
    }

    #[test]
    fn variables_that_are_no_broker_settings_are_ignored() {
        let read = settings(
            &[
                ("KAFKA_HEAP_OPTS", "-Xmx1g"),
                ("KAFKA_OPTS", ""),
                ("KAFKA_LOG4J_ROOT_LOGLEVEL", "INFO"),
                ("KAFKA_SERVICE_HOST", "10.0.0.1"),
                ("KAFKA_PORT_9092_TCP", "tcp://10.0.0.1:9092"),
                ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
                ("KAFKA_CFG_NUM_PARTITIONS", "3"),
                ("KAFKA_LOG_DIRS", "/d"),
                ("KAFKA_LISTENERS", "A://:1"),
                ("PATH", "/bin"),
            ],
            &[],
        );
        let names: Vec<&str> = read.keys().map(String::as_str).collect();
        assert_eq!(names, ["listeners", "log.dirs", "num.partitions"]);
    }

    #[test]
    fn unset_paths_default_to_those_of_the_images() {
        let read = settings(&[("KAFKA_ADVERTISED_LISTENERS", "")], &[]);
        assert_eq!(read["listeners"], "PLAINTEXT://0.0.0.0:9092");
        assert_eq!(read["advertised.listeners"], "PLAINTEXT://localhost:9092");
        assert_eq!(read["log.dirs"], DATA);
        let advertised = ("KAFKA_ADVERTISED_LISTENERS", "IN://kafka:29092, OUT://[::1]:9092");
        let read = settings(&[advertised], &[("log.dir", "/d")]);
        assert_eq!(read["listeners"], "IN://0.0.0.0:29092,OUT://0.0.0.0:9092");
        assert!(!read.contains_key("log.dirs"));
        assert!(settings(&[], &[("listeners", "A://:1"), ("log.dirs", "/d")]).is_empty());
    }

    #[test]
    fn the_default_listener_takes_the_protocol_of_the_flags() {
        let file = read_from(&[], &[]).settings;
        let mut layers = Layers { file, users: vec!["anna".to_owned()], ..Layers::default() };
        secure_default_listener(&mut layers);
        let (config, _) = klamm_config::BrokerConfig::load(layers).unwrap();
        let advertised = &config.advertised_listeners[0];
        assert!(advertised.protocol.has_sasl());
        assert_eq!(advertised.address.to_string(), ADVERTISE);
    }

    #[test]
    fn files_of_secrets_are_named_without_their_directory() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("word"), "secret\n").unwrap();
        let mut settings = BTreeMap::from([
            ("ssl.keystore.filename".to_owned(), "k.p12".to_owned()),
            ("ssl.keystore.credentials".to_owned(), "word".to_owned()),
        ]);
        find_secrets(&mut settings, dir.path()).unwrap();
        assert_eq!(settings["ssl.keystore.location"], dir.path().join("k.p12").display().to_string());
        assert_eq!(settings["ssl.keystore.password"], "secret");
        assert_eq!(settings.len(), 2);
        let mut missing = BTreeMap::from([("ssl.key.credentials".to_owned(), "none".to_owned())]);
        assert!(find_secrets(&mut missing, dir.path()).is_err());
    }

    #[test]
    fn the_cluster_and_its_topics_have_variables_of_their_own() {
        let read = read_from(&[("CLUSTER_ID", " abc "), ("KAFKA_CREATE_TOPICS", "a:1:1,b:2:1:compact")], &[]);
        assert_eq!(read.cluster_id.as_deref(), Some("abc"));
        let names: Vec<&str> = read.topics.iter().map(|topic| topic.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
    }
}
