//! The topics that coordinators write to. The first request that needs one has it made, with Kafka's settings.

use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::{ErrorCode, Str};
use tracing::{info, warn};

use super::{Coordinators, Shard};

/// Replicas where nothing says otherwise and there are as many brokers.
const REPLICAS: usize = 3;
/// Replicas that have to be in sync where nothing says otherwise and there are as many.
pub const MIN_IN_SYNC: i32 = 2;

impl<S: Shard> Coordinators<S> {
    /// Makes the topic of a kind of coordinator, where it is missing, and waits until this broker coordinates what it leads
    /// of it. What could not be made is missing from the image afterwards, and the client is told to try again.
    pub async fn make_topic(&self) {
        let core = &self.core;
        let image = core.image();
        if image.topic(S::TOPIC).is_some() {
            return;
        }
        // Brokers that are away for a moment count: the topic outlives that.
        let replicas = i16::try_from(image.brokers().len().clamp(1, REPLICAS)).unwrap_or(1);
        let topic = CreatableTopic { name: Str::from_static(S::TOPIC), ..S::topic(&core.config(), replicas) };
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
        core.partitions_made().await;
        self.follow();
    }
}
