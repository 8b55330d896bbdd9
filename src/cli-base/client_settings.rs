//! Where client settings come from besides flags: properties files and environment variables.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use klamm_config::properties::{Pairs, Written};
use klamm_observe::printable;

use crate::exit::in_one_line;
use crate::format_properties::{self, FormatProperty, Sorted};
use crate::{providers, text_file};

/// The properties that select the registry have the names of Confluent's clients.
const REGISTRY_URL: &str = "schema.registry.url";
const REGISTRY_PREFIX: &str = "schema.registry.";
const USER_INFO: &str = "basic.auth.user.info";
const CREDENTIALS_SOURCE: &str = "basic.auth.credentials.source";

/// A client properties file, in Java's syntax.
#[derive(Debug, Clone, Default)]
pub struct Properties {
    /// `None` if it cannot be read again, as with a pipe.
    pub(crate) path: Option<PathBuf>,
    /// Its `bootstrap.servers`, used if no flag selects a target.
    pub(crate) bootstrap: Option<String>,
    pub(crate) pairs: Vec<(String, String)>,
    pub(crate) registry: Option<RegistryProperties>,
    pub(crate) formats: Vec<FormatProperty>,
}

/// The schema registry that a properties file names.
#[derive(Debug, Clone)]
pub(crate) struct RegistryProperties {
    pub(crate) url: String,
    /// `USER:PASSWORD`.
    pub(crate) login: Option<String>,
}

impl RegistryProperties {
    /// Removes the registry's properties from `pairs`.
    fn take(pairs: &mut Vec<(String, String)>) -> Option<Self> {
        let mut url = None;
        let mut login = None;
        pairs.retain(|(key, value)| {
            match key.strip_prefix(REGISTRY_PREFIX).unwrap_or(key) {
                _ if key == REGISTRY_URL => {
                    url = value.split(',').map(str::trim).find(|url| !url.is_empty()).map(str::to_owned);
                }
                USER_INFO => login = Some(value.clone()),
                CREDENTIALS_SOURCE if value.trim() == "USER_INFO" => {}
                _ => return true,
            }
            false
        });
        Some(Self { url: url?, login })
    }
}

impl Properties {
    pub fn has(&self, key: &str) -> bool {
        self.pairs.iter().any(|(known, _)| known == key)
    }

    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let text = text_of(path).map_err(|error| printable(&in_one_line(&error)).into_owned())?;
        let Sorted { formats, others } = format_properties::sort(&text, path)?;
        let pairs: Result<Pairs, _> = others.iter().map(Written::unescaped).collect();
        let (bootstraps, mut pairs) = pairs
            .map_err(|error| format!("{}: {error}", path.display()))?
            .into_iter()
            .partition::<Vec<_>, _>(|(key, _)| key == "bootstrap.servers");
        let bootstrap = bootstraps.into_iter().next_back().map(|pair| providers::resolve_one(pair, &pairs));
        let registry = RegistryProperties::take(&mut pairs);
        let path = path.is_file().then(|| path.to_owned());
        Ok(Self { path, bootstrap: bootstrap.transpose()?, pairs, registry, formats })
    }
}

/// A pipe can be read only once, but a command line with the flags of another tool is parsed twice.
fn text_of(path: &Path) -> anyhow::Result<String> {
    static PIPED: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    let mut piped = PIPED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(text) = piped.get(path) {
        return Ok(text.clone());
    }
    let text = text_file::read(path)?;
    if !path.is_file() {
        piped.insert(path.to_owned(), text.clone());
    }
    Ok(text)
}

/// An environment variable; an empty one is treated as unset.
pub(crate) fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}
