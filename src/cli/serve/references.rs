//! Settings that the static configuration refers to instead of containing them: the values of `config.providers`, and the
//! JAAS file in `KAFKA_OPTS`.

use klamm_cli_base::exit::usage;
use klamm_cli_base::java_options::JavaOptions;
use klamm_cli_base::providers;
use klamm_config::{BrokerConfig, Layers, broker_key};
use klamm_security::Mechanism;
use klamm_security::jaas::{Entry, Module};
use klamm_types::Collect as _;

const SECTION: &str = "KafkaServer";

/// Returns warnings.
pub(super) fn resolve(layers: &mut Layers) -> anyhow::Result<Vec<String>> {
    let lists = [&mut layers.file, &mut layers.flags];
    providers::resolve_strictly(lists, &JavaOptions::from_environment(), grants_access).map_err(usage)
}

/// Whether someone who guesses the value gets in. The `ssl.*` passwords only open local files, and a wrong one opens none.
fn grants_access(name: &str) -> bool {
    broker_key(name).is_some_and(|key| matches!(key.name, "sasl.jaas.config" | "delegation.token.secret.key"))
}

/// Gives each SASL mechanism without `sasl.jaas.config` its login modules from the JAAS file. A broker that has only flags
/// does not read it: the variable may be meant for Kafka's tools in the same shell.
///
/// Returns warnings, as for an unusable file. If a listener needs it, its missing passwords then stop the start.
pub(super) fn add_jaas_file(layers: &mut Layers) -> Vec<String> {
    let mut warnings = Vec::new();
    let java = JavaOptions::from_environment();
    if java.jaas_path().is_none() {
        return warnings;
    }
    // The caller reports an invalid configuration.
    let Ok((config, _)) = BrokerConfig::load(layers.clone()) else { return warnings };
    let served = config.sasl.iter().flat_map(|(name, sasl)| sasl.mechanisms.iter().map(move |it| (name, it)));
    let lacking = served.chain(&config.sasl_client).filter(|(_, mechanism)| mechanism.jaas.is_none());
    let lacking = lacking.map(|(name, it)| (name.to_ascii_lowercase(), &it.name)).collect_set();
    if layers.file.is_empty() {
        // SCRAM needs no entry.
        if lacking.iter().any(|(_, name)| !matches!(Mechanism::from_name(name), Some(Mechanism::Scram(_)))) {
            warnings.push(
                "the JAAS file in KAFKA_OPTS is not read: that takes settings from --config FILE or --environment".to_owned()
            );
        }
        return warnings;
    }
    if config.sasl.is_empty() && config.sasl_client.is_empty() {
        warnings.push("no listener uses SASL, so the JAAS file in KAFKA_OPTS has no effect".to_owned());
    }
    if lacking.is_empty() {
        return warnings;
    }
    let Ok(sections) = java.jaas_sections().map_err(|why| warnings.push(why)) else { return warnings };
    for (listener, mechanism) in lacking {
        let Some(entries) = sections.get(&format!("{listener}.{SECTION}")).or(sections.get(SECTION)) else {
            warnings.push(format!(
                "the JAAS file in KAFKA_OPTS has no section {SECTION} or {listener}.{SECTION}"
            ));
            continue;
        };
        let module = match Mechanism::from_name(mechanism) {
            Some(Mechanism::Plain) => Module::Plain,
            Some(Mechanism::Scram(_)) => Module::Scram,
            Some(Mechanism::OAuthBearer) => Module::OAuthBearer,
            None => continue,
        };
        for entry in entries {
            if let Module::Other(class) = &entry.module {
                warnings.push(format!("listener {listener}: {class} in the JAAS file has no effect: klamm cannot run Java classes"));
            }
        }
        let text: String =
            entries.iter().filter(|entry| entry.module == module).map(Entry::to_text).collect();
        if !text.is_empty() {
            let key = format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.to_ascii_lowercase());
            layers.file.push((key, text));
        }
    }
    warnings
}
