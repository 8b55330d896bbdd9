//! Obtains the producer id and epoch, from InitProducerId or from the current transaction.

use std::time::Duration;

use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_types::{ProducerEpoch, ProducerId};

use super::super::delivery::DeliveryCause;
use super::super::queue::ProducerIdAndEpoch;
use super::{Event, ProducerIdState, Sender};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

impl Sender {
    pub(super) fn request_producer_id(&mut self, now: Duration) {
        if self.use_transaction_producer_id() {
            return;
        }
        let failures = match self.identity {
            ProducerIdState::Idle { request_at, failures } if request_at <= now => failures,
            _ => return,
        };
        self.identity = ProducerIdState::Requested { failures };
        let cluster = self.cluster.clone();
        self.spawn_task(async move {
            let identity = init_producer_id(&cluster).await;
            Event::ProducerIdReceived(identity.map(|(id, epoch)| ProducerIdAndEpoch { id, epoch }))
        });
    }

    pub(super) fn on_producer_id(&mut self, identity: Result<ProducerIdAndEpoch, ClientError>) {
        let ProducerIdState::Requested { failures } = self.identity else { return };
        let now = self.now();
        self.identity = ProducerIdState::Idle { request_at: now, failures: 0 };
        match identity {
            Ok(identity) => {
                for route in self.routes.iter_mut().filter(|route| route.queue.needs_producer_id(&self.rules))
                {
                    route.queue.set_producer_id(identity);
                }
            }
            Err(error) if self.outlasts_refusal(error.code()) && !self.outage.expects_permission => {
                self.fail_waiting(|_| true, &DeliveryCause::Unavailable(error));
            }
            Err(error) if error.is_retriable() || self.outlasts_refusal(error.code()) => {
                self.outage.last_failure = Some(error.to_string());
                let failures = failures + 1;
                let request_at = now + self.rules.backoff.after(failures);
                self.identity = ProducerIdState::Idle { request_at, failures };
            }
            Err(error) => self.fail_waiting(|_| true, &DeliveryCause::Client(error)),
        }
    }
}

/// Asks for the ID and epoch of a new idempotent producer.
pub async fn init_producer_id(cluster: &Cluster) -> Result<(ProducerId, ProducerEpoch), ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = cluster.any(&request).await?;
    BrokerError::check(response.error_code, || "InitProducerId".to_owned(), None)?;
    Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
}
