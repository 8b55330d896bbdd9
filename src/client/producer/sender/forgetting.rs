//! What an acknowledgement proves if the broker may have forgotten the producer.
//!
//! A broker expires a producer by the timestamp of its last batch, unless it has an open transaction. It then accepts any
//! sequence number: a duplicate, or a batch whose predecessor it lacks.

use std::time::Duration;

use klamm_types::{BrokerId, duration_of_ms};

use super::super::delivery::{Delivered, DeliveryCause, DuplicateCause, ProducerNotice};
use super::super::queue::Batch;
use super::{Event, Sender};
use crate::admin::ConfigResource;
use crate::cluster::Cluster;

const EXPIRATION: &str = "producer.id.expiration.ms";
const EXPIRATION_DEFAULT: Duration = Duration::from_secs(86_400);
/// Records wait for the lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// What is known about a broker's `producer.id.expiration.ms`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Expiration {
    #[default]
    NotRequested,
    Requesting,
    Known(Duration),
}

/// The last batch that the broker has acknowledged in a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Acknowledged {
    base_offset: Option<i64>,
    max_timestamp_ms: i64,
}

/// How long `broker` remembers a producer; Kafka's default if it does not tell.
pub async fn producer_expiration(cluster: &Cluster, broker: Option<BrokerId>) -> Duration {
    let request = async {
        let resource = ConfigResource::broker(broker?).only(&[EXPIRATION]);
        let settings = cluster.retrying_for(LOOKUP_TIMEOUT).configs_of(broker, resource).await;
        settings.ok()?.value(EXPIRATION)?.parse::<i64>().ok().map(duration_of_ms)
    };
    let expiration = tokio::select! {
        expiration = request => expiration,
        () = cluster.clock().wait(LOOKUP_TIMEOUT) => None,
    };
    expiration.unwrap_or(EXPIRATION_DEFAULT)
}

impl Sender {
    /// Looks the expiration up if the next acknowledgement in `queue` may confirm earlier batches. Returns whether the queue must
    /// wait for the result.
    pub(super) fn awaits_expiration(&mut self, queue: usize, broker: BrokerId) -> bool {
        if !self.routes[queue].queue.has_unconfirmed() {
            return false;
        }
        let expiration = &mut self.brokers.entry(broker).or_default().expiration;
        if *expiration == Expiration::NotRequested {
            *expiration = Expiration::Requesting;
            let cluster = self.cluster.clone();
            self.spawn_task(async move {
                let expiration = producer_expiration(&cluster, Some(broker)).await;
                Event::ExpirationReceived { broker, expiration }
            });
            return true;
        }
        *expiration == Expiration::Requesting
    }

    /// Reports the unconfirmed batches before the one that `broker` has acknowledged at `base_offset`. Their offsets are known
    /// only if no other producer has written between them.
    pub(super) fn confirm_earlier(&mut self, queue: usize, broker: BrokerId, base_offset: Option<i64>) {
        let batches = self.routes[queue].queue.take_unconfirmed();
        if batches.is_empty() {
            return;
        }
        let route = &self.routes[queue];
        let records: i64 = batches.iter().map(|batch| i64::from(batch.records)).sum();
        let end_min = route.next_offset_min.saturating_add(records);
        let has_room = base_offset.is_none_or(|offset| offset >= end_min);
        let is_confirmed = has_room && !self.may_have_forgotten(queue, broker, &batches);
        let mut next_offset = (base_offset == Some(end_min)).then_some(route.next_offset_min);
        for batch in batches {
            let delivered = Delivered { base_offset: next_offset, log_append_time_ms: None };
            next_offset = next_offset.map(|offset| offset + i64::from(batch.records));
            self.report_delivery(
                queue,
                batch,
                if is_confirmed { Ok(delivered) } else { Err(DeliveryCause::Overtaken) },
            );
        }
    }

    /// Any of `unconfirmed`, or the batch before them, may have been the broker's last one.
    fn may_have_forgotten(&self, queue: usize, broker: BrokerId, unconfirmed: &[Batch]) -> bool {
        let Some(Expiration::Known(expiration)) = self.brokers.get(&broker).map(|state| state.expiration)
        else {
            return true;
        };
        if unconfirmed.iter().any(|batch| batch.renumbered == Some(DuplicateCause::UnknownProducer)) {
            return true;
        }
        let acknowledged_ms = self.routes[queue].acknowledged.map(|it| it.max_timestamp_ms);
        let mut timestamps_ms = unconfirmed.iter().map(Batch::max_timestamp_ms).chain(acknowledged_ms);
        timestamps_ms.any(|timestamp_ms| self.age_of(timestamp_ms) >= expiration)
    }

    fn age_of(&self, timestamp_ms: i64) -> Duration {
        duration_of_ms(self.cluster.clock().now_ms().saturating_sub(timestamp_ms))
    }

    /// Checks an acknowledgement against the earlier ones of its partition.
    pub(super) fn check_acknowledgement(
        &mut self,
        queue: usize,
        batch: &Batch,
        delivered: Delivered,
    ) -> Result<Delivered, DeliveryCause> {
        let route = &mut self.routes[queue];
        let base_offset = delivered.base_offset;
        if route.queue.is_overtaken(batch.id) {
            let later_offset = route.acknowledged.and_then(|it| it.base_offset);
            if let Some((offset, later_offset)) = base_offset.zip(later_offset)
                && offset > later_offset
            {
                return Err(DeliveryCause::Reordered { offset });
            }
            return Ok(delivered);
        }
        route.acknowledged = Some(Acknowledged { base_offset, max_timestamp_ms: batch.max_timestamp_ms() });
        let start = base_offset.unwrap_or(route.next_offset_min);
        route.other_offsets += start.saturating_sub(route.next_offset_min).max(0);
        route.next_offset_min = start.saturating_add(batch.records.into());
        self.check_duplicate(queue, batch);
        Ok(delivered)
    }

    /// Reports an acknowledged batch that may be in the log twice.
    fn check_duplicate(&mut self, queue: usize, batch: &Batch) {
        let route = &self.routes[queue];
        let has_room = route.other_offsets - batch.other_offsets >= i64::from(batch.records);
        if !batch.maybe_written || self.rules.is_transactional || !has_room {
            return;
        }
        let broker = route.leader;
        let cause = if !self.rules.is_idempotent {
            DuplicateCause::NoIdempotence
        } else if let Some(cause) = batch.renumbered {
            cause
        } else {
            DuplicateCause::Age(self.age_of(batch.max_timestamp_ms()))
        };
        self.notify(ProducerNotice::MaybeDuplicated { tags: batch.tags.clone(), broker, cause });
    }
}
