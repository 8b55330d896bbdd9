//! Named clusters: `-b @NAME` stands for the client properties file `$XDG_CONFIG_HOME/klamm/NAME.properties`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use klamm_types::Order as _;

use crate::client_settings::{Properties, RegistryProperties, variable};
use crate::exit::{bad_file, usage};
use crate::format_properties::FormatProperty;

const EXTENSION: &str = "properties";

#[derive(Clone)]
pub struct NamedCluster {
    pub path: PathBuf,
    pub bootstrap: String,
    /// The client properties.
    pub pairs: Vec<(String, String)>,
    pub(crate) registry: Option<RegistryProperties>,
    pub(crate) formats: Vec<FormatProperty>,
}

impl NamedCluster {
    pub(crate) fn read(name: &str, environment: impl Fn(&str) -> Option<OsString>) -> anyhow::Result<Self> {
        let Some(dir) = dir(&environment) else {
            return Err(usage(format!(
                "cannot find the cluster @{name}: neither XDG_CONFIG_HOME nor HOME is set"
            )));
        };
        let path = dir.join(format!("{name}.{EXTENSION}"));
        if name.contains('/') || matches!(path.try_exists(), Ok(false)) {
            let known: Vec<String> = names_in(&dir).iter().map(|name| format!("@{name}")).collect();
            let known = match known.as_slice() {
                [] => "no clusters are defined".to_owned(),
                known => format!("the known clusters are {}", known.join(", ")),
            };
            let path = if name.is_empty() || name.contains('/') { dir.join("NAME.properties") } else { path };
            return Err(usage(format!(
                "unknown cluster @{name}: {known}. To define one, write bootstrap.servers=HOST:PORT to {}",
                path.display()
            )));
        }
        let Properties { bootstrap, mut pairs, registry, formats, .. } =
            Properties::read(&path).map_err(bad_file)?;
        let Some(bootstrap) = bootstrap.filter(|list| !list.trim().is_empty() && !list.starts_with('@'))
        else {
            return Err(bad_file(format!(
                "{}: the cluster has no address: add bootstrap.servers=HOST:PORT",
                path.display()
            )));
        };
        for (_, location) in pairs.iter_mut().filter(|(key, _)| key.ends_with(".location")) {
            // A name is used from any working directory, so a relative path is first looked for next to the file.
            let beside = path.with_file_name(location.trim());
            if !location.trim().is_empty() && beside.exists() {
                *location = beside.display().to_string();
            }
        }
        Ok(Self { path, bootstrap, pairs, registry, formats })
    }
}

/// The names of all clusters, sorted.
pub fn names() -> Vec<String> {
    dir(&variable).map(|dir| names_in(&dir)).unwrap_or_default()
}

fn names_in(dir: &Path) -> Vec<String> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION) && path.is_file());
    let mut names: Vec<String> =
        files.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect();
    names.order();
    names
}

/// The XDG Base Directory Specification requires a relative path to be ignored.
fn dir(environment: &impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let configured = environment("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(configured.or_else(|| Some(Path::new(&environment("HOME")?).join(".config")))?.join("klamm"))
}
