//! What the settings of all three clouds have in common.
//!
//! `object_store` asks the instance metadata service when it has no credentials, so their absence is an error here.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use klamm_types::{Clock, Collect as _};
use object_store::{ObjectStore, RetryConfig};

use super::Patience;
use super::connector::Connector;
use super::failure::key_variables;
use super::renewal::{Renew, Renewal, Source, fits_header};
use crate::address::Address;
use crate::error::BucketError;

const INSTANCE_ROLE: &str = "KLAMM_INSTANCE_ROLE";

/// The environment. An empty variable counts as unset.
#[derive(Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn of_process() -> Self {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        // A file of variables or a mounted secret often leaves a line break at the end.
        let trimmed = all.map(|(name, value)| (name, value.trim().to_owned()));
        Self(trimmed.filter(|(_, value)| !value.is_empty()).collect_map())
    }

    /// `object_store` panics at a value that a header cannot have. A key in JSON is no header.
    pub(super) fn check_characters(&self, prefix: &str) -> Result<(), BucketError> {
        let is_invalid = |name: &str, value: &str| match name.ends_with("_TOKEN") || name.ends_with("_KEY_ID")
        {
            true => !fits_header(value),
            false => value.contains(char::is_control) && !value.starts_with('{'),
        };
        match self.0.iter().find(|(name, value)| name.starts_with(prefix) && is_invalid(name, value)) {
            Some((name, _)) => Err(BucketError::Invalid(format!(
                "{name} has a line break or another character that it cannot have"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(PathBuf::from(self.get("HOME")?).join(path))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| ["true", "1", "yes", "on"].contains(&value.to_lowercase().as_str()))
    }

    /// Sets `name`, unless it is set.
    pub(super) fn or(&mut self, name: &str, value: Option<String>) {
        if let Some(value) = value {
            self.0.entry(name.to_owned()).or_insert(value);
        }
    }

    /// Sets `name` from another variable, unless it is set.
    pub(super) fn alias(&mut self, name: &str, other: &str) {
        self.or(name, self.get(other).map(str::to_owned));
    }

    /// Those that are settings of `object_store`.
    pub(super) fn settings<K: FromStr>(&self, prefix: &str) -> Vec<(K, &str)> {
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value.as_str()))).collect()
    }

    pub(super) fn check_endpoints(&self, names: &[&str]) -> Result<(), BucketError> {
        let is_url = |url: &str| {
            url.parse::<hyper::Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        };
        match names.iter().find(|name| self.get(name).is_some_and(|url| !is_url(url))) {
            Some(name) => Err(BucketError::Invalid(format!("{name} must be a URL, as in https://HOST:PORT"))),
            None => Ok(()),
        }
    }
}

/// What the client of any cloud is made from.
pub(super) struct Setup<'a> {
    pub(super) address: &'a Address,
    pub(super) variables: Variables,
    pub(super) patience: Patience,
    pub(super) clock: Arc<dyn Clock>,
}

pub(super) struct Client {
    pub(super) objects: Arc<dyn ObjectStore>,
    /// The same, with a checksum in each upload. Object Lock requires that, but not every store takes it.
    pub(super) with_checksums: Option<Arc<dyn ObjectStore>>,
    /// `None` in a simulation.
    pub(super) connector: Option<Connector>,
    /// `None` if the credentials cannot change.
    pub(super) renewal: Option<Arc<dyn Renew>>,
}

impl Client {
    pub(super) fn new(
        objects: impl ObjectStore,
        connector: Connector,
        renewal: Option<Arc<dyn Renew>>,
    ) -> Self {
        Self { objects: Arc::new(objects), with_checksums: None, connector: Some(connector), renewal }
    }
}

impl Setup<'_> {
    pub(super) fn require(&self, has_credentials: bool) -> Result<(), BucketError> {
        if has_credentials || self.variables.is_true(INSTANCE_ROLE) {
            return Ok(());
        }
        Err(BucketError::Invalid(format!(
            "there are no credentials: set {}; or set {INSTANCE_ROLE}=true to use the role of this instance",
            key_variables(self.address.cloud)
        )))
    }

    /// The platform's address for the role of a container may be asked without [`INSTANCE_ROLE`].
    pub(super) fn connector(&self, authorities: Option<&str>, has_container_role: bool) -> Connector {
        let may_ask_instance = has_container_role || self.variables.is_true(INSTANCE_ROLE);
        Connector::new(self.address, authorities.map(str::to_owned), may_ask_instance, &self.clock)
    }

    pub(super) fn renewal<T: Send + Sync + 'static>(&self, source: Source<T>) -> Arc<Renewal<T>> {
        Renewal::new(source, self.patience, &self.clock)
    }
}

/// The store's own loop repeats requests.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// A parser may quote what it could not parse, which may be a key.
pub(super) fn built<S>(store: object_store::Result<S>) -> Result<S, BucketError> {
    store.map_err(|error| {
        let text = error.to_string();
        let text = text.split_once(" error: ").map_or(text.as_str(), |(_, cause)| cause);
        BucketError::Invalid(format!(
            "invalid settings: {}",
            text.split('"').next().unwrap_or_default().trim_end()
        ))
    })
}
