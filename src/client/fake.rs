//! A broker for tests that answers from a script, in this process.

use klamm_test_support::mock_broker;
pub(super) use klamm_test_support::mock_broker::{Asked, Reply};

use super::address::Bootstrap;

/// The broker.
pub(super) struct Fake;

impl Fake {
    pub(super) fn bootstrap(script: impl Fn(Asked) -> Reply + Send + Sync + 'static) -> Bootstrap {
        Bootstrap::Dial(mock_broker::Fake::dialled(script))
    }
}
