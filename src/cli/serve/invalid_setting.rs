//! Names the flags, or the file and the line, of a setting that `serve` rejects.

use std::path::Path;

use klamm_cli_base::exit::{bad_file, usage};
use klamm_cli_base::text_file;
use klamm_config::{BrokerConfig, ConfigError, Layers, ListenAddress, Warning, properties};

/// That of `--listen`.
const DEFAULT_PORT: u16 = 9092;

/// [`BrokerConfig::load`], for `layers` that have the settings of `file`.
pub(super) fn load(layers: Layers, file: Option<&Path>) -> anyhow::Result<(BrokerConfig, Vec<Warning>)> {
    let flagged: Vec<String> = layers.flags.iter().map(|(key, _)| key.clone()).collect();
    let shared_port = shared_port(&layers);
    BrokerConfig::load(layers).map_err(|error| {
        if error.key() == Some("listeners") && let Some(port) = shared_port {
            return usage(format!(
                "'--listen' and this node's entry in '--quorum' both use port {port}; clients connect to the first and \
                 controllers to the second, so give one of them another port"
            ));
        }
        let key = error.key().filter(|key| !flagged.iter().any(|flagged| flagged == key));
        match key.zip(file).and_then(|(key, file)| place(key, file)) {
            Some(place) => bad_file(format!("{place}: {error}{}", advice(&error))),
            None => usage(error.to_string()),
        }
    })
}

/// The port that `--quorum` gives this node, if `--listen` or its default has it too.
fn shared_port(layers: &Layers) -> Option<u16> {
    let port_of = |address: &str| match ListenAddress::parse(address) {
        Ok(ListenAddress::Tcp { port, .. }) => Some(port),
        _ => None,
    };
    let own_prefix = format!("{}@", layers.node?);
    let mut voters = layers.quorum.as_deref()?.split(',');
    let port = port_of(voters.find_map(|voter| voter.trim().strip_prefix(&own_prefix))?)?;
    let has_setting = layers.file.iter().chain(&layers.flags).any(|(key, _)| key == "listeners");
    let is_shared = if layers.listen.is_empty() {
        !has_setting && port == DEFAULT_PORT
    } else {
        layers.listen.iter().any(|address| port_of(address) == Some(port))
    };
    is_shared.then_some(port)
}

fn place(key: &str, file: &Path) -> Option<String> {
    // A pipe cannot be read again.
    let text = file.is_file().then(|| text_file::read(file).ok())??;
    Some(format!("{}: line {}", file.display(), properties::line_of(&text, key)?))
}

fn advice(error: &ConfigError) -> &'static str {
    match error {
        ConfigError::InvalidValue { value, .. } if value.starts_with(['"', '\'']) => {
            "; remove the quotes, which are part of the value in a properties file"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_that_applies_is_named_unless_a_flag_overrides_it() {
        let text = "num.partitions=2\n# more\nnum.partitions=\"3\"\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let error = |flags: &str| {
            let [file_pairs, flags] = [text, flags].map(|text| properties::parse(text).unwrap());
            let layers = Layers { file: file_pairs, flags, ..Layers::default() };
            load(layers, Some(file.path())).unwrap_err().to_string()
        };
        assert!(error("").contains(": line 3: Invalid value") && error("").contains("remove the quotes"));
        assert!(error("num.partitions=x").starts_with("Invalid value x"));
    }
}
