//! `cordoned.log.dirs` (KIP-1066): the log directories that take no new replicas.
//!
//! The value can be checked only by the broker that it is for, against that broker's `log.dirs`.

use std::path::{Path, PathBuf, absolute};

use super::broker::BrokerConfig;
use super::error::ConfigError;

pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
const ALL: &str = "*";

/// DescribeLogDirs reports a relative directory by its absolute path, so either form names it.
fn names(entry: &str, directory: &Path) -> bool {
    Path::new(entry) == directory || absolute(directory).is_ok_and(|directory| Path::new(entry) == directory)
}

impl BrokerConfig {
    /// The entries of `log.dirs` that are cordoned.
    pub fn cordoned_log_dirs(&self) -> Vec<PathBuf> {
        let entries = self.layers().list(CORDONED_LOG_DIRS).unwrap_or_default();
        let is_cordoned = |directory: &&PathBuf| entries.iter().any(|it| it == ALL || names(it, directory));
        self.log_dirs.iter().filter(is_cordoned).cloned().collect()
    }

    /// Checks that the value is `*` alone, or lists only entries of `log.dirs`.
    pub fn check_cordoned_log_dirs(&self) -> Result<(), ConfigError> {
        let entries = self.layers().list(CORDONED_LOG_DIRS)?;
        let is_known = |entry: &&String| self.log_dirs.iter().any(|directory| names(entry, directory));
        let why = match entries.iter().find(|entry| !is_known(entry)) {
            None => return Ok(()),
            Some(_) if entries == [ALL] => return Ok(()),
            Some(_) if entries.iter().any(|entry| entry == ALL) => {
                format!("{ALL} cannot be combined with other entries")
            }
            Some(unknown) => {
                let known: Vec<String> = self.log_dirs.iter().map(|it| it.display().to_string()).collect();
                format!("{unknown} is not one of this broker's log.dirs ({})", known.join(","))
            }
        };
        Err(ConfigError::InvalidValue { name: CORDONED_LOG_DIRS.to_owned(), value: entries.join(","), why })
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;

    fn cordoned(value: &str) -> Result<Vec<PathBuf>, String> {
        let flags = vec![(CORDONED_LOG_DIRS.to_owned(), value.to_owned())];
        let layers = Layers { flags, dirs: vec!["/a".into(), "/b".into()], ..Layers::default() };
        let (config, _) = BrokerConfig::load(layers).map_err(|error| error.to_string())?;
        Ok(config.cordoned_log_dirs())
    }

    #[test]
    fn only_log_directories_can_be_cordoned() {
        assert_eq!(cordoned("").unwrap(), Vec::<PathBuf>::new());
        assert_eq!(cordoned("/b/").unwrap(), [Path::new("/b")]);
        assert_eq!(cordoned("*").unwrap(), [Path::new("/a"), Path::new("/b")]);
        assert!(cordoned("/a,/c").unwrap_err().contains("/c is not one of"));
        assert!(cordoned("/a,*").unwrap_err().contains("cannot be combined"));
    }
}
