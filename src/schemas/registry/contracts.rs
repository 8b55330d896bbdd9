//! Data contracts: the registry's checks of a schema's metadata and rule set. Clients run the rules themselves.

use std::collections::HashSet;

use serde_json::Value;

use super::ApiError;
use crate::difference::Difference;
use crate::parsed::Parsed;

/// The lists of a rule set, with the modes that their rules may have.
const PHASES: [(&str, [&str; 3]); 3] = [
    ("migrationRules", ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
    ("domainRules", ["WRITE", "READ", "WRITEREAD"]),
    ("encodingRules", ["WRITE", "READ", "WRITEREAD"]),
];

fn rules<'a>(rule_set: &'a Value, phase: &str) -> &'a [Value] {
    rule_set[phase].as_array().map_or(&[], Vec::as_slice)
}

/// Whether a rule set has a rule of this type, such as `ENCRYPT`.
pub(super) fn has_rule_type(rule_set: &Value, wanted: &str) -> bool {
    PHASES.iter().flat_map(|(phase, _)| rules(rule_set, phase)).any(|rule| rule["type"] == wanted)
}

/// Rejects rules that no client could run.
pub(super) fn check_rules(rule_set: &Value) -> Result<(), ApiError> {
    for (phase, modes) in PHASES {
        let mut names = HashSet::new();
        for (at, rule) in rules(rule_set, phase).iter().enumerate() {
            let why = match (rule["name"].as_str(), rule["mode"].as_str()) {
                (None | Some(""), _) => "has no name".to_owned(),
                (Some(name), _) if !names.insert(name) => format!("is the second one with the name {name:?}"),
                _ if !rule["type"].is_string() => "has no type".to_owned(),
                (_, Some(mode)) if !modes.contains(&mode) => {
                    format!("has mode {mode}, not one of {}", modes.join(", "))
                }
                _ => continue,
            };
            return Err(ApiError::new(42210, format!("Invalid rule set: {phase}[{at}] {why}")));
        }
    }
    Ok(())
}

/// The field names that the metadata reserves.
fn reserved(metadata: Option<&Value>) -> impl Iterator<Item = &str> {
    let list = metadata.and_then(|metadata| metadata["properties"]["confluent:reserved"].as_str());
    list.unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// The `validateFields` violations of a schema and its metadata. `before` is the previous version's metadata.
pub(super) fn conflicts(new: &Parsed, metadata: Option<&Value>, before: Option<&Value>) -> Vec<String> {
    let kept: HashSet<_> = reserved(metadata.or(before)).collect();
    let freed = reserved(before).filter(|name| !kept.contains(name));
    let freed = freed.map(|name| {
        Difference::new("RESERVED_FIELD_REMOVED", format!("The name '{name}' is no longer reserved"))
    });
    let fields = new.field_names();
    let used = fields.iter().filter(|name| kept.contains(name.as_str()));
    let used = used.map(|name| {
        Difference::new(
            "FIELD_CONFLICTS_WITH_RESERVED_FIELD",
            format!("The name of field '{name}' is reserved"),
        )
    });
    freed.chain(used).map(|difference| difference.to_string()).collect()
}
