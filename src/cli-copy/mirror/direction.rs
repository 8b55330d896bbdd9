//! Refuses a mirror whose source and target are swapped. It would copy no record, but would overwrite the production cluster's
//! ACLs, quotas and groups with those of its standby.

use anyhow::bail;
use klamm_client::mirror::{MirrorState, Mirrors};
use klamm_client::{Cluster, Topics, optional};
use klamm_copier::Selection;
use klamm_copier::mirror_target::describe;
use klamm_types::{SCHEMAS_TOPIC, TopicName};

use super::is_mirror_of;

/// Some topics that are mirrored in the other direction are left out of `selection` instead, and returned: the schemas if
/// other topics are named, and any that is not named if the target has mirrors of this source too.
pub(super) async fn check(
    target: &Cluster,
    source: &Cluster,
    selection: &mut Selection,
    is_failing_back: bool,
) -> anyhow::Result<Vec<String>> {
    let metadata = source.metadata(Topics::All).await?;
    let names = metadata.topics.keys().filter_map(|name| TopicName::new(name).ok());
    let names: Vec<TopicName> = names.filter(|name| selection.includes(name)).collect();
    let in_target = describe(&Mirrors::new(target.clone()), names.iter()).await?;
    // Apache Kafka has no mirrors.
    let in_source =
        optional(describe(&Mirrors::new(source.clone()), names.iter()).await)?.unwrap_or_default();
    let target_id = target.latest().cluster_id.clone().unwrap_or_default();
    let source_id = source.latest().cluster_id.clone().unwrap_or_default();
    let has_mirrors =
        in_target.values().any(|it| it.state == MirrorState::Mirror && is_mirror_of(it, &source_id));
    let mut reversed = Vec::new();
    for name in &names {
        let present = in_target.get(name.as_str());
        let is_mirror = in_source
            .get(name.as_str())
            .is_some_and(|it| it.state == MirrorState::Mirror && is_mirror_of(it, &target_id));
        let topic_id = metadata.topics.get(name.as_str()).map(|topic| topic.id);
        let is_original =
            present.is_some_and(|it| it.state == MirrorState::Ordinary && Some(it.id) == topic_id);
        if !is_mirror && (!is_original || is_failing_back) {
            continue;
        }
        let comes_along =
            name.as_str() == SCHEMAS_TOPIC && !selection.topics.is_empty() && !selection.names(name);
        if comes_along || (is_mirror && has_mirrors && !selection.topics.contains(&name.to_string())) {
            reversed.push(name.to_string());
        } else if is_mirror {
            bail!(
                "nothing was changed: topic {name} of '--from' is itself a mirror of '-b'; swap the two, or promote it \
                 first. To mirror other topics in this direction, name them"
            );
        } else {
            bail!(
                "nothing was changed: the target has topic {name} as an ordinary one; check the direction. If the source \
                 is its promoted mirror, '--fail-back' reverses the mirror"
            );
        }
    }
    selection.exclude.extend_from_slice(&reversed);
    Ok(reversed)
}
