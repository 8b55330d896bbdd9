//! Automatic topic creation (`auto.create.topics.enable`).

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_types::TopicName;
use tracing::{info, warn};

use crate::core::Core;
use crate::request::call::Call;

/// Creates topics with the broker's defaults. A topic that could not be created is still missing from the image, which
/// the response then reports.
pub async fn create_automatically(core: &Arc<Core>, call: &Call, names: Vec<TopicName>) {
    let topics = names.iter().map(|name| core.new_topic(name.as_str(), &[])).collect();
    let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
    let response = call.controller(&core.controller).create_topics(request).await;
    for result in &response.topics {
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::None) => {
                info!(topic = %result.name, "topic created automatically (auto.create.topics.enable)");
            }
            // The client retries, too often to log.
            Some(ErrorCode::TopicAlreadyExists | ErrorCode::ThrottlingQuotaExceeded) => {}
            _ => warn!(
                topic = %result.name,
                code = result.error_code,
                "cannot create the topic: {}", result.error_message.as_deref().unwrap_or_default()
            ),
        }
    }
    core.metadata_applied().await;
}
