//! Prints a share group's in-flight records: their state, the member that acquired them, and their delivery counts.

use std::time::Duration;

use klamm_cli_base::groups::view::GroupView;
use klamm_cli_base::output::{Output, Table};
use klamm_protocol::in_flight::{InFlight, Unfinished};
use klamm_types::print_duration;
use serde_json::{Value, json};

/// One object per partition.
pub(super) fn to_json(all: &[InFlight]) -> Value {
    let records = |one: &Unfinished| {
        json!({
            "first": one.first,
            "last": one.last,
            "state": state(one),
            "delivery_count": one.delivery_count,
            "member": one.member.as_deref(),
            "lock_left_ms": one.member.as_ref().map(|_| one.lock_left_ms),
        })
    };
    let partition = |one: &InFlight| {
        json!({
            "topic": &*one.topic,
            "partition": one.partition,
            "delayed": one.delayed,
            "next_due": (one.next_due_ms >= 0).then_some(one.next_due_ms),
            "records": one.records.iter().map(records).collect::<Value>(),
        })
    };
    all.iter().map(partition).collect()
}

/// Prints a table of the records, and a line for each partition with delayed records.
pub(super) fn print(view: &GroupView, all: &[InFlight], output: &mut Output) -> std::io::Result<()> {
    let mut table = Table::new([
        "GROUP",
        "TOPIC",
        ">PARTITION",
        ">OFFSETS",
        "STATE",
        ">DELIVERIES",
        "MEMBER",
        "HOST",
        ">LOCK",
    ]);
    for partition in all {
        for one in &partition.records {
            let member = view.members.iter().find(|member| one.member.as_deref() == Some(&member.member));
            let lock = Duration::from_millis(one.lock_left_ms.try_into().unwrap_or(0));
            table.row([
                view.group.clone(),
                partition.topic.to_string(),
                partition.partition.to_string(),
                if one.last > one.first {
                    format!("{}-{}", one.first, one.last)
                } else {
                    one.first.to_string()
                },
                state(one).to_owned(),
                one.delivery_count.to_string(),
                one.member.as_deref().unwrap_or_default().to_owned(),
                member.map_or("", |member| member.host.trim_start_matches('/')).to_owned(),
                one.member.as_ref().map(|_| print_duration(lock)).unwrap_or_default(),
            ]);
        }
    }
    output.table(&table)?;
    for InFlight { topic, partition, delayed, next_due_ms, .. } in all.iter().filter(|one| one.delayed > 0) {
        let due = jiff::Timestamp::from_millisecond(*next_due_ms).unwrap_or(jiff::Timestamp::MAX);
        let next = if *next_due_ms < 0 { String::new() } else { format!(", the next until {due:.0}") };
        output.line(format_args!("{topic}-{partition}: {delayed} delayed{next}"))?;
    }
    Ok(())
}

/// Kafka's name for the record state.
fn state(records: &Unfinished) -> &'static str {
    match records.state {
        0 => "available",
        1 => "acquired",
        3 => "archiving",
        _ => "unknown",
    }
}
