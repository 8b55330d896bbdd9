//! Shares one expensive computation among concurrent callers.

use std::future::Future;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Callers that arrive while the value is being computed get the same value; later callers compute a new one.
#[derive(Debug)]
pub struct Shared<T> {
    /// The latest computation; dropped when no caller waits for it.
    last: Mutex<Weak<OnceCell<T>>>,
}

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self { last: Mutex::default() }
    }
}

impl<T: Clone> Shared<T> {
    /// Joins the computation in progress, or runs `make`. If the computing caller is cancelled, the next one starts
    /// over.
    pub async fn get(&self, make: impl Future<Output = T>) -> T {
        let response = {
            let mut last = self.last.lock();
            last.upgrade().filter(|response| !response.initialized()).unwrap_or_else(|| {
                let response = Arc::default();
                *last = Arc::downgrade(&response);
                response
            })
        };
        response.get_or_init(|| make).await.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn concurrent_callers_share_the_result_and_take_over_after_a_cancellation() {
        let shared = Shared::default();
        let made = AtomicU32::new(0);
        let make = || async {
            tokio::task::yield_now().await;
            made.fetch_add(1, Ordering::Relaxed) + 1
        };
        assert_eq!(tokio::join!(shared.get(make()), shared.get(make())), (1, 1));
        assert_eq!(shared.get(make()).await, 2);
        let gives_up = async {
            tokio::select! {
                biased;
                _ = shared.get(std::future::pending()) => panic!("nobody answers"),
                () = tokio::task::yield_now() => {}
            }
        };
        assert_eq!(tokio::join!(gives_up, shared.get(make())).1, 3);
    }
}
