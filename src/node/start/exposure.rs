//! Decides whether a node that is alone may open its controller listeners. They serve administrative requests, so they
//! must not be a way around the restrictions of the client listeners.

use klamm_config::{BrokerConfig, ListenAddress, Listener};

/// On the only voter this key has no other effect, in klamm or in Apache Kafka.
const OPEN_KEY: &str = "controller.quorum.auto.join.enable";

/// Why the controller listeners must stay closed, with the remedy, if one would admit somebody whom no client listener
/// admits.
pub(super) fn reason_to_close(config: &BrokerConfig) -> Option<String> {
    if config.quorum.as_ref().is_none_or(|quorum| quorum.joins) {
        return None;
    }
    let authenticates = |listener: &Listener| config.authenticates(listener);
    config.controller_listeners().find_map(|controller| {
        let reaching: Vec<&Listener> =
            config.client_listeners().filter(|client| covers(&client.address, &controller.address)).collect();
        let (why, remedy) = if reaching.is_empty() {
            ("is reachable from where no client listener is", "Bind it to the address of a client listener")
        } else if !authenticates(controller) && reaching.into_iter().all(authenticates) {
            (
                "needs no login or certificate, unlike the client listeners",
                "Require SASL or client certificates on it",
            )
        } else {
            return None;
        };
        let Listener { name, address, .. } = controller;
        Some(format!("{name} ({address}) {why}. {remedy}, or set {OPEN_KEY}=true to open it as it is"))
    })
}

/// Whether everybody who can connect to `other` can also connect to `address`.
fn covers(address: &ListenAddress, other: &ListenAddress) -> bool {
    match (address, other) {
        (_, ListenAddress::Unix(_)) => true,
        (ListenAddress::Unix(_), ListenAddress::Tcp { .. }) => false,
        (ListenAddress::Tcp { host, .. }, ListenAddress::Tcp { host: other_host, .. }) => {
            other.is_local() || address.is_wildcard() || host.eq_ignore_ascii_case(other_host)
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_config::Layers;

    use super::*;

    #[test]
    fn a_controller_listener_opens_only_if_one_client_listener_is_as_open() {
        for (listeners, protocol, is_closed) in [
            ("OPEN://:1,C://:2", "PLAINTEXT", false),
            ("OPEN://192.0.2.1:1,C://localhost:2", "PLAINTEXT", false),
            ("LOGIN://:1,C://:2", "SASL_PLAINTEXT", false),
            ("OPEN://127.0.0.1:1,C://:2", "PLAINTEXT", true),
            ("OPEN://192.0.2.1:1,C://:2", "PLAINTEXT", true),
            ("LOGIN://:1,C://127.0.0.1:2", "PLAINTEXT", true),
            ("LOGIN://:1,OPEN://127.0.0.1:3,C://:2", "PLAINTEXT", true),
        ] {
            let text = format!(
                "node.id=1\ncontroller.listener.names=C\nlisteners={listeners}\ninter.broker.listener.name={}\n\
                listener.security.protocol.map=OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT,C:{protocol}\n\
                sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
                sasl.mechanism.controller.protocol=PLAIN\n",
                listeners.split(':').next().unwrap()
            );
            let file = klamm_config::properties::parse(&text).unwrap();
            let (config, _) = BrokerConfig::load(Layers { file, ..Layers::default() }).unwrap();
            assert_eq!(
                reason_to_close(&config.accepting_nodes().unwrap()).is_some(),
                is_closed,
                "{listeners}"
            );
        }
    }
}
