//! The id of a new cluster, and the quorum options that follow from a node's configuration.

use klamm_config::{BrokerConfig, ControllerAddress, QuorumConfig};
use klamm_controller::MemberOptions;
use klamm_controller::quorum::{Endpoint, QuorumSettings};
use klamm_metadata::BrokerEndpoint;
use klamm_net::outgoing::ConnectionOptions;
use klamm_types::{Order as _, Uuid};

use super::directories::Validated;
use super::listeners::controller_endpoints;

/// An id that depends on the set of voters alone, not on the order in which they are listed.
pub(super) fn cluster_id_of_voters(voters: &[(i32, ControllerAddress)]) -> Uuid {
    let mut names: Vec<String> =
        voters.iter().map(|(id, address)| format!("{id}@{}:{}", address.host, address.port)).collect();
    names.order();
    let text = names.join(",");
    let mut salt = 0_u64;
    loop {
        let halves = [hash(&text, 2 * salt), hash(&text, 2 * salt + 1)];
        let mut bytes = [0; 16];
        for (half, hash) in bytes.as_chunks_mut().0.iter_mut().zip(halves) {
            *half = hash.to_be_bytes();
        }
        let id = Uuid::from_random_bytes(bytes);
        if !id.is_reserved() && !id.to_string().starts_with('-') {
            return id;
        }
        salt += 1;
    }
}

/// FNV-1a with a final mix, so that every input bit affects every output bit.
fn hash(text: &str, salt: u64) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64 ^ salt.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    for byte in text.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

pub(super) fn member_options(
    quorum: &QuorumConfig,
    config: &BrokerConfig,
    calls: ConnectionOptions,
    validated: &Validated,
) -> MemberOptions {
    let endpoint = |address: &ControllerAddress| Endpoint {
        name: String::new(),
        host: address.host.clone(),
        port: address.port,
    };
    // Port 0 marks a Unix socket.
    let own = controller_endpoints(config).into_iter().filter(|endpoint| endpoint.port != 0);
    let own = own.map(|BrokerEndpoint { name, host, port, .. }| Endpoint { name, host, port });
    let name = config.controller_listener.clone().unwrap_or_default();
    MemberOptions {
        calls,
        has_records: validated.has_lost_metadata,
        is_alone: validated.is_alone,
        listener: name.clone(),
        voters: quorum
            .voters
            .iter()
            .map(|(id, address)| (*id, Endpoint { name: name.clone(), ..endpoint(address) }))
            .collect(),
        bootstrap: quorum.bootstrap.iter().map(endpoint).collect(),
        endpoints: if quorum.is_controller { own.collect() } else { Vec::new() },
        settings: QuorumSettings {
            election_timeout_ms: quorum.election_timeout_ms,
            fetch_timeout_ms: quorum.fetch_timeout_ms,
            election_backoff_ms_max: quorum.election_backoff_ms_max,
            request_timeout_ms: quorum.request_timeout_ms,
            retry_backoff_ms: quorum.retry_backoff_ms,
            fetch_bytes_max: quorum.fetch_bytes_max,
            fetch_snapshot_bytes_max: quorum.fetch_snapshot_bytes_max,
            joins: quorum.joins,
            ..QuorumSettings::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_that_list_each_other_in_any_order_make_the_same_cluster() {
        let voter = |id: i32| (id, ControllerAddress { host: "h".to_owned(), port: 9000 + id as u16 });
        let id = cluster_id_of_voters(&[voter(1), voter(2), voter(3)]);
        assert_eq!(id, cluster_id_of_voters(&[voter(3), voter(1), voter(2)]));
        assert_ne!(id, cluster_id_of_voters(&[voter(1), voter(2)]));
        assert!(!id.is_reserved());
    }
}
