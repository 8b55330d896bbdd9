//! Automatic replica placement, striped over the racks and over the brokers of each rack. The leader is always an
//! active broker. Fenced brokers are chosen last; brokers in controlled shutdown or with only cordoned directories are
//! never chosen.
//!
//! ```text
//!  racks A, B, C with three brokers each, three replicas
//!  partition 0: A0 B1 C2     1: B0 C1 A2     2: C0 A1 B2     3: A1 B2 C0   ...
//! ```
//! The brokers of a rack thus lead equally often, and the followers of each leader vary.

use std::collections::BTreeMap;

use klamm_metadata::{BrokerRegistration, Image, PartitionRegistration};
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::Uuid;

use super::cordons::is_cordoned;

/// The directory of a replica that is on a failed disk whose id is unknown (Kafka's `DirectoryId.LOST`). The ids 0 and 1
/// mean that the replica has not been assigned a directory yet.
pub const LOST_DIRECTORY: Uuid = Uuid(2_u128.to_be_bytes());

/// Whether a replica in `directory` is usable on a broker with these online directories. Unassigned replicas are
/// usable, and an empty list means that the broker does not track directories.
pub(super) fn is_online(directory: Uuid, online: &[Uuid]) -> bool {
    if directory.is_reserved() {
        directory != LOST_DIRECTORY
    } else {
        online.is_empty() || online.contains(&directory)
    }
}

/// Whether the broker has registered with the directory that the metadata names for its replica.
pub(super) fn has_assigned_directory(image: &Image, partition: &PartitionRegistration, broker: i32) -> bool {
    image.broker(broker).is_some_and(|it| it.log_dirs.contains(&partition.directory_of(broker)))
}

/// Whether a broker is registered, unfenced and not in controlled shutdown.
pub(super) fn is_active(image: &Image, broker: i32) -> bool {
    image.broker(broker).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
}

/// Fencing ends a controlled shutdown, although the flag stays until the broker registers again.
pub(super) fn is_shutting_down(broker: &BrokerRegistration) -> bool {
    broker.in_controlled_shutdown && !broker.fenced
}

#[derive(Default)]
struct Rack {
    serving: Vec<i32>,
    fenced: Vec<i32>,
}

impl Rack {
    /// The rack's brokers in order of preference. `turn` selects the first, and the others rotate with every full
    /// cycle.
    fn order(&self, turn: usize) -> Vec<i32> {
        let mut order = Vec::with_capacity(self.serving.len() + self.fenced.len());
        let count = self.serving.len();
        if count > 0 {
            order.push(self.serving[turn % count]);
            let others = count - 1;
            let follower = |at: usize| (turn + 1 + (at + turn / count) % others) % count;
            order.extend((0..others).map(|at| self.serving[follower(at)]));
        }
        order.extend((0..self.fenced.len()).map(|at| self.fenced[(turn + at) % self.fenced.len()]));
        order
    }
}

/// The racks, sorted by name. Brokers without a rack form one rack together.
fn racks(image: &Image) -> Vec<Rack> {
    let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
    for broker in image.brokers().values() {
        if is_shutting_down(broker) || is_cordoned(broker) {
            continue;
        }
        let rack = racks.entry(broker.rack.as_deref()).or_default();
        if broker.fenced { rack.fenced.push(broker.id) } else { rack.serving.push(broker.id) }
    }
    racks.into_values().collect()
}

/// Replicas for `partitions` new partitions, the leader of each first.
pub(super) fn place(
    image: &Image,
    partitions: usize,
    replication_factor: usize,
    start: &mut usize,
) -> Result<Vec<Vec<i32>>, ApiError> {
    let racks = racks(image);
    let brokers: usize = racks.iter().map(|rack| rack.serving.len() + rack.fenced.len()).sum();
    let reject = |why: String| {
        let message = format!("Unable to replicate the partition {replication_factor} time(s): {why}");
        Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
    };
    if replication_factor > brokers {
        let cordoned = image.brokers().values().filter(|broker| is_cordoned(broker));
        let cordoned: Vec<String> = cordoned.map(|broker| broker.id.to_string()).collect();
        let hint = if cordoned.is_empty() {
            String::new()
        } else {
            format!(" All log directories are cordoned on broker(s) {}.", cordoned.join(", "))
        };
        return reject(format!("{brokers} broker(s) are registered and available.{hint}"));
    }
    if racks.iter().all(|rack| rack.serving.is_empty()) {
        return reject("all brokers are fenced.".to_owned());
    }
    let first = *start;
    *start = start.wrapping_add(partitions) % TURNS;
    Ok((first..first + partitions).map(|turn| stripe(&racks, turn, replication_factor)).collect())
}

/// Where the placement counter wraps: a multiple of every broker count up to 16.
const TURNS: usize = 720_720;

/// The replicas of one partition: racks take turns, and so do the brokers of each.
fn stripe(racks: &[Rack], turn: usize, replication_factor: usize) -> Vec<i32> {
    let count = racks.len();
    let mut orders: Vec<std::vec::IntoIter<i32>> = Vec::with_capacity(count);
    for position in 0..count {
        let rack = &racks[(turn + position) % count];
        // Each full cycle gives a leader different followers.
        let full_turns = turn / (count * rack.serving.len().max(1));
        orders.push(rack.order(turn / count + position * (1 + full_turns)).into_iter());
    }
    // The leader must be active, so skip racks without an active broker.
    let leads = |position: &usize| !racks[(turn + position) % count].serving.is_empty();
    let first = (0..count).find(leads).unwrap_or(0);
    orders.rotate_left(first);
    let mut replicas = Vec::with_capacity(replication_factor);
    while replicas.len() < replication_factor {
        let before = replicas.len();
        let room = replication_factor - before;
        replicas.extend(orders.iter_mut().filter_map(Iterator::next).take(room));
        if replicas.len() == before {
            break;
        }
    }
    replicas
}

/// The directory of a new replica: the broker's only one, or unassigned.
pub(super) fn default_directory(image: &Image, broker: i32) -> Uuid {
    match image.broker(broker).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        _ => Uuid::ZERO,
    }
}

/// Validates the manual assignment of a partition. `factor` is the replication factor of the topic's other partitions.
pub(super) fn check_manual(
    image: &Image,
    partition: i32,
    replicas: &[i32],
    factor: Option<usize>,
) -> Result<(), ApiError> {
    let reject = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    check_replicas(image, replicas)?;
    if let Some(factor) = factor.filter(|factor| *factor != replicas.len()) {
        return reject(format!(
            "The manual partition assignment includes a partition with {} replica(s), but the others have \
             {factor}.",
            replicas.len()
        ));
    }
    if !replicas.iter().any(|replica| is_active(image, *replica)) {
        return reject(format!(
            "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
             controlled shutdown."
        ));
    }
    Ok(())
}

/// Checks that the list is not empty and has only distinct, registered brokers that are not cordoned.
pub(super) fn check_replicas(image: &Image, replicas: &[i32]) -> Result<(), ApiError> {
    let reject = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return reject("The manual partition assignment includes an empty replica list.".to_owned());
    }
    for (index, replica) in replicas.iter().enumerate() {
        if image.broker(*replica).is_none() {
            return reject(format!(
                "The manual partition assignment includes broker {replica}, but no such broker is registered."
            ));
        }
        if image.broker(*replica).is_some_and(|broker| is_cordoned(broker)) {
            return reject(format!(
                "The manual partition assignment includes broker {replica}, but all its log directories are cordoned."
            ));
        }
        if replicas[..index].contains(replica) {
            return reject(format!(
                "The manual partition assignment includes the broker {replica} more than once."
            ));
        }
    }
    Ok(())
}
