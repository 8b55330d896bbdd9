//! What a klamm node or its cluster has that Apache Kafka refuses or would silently drop.

use std::collections::BTreeMap;

use klamm_client::mirror::Mirrors;
use klamm_client::{Channel, ClientError};
use klamm_config::{
    ConfigSource, FLUSH_MESSAGES, MIN_INSYNC_REPLICAS, REPLICATION_FACTOR, Scope, is_klamm_only,
};
use klamm_protocol::ApiKey;
use klamm_types::suggest;

use super::for_klamm::METADATA_VERSION;
use super::{NodeReview, Subject};
use crate::check::report::Finding;
use crate::cluster::snapshot::some_of;

/// The keys that Kafka requires and klamm does not; one of each row must be set.
const REQUIRED: &[&[&str]] = &[
    &["process.roles"],
    &["node.id", "broker.id"],
    &["controller.listener.names"],
    &["controller.quorum.voters", "controller.quorum.bootstrap.servers"],
];

/// Kafka's releases, each with its highest `metadata.version`.
const RELEASES: &[(i16, &str)] =
    &[(21, "3.9"), (25, "4.0"), (27, "4.1"), (29, "4.2"), (30, "4.3"), (33, "4.4")];

pub(super) fn of_file(review: &NodeReview) -> Vec<Finding> {
    let mut findings = review.findings.clone();
    if review.config.is_none() && findings.iter().all(|finding| finding.is_ok) {
        // These are why the directories went unexamined.
        findings.extend(review.klamm_findings.iter().cloned());
    }
    if review.is_misread_by_java {
        let found = "the file has a byte-order mark or is in UTF-16, so Apache Kafka would misread its keys";
        findings.push(Finding::failed(
            "settings",
            found,
            Some("save it as UTF-8 without the mark".to_owned()),
        ));
    }
    if review.setting("log.dirs").or(review.setting("log.dir")).is_none() && review.cluster_id.is_none() {
        let found = "the file has no log.dirs, so Apache Kafka would not find the node's directories";
        findings.push(Finding::failed("settings", found, Some("add it to the file".to_owned())));
    }
    if !review.beside_metadata.is_empty() {
        let found = format!(
            "metadata.log.dir has partitions, which Apache Kafka would create again without their records: {}",
            some_of(&review.beside_metadata)
        );
        let remedy = "first restart the node with this version of klamm, which moves them to log.dirs";
        findings.push(Finding::failed("directories", found, Some(remedy.to_owned())));
    }
    for keys in REQUIRED.iter().filter(|keys| keys.iter().all(|key| review.setting(key).is_none())) {
        let found = format!("Apache Kafka requires {}", keys.join(" or "));
        findings.push(Finding::failed("settings", found, Some("add it to the file".to_owned())));
    }
    for (name, value) in &review.settings {
        if is_klamm_only(Scope::Broker, name, value) {
            findings.push(Finding::warning("settings", format!("Apache Kafka ignores {name}"), None));
        }
    }
    if review.setting(FLUSH_MESSAGES).is_none() {
        let found =
            "Apache Kafka acknowledges records before they are on the disk, so a power failure can take them";
        findings.push(Finding::warning(
            "settings",
            found,
            Some(format!("to keep syncing, add {FLUSH_MESSAGES}=1 to the file")),
        ));
    }
    let listeners = review.config.iter().flat_map(|config| &config.listeners);
    for listener in listeners.filter(|it| matches!(it.address, klamm_config::ListenAddress::Unix(_))) {
        let found =
            format!("listener {} is a Unix socket, which Apache Kafka does not support", listener.name);
        findings.push(Finding::failed("settings", found, Some("give it a host and a port".to_owned())));
    }
    findings
}

/// The defaults that klamm raises by the number of brokers.
fn replica_defaults(subject: &Subject<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in [REPLICATION_FACTOR, MIN_INSYNC_REPLICAS] {
        let Some(running) = subject.settings.get(name) else { continue };
        let value = running.value.as_deref().unwrap_or("1");
        let is_default = running.config_source == ConfigSource::DefaultConfig.id();
        if !is_default || value == "1" || subject.review.setting(name).is_some() {
            continue;
        }
        let remedy = match name {
            REPLICATION_FACTOR => format!("to keep it, add {name}={value} to the file"),
            _ => format!("to keep it, run {}", suggest!("configs set broker {}={}", name, value)),
        };
        let found = format!("{name} is {value} by default, but 1 in Apache Kafka");
        findings.push(Finding::warning("settings", found, Some(remedy)));
    }
    findings
}

pub(super) async fn of_cluster(subject: &Subject<'_>) -> Result<Vec<Finding>, ClientError> {
    let level = subject.levels.get(METADATA_VERSION).copied().unwrap_or_default();
    let release = RELEASES.iter().find(|(highest, _)| level <= *highest);
    let found = |(_, release): &(i16, &str)| {
        format!("{METADATA_VERSION} {level} needs Apache Kafka {release} or later")
    };
    let mut findings: Vec<Finding> =
        release.map(|it| Finding::ok("features", found(it))).into_iter().collect();

    findings.extend(replica_defaults(subject));

    let mut by_key: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (topic, settings) in &subject.topics {
        for (name, _) in settings.iter().filter(|(name, value)| is_klamm_only(Scope::Topic, name, value)) {
            by_key.entry(name).or_default().push(topic);
        }
    }
    for (name, topics) in by_key {
        let found = format!("Apache Kafka ignores and then drops {name}: {}", topics.join(", "));
        let remedy =
            format!("once nothing depends on it, run {}", suggest!("configs unset topic:NAME {}", name));
        findings.push(Finding::failed("topics", found, Some(remedy)));
    }

    // A read-only copy exists only while every node runs klamm, so any broker can say.
    let connection = match subject.broker {
        Some(broker) => subject.cluster.connection(broker, Channel::Requests).await?,
        None => subject.cluster.any_connection().await?,
    };
    let mirrors = Mirrors::new(subject.cluster.clone());
    if connection.versions().range(ApiKey::DescribeMirrorTopics).is_some()
        && mirrors.unsupported_reason().await?.is_none()
    {
        for topic in mirrors.describe(None).await?.into_iter().filter(|topic| topic.state.is_read_only()) {
            let found = format!("topic {} {}", topic.name, topic.state.remedy());
            let remedy = "promote or delete it: Apache Kafka cannot join a cluster that has such a topic";
            findings.push(Finding::failed("mirrors", found, Some(remedy.to_owned())));
        }
    }
    Ok(findings)
}
