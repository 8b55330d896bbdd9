//! Non-interactive output: one JSON object per round, or plain tables.

use klamm_cli_base::output::{Output, Table};
use klamm_types::BrokerId;
use serde_json::{Value, json};

use super::cells::Cell;
use super::lists::{Column, List, Page};
use super::model::{Broker, Group, Model, Sums, is_under_replicated, missing};
use super::view::View;

pub fn as_json(model: &Model, now_ms: i64) -> Value {
    let brokers = model.brokers.iter().map(|(id, broker)| broker_json(*id, broker));
    let topics = model.topics.iter().map(|(name, topic)| {
        let mut object = json!({ "topic": name });
        extend(&mut object, of_sums(&topic.sums));
        object
    });
    let groups = model.groups.iter().map(|(name, group)| group_json(name, group));
    let partitions = model.topics.iter().flat_map(|(name, topic)| {
        topic.known.partitions.iter().filter(|one| is_under_replicated(one)).map(move |one| (name, one))
    });
    let not_in_sync = partitions.map(|(name, partition)| {
        json!({
            "topic": name,
            "partition": partition.partition,
            "leader": partition.leader.map(|id| id.0),
            "replicas": ids(partition.replicas.iter().copied()),
            "missing": ids(missing(partition)),
        })
    });
    let mut object = json!({
        "time": now_ms,
        "cluster": model.cluster_id,
        "controller": model.controller.map(|id| id.0),
        "error": model.silence.as_ref().map(|silence| &silence.why),
        "silent_since": model.silence.as_ref().map(|silence| silence.since_ms),
    });
    extend(&mut object, of_sums(&model.sums));
    let recent = model.recent(None);
    let requests = recent.page.requests.iter().map(|(api, times)| {
        json!({
            "request": api,
            "requests_per_second": rounded(Some(times.count() / recent.seconds)),
            "mean_seconds": times.mean(),
            "p99_seconds": times.quantile(0.99),
        })
    });
    let clients = recent.page.clients.iter().map(|((software, version), count)| {
        json!({ "software": software, "version": version, "connections": count })
    });
    extend(
        &mut object,
        json!({
            "brokers": brokers.collect::<Vec<_>>(),
            "topics": topics.collect::<Vec<_>>(),
            "groups": groups.collect::<Vec<_>>(),
            "not_in_sync": not_in_sync.collect::<Vec<_>>(),
            "requests": requests.collect::<Vec<_>>(),
            "clients": clients.collect::<Vec<_>>(),
        }),
    );
    object
}

fn broker_json(id: BrokerId, broker: &Broker) -> Value {
    let disks = broker.dirs.iter().map(|dir| {
        json!({
            "directory": dir.path,
            "error": dir.error,
            "replicas": dir.replicas,
            "size_bytes": dir.size,
            "usable_bytes": dir.free,
            "total_bytes": dir.total,
        })
    });
    json!({
        "broker": id.0,
        "address": broker.address,
        "state": broker.state(),
        "error": broker.silence,
        "leads": of_sums(&broker.leads),
        "replicas_not_in_sync": broker.under_replicated,
        "directories": disks.collect::<Vec<_>>(),
    })
}

fn group_json(name: &str, group: &Group) -> Value {
    json!({
        "group": name,
        "state": group.state,
        "coordinator": group.coordinator.map(|id| id.0),
        "partitions": group.updated_at.map(|_| group.partitions.len()),
        "records_per_second": rounded(group.reads()),
        "lag": group.lag(),
        "lag_seconds": rounded(group.behind()),
    })
}

fn of_sums(sums: &Sums) -> Value {
    let mut object = json!({
        "partitions": sums.partitions,
        "partitions_not_in_sync": sums.under_replicated,
        "partitions_without_leader": sums.leaderless,
        "records_per_second": rounded(sums.records),
        "bytes_per_second": rounded(sums.bytes),
        "size_bytes": sums.size,
    });
    if let Some(tier) = sums.tier {
        extend(&mut object, json!({"tier": tier}));
    }
    object
}

fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}

/// Rounds to one decimal; the measurements are not more precise than that.
fn rounded(figure: Option<f64>) -> Option<f64> {
    figure.map(|figure| (figure * 10.0).round() / 10.0)
}

fn ids(ids: impl Iterator<Item = BrokerId>) -> Vec<i32> {
    ids.map(|id| id.0).collect()
}

/// Prints the overview as tables.
pub fn print(model: &Model, output: &mut Output) -> anyhow::Result<()> {
    let mut lists = model.lists(&Page::Overview, true);
    View::default().arrange(&mut lists);
    let mut is_first = true;
    for list in lists.iter().filter(|list| !list.rows.is_empty()) {
        if !std::mem::take(&mut is_first) {
            output.line("")?;
        }
        output.table(&as_table(list))?;
    }
    Ok(())
}

fn as_table(list: &List<'_>) -> Table {
    let heading = |column: &Column| match column.width {
        Some(_) => format!(">{}", column.heading),
        None => column.heading.to_owned(),
    };
    let headings: Vec<String> = list.columns.iter().map(heading).collect();
    let mut table = Table::new(headings.iter().map(String::as_str));
    for row in &list.rows {
        table.row(row.cells.iter().map(Cell::to_string));
    }
    table
}
