//! Detects batches that exceed a broker's `socket.request.max.bytes`.
//!
//! A broker closes the connection on an oversized request. That looks like a broker failure, so the batch would be
//! retried until it expires. The producer therefore queries the limit, on the produce connection, before sending an
//! unusually large batch and after repeated disconnects.

use klamm_net::outgoing::Connection;
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_types::BrokerId;

use super::super::delivery::DeliveryCause;
use super::{Event, Sender};
use crate::config::ProducerOptions;

const KEY: &str = "socket.request.max.bytes";
/// Kafka's default for it.
const DEFAULT_BYTES: usize = 100 << 20;
/// The resource type of a broker in DescribeConfigs.
const BROKER_RESOURCE: i8 = 4;
/// Upper bounds on the overhead of a request, and of each partition including its topic name.
const REQUEST_OVERHEAD_BYTES: usize = 1 << 10;
const PARTITION_OVERHEAD_BYTES: usize = 300;
/// Larger batches are rare enough to justify querying the limit first.
const LARGE_BYTES: usize = 2 << 20;
/// One disconnect can be a broker restart; this many for one batch suggest that the batch is the cause.
const DISCONNECTS_SUSPECT: u32 = 2;
/// If the limit is unknown, a batch larger than `SUSPECT_BYTES` fails after this many disconnects.
const DISCONNECTS_CONCLUSIVE: u32 = 6;
const SUSPECT_BYTES: usize = 64 << 10;

/// What is known about the limit on one connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in super::super) enum RequestLimit {
    #[default]
    NotRequested,
    Requesting,
    /// The client is not authorized to describe the broker's configuration.
    Unavailable,
    Bytes(usize),
}

impl RequestLimit {
    /// The maximum total size of the batches in one request.
    fn room(self) -> usize {
        match self {
            Self::Bytes(limit) => limit.saturating_sub(REQUEST_OVERHEAD_BYTES),
            _ => usize::MAX,
        }
    }

    /// The maximum total size of a request's batches, if one with this many disconnects joins `others`. What is in front of a
    /// broker may have a lower limit, and tell nobody, so each disconnect after the first halves it.
    pub(super) fn room_beside(self, others: usize, disconnects: u32, options: &ProducerOptions) -> usize {
        let room = self.room().min(options.combined_bytes_max()) >> disconnects.saturating_sub(1).min(20);
        room.saturating_sub((others + 1) * PARTITION_OVERHEAD_BYTES)
    }

    /// The error for a batch that must not be sent, given its size and number of disconnects.
    pub(super) fn rejection(self, size: usize, disconnects: u32) -> Option<DeliveryCause> {
        let is_suspect = disconnects >= DISCONNECTS_SUSPECT;
        let (is_beyond, limit) = match self {
            Self::Bytes(limit) => (size > limit || (is_suspect && size > self.room()), Some(limit)),
            Self::Unavailable if size > DEFAULT_BYTES => (is_suspect, None),
            Self::Unavailable => (size > SUSPECT_BYTES && disconnects >= DISCONNECTS_CONCLUSIVE, None),
            Self::NotRequested | Self::Requesting => (false, None),
        };
        is_beyond.then_some(DeliveryCause::RequestTooLarge { size, limit })
    }
}

impl Sender {
    /// Queries the limit if the next batch of any queue needs it. Returns whether sending must wait for the result.
    pub(super) fn requests_limit(
        &mut self,
        broker: BrokerId,
        connection: &Connection,
        queues: &[usize],
    ) -> bool {
        let needs_limit = |&queue: &usize| {
            let queue = &self.routes[queue].queue;
            queue.next_weight() > LARGE_BYTES || queue.next_disconnects() >= DISCONNECTS_SUSPECT
        };
        let broker_state = self.brokers.entry(broker).or_default();
        if broker_state.limit != RequestLimit::NotRequested || !queues.iter().any(needs_limit) {
            return false;
        }
        broker_state.limit = RequestLimit::Requesting;
        let connection = connection.clone();
        self.spawn_task(async move {
            let limit = describe_limit(broker, &connection)
                .await
                .map_or(RequestLimit::Unavailable, RequestLimit::Bytes);
            Event::LimitReceived { broker, limit }
        });
        true
    }
}

async fn describe_limit(broker: BrokerId, connection: &Connection) -> Option<usize> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: broker.to_string().as_str().into(),
        configuration_keys: Some(vec![KEY.into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = connection.call(&request).await.ok()?;
    let config = response.results.first()?.configs.iter().find(|config| &*config.name == KEY)?;
    config.value.as_deref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_rejected_by_a_known_limit_at_once_and_by_an_unknown_one_only_after_closed_connections() {
        let is_rejected =
            |limit: RequestLimit, size, disconnects| limit.rejection(size, disconnects).is_some();
        let known = RequestLimit::Bytes(100_000);
        assert!(is_rejected(known, 100_001, 0) && !is_rejected(known, 90_000, 50));
        assert!(!is_rejected(known, 99_900, 0) && is_rejected(known, 99_900, 2));
        let untold = RequestLimit::Unavailable;
        assert!(!is_rejected(untold, 200 << 20, 1) && is_rejected(untold, 200 << 20, 2));
        assert!(!is_rejected(untold, 1 << 20, 5) && is_rejected(untold, 1 << 20, 6));
        assert!(!is_rejected(untold, 1_000, 50));
    }
}
