//! Reads that a broker of today does not produce on demand.

use std::collections::BTreeMap;

use klamm_record::{BatchBuilder, BatchRef, Compression, assign_offsets};
use klamm_types::{LeaderEpoch, Offset, TopicName};

use super::*;

/// A batch with a record for each character.
fn batch(base: i64, epoch: i32, values: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    for value in values.as_bytes().chunks(1) {
        builder.append(1_000, None, Some(value), []);
    }
    let mut bytes = builder.build().unwrap().to_vec();
    assign_offsets(&mut bytes, Offset(base), LeaderEpoch(epoch));
    bytes
}

/// Reads once up to `bounds.end`, into a copy that ends with `last`.
fn reading(topic_id: Option<Uuid>, last: Option<&[u8]>, bounds: Bounds) -> Reading {
    let last = last.map(|bytes| LastBatch::from(&BatchRef::first(bytes).unwrap().header));
    let position = Position { end: last.map_or(0, |last| last.next_offset), last, ..Position::default() };
    let topic = Topic {
        name: TopicName::new("t").unwrap(),
        id: topic_id,
        replication_factor: 1,
        partitions: vec![Some(bounds)],
        leader_epochs: Vec::new(),
        settings: Some(BTreeMap::new()),
        inherited_settings: BTreeMap::new(),
        mirrored_ends: BTreeMap::new(),
    };
    let first_offset = if last.is_none() { bounds.start } else { 0 };
    let plan = Plan { position, bounds, first_offset, tombstones: TombstoneWatch::default() };
    Reading::new(TopicPartition::new(topic.name.clone(), 0), &topic, plan, &Options::default())
}

fn take(reading: &mut Reading, batches: &[&[u8]], end: i64) -> Option<Step> {
    reading.take(Read::Batches { bytes: batches.concat().into(), bounds: Bounds { start: 0, end } }, 0)
}

#[track_caller]
fn run(step: Option<Step>) -> Run {
    match step {
        Some(Step::Progress(Progress { run: Some(run), .. })) => run,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn error_message(step: Option<Step>) -> String {
    match step {
        Some(Step::Failed(PartitionError::Permanent(why) | PartitionError::Damaged(why))) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_run_has_neither_the_compared_batch_nor_a_partial_one_nor_any_beyond_the_end() {
    let [last, next, later] = [batch(0, 0, "ab"), batch(2, 0, "c"), batch(3, 0, "d")];
    for tail in [&later[..], &later[..30]] {
        let mut reading = reading(None, Some(&last), Bounds { start: 0, end: 3 });
        assert_eq!(reading.cursor().offset, 0);
        let run = run(take(&mut reading, &[&last, &next, tail], 4));
        assert_eq!((run.from, &run.batches[..], run.next), (2, &next[..], 3));
        assert!(reading.is_finished());
    }
}

#[test]
fn another_batch_in_the_same_epoch_is_another_topic_only_without_an_id() {
    let last = batch(5, 1, "a");
    let bounds = Bounds { start: 0, end: 9 };
    let step = |id, found: &[u8]| take(&mut reading(id, Some(&last), bounds), &[found], 9).unwrap();
    assert_eq!(step(None, &batch(5, 1, "x")), Step::Recreated);
    assert!(
        matches!(step(Some(Uuid::ONE), &batch(5, 1, "x")), Step::Diverged { cut, end: 6 } if cut.offset == 5)
    );
    assert!(matches!(step(None, &batch(4, 2, "xyz")), Step::Diverged { cut, .. } if cut.offset == 4));
}

#[test]
fn the_batches_before_an_old_format_or_damage_are_copied_and_its_offset_is_named() {
    let good = batch(0, 0, "ab");
    let mut damaged = batch(2, 0, "c");
    let mut old = batch(2, 0, "c");
    *damaged.last_mut().unwrap() ^= 1;
    old[16] = 1;
    for (bad, words) in [(damaged, "offset 2 is corrupt"), (old, "offset 2 has message format v1")] {
        let mut reading = reading(None, None, Bounds { start: 0, end: 3 });
        assert_eq!(run(take(&mut reading, &[&good, &bad], 3)).next, 2);
        assert!(error_message(take(&mut reading, &[&bad], 3)).contains(words), "{words}");
    }
}

#[test]
fn retention_that_overtakes_a_new_copy_is_a_gap_from_the_start_that_it_had() {
    let mut reading = reading(None, None, Bounds { start: 10, end: 30 });
    assert_eq!(reading.take(Read::Deleted { next: 21 }, 0), None);
    let run = run(take(&mut reading, &[&batch(20, 0, "ab")], 30));
    assert_eq!(run.gap.map(|gap| (gap.from, gap.to)), Some((10, 20)));
    assert_eq!((run.from, run.source_start, run.next), (0, 21, 22));
}

#[test]
fn a_copy_ends_at_its_end_even_if_no_batch_does() {
    let bounds = Bounds { start: 0, end: 5 };
    let mut before_a_later_batch = reading(None, None, bounds);
    assert_eq!(run(take(&mut before_a_later_batch, &[&batch(0, 0, "a"), &batch(7, 0, "b")], 8)).next, 1);
    assert_eq!(run(take(&mut before_a_later_batch, &[&batch(7, 0, "b")], 8)).next, 5);
    let hole = run(reading(None, None, bounds).take(Read::Hole { next: 5, bounds }, 0));
    assert_eq!((hole.next, hole.gap), (5, None));
}

#[test]
fn overlapping_batches_are_rejected() {
    let mut reading = reading(None, None, Bounds { start: 0, end: 9 });
    assert!(
        error_message(take(&mut reading, &[&batch(0, 0, "abc"), &batch(2, 0, "de")], 9))
            .contains("out of order")
    );
}

#[test]
fn a_hole_is_reported_only_where_compaction_does_not_explain_it() {
    for (is_contiguous, expected) in [(true, Some(2)), (false, None)] {
        let mut reading = Reading { is_contiguous, ..reading(None, None, Bounds { start: 0, end: 6 }) };
        let step = take(&mut reading, &[&batch(0, 0, "ab"), &batch(5, 0, "c")], 6);
        assert!(matches!(&step, Some(Step::Progress(it)) if it.unexplained_hole == expected), "{step:?}");
    }
}
