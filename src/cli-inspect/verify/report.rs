//! Prints the findings, one per line, and a summary table.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_cli_base::buckets::WithTraffic;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table, columns_of};
use klamm_log_reader::State;
use klamm_types::ByteSize;
use klamm_verify::{Finding, Remedy, RepairAction, Severity};
use serde_json::json;

use crate::verify::pass::{Checked, Pass};
use crate::verify::paths::near;

#[derive(Debug, Clone, Copy)]
pub(super) struct ReportOptions {
    pub(super) json: bool,
    pub(super) quiet: bool,
}

/// Prints the findings and a row for each target, and returns the exit code.
pub(super) fn conclude(
    checked: &[Checked],
    pass: &Pass,
    shown: ReportOptions,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let is_requested = |finding: &&Finding| !shown.quiet || finding.severity == Severity::Damage;
    for one in checked {
        let kind_of = |finding| routine_kind(finding).filter(|_| !shown.json);
        for (finding, more) in summarized(one.findings.iter().filter(is_requested), kind_of) {
            if shown.json {
                output.json(&as_json(finding))?;
            } else {
                let mut finding = finding.clone();
                finding.file = shown_path(&finding.file, checked, output);
                output.sentence(format_args!("{}: {finding}{more}", finding.severity.name()))?;
            }
        }
        // A tier cannot be downloaded as a directory.
        let is_repairable = one.findings.iter().any(|it| {
            it.file.starts_with(&one.target) && !pass.location(&it.file).shows_tier() && it.file != one.target
        });
        if one.damage > 0 && pass.location(&one.target).is_bucket() && is_repairable {
            output.info("nothing is repaired in a bucket; '--repair' works on a copy from 'klamm restore BUCKET -d DIR --partial'");
        }
        if one.hidden > 0 {
            output.warn(format_args!(
                "{}: {} more findings are not listed",
                one.target.display(),
                one.hidden
            ));
        }
    }
    if shown.json {
        checked.iter().try_for_each(|one| output.json(&WithTraffic::of(&summary(one))))?;
    } else {
        output.table(&table_of(checked, pass))?;
    }
    pass.failed.iter().for_each(|what| output.error(what));
    for one in checked.iter().filter(|one| one.lacks_metadata()) {
        output.warn(format_args!(
            "{}: the given directories have no metadata log to compare with",
            near(&one.target).display()
        ));
    }
    for finding in checked.iter().flat_map(Checked::absent_directories) {
        output.warn(format_args!("{}: {}", near(&finding.file).display(), finding.what));
    }
    let unrecognized: Vec<&Checked> = checked.iter().filter(|one| is_unrecognized(one)).collect();
    for one in &unrecognized {
        output.error(format_args!("{}: no Kafka log files found", near(&one.target).display()));
    }
    let has_damage = checked.iter().any(|one| one.damage > 0);
    let is_failed = !pass.failed.is_empty() || !unrecognized.is_empty();
    Ok(if has_damage && !is_failed { Exit::Damage } else { Exit::failed_if(is_failed) })
}

/// The kinds of note that a kill or a repair leaves in many places, and that need no decision.
fn routine_kind(finding: &Finding) -> Option<&str> {
    match finding.remedy {
        _ if finding.severity == Severity::Damage => None,
        Remedy::RebuildIndex => Some("index"),
        Remedy::RebuildTimeRanges => Some("time range index"),
        Remedy::Kept => Some("kept file"),
        Remedy::FixedAtStartup => Some(&finding.what),
        _ => None,
    }
}

/// Leaves only the first item of each kind, with the words that count the others.
fn summarized<'a, T>(
    items: impl Iterator<Item = &'a T>,
    kind_of: impl Fn(&'a T) -> Option<&'a str>,
) -> Vec<(&'a T, String)> {
    let mut listed: Vec<(&T, usize)> = Vec::new();
    let mut firsts = BTreeMap::new();
    for item in items {
        let slot = kind_of(item).map_or(listed.len(), |kind| *firsts.entry(kind).or_insert(listed.len()));
        match listed.get_mut(slot) {
            Some((_, more)) => *more += 1,
            None => listed.push((item, 0)),
        }
    }
    let words = |more| if more == 0 { String::new() } else { format!(" (and {more} more of this kind)") };
    listed.into_iter().map(|(item, more)| (item, words(more))).collect()
}

/// A wrong path must not be mistaken for an intact directory.
fn is_unrecognized(one: &Checked) -> bool {
    one.files == 0 && one.counts.batches == 0 && one.damage == 0 && !one.is_tier
}

fn table_of(checked: &[Checked], pass: &Pass) -> Table {
    let headings = [
        "PATH", "VERDICT", ">LOGS", ">FILES", ">BATCHES", ">RECORDS", ">SIZE", ">ENTRIES", ">DAMAGE",
        ">NOTES",
    ];
    let mut table = Table::new(headings)
        .with_whole_names()
        .with_pinned(&["VERDICT"])
        .with_expendable(&["ENTRIES", "FILES", "BATCHES"]);
    for one in checked {
        table.row(row(one, verdict(one, pass)));
    }
    table
}

/// A failure is not tied to a target, so after one, none is called intact.
fn verdict(one: &Checked, pass: &Pass) -> String {
    let verdict = match one.damage {
        0 if is_unrecognized(one) => return "no logs".to_owned(),
        0 if pass.failed.is_empty() => "intact",
        0 => "incomplete",
        _ => "DAMAGED",
    };
    match one.state {
        State::Clean if !one.is_tier => verdict.to_owned(),
        State::Unclean if !one.is_tier => format!("{verdict}, not shut down"),
        _ => format!("{verdict}, {}", state_name(one)),
    }
}

/// A path that does not fit the first line of its finding is given within the only target, which the table names.
fn shown_path(path: &Path, checked: &[Checked], output: &Output) -> PathBuf {
    let whole = near(path);
    let is_too_long = |screen| columns_of(&format!("damage: {}:", whole.display())) > screen;
    match checked {
        [one] if one.target != path && output.screen_columns().is_some_and(is_too_long) => {
            path.strip_prefix(&one.target).map_or(whole, Path::to_owned)
        }
        _ => whole,
    }
}

/// Prints the changes that a repair made.
pub(super) fn done(done: &[RepairAction], shown: ReportOptions, output: &mut Output) -> std::io::Result<()> {
    // A repair does these in every log after a kill, or in every log that has grown.
    const ROUTINE: [&str; 2] = ["recovered up to", "time range index updated"];
    let kind_of =
        |action: &RepairAction| ROUTINE.into_iter().find(|it| !shown.json && action.what.starts_with(it));
    for (RepairAction { file, what }, more) in summarized(done.iter(), kind_of) {
        if shown.json {
            output.json(&json!({"mended": file.display().to_string(), "what": what}))?;
        } else {
            output.sentence(format_args!("repaired: {}: {what}{more}", near(file).display()))?;
        }
    }
    Ok(())
}

fn as_json(finding: &Finding) -> serde_json::Value {
    json!({
        "severity": finding.severity.name(),
        "file": finding.file.display().to_string(),
        "position": finding.position,
        "offset": finding.offset.map(|offset| offset.0),
        "what": finding.what,
        "remedy": finding.remedy.to_string(),
        "mendable": finding.remedy.is_repairable(),
    })
}

fn state_name(one: &Checked) -> &'static str {
    if one.is_tier { "a tier" } else { one.state.name() }
}

fn notes(one: &Checked) -> u64 {
    (one.findings.len() as u64 + one.hidden).saturating_sub(one.damage)
}

fn summary(one: &Checked) -> serde_json::Value {
    json!({
        "path": one.target.display().to_string(),
        "state": state_name(one),
        "logs": one.logs,
        "files": one.files,
        "batches": one.counts.batches,
        "records": one.counts.records,
        "bytes": one.counts.bytes,
        "index_entries": one.counts.index_entries,
        "damage": one.damage,
        "notes": notes(one),
    })
}

fn row(one: &Checked, verdict: String) -> [String; 10] {
    [
        near(&one.target).display().to_string(),
        verdict,
        one.logs.to_string(),
        one.files.to_string(),
        one.counts.batches.to_string(),
        one.counts.records.to_string(),
        ByteSize(one.counts.bytes).to_string(),
        one.counts.index_entries.to_string(),
        one.damage.to_string(),
        notes(one).to_string(),
    ]
}
