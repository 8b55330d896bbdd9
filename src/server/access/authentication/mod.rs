//! SASL authentication: the mechanisms that each listener offers, and how credentials are verified. The per-connection
//! state machine is `request::sasl`.

pub(crate) mod exchange;
mod keys;
pub(crate) mod rules;

use std::sync::Arc;

use klamm_controller::Controller;
use klamm_types::Clock;
use tokio::task::JoinSet;

use self::exchange::DelegationTokenCache;
pub(crate) use self::rules::login as login_to;
pub use self::rules::{SaslConfig, SaslConfigError};

/// What all SASL exchanges of a node share.
pub struct Authenticator {
    pub(crate) rules: SaslConfig,
    pub(crate) tokens: DelegationTokenCache,
    pub(crate) controller: Controller,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Authenticator {
    pub fn new(rules: SaslConfig, controller: Controller, clock: Arc<dyn Clock>) -> Arc<Self> {
        let tokens = DelegationTokenCache::new(controller.token_key());
        Arc::new(Self { rules, tokens, controller, clock })
    }

    /// Refreshes the keys from JWKS endpoints for as long as it is polled.
    pub async fn refresh_keys(self: Arc<Self>) {
        let mut keepers = JoinSet::new();
        for endpoint in self.rules.key_endpoints() {
            keepers.spawn(Arc::clone(endpoint).keep(Arc::clone(&self.clock)));
        }
        while keepers.join_next().await.is_some() {}
    }
}

/// Truncates text from an unauthenticated client for logging.
pub(crate) fn shown(text: &str) -> String {
    text.chars().take(64).collect()
}
