//! The entities and changes of `kafka-configs`.

use super::{Equivalent, Given};

pub(super) fn translate(path: &str, given: &[Given]) -> Result<Equivalent, String> {
    let items = |name: &str| {
        let lists = given.iter().filter(|(flag, _)| flag == name);
        Vec::from_iter(lists.flat_map(|(_, list)| split_list(list)))
    };
    let added = items("--add-config");
    let deleted = items("--delete-config");
    if added.iter().chain(&deleted).any(|item| item.starts_with("SCRAM-")) {
        return Err(
            "passwords have their own commands: 'klamm users add USER', 'klamm users passwd USER' and \
                    'klamm users delete USER'"
                .to_owned(),
        );
    }
    if path != "configs set" && !(added.is_empty() && deleted.is_empty()) {
        return Err("'--add-config' and '--delete-config' need '--alter'".to_owned());
    }
    let Some(entity) = entity(given)? else { return without_name(path, given) };
    let mut equivalent = Equivalent::of_positionals(vec![entity]);
    if added.is_empty() && !deleted.is_empty() {
        equivalent.command = Some("configs unset");
        equivalent.positionals.extend(deleted);
    } else {
        equivalent.positionals.extend(added);
        equivalent.flags.extend(deleted.iter().map(|key| format!("--unset={key}")));
    }
    Ok(equivalent)
}

/// `None` if a type lacks its name. Types and names are paired in their order.
fn entity(given: &[Given]) -> Result<Option<String>, String> {
    let mut kinds = Vec::new();
    let mut names = Vec::new();
    for (flag, value) in given {
        match flag.trim_start_matches('-') {
            "add-config" | "delete-config" => {}
            "entity-type" if value == "client-metrics" => kinds.push(value.as_str()),
            "entity-type" => kinds.push(value.strip_suffix('s').unwrap_or(value)),
            "entity-default" => names.push(None),
            "entity-name" => names.push(Some(value)),
            shorthand => {
                let of_defaults = shorthand.strip_suffix("-defaults");
                kinds.push(of_defaults.unwrap_or(shorthand));
                names.push(of_defaults.is_none().then_some(value));
            }
        }
    }
    if kinds.is_empty() || names.len() > kinds.len() {
        return Err("specify the entity, as in '--entity-type topics --entity-name NAME'".to_owned());
    }
    if names.iter().flatten().any(|name| name.is_empty()) {
        return Err("the name of the entity is empty; '--entity-default' selects the default".to_owned());
    }
    if names.len() < kinds.len() {
        return Ok(None);
    }
    let parts = kinds.iter().zip(names);
    let parts = parts.map(|(kind, name)| name.map_or((*kind).to_owned(), |name| format!("{kind}:{name}")));
    match kinds[..] {
        [_] | ["user", "client"] => Ok(Some(Vec::from_iter(parts).join("/"))),
        ["client", "user"] => Ok(Some(Vec::from_iter(parts.rev()).join("/"))),
        _ => Err("only a user and a client can be named together".to_owned()),
    }
}

/// Kafka then describes all entities of the type.
fn without_name(path: &str, given: &[Given]) -> Result<Equivalent, String> {
    let command = match (path, given) {
        ("configs get", [(_, kind)]) if kind == "topics" => "topics describe",
        ("configs get", [(_, kind)]) if ["users", "clients", "ips"].contains(&kind.as_str()) => "quotas list",
        _ => return Err("'--entity-type' needs '--entity-name NAME' or '--entity-default'".to_owned()),
    };
    Ok(Equivalent { command: Some(command), ..Equivalent::default() })
}

/// Splits `a=1,b=[x,y]` into `a=1` and `b=x,y`.
fn split_list(list: &str) -> Vec<String> {
    let mut depth = 0;
    let items = list.split(|c| {
        depth += i32::from(c == '[') - i32::from(c == ']');
        c == ',' && depth == 0
    });
    let unbracketed = |item: &str| {
        let Some((key, value)) = item.split_once('=') else { return item.to_owned() };
        let value = value.trim();
        let inside = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        format!("{}={}", key.trim(), inside.unwrap_or(value))
    };
    items.map(str::trim).filter(|item| !item.is_empty()).map(unbracketed).collect()
}
