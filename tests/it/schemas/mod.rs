//! Schemas, the values that have one, and the registry.

mod limits;
mod protobuf;
pub mod supervised_registry;
mod values;
