//! An in-process broker for tests, with scripted responses.

use klamm_test_support::mock_broker;
pub(crate) use klamm_test_support::mock_broker::{MockRequest, MockResponse};

use crate::address::Bootstrap;

pub(crate) struct Fake;

impl Fake {
    pub(crate) fn bootstrap(
        script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static,
    ) -> Bootstrap {
        Bootstrap::Dial(mock_broker::MockBroker::dialer(script))
    }
}
