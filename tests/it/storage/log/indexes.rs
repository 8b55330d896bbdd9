//! The entries of a segment's offset and time index.

use klamm_types::Offset;

use super::world::{NOW, World, append, batch, batch_at, clean_hints, values};

const INDEX: &str = "00000000000000000000.index";
pub(super) const TIME_INDEX: &str = "00000000000000000000.timeindex";

fn entries<const N: usize>(world: &World, name: &str) -> Vec<[u8; N]> {
    let bytes = std::fs::read(world.path().join(name)).unwrap();
    bytes.as_chunks::<N>().0.iter().copied().take_while(|entry| *entry != [0; N]).collect()
}

/// (relative offset, position)
fn offset_entries(world: &World) -> Vec<(i32, i32)> {
    let int = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().unwrap());
    entries::<8>(world, INDEX).iter().map(|entry| (int(&entry[..4]), int(&entry[4..]))).collect()
}

/// (timestamp, relative offset)
fn time_entries(world: &World) -> Vec<(i64, i32)> {
    entries::<12>(world, TIME_INDEX)
        .iter()
        .map(|entry| {
            (
                i64::from_be_bytes(entry[..8].try_into().unwrap()),
                i32::from_be_bytes(entry[8..].try_into().unwrap()),
            )
        })
        .collect()
}

#[test]
fn an_index_entry_stands_for_the_last_offset_of_the_batch_after_the_interval() {
    let world = World::new();
    let mut log = world.create();
    let size = i32::try_from(batch_at(NOW, &["x".repeat(1_000).as_str(), "y"]).len()).unwrap();
    for index in 0..12 {
        append(&mut log, &batch_at(NOW + 100 - i64::from(index % 3), &["x".repeat(1_000).as_str(), "y"]));
    }
    // 4,096 bytes are crossed by the fourth batch; the fifth gets the entry.
    assert!((1_024..1_365).contains(&size));
    assert_eq!(offset_entries(&world), [(9, 4 * size), (17, 8 * size)]);
    assert_eq!(time_entries(&world), [(NOW + 100, 1)]);
    assert_eq!(std::fs::metadata(world.path().join(INDEX)).unwrap().len(), 10 << 20);
    assert_eq!(std::fs::metadata(world.path().join(TIME_INDEX)).unwrap().len(), (10 << 20) / 12 * 12);
    log.close_clean().unwrap();
    assert_eq!(std::fs::metadata(world.path().join(INDEX)).unwrap().len(), 16);
    assert_eq!(std::fs::metadata(world.path().join(TIME_INDEX)).unwrap().len(), 12);
}

#[test]
fn the_index_interval_spans_openings_of_the_log() {
    let world = World::new();
    let mut log = world.create();
    let bytes = batch(&["x".repeat(1_000).as_str(), "y"]);
    for _ in 0..12 {
        append(&mut log, &bytes);
        log = world.reopen_clean(log);
    }
    let size = i32::try_from(bytes.len()).unwrap();
    assert_eq!(offset_entries(&world), [(9, 4 * size), (17, 8 * size)]);
}

#[test]
fn the_largest_timestamp_gets_its_entry_when_the_segment_is_left() {
    let world = World::new();
    let mut log = world.create();
    append(&mut log, &batch_at(NOW - 5, &["a"]));
    append(&mut log, &batch_at(NOW - 9, &["b"]));
    assert_eq!(time_entries(&world), []);
    assert!(log.roll(NOW).unwrap());
    assert!(!log.roll(NOW).unwrap());
    assert_eq!(time_entries(&world), [(NOW - 5, 0)]);
}

#[test]
fn a_missing_or_foreign_index_is_made_again_from_the_log() {
    let world = World::small_segments(40_000);
    let mut log = world.create();
    for index in 0..100 {
        append(&mut log, &batch_at(NOW + index, &["x".repeat(900).as_str()]));
    }
    log.close_clean().unwrap();
    let hints = clean_hints(&log);
    drop(log);
    let before: Vec<_> =
        [INDEX, TIME_INDEX].iter().map(|name| std::fs::read(world.path().join(name)).unwrap()).collect();
    type Damage = fn(&std::path::Path);
    let damages: [Damage; 4] = [
        |path| std::fs::remove_file(path).unwrap(),
        |path| std::fs::write(path, b"seven b").unwrap(),
        |path| std::fs::write(path, [0xff; 24]).unwrap(),
        |path| std::fs::write(path, []).unwrap(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        for name in [INDEX, TIME_INDEX] {
            damage(&world.path().join(name));
            let (log, _) = world.open(hints);
            assert_eq!(values(&log).len(), 100, "{number} {name}");
            let found = log.offset_for_timestamp(NOW + 20).unwrap().unwrap();
            assert_eq!(found.offset, Offset(20), "{number} {name}");
            drop(log);
            {
                for (name, bytes) in [INDEX, TIME_INDEX].iter().zip(&before) {
                    assert_eq!(&std::fs::read(world.path().join(name)).unwrap(), bytes, "{number} {name}");
                }
            }
            std::fs::write(world.path().join(INDEX), &before[0]).unwrap();
            std::fs::write(world.path().join(TIME_INDEX), &before[1]).unwrap();
        }
    }
}
