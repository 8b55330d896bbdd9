//! Where client settings come from besides flags: properties files and environment variables.

use std::ffi::OsString;
use std::path::Path;

use klamm_config::properties;
use klamm_observe::printable;

use crate::exit::in_one_line;
use crate::{providers, text_file};

/// A client properties file, in Java's syntax.
#[derive(Debug, Clone, Default)]
pub struct Properties {
    /// Its `bootstrap.servers`, used if no flag selects a target.
    pub(crate) bootstrap: Option<String>,
    pub(crate) pairs: Vec<(String, String)>,
}

impl Properties {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let text = text_file::read(path).map_err(|error| printable(&in_one_line(&error)).into_owned())?;
        let (bootstraps, pairs) = properties::parse(&text)
            .map_err(|error| format!("{}: {error}", path.display()))?
            .into_iter()
            .partition::<Vec<_>, _>(|(key, _)| key == "bootstrap.servers");
        let bootstrap = bootstraps.into_iter().next_back().map(|pair| providers::resolve_one(pair, &pairs));
        Ok(Self { bootstrap: bootstrap.transpose()?, pairs })
    }
}

/// An environment variable; an empty one is treated as unset.
pub(crate) fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}
