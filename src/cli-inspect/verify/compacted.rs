//! Asks a cluster which topics are compacted, since their copies are compared record by record.

use std::collections::BTreeSet;

use klamm_cli_base::output::Output;
use klamm_cli_base::queries;
use klamm_client::{Cluster, TopicMetadata};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;

/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const CLEANUP_POLICY: &str = "cleanup.policy";
/// The maximum number of topics in one request.
const TOPICS_MAX: usize = 500;

/// The names of the compacted topics.
pub(super) async fn compacted(
    cluster: &Cluster,
    topics: &[&TopicMetadata],
    output: &mut Output,
) -> anyhow::Result<BTreeSet<String>> {
    let mut compacted = BTreeSet::new();
    for some in topics.chunks(TOPICS_MAX) {
        let resource = |topic: &&TopicMetadata| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic.name.as_str().into(),
            configuration_keys: Some(vec![CLEANUP_POLICY.into()]),
            ..Default::default()
        };
        let resources = some.iter().map(resource).collect();
        for result in queries::configs(cluster, None, resources, false).await? {
            match is_compacted(&result) {
                Ok(true) => drop(compacted.insert(result.resource_name.to_string())),
                Ok(false) => {}
                Err(code) => output.warn(format_args!(
                    "topic {}: cannot determine whether it is compacted: {} ({})",
                    result.resource_name,
                    code.message(),
                    code.name()
                )),
            }
        }
    }
    Ok(compacted)
}

fn is_compacted(result: &DescribeConfigsResult) -> Result<bool, ErrorCode> {
    match ErrorCode::from_wire(result.error_code) {
        ErrorCode::None => {}
        code => return Err(code),
    }
    let policy = result.configs.iter().find(|config| *config.name == *CLEANUP_POLICY);
    Ok(policy.and_then(|config| config.value.as_deref()).is_some_and(|value| value.contains("compact")))
}
