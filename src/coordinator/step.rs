//! The inputs and outputs of one step of a group coordinator shard.

use std::sync::Arc;

use klamm_config::GroupSettings;
use klamm_metadata::{Authorization, Image};
use klamm_types::Uuid;

use super::api::Effects;
use super::timers::Timers;

/// Timestamps follow the wall clock, which may jump; timers use a monotonic clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since the Unix epoch, for records.
    pub wall_ms: i64,
    /// Monotonic milliseconds, for deadlines.
    pub timer_ms: i64,
}

/// The inputs of a step.
pub struct StepContext<'a> {
    pub now: Now,
    pub image: &'a Arc<Image>,
    pub settings: &'a GroupSettings,
    /// The largest batch that the log accepts.
    pub record_bytes_max: usize,
    /// Generates a unique id.
    pub generate_id: &'a mut dyn FnMut() -> Uuid,
}

/// A [`StepContext`] with the shard's timers and the step's effects.
pub struct Step<'a> {
    pub now: Now,
    pub image: &'a Arc<Image>,
    pub settings: &'a GroupSettings,
    pub record_bytes_max: usize,
    pub generate_id: &'a mut dyn FnMut() -> Uuid,
    pub timers: &'a mut Timers,
    pub effects: &'a mut Effects,
    /// That of the requesting client; unrestricted in steps without a request.
    pub authorization: Authorization,
}
