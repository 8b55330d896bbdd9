//! The memory budget of HTTP request bodies, whose size may be unknown until they end.
//!
//! `used <= capacity`, except that one connection at a time may overdraw to finish its body, so that half-received
//! bodies cannot deadlock. At worst the server holds `capacity` plus one body of the maximum size.

use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

/// The shared budget. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Budget {
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug)]
struct Shared {
    capacity: usize,
    used: usize,
    overdrawn: bool,
    waiting: Vec<Waker>,
}

impl Budget {
    pub fn new(capacity: usize) -> Self {
        let shared = Shared { capacity, used: 0, overdrawn: false, waiting: Vec::new() };
        Self { shared: Arc::new(Mutex::new(shared)) }
    }

    pub fn share(&self) -> Share {
        Share { budget: self.clone(), taken: 0, overdraws: false }
    }
}

/// One connection's part of the budget; released on drop.
#[derive(Debug)]
pub struct Share {
    budget: Budget,
    taken: usize,
    overdraws: bool,
}

impl Share {
    /// Grows or shrinks the share to `bytes`. Returns `false` if the budget is exhausted; `waker` is woken when bytes
    /// are released.
    pub fn set(&mut self, bytes: usize, waker: &Waker) -> bool {
        if bytes == self.taken {
            return true;
        }
        let mut shared = self.budget.shared.lock();
        let others = shared.used - self.taken;
        if bytes > self.taken && others + bytes > shared.capacity && !self.overdraws {
            if shared.overdrawn {
                shared.waiting.push(waker.clone());
                return false;
            }
            shared.overdrawn = true;
            self.overdraws = true;
        }
        if self.overdraws && others + bytes <= shared.capacity {
            self.overdraws = false;
            shared.overdrawn = false;
        }
        let gave_back = bytes < self.taken;
        shared.used = others + bytes;
        self.taken = bytes;
        let waiting = if gave_back { std::mem::take(&mut shared.waiting) } else { Vec::new() };
        drop(shared);
        waiting.into_iter().for_each(Waker::wake);
        true
    }

    pub fn release(&mut self) {
        if self.taken > 0 {
            let given_back = self.set(0, Waker::noop());
            assert!(given_back, "giving back always succeeds");
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_share_may_overdraw_and_the_others_wait_for_it() {
        let budget = Budget::new(100);
        let mut a = budget.share();
        let mut b = budget.share();
        let mut c = budget.share();
        let waker = Waker::noop();
        assert!(a.set(80, waker));
        assert!(b.set(50, waker), "the first beyond the capacity overdraws");
        assert!(!c.set(1, waker), "the second does not");
        assert!(b.set(70, waker), "the overdraft grows until its body is whole");
        b.release();
        assert!(c.set(20, waker));
        drop((a, b, c));
        assert_eq!(budget.shared.lock().used, 0);
    }

    #[test]
    fn giving_back_ends_an_overdraft() {
        let budget = Budget::new(10);
        let mut a = budget.share();
        let mut b = budget.share();
        assert!(a.set(11, Waker::noop()));
        assert!(!b.set(1, Waker::noop()));
        assert!(a.set(9, Waker::noop()));
        assert!(b.set(1, Waker::noop()));
    }
}
