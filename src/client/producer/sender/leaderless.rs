//! Times out records that are waiting for a leaderless partition.

use std::time::Duration;

use super::super::delivery::DeliveryCause;
use super::Sender;
use crate::error::ClientError;
use crate::metadata::TopicMetadata;

pub(super) struct Leaderless {
    pub(super) why: ClientError,
    since: Duration,
}

impl Sender {
    /// Checks a topic's queues against its new metadata.
    pub(super) fn check_leaders(&mut self, topic: usize, metadata: &TopicMetadata) {
        for (number, queue) in (0..).zip(self.topics[topic].queues.clone()) {
            let route = &mut self.routes[queue];
            match metadata.partition(number).filter(|it| it.leader.is_none() && !route.queue.is_empty()) {
                Some(partition) => {
                    self.wait_for_leader(queue, self.cluster.leaderless_error(&metadata.name, partition));
                }
                None => route.leaderless = None,
            }
        }
    }

    /// Why a batch has reached its delivery `timeout`, if the wait for a leader would have ended no later.
    pub(super) fn lack_of_leader(&self, queue: usize, timeout: Duration) -> Option<DeliveryCause> {
        let wait = self.routes[queue].leaderless.as_ref()?;
        (self.options.leader_timeout? <= timeout).then(|| DeliveryCause::Unavailable(wait.why.clone()))
    }

    fn wait_for_leader(&mut self, queue: usize, why: ClientError) {
        let now = self.now();
        let wait =
            self.routes[queue].leaderless.get_or_insert_with(|| Leaderless { why: why.clone(), since: now });
        wait.why = why.clone();
        let waited = now.saturating_sub(wait.since);
        if !why.is_retriable() || self.options.leader_timeout.is_some_and(|timeout| waited >= timeout) {
            self.fail_queue(queue, &DeliveryCause::Unavailable(why));
        }
    }
}
