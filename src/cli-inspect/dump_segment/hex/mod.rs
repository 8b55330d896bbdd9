//! `--hex`: the bytes of one batch, field by field.

mod crc;
mod excerpt;
mod fields;
mod print;
mod select;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_storage::Disk;
use klamm_verify::RegularFiles;
pub(super) use select::Requested;

use crate::dump_segment::offsets::OffsetFlag;
use crate::dump_segment::range::{Bound, Range};
use crate::dump_segment::targets::Discovered;

pub(super) fn run(
    disk: Arc<dyn Disk>,
    paths: &[PathBuf],
    mut requested: Requested,
    offset_flag: Option<&OffsetFlag>,
    json: bool,
    is_whole: bool,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let disk: Arc<dyn Disk> = RegularFiles::on(disk);
    let mut found = Discovered::at(&disk, paths, true, output);
    found.keep_logs(output);
    if found.has_failed {
        return Ok(Exit::Failed);
    }
    let mut range = Range { from: requested.from, to: None };
    if let Some(flag) = offset_flag {
        let ranges = flag.apply(&*disk, &mut found)?;
        range = found.targets.first().and_then(|first| ranges.get(first.log())).copied().unwrap_or_default();
        requested.from = range.from;
    }
    let Some((target, chosen)) = select::find(&disk, &found.targets, requested)? else {
        match (requested.position, requested.from) {
            (Some(position), _) => bail!("position {position} is beyond the end of the file"),
            (_, Some(Bound::Offset(offset))) => bail!("there is no batch at or after offset {offset}"),
            (_, Some(Bound::TimeMs(_))) => bail!("there is no batch at or after that time"),
            (None, None) => bail!("there is no batch: the log is empty"),
        }
    };
    let bytes = chosen.read(&*disk, target).with_context(|| target.to_string())?;
    let sections = fields::annotate(&bytes, &chosen);
    if json {
        print::json(&sections, target, output)?;
    } else {
        print::text(&sections, target, range, is_whole || !output.is_terminal(), output)?;
    }
    let marks = sections.iter().flat_map(|section| &section.fields).flat_map(|field| &field.marks);
    match marks.map(|mark| &mark.why).next() {
        Some(why) => output.damage(format_args!("{target}: position {}: {why}", chosen.bytes.start)),
        None => return Ok(Exit::Done),
    }
    Ok(Exit::Damage)
}
