//! The credentials with which this node authenticates to other nodes: the user name and password in its JAAS
//! configuration, as in Kafka.

use std::sync::Arc;

use klamm_config::{BrokerConfig, CONTROLLER_MECHANISM, INTER_BROKER_MECHANISM, SaslMechanism};
use klamm_net::outgoing::Login;
use klamm_security::client::ClientCredentials;
use klamm_security::jaas::{Entry, Module};
use klamm_security::{Mechanism, plain};

use super::rules::{SaslConfigError, SaslConfigProblem, jaas_of, own_key};

/// The credentials for the listener of this name; `None` if it does not use SASL.
pub(crate) fn login(config: &BrokerConfig, listener: &str) -> Result<Option<Arc<Login>>, SaslConfigError> {
    let Some(settings) = config.sasl_client.get(listener) else { return Ok(None) };
    let is_of_controllers = config.controller_listener.as_deref() == Some(listener);
    let key = if is_of_controllers { CONTROLLER_MECHANISM } else { INTER_BROKER_MECHANISM };
    let proof = proof(listener, settings, key);
    let proof = proof.map_err(|why| SaslConfigError { listener: listener.to_owned(), why })?;
    Ok(Some(Arc::new(Login::By(proof))))
}

fn proof(
    listener: &str,
    settings: &SaslMechanism,
    key: &'static str,
) -> Result<ClientCredentials, SaslConfigProblem> {
    let (mechanism, module, class) = match Mechanism::from_name(&settings.name) {
        Some(it @ Mechanism::Plain) => (it, Module::Plain, "plain.PlainLoginModule"),
        Some(it @ Mechanism::Scram(_)) => (it, Module::Scram, "scram.ScramLoginModule"),
        _ => return Err(SaslConfigProblem::NotAmongNodes { key, mechanism: settings.name.clone() }),
    };
    let lines = jaas_of(listener, settings)?;
    let line = lines.iter().find(|line| line.module == module);
    let option = |name: &str| line.and_then(|line| line.option(name)).cloned();
    let (Some(user), Some(password)) = (option("username"), option("password")) else {
        return Err(SaslConfigProblem::NoName {
            key: own_key(listener, settings, "sasl.jaas.config"),
            module: class,
        });
    };
    let user = user.reveal().to_owned();
    Ok(match mechanism {
        Mechanism::Scram(hash) => {
            ClientCredentials::Scram { hash, user, password, by_token: line.is_some_and(Entry::is_by_token) }
        }
        _ => ClientCredentials::Plain(plain::Credentials { user, password }),
    })
}
