//! The summary of a plan: its moves, and each broker's load before and after.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::{Output, Table};
use klamm_client::planner::{Balance, Broker, Change, CurrentAssignment, Role, are_uneven};
use klamm_types::{ByteSize, Collect as _, Order as _, TopicPartition};

use super::ids;
use super::snapshot::Sizes;
use super::space::Room;

/// Further rows of the summary are only counted.
const ROWS_MAX: usize = 100;

/// `unmeasured` are the brokers whose bytes are unknown.
pub(super) fn print(
    placed: &[CurrentAssignment],
    brokers: &[Broker],
    sizes: &Sizes,
    unmeasured: &BTreeSet<i32>,
    changes: &[Change],
    balance: Option<Balance>,
    output: &mut Output,
) {
    let loads = loads(placed, brokers, changes);
    if !changes.is_empty() {
        print_changes(changes, output);
    }
    output.info_table(&by_broker(&loads, brokers, sizes, unmeasured));
    if !changes.is_empty() {
        let copies: usize = changes.iter().map(|change| change.adding().count()).sum();
        let bytes = ByteSize(changes.iter().map(Change::copied_bytes).sum());
        output.info(format_args!(
            "{} of {} partitions change, {copies} replicas are copied, {bytes}",
            changes.len(),
            placed.len()
        ));
    }
    let compared = brokers.iter().filter(|it| it.role == Role::Eligible && !unmeasured.contains(&it.id));
    if are_uneven(&Vec::from_iter(compared.map(|broker| loads[&broker.id].bytes_after))) {
        output.info(if balance == Some(Balance::Bytes) {
            "the brokers' bytes stay uneven: with these partitions and racks, no further move gains enough"
        } else {
            "the brokers' bytes stay uneven: '--balance bytes' plans by size, and may copy more"
        });
    }
}

fn print_changes(changes: &[Change], output: &mut Output) {
    let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">COPIES", ">SIZE"]);
    let mut shown: Vec<&Change> = changes.iter().collect();
    shown.order_by_key(|change| change.partition.topic.is_internal());
    for change in shown.into_iter().take(ROWS_MAX) {
        table.row([
            change.partition.topic.to_string(),
            change.partition.partition.to_string(),
            ids(&change.from),
            ids(&change.to),
            change.adding().count().to_string(),
            ByteSize(change.copied_bytes()).to_string(),
        ]);
    }
    output.info_table(&table);
    if changes.len() > ROWS_MAX {
        output.info(format_args!("… and {} more", changes.len() - ROWS_MAX));
    }
}

#[derive(Debug, Default)]
struct BrokerLoad {
    before: usize,
    after: usize,
    leads: usize,
    will_lead: usize,
    bytes_before: u64,
    bytes_after: u64,
    incoming_bytes: u64,
}

fn loads(placed: &[CurrentAssignment], brokers: &[Broker], changes: &[Change]) -> BTreeMap<i32, BrokerLoad> {
    let mut shares: BTreeMap<i32, BrokerLoad> =
        brokers.iter().map(|broker| (broker.id, BrokerLoad::default())).collect_map();
    let changed: BTreeMap<&TopicPartition, &Change> =
        changes.iter().map(|change| (&change.partition, change)).collect_map();
    for one in placed {
        let change = changed.get(&one.partition);
        let after = change.map_or(&one.replicas, |change| &change.to);
        for (position, id) in one.replicas.iter().enumerate() {
            let share = shares.entry(*id).or_default();
            share.before += 1;
            share.bytes_before += one.size_bytes;
            share.leads += usize::from(position == 0);
        }
        for (position, id) in after.iter().enumerate() {
            let share = shares.entry(*id).or_default();
            share.after += 1;
            share.bytes_after += one.size_bytes;
            share.will_lead += usize::from(position == 0);
        }
        for id in change.iter().flat_map(|change| change.adding()) {
            shares.entry(id).or_default().incoming_bytes += one.size_bytes;
        }
    }
    shares
}

fn by_broker(
    loads: &BTreeMap<i32, BrokerLoad>,
    brokers: &[Broker],
    sizes: &Sizes,
    unmeasured: &BTreeSet<i32>,
) -> Table {
    let mut table = Table::new([
        ">BROKER",
        "RACK",
        ">REPLICAS",
        ">AFTER",
        ">LEADERS",
        ">AFTER",
        ">BYTES",
        ">AFTER",
        ">INCOMING",
        ">FREE",
    ]);
    for (&id, share) in loads {
        let size =
            |bytes| if unmeasured.contains(&id) { "?".to_owned() } else { ByteSize(bytes).to_string() };
        let rack = brokers.iter().find(|broker| broker.id == id).and_then(|broker| broker.rack.clone());
        table.row([
            id.to_string(),
            rack.unwrap_or_default(),
            share.before.to_string(),
            share.after.to_string(),
            share.leads.to_string(),
            share.will_lead.to_string(),
            size(share.bytes_before),
            size(share.bytes_after),
            ByteSize(share.incoming_bytes).to_string(),
            Room::of(sizes, id).map_or_else(|| "?".to_owned(), |room| ByteSize(room.free_bytes).to_string()),
        ]);
    }
    table
}
