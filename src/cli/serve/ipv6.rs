//! Listeners on `0.0.0.0` that are advertised only by IPv6. Java binds both families for that address, and klamm only IPv4.

use std::net::ToSocketAddrs as _;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers, ListenAddress};

/// How long a start waits for a name server. A name that has no answer by then counts as IPv4.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A listener on `0.0.0.0`.
struct Ipv4Listener {
    name: String,
    port: u16,
    advertised_host: String,
}

impl Ipv4Listener {
    fn all(config: &BrokerConfig) -> Vec<Self> {
        let listeners = config.listeners.iter().filter_map(|listener| {
            let ListenAddress::Tcp { host, port } = &listener.address else { return None };
            let advertised = config.advertised_listeners.iter().find(|it| it.name == listener.name);
            let mut voters = config.quorum.iter().flat_map(|quorum| &quorum.voters);
            let advertised_host = match advertised.map(|it| &it.address).filter(|it| !it.is_wildcard()) {
                Some(ListenAddress::Tcp { host, .. }) => host.clone(),
                _ => {
                    voters.find(|(id, _)| listener.controller && Some(*id) == config.node_id)?.1.host.clone()
                }
            };
            (host == "0.0.0.0").then(|| Self { name: listener.name.clone(), port: *port, advertised_host })
        });
        listeners.collect()
    }

    /// May wait for a name server.
    fn is_unreachable(&self) -> bool {
        let addresses = (self.advertised_host.as_str(), self.port).to_socket_addrs();
        addresses.is_ok_and(|mut addresses| addresses.all(|address| address.ip().to_canonical().is_ipv6()))
    }
}

/// Warns from another thread, so that no name server delays the start.
pub(super) fn warn(config: &BrokerConfig) {
    for listener in Ipv4Listener::all(config) {
        in_background(move || {
            if listener.is_unreachable() {
                let Ipv4Listener { name, port, advertised_host } = listener;
                tracing::warn!(
                    "listener {name} (0.0.0.0:{port}) accepts only IPv4, but is advertised as {advertised_host}, which \
                    is only IPv6: to accept both, listen on ':{port}', without a host"
                );
            }
        });
    }
}

/// Makes such listeners bind both families. For `layers` whose listeners are the defaults of `--environment`.
pub(super) fn widen_defaults(layers: &mut Layers) {
    // The caller reports an invalid configuration.
    let Ok((config, _)) = BrokerConfig::load(layers.clone()) else { return };
    let (sender, unreachable) = mpsc::channel();
    for listener in Ipv4Listener::all(&config) {
        let sender = sender.clone();
        in_background(move || {
            if listener.is_unreachable() {
                let _ = sender.send(listener.port);
            }
        });
    }
    drop(sender);
    while let Ok(port) = unreachable.recv_timeout(LOOKUP_TIMEOUT) {
        let narrow = format!("0.0.0.0:{port}");
        let widen = |entry: &str| {
            entry.strip_suffix(&narrow).map_or_else(|| entry.to_owned(), |name| format!("{name}:{port}"))
        };
        let listed = layers.file.iter_mut().filter(|(key, _)| key == "listeners").map(|(_, list)| list);
        for list in listed.chain(&mut layers.listen) {
            *list = list.split(',').map(widen).collect::<Vec<_>>().join(",");
        }
    }
}

fn in_background(lookup: impl FnOnce() + Send + 'static) {
    if let Err(error) = thread::Builder::new().name("lookup".to_owned()).spawn(lookup) {
        tracing::debug!("cannot look up an advertised host: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listeners_that_are_advertised_by_ipv6_are_widened() {
        let text = "listeners=A://0.0.0.0:90,B://0.0.0.0:9092,C://0.0.0.0:9093\n\
            advertised.listeners=A://[2001:db8::1]:90,B://localhost:9092\ninter.broker.listener.name=A\n\
            listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT\ncontroller.listener.names=C\n\
            node.id=1\ncontroller.quorum.voters=1@[2001:db8::1]:9093,2@192.0.2.2:9093";
        let mut layers = Layers { file: klamm_config::properties::parse(text).unwrap(), ..Layers::default() };
        widen_defaults(&mut layers);
        assert_eq!(layers.file[0].1, "A://:90,B://0.0.0.0:9092,C://:9093");
    }
}
