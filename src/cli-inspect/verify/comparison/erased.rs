//! Compares two copies of a batch, from one of which `klamm erase` has removed records.

use klamm_record::{DecompressionLimits, Record};

use crate::verify::comparison::read::{Checked, Finding, Kind};

/// The records that only one copy has; `None` unless that is all in which the two differ.
pub(super) fn between(copies: [(i32, &Checked); 2]) -> Option<Vec<Finding>> {
    let [(_, one), (_, other)] = copies;
    let is_intact = one.error.is_none() && other.error.is_none();
    let (one, other) = (&one.batch, &other.batch);
    if !is_intact
        || !one.header.is_version_of(&other.header)
        || !(one.header.is_erased() || other.header.is_erased())
    {
        return None;
    }
    let records = |batch: &klamm_record::Batch| -> Option<Vec<Record>> {
        batch.records(&DecompressionLimits::default()).ok()?.collect::<Result<_, _>>().ok()
    };
    let records = [records(one)?, records(other)?];
    let mut found = Vec::new();
    for (has, lacks) in [(0, 1), (1, 0)] {
        for record in &records[has] {
            match records[lacks].binary_search_by_key(&record.offset, |it| it.offset) {
                Ok(at) if records[lacks][at] == *record => {}
                Err(_) if copies[lacks].1.batch.header.is_erased() => {
                    add(&mut found, record.offset.0, vec![copies[has].0], vec![copies[lacks].0]);
                }
                _ => return None,
            }
        }
    }
    Some(found)
}

/// Extends the last finding, if the record continues it.
pub(super) fn add(found: &mut Vec<Finding>, offset: i64, has: Vec<i32>, lacks: Vec<i32>) {
    let held = vec![(has, "has them".to_owned()), (lacks, "has erased them".to_owned())];
    let what = "records are on one side only".to_owned();
    let erasure = Finding { kind: Kind::Erasure, offset, last_offset: offset, what, held };
    if !found.last_mut().is_some_and(|last| last.join(&erasure)) {
        found.push(erasure);
    }
}
