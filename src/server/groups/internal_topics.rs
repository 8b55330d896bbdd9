//! Creates the repartition and changelog topics of streams groups. A heartbeat starts that and does not wait for it;
//! later heartbeats learn of a failure.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_controller::Controller;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::task;
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::core::Core;

/// How long the controller may take.
const CREATION_TIMEOUT_MS: i32 = 30_000;

/// The attempts that are running or have recently failed, by topic.
#[derive(Default)]
pub struct InternalTopics(Mutex<HashMap<Str, Attempt>>);

enum Attempt {
    Running,
    Failed { reason: Str, until_ms: i64 },
}

impl InternalTopics {
    /// Starts creating the topics, except those that are being created or have failed within `retry_after_ms`. Returns
    /// the latter, each with the reason.
    pub fn create(
        self: &Arc<Self>,
        core: &Arc<Core>,
        controller: Controller,
        mut topics: Vec<CreatableTopic>,
        retry_after_ms: i64,
    ) -> Vec<String> {
        let now_ms = core.clock.elapsed_ms();
        let mut failures = Vec::new();
        let mut attempts = self.0.lock();
        attempts
            .retain(|_, attempt| !matches!(attempt, Attempt::Failed { until_ms, .. } if *until_ms <= now_ms));
        topics.retain(|topic| match attempts.get(&topic.name) {
            Some(Attempt::Running) => false,
            Some(Attempt::Failed { reason, .. }) => {
                failures.push(format!("{} ({reason})", topic.name));
                false
            }
            None => attempts.insert(topic.name.detached(), Attempt::Running).is_none(),
        });
        drop(attempts);
        if !topics.is_empty() {
            task::spawn(Arc::clone(self).attempt(Arc::clone(core), controller, topics, retry_after_ms));
        }
        failures
    }

    async fn attempt(
        self: Arc<Self>,
        core: Arc<Core>,
        controller: Controller,
        topics: Vec<CreatableTopic>,
        retry_after_ms: i64,
    ) {
        let names: Vec<Str> = topics.iter().map(|topic| topic.name.clone()).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: CREATION_TIMEOUT_MS, ..Default::default() };
        let response = controller.create_topics(request).await;
        core.metadata_applied().await;
        let until_ms = core.clock.elapsed_ms() + retry_after_ms;
        let mut attempts = self.0.lock();
        for name in &names {
            attempts.remove(name);
        }
        for result in response.topics {
            match ErrorCode::from_wire(result.error_code) {
                ErrorCode::None => {
                    info!(topic = %result.name, "created an internal topic of a streams group");
                }
                ErrorCode::TopicAlreadyExists => {}
                code => {
                    let reason = result.error_message.as_deref().unwrap_or(code.message()).into();
                    warn!(topic = %result.name, %code, "cannot create an internal topic of a streams group: {reason}");
                    attempts.insert(result.name.detached(), Attempt::Failed { reason, until_ms });
                }
            }
        }
    }
}
