//! The Java classes of Kafka that klamm implements, as configurations name them.

/// The only supported authorizer, by its Kafka class name.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
