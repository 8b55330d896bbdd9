//! Dumps a journal file, one line for each entry. Its records appear in the dumps of their segments.

use std::io;
use std::ops::Range;

use klamm_storage::disk::{Access, ReadFile};
use klamm_storage::journal::{
    Entry, JournalDamage, JournalListener as _, JournalProblem, SegmentName, scan_journal,
};
use klamm_storage::scan::ScannedBatch;

use crate::dump_segment::dump::{Dump, DumpError};
use crate::dump_segment::lines::{Field, Target};

/// The scan reports whatever follows it in a file without entries.
const FIRST_BLOCK_BYTES: usize = 4_096;

type Fields = Vec<(&'static str, Field)>;

pub(super) fn entries(dump: &mut Dump<'_>, target: &Target) -> Result<(), DumpError> {
    let file = dump.disk.open(&target.path, Access::Read)?;
    let mut has_entries = false;
    let scanned = scan_journal(&*file, |range, entry| {
        has_entries = true;
        dump.print(target, &fields_of(&range, &entry))
    })?;
    // A running broker may have reused the file meanwhile.
    if file.is_held() {
        return Ok(());
    }
    for range in &scanned.damage {
        let damage = JournalDamage::of_bytes(&target.path, range);
        dump.output.findings().on_journal_problem(JournalProblem::Damaged(&damage));
        dump.outcome.is_damaged = true;
    }
    // Recovery takes such a file for a torn first write. Like the torn end of a segment, a dump cannot show it.
    if !has_entries && scanned.damage.is_empty() && !begins_with_zeros(&*file)? {
        dump.damage(format_args!("{target}: position 0: the journal has no intact entry"));
    }
    Ok(())
}

fn begins_with_zeros(file: &dyn ReadFile) -> io::Result<bool> {
    let mut block = [0; FIRST_BLOCK_BYTES];
    file.read_at(&mut block, 0)?;
    Ok(block.iter().all(|byte| *byte == 0))
}

fn fields_of(range: &Range<u64>, entry: &Entry<'_>) -> Fields {
    let (kind, own) = match entry {
        Entry::Start { version } => ("start", vec![("version", Field::Number((*version).into()))]),
        Entry::Continues { previous_end } => {
            ("continues", vec![("previousEnd", Field::Number((*previous_end).into()))])
        }
        Entry::Void { segment } => ("void", fields_of_segment(segment)),
        Entry::Batches { segment, placement, bytes } => {
            let mut fields = fields_of_segment(segment);
            fields.extend([
                ("topicId", Field::Text(placement.topic_id.to_string())),
                ("segmentPosition", Field::Number(placement.position.cast_signed())),
                ("size", Field::Number(bytes.len() as i64)),
                ("batches", Field::Number(ScannedBatch::all_in(bytes).count() as i64)),
                ("baseOffset", Field::Number(placement.offsets.start.0)),
                ("lastOffset", Field::Number(placement.offsets.end.previous().0)),
            ]);
            ("batches", fields)
        }
    };
    let common =
        [("entry", Field::Text(kind.to_owned())), ("position", Field::Number(range.start.cast_signed()))];
    common.into_iter().chain(own).collect()
}

fn fields_of_segment(segment: &SegmentName) -> Fields {
    vec![
        ("topic", Field::Text(segment.partition.topic.to_string())),
        ("partition", Field::Number(segment.partition.partition.into())),
        ("segment", Field::Number(segment.base.0)),
    ]
}
