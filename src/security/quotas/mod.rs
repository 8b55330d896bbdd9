//! Client quotas (KIP-13, 124, 546, 599, 612): what can be limited, and which limit holds for a client.

mod addresses;
mod bucket;
mod limits;
mod usage;

pub use addresses::AddressRates;
pub use bucket::{Bucket, Refill};
pub use limits::{Entity, Limits, Settings, Share};
pub use usage::Shares;

/// What a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Quota {
    /// Bytes of produce requests a second.
    ProducerByteRate,
    /// Bytes of answers to fetches a second.
    ConsumerByteRate,
    /// Processor time, in hundredths of one processor.
    RequestPercentage,
    /// Partitions that are created or deleted a second.
    ControllerMutationRate,
    /// Connections that are accepted from an address a second.
    ConnectionCreationRate,
}

impl Quota {
    /// Every quota.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Kafka's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// The quota of this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|quota| quota.name() == name)
    }

    /// Whether addresses have it, and no users or clients.
    #[must_use]
    pub fn is_of_addresses(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// The largest value, where it has to be a whole number.
    #[must_use]
    pub fn whole_max(self) -> Option<f64> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some(i64::MAX as f64),
            Self::ConnectionCreationRate => Some(f64::from(i32::MAX)),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}
