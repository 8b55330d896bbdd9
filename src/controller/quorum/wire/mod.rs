//! Converts the quorum's requests and responses to and from Kafka's messages. Requests for anything but the metadata
//! partition, or from another cluster, are rejected here.

use klamm_protocol::{ErrorCode, Str};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Uuid};

use super::message::Leadership;
use super::voters::Endpoint;

/// Its id, the same in every cluster.
pub const TOPIC_ID: Uuid = Uuid::ONE;

/// Accepts requests with this cluster's id or with none.
pub fn check_cluster(request: Option<&Str>, own: &str) -> Result<(), ErrorCode> {
    match request {
        Some(request) if **request != *own => Err(ErrorCode::InconsistentClusterId),
        _ => Ok(()),
    }
}

/// The entry for partition 0 of the metadata topic. Fails with INVALID_REQUEST if the list holds anything else.
fn only<'a, T, P>(
    topics: &'a [T],
    name: impl Fn(&T) -> &Str,
    partitions: impl Fn(&'a T) -> &'a [P],
    index: impl Fn(&P) -> i32,
) -> Result<&'a P, ErrorCode> {
    match topics {
        [topic] if &**name(topic) == METADATA_TOPIC => match partitions(topic) {
            [partition] if index(partition) == 0 => Ok(partition),
            _ => Err(ErrorCode::InvalidRequest),
        },
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// Maps unknown codes to UNKNOWN_SERVER_ERROR.
fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap_or(ErrorCode::UnknownServerError)
}

fn id_of(leadership: &Leadership) -> i32 {
    leadership.leader_id.unwrap_or(-1)
}

fn leadership(leader_id: i32, epoch: i32, endpoint: Option<Endpoint>) -> Leadership {
    Leadership { leader_id: (leader_id >= 0).then_some(leader_id), epoch: LeaderEpoch(epoch), endpoint }
}

fn endpoint(host: &Str, port: u16) -> Endpoint {
    Endpoint { name: String::new(), host: host.to_string(), port }
}

/// Finds the leader's endpoint in a response's `node_endpoints`.
macro_rules! listed {
    ($endpoints:expr, $leader:expr) => {
        $endpoints.iter().find(|listed| listed.node_id == $leader).map(|listed| {
            $crate::quorum::wire::endpoint(&listed.host, u16::try_from(listed.port).unwrap_or_default())
        })
    };
}

/// Builds a response's `node_endpoints` from the known leader.
macro_rules! listing {
    ($module:ident, $leadership:expr) => {
        $leadership
            .leader_id
            .zip($leadership.endpoint.as_ref())
            .map(|(node_id, endpoint)| $module::NodeEndpoint {
                node_id,
                host: endpoint.host.as_str().into(),
                port: endpoint.port.into(),
                ..$module::NodeEndpoint::default()
            })
            .into_iter()
            .collect()
    };
}

/// Converts endpoints to a message's listener type.
macro_rules! listeners {
    ($($listener:ident)::+, $endpoints:expr) => {
        $endpoints
            .iter()
            .map(|endpoint| $($listener)::+ {
                name: endpoint.name.as_str().into(),
                host: endpoint.host.as_str().into(),
                port: endpoint.port,
                ..Default::default()
            })
            .collect()
    };
}

/// Converts a message's listeners to endpoints.
macro_rules! named {
    ($listed:expr) => {
        $listed
            .iter()
            .map(|listed| $crate::quorum::Endpoint {
                name: listed.name.to_string(),
                host: listed.host.to_string(),
                port: listed.port,
            })
            .collect()
    };
}

// Vote, BeginQuorumEpoch and EndQuorumEpoch have the same form, in types of their own.

/// The `topics` of such a message, with these fields for the metadata partition.
macro_rules! topics {
    ($module:ident { $($field:ident: $value:expr),* $(,)? }) => {
        vec![$module::TopicData {
            topic_name: $crate::quorum::wire::METADATA_TOPIC.into(),
            partitions: vec![$module::PartitionData { $($field: $value,)* ..Default::default() }],
            ..Default::default()
        }]
    };
}

/// Its entry for the metadata partition; see [`only`].
macro_rules! partition_of {
    ($message:expr) => {
        $crate::quorum::wire::only(
            &$message.topics,
            |topic| &topic.topic_name,
            |topic| &topic.partitions,
            |partition| partition.partition_index,
        )
    };
}

/// Builds such a response, with any further fields for the partition.
macro_rules! response {
    ($module:ident::$response:ident, $error:expr, $leadership:expr $(, $field:ident: $value:expr)*) => {
        $module::$response {
            topics: topics!($module {
                error_code: $error.code(),
                leader_id: $crate::quorum::wire::id_of($leadership),
                leader_epoch: $leadership.epoch.0,
                $($field: $value,)*
            }),
            node_endpoints: listing!($module, $leadership),
            ..Default::default()
        }
    };
}

/// The error and the leadership in such a response.
macro_rules! outcome_of {
    ($response:expr) => {{
        use $crate::quorum::wire::{code, leadership};
        match (code($response.error_code), partition_of!($response)) {
            (ErrorCode::None, Ok(partition)) => {
                let endpoint = listed!($response.node_endpoints, partition.leader_id);
                (
                    code(partition.error_code),
                    leadership(partition.leader_id, partition.leader_epoch, endpoint),
                )
            }
            (ErrorCode::None, Err(error)) | (error, _) => (error, Leadership::default()),
        }
    }};
}

pub mod add;
pub mod begin;
pub mod end;
pub mod fetch;
pub mod snapshot;
pub mod update;
pub mod vote;
