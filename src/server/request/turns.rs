//! Limits how many requests are served at once whose memory does not follow from their size: long lists, and searches by time.

use std::sync::Arc;

use klamm_config::MemoryLimit;
use klamm_net::Reply;
use tokio::sync::Semaphore;

/// Each builds a response of up to a few tens of MiB.
const LIST_LIMIT_BYTES: u64 = 128 << 20;
/// Each has a batch in memory, and may wait for the disk.
const SEARCH_LIMIT_BYTES: u64 = 16 << 20;

pub(crate) struct Turns {
    pub lists: Arc<Semaphore>,
    pub searches: Arc<Semaphore>,
}

impl Turns {
    pub fn within(limit: MemoryLimit) -> Self {
        let one_for_each = |bytes: u64| {
            let count = usize::try_from(limit.bytes() / bytes).unwrap_or(usize::MAX);
            Arc::new(Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS)))
        };
        Self { lists: one_for_each(LIST_LIMIT_BYTES), searches: one_for_each(SEARCH_LIMIT_BYTES) }
    }
}

/// Calls `serve` as soon as one of `turns` is free. The turn ends when `serve` returns, so no wait for a tier or a follower holds it.
pub(crate) fn in_turn(turns: &Arc<Semaphore>, serve: impl FnOnce() -> Reply + Send + 'static) -> Reply {
    if let Ok(_turn) = turns.try_acquire() {
        return serve();
    }
    let turns = Arc::clone(turns);
    Reply::Later(Box::pin(async move {
        let turn = turns.acquire().await;
        let reply = serve();
        drop(turn);
        reply.outcome().await
    }))
}

#[cfg(test)]
mod tests {
    use klamm_net::RequestOutcome;

    use super::*;

    #[tokio::test]
    async fn a_request_waits_until_a_turn_is_free() {
        let turns = Arc::new(Semaphore::new(1));
        let serve = || Reply::Now(RequestOutcome::Silence);
        assert!(matches!(in_turn(&turns, serve), Reply::Now(_)));
        let other = turns.acquire().await.unwrap();
        let waiting = in_turn(&turns, serve);
        assert!(matches!(waiting, Reply::Later(_)));
        drop(other);
        assert!(matches!(waiting.outcome().await, RequestOutcome::Silence));
        assert_eq!(turns.available_permits(), 1);
    }
}
