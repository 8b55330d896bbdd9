//! Decides from the beginning of a request how it gets its memory.

use klamm_net::memory::RequestKind;
use klamm_protocol::ApiKey;

/// The client ID follows the API key, the version, the correlation ID and its own length.
const CLIENT_ID_AT: usize = 10;
/// From this version on, AddPartitionsToTxn is the request with which a broker verifies a transaction.
const VERIFICATION_FROM: i16 = 4;

/// `may_be_broker` tells whether the peer has the permission ClusterAction. That alone does not make it a broker, because
/// everyone has it without ACLs.
pub(crate) fn kind_of(head: &[u8], may_be_broker: impl FnOnce(ApiKey) -> bool) -> RequestKind {
    let Some(key) = int16_at(head, 0).and_then(ApiKey::from_key) else { return RequestKind::Other };
    let kind = of_client(key);
    if kind != RequestKind::Records && claims_to_be_broker(key, head) && may_be_broker(key) {
        return RequestKind::Broker;
    }
    kind
}

fn claims_to_be_broker(key: ApiKey, head: &[u8]) -> bool {
    if key.api().cluster_action {
        return true;
    }
    if key == ApiKey::AddPartitionsToTxn {
        return int16_at(head, 2) >= Some(VERIFICATION_FROM);
    }
    // The replica ID of a newer Fetch is at its very end. The followers of Kafka and of klamm call themselves `broker-ID-fetcher`.
    let client_id = head.get(CLIENT_ID_AT..).unwrap_or_default();
    client_id.strip_prefix(b"broker-").and_then(<[u8]>::first).is_some_and(u8::is_ascii_digit)
}

fn of_client(key: ApiKey) -> RequestKind {
    match key {
        ApiKey::Produce | ApiKey::WriteMirrorRecords => RequestKind::Records,
        ApiKey::Heartbeat
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::StreamsGroupHeartbeat => RequestKind::Heartbeat,
        ApiKey::JoinGroup | ApiKey::SyncGroup => RequestKind::Rebalance,
        ApiKey::Metadata
        | ApiKey::DescribeTopicPartitions
        | ApiKey::ListOffsets
        | ApiKey::OffsetFetch
        | ApiKey::ListGroups
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ShareGroupDescribe
        | ApiKey::StreamsGroupDescribe
        | ApiKey::ListTransactions
        | ApiKey::DescribeTransactions
        | ApiKey::DescribeProducers
        | ApiKey::DescribeConfigs
        | ApiKey::DescribeAcls
        | ApiKey::DescribeLogDirs => RequestKind::Repeatable,
        _ => RequestKind::Other,
    }
}

fn int16_at(head: &[u8], at: usize) -> Option<i16> {
    head.get(at..)?.first_chunk().copied().map(i16::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(key: ApiKey, version: i16, client_id: &str, is_authorized: bool) -> RequestKind {
        let fields = [key.key(), version, 0, 0, client_id.len() as i16].map(i16::to_be_bytes);
        kind_of(&[fields.as_flattened(), client_id.as_bytes()].concat(), |_| is_authorized)
    }

    #[test]
    fn only_an_authorized_peer_gets_the_memory_of_brokers() {
        let of_brokers = [
            (ApiKey::Fetch, 17, "broker-2-fetcher-0"),
            (ApiKey::WriteTxnMarkers, 1, "any"),
            (ApiKey::AddPartitionsToTxn, 4, "any"),
        ];
        for (key, version, client_id) in of_brokers {
            assert_eq!(kind(key, version, client_id, true), RequestKind::Broker);
            assert_eq!(kind(key, version, client_id, false), RequestKind::Other);
        }
        assert_eq!(kind(ApiKey::Fetch, 17, "broker-portal", true), RequestKind::Other);
        assert_eq!(kind(ApiKey::AddPartitionsToTxn, 3, "any", true), RequestKind::Other);
        assert_eq!(kind(ApiKey::Produce, 12, "broker-2-audit", true), RequestKind::Records);
    }
}
