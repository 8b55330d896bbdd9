//! The commands that watch and measure a cluster: `top`, `metrics` and `bench`.

pub mod bench;
pub mod metrics;
pub mod top;
