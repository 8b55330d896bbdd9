//! The probe `/in-sync`: whether this node has all that it should have, so that the next one may be stopped.
//!
//! It looks only at this node. A replica in the ISR takes over from a leader that fails, so a partition is offline only if
//! this node's replica was behind already. The node's metadata counts only while the node hears the quorum.

use std::time::Duration;

use klamm_controller::quorum::VoterState;
use klamm_metadata::Image;
use klamm_types::{abbreviated_to, plural, print_duration};
use klamm_workers::stalls;

use super::MetricsSource;

/// Further partitions are only counted.
const NAMED_MAX: usize = 10;

/// What the node lacks, one line each.
pub(super) fn missing(node: &MetricsSource, now: Duration) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(silence) = node.quorum_silence(now) {
        lines.push(format!("the node has not heard from the quorum for {}", print_duration(silence)));
    }
    let stalled_for = stalls().longest_ongoing;
    if stalled_for >= node.silence_max {
        lines.push(format!("a disk operation has been hanging for {}", print_duration(stalled_for)));
    }
    if node.controller.is_member() {
        match *node.controller.voter_state().borrow() {
            VoterState::CatchingUp => lines.push("the metadata log has not caught up".to_owned()),
            VoterState::Observer | VoterState::Replacing => {
                lines.push("the controller is an observer, not a voter".to_owned());
            }
            VoterState::BrokerOnly | VoterState::Voter => {}
        }
    }
    if node.broker.is_some() {
        let image = node.controller.image();
        // Earlier metadata has the ISRs of the previous process, whose disk may be gone.
        if image.broker(node.id).is_none_or(|broker| broker.epoch != node.controller.broker_epoch()) {
            lines.push("the metadata lacks the registration of this process".to_owned());
        }
        lines.extend(missing_replicas(&image, node.id));
    }
    lines
}

fn missing_replicas(image: &Image, id: i32) -> Vec<String> {
    let mut behind = Vec::new();
    let mut offline = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            if !partition.replicas.contains(&id) || partition.adding_replicas.contains(&id) {
                continue;
            }
            if partition.leader < 0 {
                offline.push(format!("{}:{index}", topic.name));
            } else if !partition.isr.contains(&id) {
                behind.push(format!("{}:{index}", topic.name));
            }
        }
    }
    let mut lines = Vec::new();
    for (names, noun) in [(behind, "out-of-sync replica"), (offline, "offline partition")] {
        if !names.is_empty() {
            lines.push(format!("{}: {}", plural(names.len(), noun), abbreviated_to(NAMED_MAX, names.iter())));
        }
    }
    lines
}
