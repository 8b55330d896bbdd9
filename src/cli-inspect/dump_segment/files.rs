//! Dumps each file according to its type, and reports what only several files show together.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use klamm_cli_base::exit::{Exit, StdoutClosed};
use klamm_cli_base::output::{Output, WhenClosed, hint, takes_hints};
use klamm_log_reader::inspect::Content;
use klamm_storage::disk::Disk;

use crate::dump_segment::coverage::Coverage;
use crate::dump_segment::dump::{CurrentFile, Dump, DumpError};
use crate::dump_segment::lines::{Target, WAS_DELETED};
use crate::dump_segment::range::Range;
use crate::dump_segment::targets::Discovered;
use crate::dump_segment::{batches, indexes, journal, small_files};

/// A progress bar over all logs in `targets`.
pub(super) fn progress(disk: &dyn Disk, targets: &[Target], output: &Output) -> ProgressBar {
    output.progress_bytes(log_sizes(disk, targets).into_iter().flatten().sum(), "reading")
}

/// `None` for a log that is gone.
fn log_sizes(disk: &dyn Disk, targets: &[Target]) -> Vec<Option<u64>> {
    let logs = targets.iter().filter(|target| target.content.holds_batches());
    logs.map(|log| Some(disk.stat(&log.path).ok()??.len)).collect()
}

pub(super) fn run(mut dump: Dump<'_>, paths: &[PathBuf]) -> anyhow::Result<Exit> {
    let request = &dump.request;
    let is_check = request.index_check.is_some();
    let mut found = Discovered::at(&dump.disk, paths, request.skips_other_files(), dump.output);
    if request.needs_logs() {
        found.keep_logs(dump.output);
    }
    let ranges = match &request.offset_flag {
        Some(flag) => flag.apply(&*dump.disk, &mut found)?,
        None => BTreeMap::new(),
    };
    for path in &found.ignored {
        dump.output.info(format_args!("Ignoring unknown file {}", path.display()));
    }
    dump.outcome.has_failed = found.has_failed;
    dump.progress = progress(&*dump.disk, &found.targets, dump.output);
    if !is_check {
        dump.output.when_closed(WhenClosed::Stop);
    }
    let sizes = log_sizes(&*dump.disk, &found.targets);
    StdoutClosed::ignore(dump_files(&mut dump, &found, &ranges))?;
    if dump.outcome.is_damaged || dump.outcome.has_failed {
        let sizes_now = log_sizes(&*dump.disk, &found.targets);
        if sizes_now.iter().zip(&sizes).any(|(now, before)| now < before) {
            dump.output.error(
                "segments were replaced or deleted during the dump, which may be the cause; run it again",
            );
            return Ok(Exit::Failed);
        }
    }
    let has_other_files = found.targets.iter().any(|target| !target.content.holds_batches());
    if dump.request.is_narrowed() && !is_check && has_other_files && takes_hints() {
        dump.output.info("a range narrows only logs; name the directory to leave out its other files");
    }
    Ok(dump.outcome.exit())
}

fn dump_files(
    dump: &mut Dump<'_>,
    found: &Discovered,
    ranges: &BTreeMap<PathBuf, Range>,
) -> anyhow::Result<()> {
    let common = dump.request.range;
    let range_of = |log: &Path| ranges.get(log).copied().unwrap_or(common);
    let mut coverage = Coverage::new(Arc::clone(&dump.disk), &found.dirs, &found.targets);
    let mut has_any_heading = false;
    for (index, target) in found.targets.iter().enumerate() {
        dump.file = CurrentFile { range: range_of(target.log()), has_heading: false };
        if let Some(schemas) = &mut dump.schemas {
            schemas.begin(target)?;
        }
        if !dump.request.is_narrowed() || !target.content.holds_batches() {
            dump.heading(target)?;
        }
        let dumped = if target.content.holds_batches() {
            batches::log(dump, target, &found.targets[index + 1..], &mut coverage)
        } else {
            dump_entries(dump, target)
        };
        has_any_heading |= dump.file.has_heading;
        match dumped {
            Err(DumpError::Output(error)) => return Err(error.into()),
            Err(DumpError::Condition(error)) => return Err(error),
            Err(DumpError::File(error)) if target.was_deleted(&*dump.disk, &error) => {
                dump.output.warn(format_args!("{target}: {WAS_DELETED}"));
            }
            Err(DumpError::File(error)) => dump.failed(format_args!("{target}: {error}")),
            Ok(()) => {}
        }
    }
    dump.progress.finish_and_clear();
    if dump.request.is_narrowed() && !has_any_heading && !dump.outcome.has_failed {
        hint("no batch is in this range; '--summary' in its place shows each segment's offsets and times");
    }
    if dump.request.max_bytes.is_none() && dump.request.position.is_none() {
        dump.outcome.is_damaged |= coverage.report(|dir| range_of(dir).offsets(), dump.output);
    }
    if let Some(restore) = &dump.restore {
        dump.outcome.is_damaged |= restore.report(dump.output);
    }
    dump.selection.conditions.report(dump.output);
    dump.selection.conditions.report_mistakes(dump.output);
    Ok(())
}

/// For a file that has no batches.
fn dump_entries(dump: &mut Dump<'_>, target: &Target) -> Result<(), DumpError> {
    match target.content {
        Content::OffsetIndex(base) => indexes::offset_index(dump, target, base),
        Content::TimeIndex(base) => indexes::time_index(dump, target, base),
        Content::TimeRanges(base) => indexes::time_ranges(dump, target, base),
        Content::TransactionIndex(base) => small_files::transaction_index(dump, target, base),
        Content::ProducerSnapshot(_) => small_files::producer_snapshot(dump, target),
        Content::Journal => journal::entries(dump, target),
        _ => small_files::text_file(dump, target),
    }
}
