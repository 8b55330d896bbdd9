//! Tracks how long each broker has been unresponsive, so that all attempts and all calls share one
//! [`ClientOptions::unresponsive_timeout`] instead of waiting for it in turn.

use std::collections::HashMap;
use std::time::Duration;

use klamm_net::outgoing::ConnectionError;
use parking_lot::Mutex;

use crate::error::ClientError;
use crate::options::ClientOptions;

/// An outage is forgotten if no attempt has failed for this long plus the longest backoff. A command that keeps running
/// then tries the broker again.
const MEMORY: Duration = Duration::from_secs(1);

/// Consecutive failures to reach one broker. Times are those of [`klamm_types::Clock::elapsed`].
#[derive(Debug, Clone)]
pub(crate) struct Outage {
    /// When the first failed attempt began.
    pub(crate) since: Duration,
    last_failure: Duration,
    error: ConnectionError,
}

impl Outage {
    /// Fails once the broker at `peer` is given up.
    pub(crate) fn check(&self, peer: &str, options: &ClientOptions) -> Result<(), ClientError> {
        let after = options.clock.elapsed().saturating_sub(self.since);
        if options.unresponsive_timeout.is_none_or(|timeout| after < timeout) {
            return Ok(());
        }
        Err(ClientError::NoBroker { bootstrap: peer.to_owned(), why: self.error.to_string(), after })
    }
}

/// The current outages, by broker address.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<HashMap<String, Outage>>);

impl Outages {
    pub(crate) fn current(&self, broker: &str, options: &ClientOptions) -> Option<Outage> {
        let memory = MEMORY + options.backoff.after(u32::MAX);
        let is_recent = |outage: &&Outage| options.clock.elapsed() < outage.last_failure + memory;
        self.0.lock().get(broker).filter(is_recent).cloned()
    }

    /// Records that an attempt failed. `since` is when it began, or when the outage that it began in did.
    pub(crate) fn extend(
        &self,
        broker: &str,
        since: Duration,
        error: &ConnectionError,
        options: &ClientOptions,
    ) {
        let since = self.current(broker, options).map_or(since, |outage| outage.since.min(since));
        let outage = Outage { since, last_failure: options.clock.elapsed(), error: error.clone() };
        self.0.lock().insert(broker.to_owned(), outage);
    }

    /// If `broker` was given up, the others may be back too.
    pub(crate) fn end(&self, broker: &str, options: &ClientOptions) {
        let mut outages = self.0.lock();
        if outages.remove(broker).is_some_and(|outage| outage.check(broker, options).is_err()) {
            outages.clear();
        }
    }
}
