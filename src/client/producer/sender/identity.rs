//! Who the broker takes the producer for: a producer id of its own, or that of a transactional id.

use std::time::Duration;

use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_types::{ProducerEpoch, ProducerId};

use super::super::delivery::DeliveryCause;
use super::super::queue::Identity;
use super::{Event, IdentityState, Sender};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

impl Sender {
    pub(super) fn ask_for_identity(&mut self, now: Duration) {
        if self.identify_by_transaction() {
            return;
        }
        let failures = match self.identity {
            IdentityState::Idle { ask_at, failures } if ask_at <= now => failures,
            _ => return,
        };
        self.identity = IdentityState::Asked { failures };
        let cluster = self.cluster.clone();
        self.beside(async move { Event::Identified(identify(&cluster).await) });
    }

    pub(super) fn identified(&mut self, identity: Result<Identity, ClientError>) {
        let IdentityState::Asked { failures } = self.identity else { return };
        let now = self.now();
        self.identity = IdentityState::Idle { ask_at: now, failures: 0 };
        match identity {
            Ok(identity) => {
                for road in self.roads.iter_mut().filter(|road| road.queue.wants_identity(&self.rules)) {
                    road.queue.set_identity(identity);
                }
            }
            Err(error) if error.is_retriable() => {
                let failures = failures + 1;
                let ask_at = now + self.rules.backoff.after(failures);
                self.identity = IdentityState::Idle { ask_at, failures };
            }
            Err(error) => self.give_up(|_| true, &DeliveryCause::Client(error)),
        }
    }
}

async fn identify(cluster: &Cluster) -> Result<Identity, ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = cluster.any(&request).await?;
    BrokerError::check(response.error_code, || "InitProducerId".to_owned(), None)?;
    Ok(Identity { id: ProducerId(response.producer_id), epoch: ProducerEpoch(response.producer_epoch) })
}
