//! Identifies the implementation that last ran on a directory from the incarnation id of the broker registration. Kafka
//! generates version 4 UUIDs and klamm version 8 (RFC 9562: vendor-specific).
//!
//! ```text
//! byte 6 of the incarnation id   0x80  klamm, on a directory that it created
//!                                0x81  klamm, on a directory adopted from Kafka, whose server.properties is not
//!                                      stored in the directory
//!                                0x4.  Kafka
//! ```
//! An adopted directory is therefore recognized across restarts, and so is a Kafka run in between, without any file
//! that Kafka does not know.

use std::sync::Arc;

use klamm_metadata::{BrokerRegistration, Image};
use klamm_types::Uuid;

const MARK: usize = 6;
const OWN: u8 = 0x80;
const ADOPTED: u8 = 0x81;

/// Turns a random UUID into a marked incarnation id.
pub fn mark(random: Uuid, is_adopted: bool) -> Uuid {
    let mut bytes = random.0;
    bytes[MARK] = if is_adopted { ADOPTED } else { OWN };
    Uuid(bytes)
}

/// Whether the image's topics were created under the configuration of a broker other than klamm.
pub(super) fn is_adopted(image: &Image, node_id: i32) -> bool {
    let is_own = |broker: &Arc<BrokerRegistration>| broker.incarnation_id.0[MARK] == OWN;
    match image.broker(node_id) {
        Some(broker) => !is_own(broker),
        // It was unregistered from a cluster of klamm, or its first start there was interrupted.
        None if !image.brokers().is_empty() && image.brokers().values().all(is_own) => false,
        None => !image.topics().is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    fn image(incarnation_id: Option<Uuid>) -> Image {
        let mut builder = Image::default().builder();
        let topic = TopicRecord { name: "t".into(), topic_id: Uuid([1; 16]), ..Default::default() };
        builder.apply(topic.into()).unwrap();
        if let Some(incarnation_id) = incarnation_id {
            let broker = RegisterBrokerRecord { broker_id: 1, incarnation_id, ..Default::default() };
            builder.apply(broker.into()).unwrap();
        }
        builder.finish(Offset(2), LeaderEpoch(1))
    }

    #[test]
    fn the_last_registration_identifies_the_implementation() {
        let random = Uuid::from_random_bytes([0xab; 16]);
        assert!(!is_adopted(&image(Some(mark(random, false))), 1));
        assert!(is_adopted(&image(Some(mark(random, true))), 1));
        assert!(is_adopted(&image(Some(random)), 1), "Kafka's are of version 4");
        assert!(is_adopted(&image(None), 1));
        assert!(!is_adopted(&image(Some(mark(random, false))), 2), "a node that is not registered");
        assert!(!is_adopted(&Image::default(), 1), "a new directory");
    }
}
