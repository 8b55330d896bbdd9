//! Requests that create or delete partitions. As in Kafka's admin client, topics that are throttled by the
//! `controller_mutation_rate` quota are retried after the throttle time.

use std::time::Duration;

use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::{ErrorCode, Request, Str};
use klamm_types::duration_of_ms;

use crate::cluster::{Changed, Cluster, Destination};
use crate::error::ClientError;

/// A request that changes topics and has a separate result for each.
pub(super) trait TopicChange: Request {
    /// Restricts the request to these topics.
    fn retain_topics(&mut self, names: &[Str]);

    /// The topics that failed with THROTTLING_QUOTA_EXCEEDED.
    fn throttled(response: &Self::Response) -> Vec<Str>;

    fn throttle_time(response: &Self::Response) -> Duration;

    /// Replaces the results in `response` with those in `later`.
    fn update(response: &mut Self::Response, later: Self::Response);
}

/// Implements the trait from one row for each request: how to filter its topics, and the response's results field.
macro_rules! topic_changes {
    ($($request:ty: |$this:ident, $is_retained:ident| $retain_topics:expr, $results:ident;)*) => {
        $(impl TopicChange for $request {
            fn retain_topics(&mut self, names: &[Str]) {
                let $this = self;
                let $is_retained = |name: &Str| names.contains(name);
                $retain_topics;
            }

            fn throttled(response: &Self::Response) -> Vec<Str> {
                let code = ErrorCode::ThrottlingQuotaExceeded.code();
                let throttled = response.$results.iter().filter(|result| result.error_code == code);
                throttled.filter_map(|result| Option::<Str>::from(result.name.clone())).collect()
            }

            fn throttle_time(response: &Self::Response) -> Duration {
                duration_of_ms(response.throttle_time_ms)
            }

            fn update(response: &mut Self::Response, later: Self::Response) {
                response.throttle_time_ms = later.throttle_time_ms;
                for result in later.$results {
                    if let Some(before) = response.$results.iter_mut().find(|before| before.name == result.name) {
                        *before = result;
                    }
                }
            }
        })*
    };
}

topic_changes! {
    CreateTopicsRequest: |this, is_retained| this.topics.retain(|topic| is_retained(&topic.name)), topics;
    CreatePartitionsRequest: |this, is_retained| this.topics.retain(|topic| is_retained(&topic.name)), results;
    DeleteTopicsRequest: |this, is_retained| {
        this.topics.retain(|topic| topic.name.as_ref().is_some_and(&is_retained));
        this.topic_names.retain(is_retained);
    }, responses;
}

impl Cluster {
    /// Sends the request to the controller and retries throttled topics. Topics that cannot be retried within
    /// [`crate::ClientOptions::api_timeout`] keep their error in the response.
    pub(super) async fn change_topics<R: TopicChange>(
        &self,
        request: impl Fn(i16) -> R + Sync,
    ) -> Result<Changed<R::Response>, ClientError> {
        let deadline = self.clock().elapsed() + self.options().api_timeout;
        let first = self.request::<R, R>(Destination::Controller, i16::MAX, &request).await;
        let Changed { mut response, mut is_repeated } = first.changed()?;
        loop {
            let names = R::throttled(&response);
            let throttle_time = R::throttle_time(&response).max(self.options().backoff.first);
            if names.is_empty() || self.clock().elapsed() + throttle_time >= deadline {
                return Ok(Changed { response, is_repeated });
            }
            self.clock().wait(throttle_time).await;
            let rest = |version| {
                let mut rest = request(version);
                rest.retain_topics(&names);
                rest
            };
            let later = self.request::<R, R>(Destination::Controller, i16::MAX, rest).await.changed()?;
            is_repeated |= later.is_repeated;
            R::update(&mut response, later.response);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::create_topics_request::CreatableTopic;
    use klamm_protocol::messages::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};
    use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};
    use parking_lot::Mutex;

    use super::*;
    use crate::ClientOptions;
    use crate::fake::{Fake, MockRequest};

    /// Accepts the first topic of each request and throttles the others for `throttle_time_ms`.
    async fn create(throttle_time_ms: i32) -> (Vec<(String, i16)>, Vec<usize>) {
        let requested = Arc::<Mutex<Vec<usize>>>::default();
        let seen = Arc::clone(&requested);
        let bootstrap = Fake::bootstrap(move |mut received: MockRequest| match received.key() {
            ApiKey::ApiVersions => received.respond_api_versions(),
            ApiKey::Metadata => {
                let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
                received.respond(&MetadataResponse { brokers, controller_id: 1, ..Default::default() })
            }
            _ => {
                let request: CreateTopicsRequest = received.read();
                seen.lock().push(request.topics.len());
                let codes = std::iter::once(0).chain(std::iter::repeat(89));
                let results = request.topics.into_iter().zip(codes).map(|(topic, error_code)| {
                    CreatableTopicResult { name: topic.name, error_code, ..Default::default() }
                });
                let topics: Vec<_> = results.collect();
                let throttle_time_ms = if topics.len() > 1 { throttle_time_ms } else { 0 };
                received.respond(&CreateTopicsResponse { throttle_time_ms, topics, ..Default::default() })
            }
        });
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let topic = |name: &str| CreatableTopic { name: name.into(), ..Default::default() };
        let request = CreateTopicsRequest { topics: ["a", "b", "c"].map(topic).into(), ..Default::default() };
        let response = cluster.change_topics(|_| request.clone()).await.unwrap().response;
        let codes = response.topics.iter().map(|topic| (topic.name.to_string(), topic.error_code)).collect();
        let requested = requested.lock().clone();
        (codes, requested)
    }

    #[tokio::test]
    async fn only_the_throttled_topics_are_requested_again() {
        let done = ["a", "b", "c"].map(|name| (name.to_owned(), 0)).to_vec();
        assert_eq!(create(1).await, (done, vec![3, 2, 1]));
    }

    #[tokio::test]
    async fn a_throttle_beyond_the_timeout_is_not_awaited() {
        let (codes, requested) = create(60_000).await;
        assert_eq!(codes.iter().map(|(_, code)| *code).collect::<Vec<_>>(), [0, 89, 89]);
        assert_eq!(requested, [3]);
    }
}
