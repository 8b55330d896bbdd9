//! Schemas, the values that have one, and the registry.

mod directories;
mod files;
mod limits;
mod protobuf;
mod queries;
pub mod supervised_registry;
mod values;
