//! The controller quorum's settings: voters, bootstrap servers and timeouts.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::{ListenAddress, Listener};

/// Where a controller listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerAddress {
    /// Name or IP address.
    pub host: String,
    pub port: u16,
}

/// The quorum settings of a node that is not standalone. Times are milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub struct QuorumConfig {
    /// `process.roles` has `controller`: this node may vote, and has a listener for it.
    pub is_controller: bool,
    /// `process.roles` has `broker`: it stores partitions and serves clients.
    pub is_broker: bool,
    /// `controller.quorum.voters`; empty for a dynamic quorum, whose voters are in the log.
    pub voters: Vec<(i32, ControllerAddress)>,
    /// `controller.quorum.bootstrap.servers`
    pub bootstrap: Vec<ControllerAddress>,
    /// `controller.quorum.election.timeout.ms`
    pub election_timeout_ms: i64,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff_ms_max: i64,
    /// `controller.quorum.fetch.timeout.ms`
    pub fetch_timeout_ms: i64,
    /// `controller.quorum.request.timeout.ms`
    pub request_timeout_ms: i64,
    /// `controller.quorum.retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// `controller.quorum.auto.join.enable`
    pub joins: bool,
    /// `controller.quorum.fetch.max.bytes`
    pub fetch_bytes_max: usize,
    /// `controller.quorum.fetch.snapshot.max.bytes`
    pub fetch_snapshot_bytes_max: usize,
}

impl QuorumConfig {
    /// `None` for a standalone node: no voters are configured, or only itself.
    pub(super) fn resolve(
        layers: &BrokerLayers,
        node_id: Option<i32>,
        listeners: &[Listener],
    ) -> Result<Option<Self>, ConfigError> {
        let roles = layers.list("process.roles")?;
        let has_role = |name: &str| roles.iter().any(|role| role == name);
        let is_controller = has_role("controller");
        let voter_list = layers.list("controller.quorum.voters")?;
        let server_list = layers.list("controller.quorum.bootstrap.servers")?;
        let voters: Vec<(i32, ControllerAddress)> =
            voter_list.iter().map(|voter| parse_voter(voter)).collect::<Result<_, _>>()?;
        let bootstrap: Vec<ControllerAddress> =
            server_list.iter().map(|server| parse_server(server)).collect::<Result<_, _>>()?;
        let is_own = |id: i32| node_id.is_none_or(|node_id| node_id == id);
        let own_port = |server: &ControllerAddress| {
            let own = listeners.iter().filter(|listener| listener.controller);
            own.into_iter().any(
                |listener| matches!(listener.address, ListenAddress::Tcp { port, .. } if port == server.port),
            )
        };
        let is_standalone = has_role("broker")
            && is_controller
            && voters.len() <= 1
            && voters.iter().all(|(id, _)| is_own(*id))
            && bootstrap.len() <= 1
            && (voters.len() == 1 || bootstrap.iter().all(own_port));
        if is_standalone && !layers.accepts_nodes {
            return Ok(None);
        }
        if is_controller && !listeners.iter().any(|listener| listener.controller) {
            let why = "a controller in a multi-node quorum needs a controller listener: set controller.listener.names and \
                listeners";
            return Err(ConfigError::Conflict(why.to_owned()));
        }
        let joins = layers.boolean("controller.quorum.auto.join.enable")?;
        if joins && !is_controller {
            let why = "controller.quorum.auto.join.enable requires the controller role in process.roles";
            return Err(ConfigError::Conflict(why.to_owned()));
        }
        let is_listed = node_id.is_none_or(|id| voters.iter().any(|(voter, _)| *voter == id));
        if !voters.is_empty() && is_listed != is_controller {
            return Err(ConfigError::Conflict(format!(
                "process.roles={}, but controller.quorum.voters={} {} node {}",
                roles.join(","),
                voter_list.join(","),
                if is_listed { "includes" } else { "does not include" },
                node_id.unwrap_or_default()
            )));
        }
        Ok(Some(Self {
            is_controller,
            is_broker: has_role("broker"),
            voters,
            bootstrap,
            election_timeout_ms: layers.integer("controller.quorum.election.timeout.ms")?,
            election_backoff_ms_max: layers.integer("controller.quorum.election.backoff.max.ms")?,
            fetch_timeout_ms: layers.integer("controller.quorum.fetch.timeout.ms")?,
            request_timeout_ms: layers.integer("controller.quorum.request.timeout.ms")?,
            retry_backoff_ms: layers.integer("controller.quorum.retry.backoff.ms")?,
            joins,
            fetch_bytes_max: layers.size("controller.quorum.fetch.max.bytes")?,
            fetch_snapshot_bytes_max: layers.size("controller.quorum.fetch.snapshot.max.bytes")?,
        }))
    }
}

fn parse_voter(text: &str) -> Result<(i32, ControllerAddress), ConfigError> {
    let invalid_setting = |why: &str| ConfigError::InvalidValue {
        name: "controller.quorum.voters".to_owned(),
        value: text.to_owned(),
        why: why.to_owned(),
    };
    let (id, address) = text.split_once('@').ok_or_else(|| invalid_setting("expected ID@HOST:PORT"))?;
    let id = id
        .trim()
        .parse()
        .ok()
        .filter(|id| *id >= 0)
        .ok_or_else(|| invalid_setting("the id is not a valid node id"))?;
    let address = parse_address(address).ok_or_else(|| invalid_setting("expected ID@HOST:PORT"))?;
    Ok((id, address))
}

fn parse_server(text: &str) -> Result<ControllerAddress, ConfigError> {
    parse_address(text).ok_or_else(|| ConfigError::InvalidValue {
        name: "controller.quorum.bootstrap.servers".to_owned(),
        value: text.to_owned(),
        why: "expected HOST:PORT".to_owned(),
    })
}

fn parse_address(text: &str) -> Option<ControllerAddress> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = port.parse().ok().filter(|port| *port != 0)?;
    (!host.is_empty()).then(|| ControllerAddress { host: host.to_owned(), port })
}

/// Translates `--quorum ID@HOST:PORT,…` into keys. The node's own entry becomes its controller listener. A voter is a
/// broker too, unless it `is_dedicated`.
pub(super) fn from_flag(
    quorum: &str,
    node_id: Option<i32>,
    listeners: &str,
    is_dedicated: bool,
) -> Result<Vec<(String, String)>, ConfigError> {
    let entries: Vec<&str> = quorum.split(',').map(str::trim).filter(|entry| !entry.is_empty()).collect();
    let voters: Vec<(i32, ControllerAddress)> = entries
        .iter()
        .map(|entry| parse_voter(entry))
        .collect::<Result<_, _>>()
        .map_err(|_| ConfigError::Conflict(format!("--quorum {quorum}: expected ID@HOST:PORT,…")))?;
    let node_id = node_id
        .ok_or_else(|| ConfigError::Conflict("--quorum also needs this node's id: --node ID".to_owned()))?;
    let own = voters.iter().find(|(id, _)| *id == node_id);
    let mut settings = vec![
        ("controller.quorum.voters".to_owned(), entries.join(",")),
        ("controller.listener.names".to_owned(), "CONTROLLER".to_owned()),
    ];
    let roles = match own {
        Some(_) if is_dedicated => "controller",
        Some(_) => "broker,controller",
        None => "broker",
    };
    settings.push(("process.roles".to_owned(), roles.to_owned()));
    if let Some((_, address)) = own {
        let host =
            if address.host.contains(':') { format!("[{}]", address.host) } else { address.host.clone() };
        let own = format!("CONTROLLER://{host}:{}", address.port);
        settings
            .push(("listeners".to_owned(), if is_dedicated { own } else { format!("{listeners},{own}") }));
    }
    Ok(settings)
}

/// Without `process.roles`, a node that is not among the voters is only a broker, and opens no controller listener. So the same
/// settings serve all nodes of a cluster.
pub(super) fn derive_broker_role(fixed: &mut BTreeMap<String, String>) {
    let items = |name: &str| -> Vec<String> {
        let text = fixed.get(name).map_or("", String::as_str);
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    let id = fixed.get("node.id").or_else(|| fixed.get("broker.id"));
    let Some(id) = id.and_then(|id| id.trim().parse::<i32>().ok()) else { return };
    let voters = items("controller.quorum.voters");
    let is_other = |voter: &String| parse_voter(voter).is_ok_and(|(other, _)| other != id);
    if fixed.contains_key("process.roles") || voters.is_empty() || !voters.iter().all(is_other) {
        return;
    }
    let controller_names = items("controller.listener.names");
    let is_controller = |listener: &str| {
        let name = listener.split("://").next().unwrap_or_default();
        controller_names.iter().any(|other| other.eq_ignore_ascii_case(name))
    };
    let mut changes = vec![("process.roles".to_owned(), "broker".to_owned())];
    for key in ["listeners", "advertised.listeners"].into_iter().filter(|key| fixed.contains_key(*key)) {
        let mut listeners = items(key);
        listeners.retain(|listener| !is_controller(listener));
        changes.push((key.to_owned(), listeners.join(",")));
    }
    fixed.extend(changes);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;

    #[test]
    fn the_flag_keeps_a_dedicated_controller_and_warns_when_it_changes_the_roles() {
        let load = |roles: &str, node: i32| {
            let (config, warnings) = BrokerConfig::load(super::super::load::Layers {
                flags: vec![("process.roles".to_owned(), roles.to_owned())],
                quorum: Some("1@a:1,2@b:2".to_owned()),
                node: Some(node),
                ..Default::default()
            })
            .unwrap();
            (config.text("process.roles").unwrap(), warnings.len())
        };
        assert_eq!(load("controller", 2), ("controller".to_owned(), 0));
        assert_eq!(load("controller, broker", 2), ("broker,controller".to_owned(), 0));
        assert_eq!(load("broker", 2), ("broker,controller".to_owned(), 1));
        assert_eq!(load("controller", 3), ("broker".to_owned(), 1));
    }

    #[test]
    fn a_node_that_is_no_voter_is_a_broker_unless_its_roles_are_set() {
        let load = |node: i32, roles: Option<&str>| {
            let settings = [
                ("controller.quorum.voters", "0@a:9093,1@b:9093"),
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                ("controller.listener.names", "CONTROLLER"),
            ];
            let settings = settings.into_iter().chain(roles.map(|roles| ("process.roles", roles)));
            let flags = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let loaded = BrokerConfig::load(super::super::load::Layers {
                flags,
                node: Some(node),
                ..Default::default()
            });
            loaded.map(|(config, _)| (config.quorum.unwrap().is_controller, config.listeners.len()))
        };
        assert_eq!((load(1, None).unwrap(), load(2, None).unwrap()), ((true, 2), (false, 1)));
        assert!(
            load(2, Some("broker,controller")).unwrap_err().to_string().contains("does not include node 2")
        );
    }

    #[test]
    fn the_nodes_own_entry_is_its_controller_listener() {
        let settings = from_flag("1@a:1, 2@[::1]:2", Some(2), "PLAINTEXT://h:9", false).unwrap();
        let of = |name: &str| settings.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        assert_eq!(of("controller.quorum.voters"), Some("1@a:1,2@[::1]:2"));
        assert_eq!(of("listeners"), Some("PLAINTEXT://h:9,CONTROLLER://[::1]:2"));
        assert_eq!(of("process.roles"), Some("broker,controller"));
        let observer = from_flag("1@a:1", Some(7), "PLAINTEXT://h:9", false).unwrap();
        assert!(observer.iter().any(|(key, value)| key == "process.roles" && value == "broker"));
        assert!(observer.iter().all(|(key, _)| key != "listeners"));
        for (quorum, node) in [("1@a", Some(1)), ("a:1", Some(1)), ("-1@a:1", Some(1)), ("1@a:1", None)] {
            assert!(from_flag(quorum, node, "PLAINTEXT://h:9", false).is_err(), "{quorum}");
        }
    }
}
