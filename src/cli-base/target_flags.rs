//! Finds the `-d`, `-b` and `-F` that suggested commands repeat.

use std::path::PathBuf;
use std::time::Duration;

use clap::ArgMatches;
use klamm_types::TargetFlags;

use crate::args::{ClientProperties, Connection, Target, Timeout};
use crate::client_settings::variable;

/// Those in the arguments of any command, whether it includes [`Connection`] or declares the flags itself.
pub fn of_arguments(matches: &ArgMatches) -> TargetFlags {
    fn first<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Option<T> {
        matches.try_get_one::<T>(id).ok()?.cloned()
    }
    let connection = Connection {
        bootstrap: first(matches, "bootstrap"),
        dir: first::<PathBuf>(matches, "dir").or_else(|| first(matches, "dirs")),
        timeout: Timeout { time: Duration::ZERO, is_given: false },
        properties: ClientProperties {
            command_config: first(matches, "command_config"),
            ..ClientProperties::default()
        },
    };
    connection.target_flags()
}

impl Connection {
    /// A target from the environment is named too, because the variable may have been set for this command only.
    pub(crate) fn target_flags(&self) -> TargetFlags {
        let file = self.properties.command_config.iter().flatten().next();
        let path = file.and_then(|file| file.path.as_ref());
        let mut flags = TargetFlags::default();
        match self.target_with(variable) {
            Ok(Target::Dir(dir)) => return flags.with("-d", dir),
            Ok(Target::Cluster(bootstrap)) => {
                let needs_flag = match file.and_then(|file| file.bootstrap.as_ref()) {
                    Some(_) => path.is_none(),
                    None => variable("KLAMM_BOOTSTRAP").is_some(),
                };
                if needs_flag || self.bootstrap.is_some() {
                    flags = flags.with("-b", bootstrap);
                }
            }
            Err(_) => {}
        }
        match path {
            Some(path) => flags.with("-F", path),
            None => flags,
        }
    }
}
