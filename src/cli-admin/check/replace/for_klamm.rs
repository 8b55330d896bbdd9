//! What a cluster uses that klamm refuses or would silently drop.

use std::collections::BTreeMap;

use klamm_config::{Scope, broker_key, is_ignored_plugin, missing_successors, table};
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use klamm_types::{Collect as _, suggest};

use super::{NodeReview, Subject};
use crate::check::report::Finding;
use crate::cluster::snapshot::some_of;

pub(super) const METADATA_VERSION: &str = "metadata.version";
/// The sources of a value in DescribeConfigs.
const DYNAMIC: [i8; 2] = [2, 3];
const DEFAULT: i8 = 5;
/// The keys whose default differs in a way that can make klamm refuse a client.
const STRICTER_DEFAULTS: &[&str] = &["log.message.timestamp.after.max.ms", "max.connections"];

pub(super) fn zookeeper(step: &str, found: &str) -> Finding {
    let remedy = "complete the migration to KRaft with Apache Kafka 3.9 first: klamm has no ZooKeeper mode";
    Finding::failed(step, found, Some(remedy.to_owned()))
}

pub(super) fn of_file(review: &NodeReview) -> Vec<Finding> {
    let mut findings = Vec::new();
    let migrates = review.setting("zookeeper.metadata.migration.enable");
    if migrates.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        findings.push(zookeeper(
            "settings",
            "zookeeper.metadata.migration.enable=true: the migration is not complete",
        ));
    } else if review.setting("zookeeper.connect").is_some() && review.setting("process.roles").is_none() {
        findings
            .push(zookeeper("settings", "zookeeper.connect without process.roles: this is ZooKeeper mode"));
    }
    findings.extend(review.klamm_findings.iter().chain(&review.findings).cloned());
    if findings.iter().all(|finding| finding.is_ok) {
        findings.insert(0, Finding::ok("start", "klamm accepts the settings, key stores and directories"));
    }
    findings
}

pub(super) fn of_cluster(subject: &Subject<'_>) -> Vec<Finding> {
    let mut findings = features(subject);
    findings.extend(topics(subject));
    findings.extend(old_formats(subject));
    let settings = &subject.settings;
    let dynamic = settings.values().filter(|setting| DYNAMIC.contains(&setting.config_source));
    let is_set = |name: &str| settings.get(name).is_some_and(|setting| setting.config_source != DEFAULT);
    findings.extend(dynamic.filter_map(|setting| dynamic_setting(setting, subject.review, is_set)));
    for name in STRICTER_DEFAULTS {
        let running = settings.get(*name).filter(|setting| setting.config_source == DEFAULT);
        let own = subject.review.config.as_ref().and_then(|config| config.text(name));
        if let (Some(running), Some(own)) = (running.and_then(|setting| setting.value.as_deref()), own)
            && running != own
            && subject.review.setting(name).is_none()
        {
            let found = format!("the default of {name} changes from {running} to {own}");
            findings.push(Finding::warning(
                "settings",
                found,
                Some(format!("to keep it, set {name}={running}")),
            ));
        }
    }
    findings
}

fn features(subject: &Subject<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, &level) in &subject.levels {
        let supported = subject.review.features.iter().find(|(feature, ..)| feature == name);
        let (min, max) = supported.map_or((0, 0), |&(_, min, max)| (min, max));
        if !(min..=max).contains(&level) {
            let found = format!("the cluster is at {name} {level}; klamm supports {min} to {max}");
            let remedy = if level < min {
                format!("raise it with {}", suggest!("cluster set-feature {}={} --execute", name, min))
            } else {
                format!(
                    "use a newer klamm, or try {}",
                    suggest!("cluster set-feature {}={} --downgrade", name, max)
                )
            };
            findings.push(Finding::failed("features", found, Some(remedy)));
        }
    }
    if findings.is_empty() {
        let level = subject.levels.get(METADATA_VERSION).copied().unwrap_or_default();
        findings.push(Finding::ok(
            "features",
            format!("klamm supports all levels; {METADATA_VERSION} is {level}"),
        ));
    }
    findings
}

fn topics(subject: &Subject<'_>) -> Vec<Finding> {
    let mut by_problem: BTreeMap<(String, String), Vec<&str>> = BTreeMap::new();
    for (topic, settings) in &subject.topics {
        for (name, value) in settings {
            let successors = missing_successors(Scope::Topic, name, value, |key| settings.contains_key(key));
            let problem = match table::find(Scope::Topic, name).map(|key| key.check_supported(value)) {
                Some(_) if name == klamm_config::REMOTE_STORAGE_ENABLE && klamm_config::is_true(value) => (
                    format!("klamm cannot read Apache Kafka's tiered storage ({name}={value})"),
                    format!(
                        "copy their records into other topics, then delete them or set {name}=false and \
                        remote.log.delete.on.disable=true"
                    ),
                ),
                Some(Err(error)) => (error.to_string(), "change it with 'klamm configs set'".to_owned()),
                None if !successors.is_empty() => {
                    let finding = Finding::renamed("", name, &successors);
                    (finding.found, finding.remedy.unwrap_or_default())
                }
                _ => continue,
            };
            by_problem.entry(problem).or_default().push(topic);
        }
    }
    let finding = |((found, remedy), topics): ((String, String), Vec<&str>)| {
        Finding::failed("topics", format!("{found}: {}", topics.join(", ")), Some(remedy))
    };
    by_problem.into_iter().map(finding).collect()
}

fn old_formats(subject: &Subject<'_>) -> Option<Finding> {
    let partitions = subject.review.old_formats.iter().collect_set();
    if partitions.is_empty() {
        return None;
    }
    let found = format!(
        "old message formats (0 and 1), which klamm replicates and serves, but not to share groups: {}",
        some_of(partitions)
    );
    let remedy = "let retention delete them, or compaction convert them";
    Some(Finding::warning("formats", found, Some(remedy.to_owned())))
}

fn dynamic_setting(
    setting: &DescribeConfigsResourceResult,
    review: &NodeReview,
    is_set: impl Fn(&str) -> bool,
) -> Option<Finding> {
    const STEP: &str = "dynamic";
    let name = setting.name.as_str();
    let value = setting.value.as_deref();
    let unset =
        format!("remove it with {}, or broker:ID for one broker", suggest!("configs unset broker {}", name));
    let Some(key) = broker_key(name) else {
        let successors = missing_successors(Scope::Broker, name, value.unwrap_or("hidden"), is_set);
        return Some(if successors.is_empty() {
            Finding::warning(STEP, format!("klamm does not know {name}, and ignores it"), None)
        } else {
            Finding::renamed(STEP, name, &successors)
        });
    };
    if let Some(Err(error)) = value.map(|value| key.check_supported(value)) {
        return Some(Finding::failed(STEP, error.to_string(), Some(unset)));
    }
    if let Some(value) = value.filter(|value| is_ignored_plugin(name, value)) {
        return Some(Finding::plugin(STEP, name, value));
    }
    if name != key.name && !key.is_per_listener() {
        let found = format!("{name}: klamm does not support {} for a single listener", key.name);
        return Some(Finding::failed(STEP, found, Some(unset)));
    }
    let is_in_file = value.is_some() && review.setting(name) == value.map(str::trim);
    (!key.is_dynamic() && !is_in_file).then(|| {
        let found = format!("{name} is set dynamically, and klamm reads it only from the file");
        Finding::failed(STEP, found, Some(format!("put its value in the file, and {unset}")))
    })
}
