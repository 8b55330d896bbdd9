//! Asks a cluster which topics are compacted, since their copies are compared record by record.

use std::collections::BTreeSet;

use klamm_cli_base::output::Output;
use klamm_client::admin::ConfigResource;
use klamm_client::{Cluster, TopicMetadata};
use klamm_config::CLEANUP_POLICY;

/// The names of the compacted topics.
pub(super) async fn compacted(
    cluster: &Cluster,
    topics: &[&TopicMetadata],
    output: &mut Output,
) -> anyhow::Result<BTreeSet<String>> {
    let mut compacted = BTreeSet::new();
    let resources: Vec<_> =
        topics.iter().map(|topic| ConfigResource::topic(&topic.name).only(&[CLEANUP_POLICY])).collect();
    for configs in cluster.describe_configs(None, &resources).await? {
        if let Some(error) = &configs.error {
            output.warn(format_args!(
                "topic {}: cannot determine whether it is compacted: {} ({})",
                configs.name,
                error.code.message(),
                error.code.name()
            ));
        } else if configs.cleanup_policy().is_some_and(|policy| policy.compact) {
            compacted.insert(configs.name);
        }
    }
    Ok(compacted)
}
