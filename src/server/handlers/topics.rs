//! Topics that are created because a client asked about them (`auto.create.topics.enable`).

use std::sync::Arc;

use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::TopicName;
use tracing::{info, warn};

use crate::core::Core;
use crate::request::call::Call;

/// "As the broker's configuration says."
const BROKER_DEFAULT: i32 = -1;

/// Creates topics that a client asked about, with the broker's defaults. What could not be created is
/// missing from the image afterwards, and the client is told so.
pub async fn create_automatically(core: &Arc<Core>, call: &Call, names: Vec<TopicName>) {
    let topic = |name: TopicName| CreatableTopic {
        name: Str::from(name.as_str()),
        num_partitions: BROKER_DEFAULT,
        replication_factor: -1,
        ..CreatableTopic::default()
    };
    let topics = names.into_iter().map(topic).collect();
    let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
    let response = call.controller(&core.controller).create_topics(request).await;
    for result in &response.topics {
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::None) => {
                info!(topic = %result.name, "topic created automatically (auto.create.topics.enable)")
            }
            // The client asks again, and more often than is worth a line.
            Some(ErrorCode::TopicAlreadyExists | ErrorCode::ThrottlingQuotaExceeded) => {}
            _ => warn!(
                topic = %result.name,
                code = result.error_code,
                "cannot create the topic: {}", result.error_message.as_deref().unwrap_or_default()
            ),
        }
    }
    core.partitions_made().await;
}
