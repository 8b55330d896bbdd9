//! The half of `check --replace` that examines a node's file and directories, with the steps of `serve`.

use std::path::Path;

use klamm_cli_admin::check::{Finding, NodeReview};
use klamm_cli_base::text_file::{UTF8_MARK, needs_decoding};
use klamm_config::properties::Pairs;
use klamm_config::{BrokerConfig, ConfigError, Layers, Warning, is_ignored_plugin};
use klamm_node::embedded::unwritable_partition;
use klamm_node::{StartError, StartReview, supported_features};
use klamm_types::Collect as _;

use super::{parse_properties, read_file, references};

const SETTINGS: &str = "settings";
const DIRECTORIES: &str = "directories";

pub(crate) fn review(path: &Path, flags: &[(String, String)]) -> anyhow::Result<NodeReview> {
    let bytes = read_file(path)?;
    let mut layers =
        Layers { file: parse_properties(path, &bytes)?, flags: flags.to_vec(), ..Layers::default() };
    let mut review = NodeReview {
        settings: layers.file.iter().chain(flags).cloned().collect_map(),
        is_misread_by_java: is_misread_by_java(&bytes),
        features: supported_features().collect(),
        ..NodeReview::default()
    };
    let NodeReview { findings, klamm_findings, .. } = &mut review;
    match references::resolve(&mut layers) {
        Ok(warnings) => findings.extend(warnings.into_iter().map(|it| Finding::warning(SETTINGS, it, None))),
        Err(error) => {
            let remedy = "use Kafka's file, directory or environment provider, with the broker's environment";
            let list = if has_other_provider(&layers) { &mut *klamm_findings } else { &mut *findings };
            list.push(Finding::failed(SETTINGS, error.to_string(), Some(remedy.to_owned())));
            remove(&mut layers, |name| name.starts_with("config.providers"));
        }
    }
    if remove_rejected(&mut layers, findings, klamm_findings) {
        let warnings = references::add_jaas_file(&mut layers);
        findings.extend(warnings.into_iter().map(|warning| Finding::warning("sasl", warning, None)));
    }
    let Ok((config, warnings)) = BrokerConfig::load(layers) else {
        let found = "the key stores and directories are not checked until the settings are valid";
        findings.push(Finding::warning(DIRECTORIES, found, None));
        return Ok(review);
    };
    // A plugin may supply the passwords and keys that klamm misses.
    let has_plugins = klamm_findings.iter().any(|finding| !finding.is_ok);
    add_warnings(warnings, klamm_findings);
    add_kerberos(&config, klamm_findings);
    let start = StartReview::of(&config);
    for error in &start.rejections {
        let finding = rejection(error);
        let is_of_listener = matches!(error, StartError::Tls(_) | StartError::Login(_));
        if is_of_listener && (has_plugins || finding.found.contains("GSSAPI")) {
            klamm_findings.push(finding);
        } else {
            findings.push(finding);
        }
    }
    for path in &start.unformatted {
        let found = format!("{} has no meta.properties: no node has run there", path.display());
        let remedy = "run this command on the node's machine, in the working directory of its service";
        findings.push(Finding::failed(DIRECTORIES, found, Some(remedy.to_owned())));
    }
    let unwritable = config.log_dirs.iter().filter_map(|dir| unwritable_partition(dir));
    findings.extend(unwritable.map(|why| Finding::warning(DIRECTORIES, why.to_string(), None)));
    Ok(NodeReview {
        node_id: config.node_id.or(start.node_id),
        cluster_id: start.cluster_id,
        old_formats: start.old_formats,
        beside_metadata: start.beside_metadata,
        kept_by_cluster: start.kept_by_cluster,
        broker_client: start.broker_client,
        controller_client: start.controller_client,
        config: Some(config),
        ..review
    })
}

/// Java takes UTF-8's mark for a part of the first line, which does no harm if that has no key.
fn is_misread_by_java(bytes: &[u8]) -> bool {
    match bytes.strip_prefix(UTF8_MARK) {
        Some(rest) => !matches!(rest.first(), Some(b'#' | b'!' | b'\r' | b'\n')),
        None => needs_decoding(bytes),
    }
}

fn add_kerberos(config: &BrokerConfig, findings: &mut Vec<Finding>) {
    for (listener, sasl) in &config.sasl {
        // Kerberos alone is among the refusals.
        if sasl.mechanisms.len() > 1
            && sasl.mechanisms.iter().any(|it| it.name.eq_ignore_ascii_case("GSSAPI"))
        {
            let found = format!("listener {listener}: klamm rejects the clients that use GSSAPI (Kerberos)");
            let remedy = "move them to another mechanism, and remove GSSAPI from sasl.enabled.mechanisms";
            findings.push(Finding::failed("sasl", found, Some(remedy.to_owned())));
        }
    }
}

/// Whether a configuration provider is not one of Kafka's own.
fn has_other_provider(layers: &Layers) -> bool {
    layers.file.iter().chain(&layers.flags).any(|(name, value)| {
        let is_class = name.starts_with("config.providers.") && name.rsplit('.').next() == Some("class");
        is_class && !value.trim().starts_with("org.apache.kafka.")
    })
}

/// Reports and removes the settings that `serve` refuses, until the rest loads. Returns whether it does.
fn remove_rejected(
    layers: &mut Layers,
    findings: &mut Vec<Finding>,
    klamm_findings: &mut Vec<Finding>,
) -> bool {
    loop {
        let errors = match BrokerConfig::load(layers.clone()) {
            Ok(_) => return true,
            Err(ConfigError::Several(errors)) => errors,
            Err(error) => vec![error],
        };
        let mut is_shorter = false;
        for error in errors {
            is_shorter |= error.key().is_some_and(|key| remove(layers, |name| name == key));
            let text = error.to_string();
            let (found, remedy) = match (&error, text.rsplit_once("; ")) {
                (ConfigError::Unsupported { .. }, Some(parts)) => parts,
                _ => (text.as_str(), "correct the file, or remove the setting"),
            };
            let finding = Finding::failed(SETTINGS, found, Some(remedy.to_owned()));
            let list = match error {
                ConfigError::Unsupported { .. } | ConfigError::UnknownKey { .. } => &mut *klamm_findings,
                _ => &mut *findings,
            };
            if !list.contains(&finding) {
                list.push(finding);
            }
        }
        if !is_shorter {
            return false;
        }
    }
}

/// Returns whether any setting matched.
fn remove(layers: &mut Layers, matches: impl Fn(&str) -> bool) -> bool {
    let remove_from = |pairs: &mut Pairs| pairs.extract_if(.., |(name, _)| matches(name)).count();
    remove_from(&mut layers.file) + remove_from(&mut layers.flags) > 0
}

/// `serve` starts despite these. They are obstacles if something that worked would stop.
fn add_warnings(warnings: Vec<Warning>, findings: &mut Vec<Finding>) {
    let mut without_effect = Vec::new();
    for warning in warnings {
        match warning {
            Warning::Renamed { name, successors } => {
                findings.push(Finding::renamed(SETTINGS, &name, &successors));
            }
            Warning::NoEffect { name, value, .. } if is_ignored_plugin(&name, &value) => {
                findings.push(Finding::plugin(SETTINGS, &name, &value));
            }
            Warning::NoEffect { name, .. } => without_effect.push(name),
            other => findings.push(Finding::warning(SETTINGS, other.to_string(), None)),
        }
    }
    if !without_effect.is_empty() {
        let found = format!("no effect in klamm: {}", without_effect.join(", "));
        let remedy = "'klamm man klamm.properties' gives the reason for each";
        findings.push(Finding::warning(SETTINGS, found, Some(remedy.to_owned())));
    }
}

fn rejection(error: &StartError) -> Finding {
    let (step, remedy) = match error {
        StartError::Tls(_) => ("tls", "correct the listener's ssl.* settings, or replace the key store"),
        StartError::Login(_) => (
            "sasl",
            "correct the listener's sasl.* settings; if the broker has a JAAS file, give this command its KAFKA_OPTS",
        ),
        StartError::Override(_) => (SETTINGS, "correct the file, or remove the setting"),
        _ => (DIRECTORIES, "resolve this before the node is stopped: 'klamm serve' refuses the directories"),
    };
    Finding::failed(step, error.to_string(), Some(remedy.to_owned()))
}
