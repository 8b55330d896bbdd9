//! An in-process broker for tests, with scripted responses, and a clock for its clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use klamm_config::{CLEANUP_POLICY, ConfigSource};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
};
use klamm_test_support::mock_broker;
pub(crate) use klamm_test_support::mock_broker::{MockRequest, MockResponse};
use klamm_types::{Boxed, Clock, SystemClock};

use crate::address::Bootstrap;

pub(crate) struct Fake;

impl Fake {
    pub(crate) fn bootstrap(
        script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static,
    ) -> Bootstrap {
        Bootstrap::Dial(mock_broker::MockBroker::dialer(script))
    }
}

/// What a broker says about the cleanup policy of topic `t`.
#[derive(Clone, Copy)]
pub(crate) enum CleanupPolicy {
    Is(&'static str, ConfigSource),
    Denied,
}

impl CleanupPolicy {
    pub(crate) const COMPACT: Self = Self::Is("compact", ConfigSource::DynamicTopicConfig);

    pub(crate) fn respond(self, request: &MockRequest) -> MockResponse {
        let mut result =
            DescribeConfigsResult { resource_type: 2, resource_name: "t".into(), ..Default::default() };
        match self {
            Self::Is(value, source) => result.configs.push(DescribeConfigsResourceResult {
                name: CLEANUP_POLICY.into(),
                value: Some(value.into()),
                config_source: source.id(),
                ..Default::default()
            }),
            Self::Denied => result.error_code = ErrorCode::TopicAuthorizationFailed.code(),
        }
        request.respond(&DescribeConfigsResponse { results: vec![result], ..Default::default() })
    }
}

/// Real timers, and a wall clock that moves only in steps, as across the suspension of a machine.
pub(crate) struct SteppedClock {
    timers: Arc<SystemClock>,
    days: AtomicI64,
}

impl SteppedClock {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { timers: SystemClock::new(), days: 20_000.into() })
    }

    pub(crate) fn step_days(&self, days: i64) {
        self.days.fetch_add(days, Ordering::SeqCst);
    }
}

impl Clock for SteppedClock {
    fn now_ms(&self) -> i64 {
        self.days.load(Ordering::SeqCst) * 86_400_000
    }

    fn elapsed(&self) -> Duration {
        self.timers.elapsed()
    }

    fn wait_until(&self, deadline: Duration) -> Boxed<'_, ()> {
        self.timers.wait_until(deadline)
    }
}
