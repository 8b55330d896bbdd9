//! Prints the plan of a restore, and what has become of it.

use std::collections::BTreeSet;

use klamm_cli_base::buckets::WithTraffic;
use klamm_cli_base::output::{Output, Table};
use klamm_types::{ByteSize, Collect as _, plural};
use serde_json::{Value, json};

use super::execution::Outcome;
use super::plan::Plan;
use super::{Action, Step, how_to_continue};
use crate::copying::time_text;

/// The messages that come before anything is written.
pub(super) fn announce(plan: &Plan, output: &mut Output) {
    if let Some((number, time_ms)) = plan.run {
        output.info(format_args!(
            "the backup is as of run {number}, at {}",
            time_text(time_ms / 1_000 * 1_000)
        ));
    }
    if let Some(until) = plan.until {
        output.info(format_args!("'--until' is {}", time_text(until.time_ms)));
    }
    plan.notes.iter().for_each(|note| output.info(note));
    if let Some(why) = &plan.produce_reason {
        output.warn(format_args!(
            "offsets are not kept ({why}): the committed records are produced again, and the offsets of groups are \
             translated"
        ));
    }
    plan.warnings.iter().for_each(|warning| output.warn(warning));
    for defect in &plan.defects {
        output.damage(defect);
    }
    for failure in plan.omissions.iter().chain(&plan.rejections) {
        output.error(failure);
    }
    for step in plan.steps.iter().filter(|step| step.action == Action::Reject) {
        let reason = step.reason.as_deref().unwrap_or_default();
        output.error(format_args!("topic {} cannot be restored: {reason}", step.stored.name()));
    }
}

/// Without an `outcome`, nothing was executed.
pub(super) fn print(
    plan: &Plan,
    outcome: Option<&Outcome>,
    json: bool,
    output: &mut Output,
) -> std::io::Result<()> {
    if json {
        output.json(&WithTraffic::of(&json_of(plan, outcome)))?;
    } else {
        output.table(&table_of(plan, outcome))?;
    }
    let Some(outcome) = outcome else {
        let acls = plural(plan.access.acls.len(), "ACL");
        let quotas = plural(plan.access.quotas.len(), "quota");
        output.info(format_args!(
            "the plan includes {}, {acls} and {quotas}",
            plural(group_names(plan).len(), "group")
        ));
        return Ok(());
    };
    let verb = if plan.produce_reason.is_none() { "aborted" } else { "left out" };
    for (topic, open) in
        outcome.finished.iter().flat_map(|(topic, all)| all.iter().map(move |it| (topic, it)))
    {
        output.warn(format_args!(
            "{topic}-{}: {verb} the open transaction of producer {}, from offset {} on; it may be committed in other \
             partitions",
            open.partition, open.producer_id, open.first_offset
        ));
    }
    let topics = plural(outcome.finished.len(), "topic");
    let records = plural(outcome.records, "record");
    output.info(format_args!("restored {topics}; wrote {records}, {}", ByteSize(outcome.bytes)));
    if !outcome.errors.is_empty() && !outcome.is_overtaken {
        let unfinished = plural(outcome.errors.len(), "topic");
        output.info(format_args!("{unfinished} unfinished: {}", how_to_continue(plan.until)));
    }
    Ok(())
}

fn group_names(plan: &Plan) -> BTreeSet<&str> {
    let steps = plan.steps.iter().filter(|step| !matches!(step.action, Action::Skip | Action::Reject));
    steps.flat_map(|step| &step.stored.groups).map(|group| group.name.as_str()).collect_set()
}

fn is_finished(step: &Step, outcome: Option<&Outcome>) -> bool {
    step.action == Action::None || outcome.is_some_and(|it| it.finished.contains_key(step.stored.name()))
}

fn table_of(plan: &Plan, outcome: Option<&Outcome>) -> Table {
    let last = if outcome.is_some() { "RESULT" } else { "ACTION" };
    let mut table =
        Table::new(["TOPIC", "PARTITIONS", "REPLICAS", "RECORDS", "GROUPS", "TARGET", "OFFSETS", last]);
    for step in &plan.steps {
        let target = match &step.present {
            None => "missing",
            Some(present) if present.is_empty() => "empty",
            Some(_) => "not empty",
        };
        let action = match (step.action, outcome) {
            (Action::None, _) => "already restored",
            (Action::Skip, _) => "skip",
            (Action::Reject, _) => "refuse",
            (_, Some(_)) if is_finished(step, outcome) => "restored",
            (_, Some(_)) => "unfinished",
            (Action::Create, None) => "create",
            (Action::Fill, None) => "fill",
            (Action::TopUp, None) => "top up",
            (Action::Resume | Action::Promote, None) => "resume",
        };
        let stored = &step.stored;
        table.row([
            stored.name().to_string(),
            stored.logs.len().to_string(),
            step.replication_factor.to_string(),
            stored.logs.iter().map(|log| log.offsets.end - log.offsets.start).sum::<i64>().to_string(),
            stored.groups.len().to_string(),
            target.to_owned(),
            if plan.produce_reason.is_none() { "kept" } else { "translated" }.to_owned(),
            action.to_owned(),
        ]);
    }
    table
}

fn json_of(plan: &Plan, outcome: Option<&Outcome>) -> Value {
    let topic = |step: &Step| {
        let stored = &step.stored;
        let name = step.stored.name();
        let partitions = stored.partitions().map(|(it, log)| {
            json!({"partition": it.partition, "start_offset": log.offsets.start.0, "end_offset": log.offsets.end.0})
        });
        let open = outcome.and_then(|outcome| outcome.finished.get(name)).cloned().unwrap_or_default();
        json!({
            "topic": name.as_str(),
            "source_topic": stored.source_name.as_str(),
            "action": step.action,
            "exists": step.present.is_some(),
            "empty": step.present.as_ref().is_none_or(|present| present.is_empty()),
            "writable": step.is_writable,
            "replication_factor": step.replication_factor,
            "settings": step.settings,
            "partitions": partitions.collect::<Vec<_>>(),
            "gaps": stored.gaps,
            "finished": is_finished(step, outcome),
            "open_transactions": open,
            "error": step.reason.as_ref().or(outcome.and_then(|outcome| outcome.errors.get(name))),
        })
    };
    json!({
        "executed": outcome.is_some(),
        "offsets_kept": plan.produce_reason.is_none(),
        "run": plan.run.map(|(number, _)| number),
        "until_ms": plan.until.map(|until| until.time_ms),
        "topics": plan.steps.iter().map(topic).collect::<Vec<_>>(),
        "groups": group_names(plan),
        "group_choices": plan.group_choices,
        "acls": plan.access.acls.len(),
        "quotas": plan.access.quotas.len(),
        "records": outcome.map_or(0, |outcome| outcome.records),
        "bytes": outcome.map_or(0, |outcome| outcome.bytes),
        "warnings": plan.warnings.iter().chain(&plan.defects).chain(&plan.omissions).chain(outcome.into_iter().flat_map(|it| &it.warnings)).collect::<Vec<_>>(),
        "notes": plan.notes,
        "refusals": plan.rejections,
        "omissions": outcome.map(|outcome| outcome.skipped.as_slice()).unwrap_or_default(),
    })
}
