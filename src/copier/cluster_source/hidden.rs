//! Finds out whether a cluster hides topics from the client. Brokers leave out those that it may not describe, without an
//! error. But they deny a request for such a name whether or not the topic exists.

use klamm_client::denial::not_authorized_message;
use klamm_client::{ClientError, Cluster, TopicPattern, Topics};
use klamm_protocol::ErrorCode;
use klamm_security::authorization::ResourceType;
use klamm_security::authorization::acl::{PatternType, Permission};
use klamm_types::TopicName;

use crate::{Acl, Selection, SkippedItem, SkippedKind};

/// Stands for the `*` of a pattern, in a name that no rule is meant for.
const ANY_TEXT: &str = "klamm-any-topic";

/// The characters of a topic's name with which a regular expression begins.
fn literal_prefix(expression: &str) -> String {
    let is_literal = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '-';
    let mut prefix = String::new();
    let mut characters = expression.chars();
    loop {
        match characters.next() {
            Some(character) if is_literal(character) => prefix.push(character),
            Some('\\') if characters.next() == Some('.') => prefix.push('.'),
            _ => return prefix,
        }
    }
}

/// A warning if the client may not describe some names that `selection` includes. `acls` are the cluster's, if they are known.
pub async fn hidden_topics(
    cluster: &Cluster,
    selection: &Selection,
    acls: &[Acl],
) -> Result<Option<SkippedItem>, ClientError> {
    let mut patterns =
        if selection.topics.is_empty() { vec!["*".to_owned()] } else { selection.topics.clone() };
    // A topic that is given by its name is reported by its name.
    patterns.retain(|pattern| TopicPattern::is_pattern(pattern));
    for pattern in &mut patterns {
        if let Some(expression) = pattern.strip_prefix('^') {
            *pattern = literal_prefix(expression) + "*";
        }
    }
    if patterns.is_empty() {
        return Ok(None);
    }
    let denials = acls.iter().filter(|acl| {
        acl.resource_type == ResourceType::Topic.id() && acl.permission_type == Permission::Deny.id()
    });
    patterns.extend(denials.map(|acl| {
        let rest = if acl.pattern_type == PatternType::Prefixed.id() { "*" } else { "" };
        format!("{}{rest}", acl.resource_name)
    }));
    let mut names: Vec<String> = patterns.iter().map(|pattern| pattern.replace('*', ANY_TEXT)).collect();
    names.retain(|name| TopicName::new(name).is_ok_and(|name| selection.includes(&name)));
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    if names.is_empty() {
        return Ok(None);
    }
    let metadata = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    let denied = metadata.topics.values().find(|topic| topic.error == ErrorCode::TopicAuthorizationFailed);
    Ok(denied.map(|topic| {
        let resource = format!("topic:{}", topic.name.replace(ANY_TEXT, "*"));
        let denial = not_authorized_message(cluster.options(), "describe", &resource);
        let why =
            format!("brokers list only those that the client may describe, and {denial}. Or name the topics");
        SkippedItem::warning(SkippedKind::HiddenTopics, "", why)
    }))
}
