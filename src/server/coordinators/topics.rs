//! Creates a coordinator's internal topic, with Kafka's settings, when the first request needs it.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use tracing::{info, warn};

use super::{Coordinators, Shard};

impl<S: Shard> Coordinators<S> {
    /// Creates the internal topic if it is missing, and starts the shards that this broker leads. After a failure the
    /// topic is still missing from the image, and the client is told to retry.
    pub async fn ensure_topic(&self) {
        let core = &self.core;
        if core.image().topic(S::TOPIC).is_some() {
            return;
        }
        let topic = core.new_topic(S::TOPIC, &[]);
        let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        let response = core.controller.create_topics(request).await;
        for result in &response.topics {
            match ErrorCode::from_wire(result.error_code) {
                ErrorCode::None => info!(topic = S::TOPIC, "created the internal topic for {}", S::WHAT),
                ErrorCode::TopicAlreadyExists => {}
                code => warn!(
                    topic = S::TOPIC,
                    %code,
                    "cannot create the topic: {}", result.error_message.as_deref().unwrap_or_default()
                ),
            }
        }
        core.metadata_applied().await;
        self.follow();
    }
}
