//! The Java system properties in `KAFKA_OPTS`, which Kafka's scripts pass to brokers and tools. One of them names a JAAS file.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_client::ClientConfig;
use klamm_security::jaas::{self, Entry};
use klamm_types::Collect as _;

use crate::exit::in_one_line;
use crate::text_file;

const CLIENT_SECTION: &str = "KafkaClient";

#[derive(Default)]
pub struct JavaOptions {
    properties: BTreeMap<String, String>,
}

impl JavaOptions {
    pub fn from_environment() -> Self {
        Self::parse(&std::env::var("KAFKA_OPTS").unwrap_or_default())
    }

    /// The scripts split the variable at white space. Quotes remain where a compose file lists it as `NAME="VALUE"`.
    pub(crate) fn parse(options: &str) -> Self {
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        let property = |word: &str| {
            let (name, value) = word.trim_start_matches(['"', '\'']).strip_prefix("-D")?.split_once('=')?;
            Some((name.to_owned(), unquoted(value)))
        };
        Self { properties: options.split_whitespace().filter_map(property).collect_map() }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// Java also takes a `file:` URL, and a second `=` to exclude its other JAAS files.
    pub fn jaas_path(&self) -> Option<&Path> {
        let value = self.property("java.security.auth.login.config")?.trim_start_matches('=');
        Some(Path::new(value.strip_prefix("file:").unwrap_or(value)))
    }

    /// The login modules of the JAAS file by section; none if no file is named.
    pub fn jaas_sections(&self) -> Result<BTreeMap<String, Vec<Entry>>, String> {
        let Some(path) = self.jaas_path() else { return Ok(BTreeMap::new()) };
        let text = text_file::read(path)
            .map_err(|error| format!("the JAAS file in KAFKA_OPTS: {}", in_one_line(&error)))?;
        jaas::parse_file(&text, |name| self.property(name).map(str::to_owned))
            .map_err(|error| format!("{} (KAFKA_OPTS): {error}", path.display()))
    }

    /// Takes the credentials from the JAAS file if the client needs some and its properties have none.
    pub(crate) fn add_client_login(&self, config: &mut ClientConfig) -> Result<(), String> {
        let Some(path) = self.jaas_path().filter(|_| config.lacks_credentials()) else { return Ok(()) };
        let entries = self.jaas_sections()?.remove(CLIENT_SECTION).ok_or_else(|| {
            format!(
                "{} (KAFKA_OPTS) has no section {CLIENT_SECTION}: add one, or set sasl.username and sasl.password, or \
                sasl.jaas.config",
                path.display()
            )
        })?;
        let text: String = entries.iter().map(Entry::to_text).collect();
        config.set_all([("sasl.jaas.config", text.as_str())]).map(drop).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jaas_file_is_found_among_other_options() {
        for options in [
            "-Xmx1g -Djava.security.auth.login.config=/a.conf -Dx=y",
            "-Djava.security.auth.login.config=/old\n-Djava.security.auth.login.config==/a.conf",
            "\"-Djava.security.auth.login.config=file:///a.conf\"",
        ] {
            assert_eq!(JavaOptions::parse(options).jaas_path(), Some(Path::new("/a.conf")), "{options}");
        }
        assert_eq!(JavaOptions::parse("-Xmx1g").jaas_path(), None);
    }
}
