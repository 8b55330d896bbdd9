//! The settings of a topic that depend on its cluster's replicas or tier. They come back only in the cluster of the backup.

use klamm_config::{CLEANUP_POLICY, CleanupPolicy, REMOTE_STORAGE_ENABLE, is_true};
use klamm_copier::{MIN_INSYNC_REPLICAS, is_of_tier};
use klamm_types::suggest;

use super::{Action, Step};

/// Adds those that can apply to the settings of `step`, and returns a warning that names the others.
pub(super) fn add(step: &mut Step, is_same_cluster: bool) -> Option<String> {
    if step.action == Action::TopUp {
        return None;
    }
    let is_tier_declined = step.settings.get(REMOTE_STORAGE_ENABLE).is_some_and(|value| !is_true(value));
    let is_compacted =
        step.settings.get(CLEANUP_POLICY).is_some_and(|value| CleanupPolicy::parse(value).compact);
    let mut left_out = Vec::new();
    for (key, value) in step.stored.topic.local_settings() {
        if step.settings.contains_key(&key) || (is_of_tier(&key) && is_tier_declined) {
            continue;
        }
        let fits = match key.as_str() {
            MIN_INSYNC_REPLICAS => value.parse::<i16>().is_ok_and(|count| count <= step.replication_factor),
            REMOTE_STORAGE_ENABLE => !(is_compacted && is_true(&value)),
            _ => true,
        };
        if is_same_cluster && fits {
            step.settings.insert(key, value);
        } else {
            left_out.push(format!("{key}={value}"));
        }
    }
    let why = if is_same_cluster {
        "it now has fewer replicas or another cleanup policy"
    } else {
        "the target is another cluster"
    };
    let name = step.stored.name();
    (!left_out.is_empty()).then(|| {
        format!(
            "topic {name} does not get its earlier {}, because {why}; '--config KEY=VALUE' gives it a \
             setting, and so does {} afterward",
            left_out.join(", "),
            suggest!("configs set topic:{} KEY=VALUE", name)
        )
    })
}

/// A warning for an empty topic that has fewer replicas than it had. A client's request may have created it since its deletion.
pub(super) fn lost_replicas(step: &Step, is_same_cluster: bool) -> Option<String> {
    let (earlier, name) = (step.stored.topic.replication_factor, step.stored.name());
    (is_same_cluster && step.action == Action::Fill && step.replication_factor < earlier).then(|| {
        format!(
            "topic {name} had {earlier} replicas, but has been created again with {}, perhaps by a client. \
             After the restore, run {}",
            step.replication_factor,
            suggest!("reassign plan {} --replication-factor {}", name, earlier)
                .piped_into(suggest!("reassign run -"))
        )
    })
}
