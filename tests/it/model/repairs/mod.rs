//! `verify --repair --from` on generated logs, whose transactions interleave and whose keys are deleted. The log and its copy
//! are compacted and damaged independently.
//!
//! A deleted key may return only if neither log has its tombstone. Some repairs are interrupted, by a crash or a full disk, and
//! repeated.

mod cases;
mod evidence;
mod folders;
mod interruptions;
mod logs;
mod messages;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_inspect::verify::{Pass, repair_from};
use klamm_storage::fillers::MARKER_BYTES;
use klamm_storage::{Disk, RealDisk};

use self::logs::{Entry, History, Record, Template, committed, last_values, outline};
use super::segments::segments;
use crate::support::random::{Random, sampled};
use crate::support::{self, klamm};

fn repair(dir: &Path, copies: &[PathBuf]) -> Exit {
    let disk: Arc<dyn Disk> = RealDisk::new();
    repair_from(&disk, dir, copies, &mut Output::discard()).unwrap()
}

fn assert_intact(disk: Arc<dyn Disk>, dir: &Path) {
    let mut pass = Pass::on(disk, 1);
    pass.add(dir);
    let checked = pass.run(&Output::discard());
    assert_eq!(checked[0].damage, 0, "{:#?}", checked[0].findings);
}

/// Damages a segment that has batches, and returns how.
fn harm(folder: &Path, random: &mut Random) -> Option<&'static str> {
    let mut all = segments(folder);
    all.retain(|segment| segment.batches.iter().any(|batch| batch.bytes.len() > 61));
    let segment = all.get(random.below(all.len().max(1)))?;
    let path = folder.join(format!("{}.log", segment.stem));
    let mut bytes = fs::read(&path).unwrap();
    let batch = &segment.batches[random.below(segment.batches.len())].bytes;
    let kind = match random.below(4) {
        0 => {
            fs::remove_file(path).unwrap();
            return Some("a lost segment");
        }
        1 => {
            bytes.truncate(batch.end - 5);
            "a cut segment"
        }
        2 => {
            let end = bytes.len().min(batch.end + 150);
            let end = segment.batches.iter().map(|it| it.bytes.end).rfind(|it| *it <= end).unwrap();
            bytes[batch.start..end].fill(0);
            "zeros"
        }
        _ => {
            bytes[batch.end - 2] ^= 0x40;
            "a changed byte"
        }
    };
    fs::write(path, bytes).unwrap();
    Some(kind)
}

struct Case {
    history: History,
    /// The log before its damage.
    own: Vec<Entry>,
    cleaner_point: i64,
    /// The offsets of the tombstones that a copy has shown to the repairs so far.
    known_tombstones: Vec<i64>,
    dir: PathBuf,
    folder: PathBuf,
}

impl Case {
    /// The offsets of the tombstones for which the cleaner has removed `record`.
    fn tombstones_of(&self, record: &Record) -> impl Iterator<Item = i64> {
        let cleaned = record.offset + 1..self.cleaner_point;
        let later =
            committed(&self.history.entries).into_iter().filter(move |it| cleaned.contains(&it.offset));
        later.filter(|it| it.key == record.key && it.value.is_none()).map(|it| it.offset)
    }

    /// No repair may make these wrong, whatever it has to leave out.
    fn assert_safe(&self, before: &[Entry]) -> Vec<Entry> {
        assert_intact(RealDisk::new(), &self.dir);
        let now = logs::read(&self.folder);
        eprintln!("repaired: {}", outline(&now));
        let (written, visible) = (committed(&self.history.entries), committed(&now));
        for record in &visible {
            assert!(written.contains(record), "{record:?} was not committed");
            let is_deleted = self.tombstones_of(record).any(|it| self.known_tombstones.contains(&it));
            assert!(!is_deleted, "{record:?} was deleted");
        }
        for entry in before.iter().filter(|entry| entry.producer.is_none()) {
            assert!(now.contains(entry), "{entry:?} was intact");
        }
        now
    }
}

/// Returns what has taken effect.
fn run(template: &Template, home: &Path, random: &mut Random) -> Vec<&'static str> {
    let history = History::generate(random);
    let is_compacted = random.one_in(2);
    let topic = if is_compacted { "c" } else { "t" };
    let cleaner_point = if is_compacted { history.any_base(random) } else { 0 };
    let own = history.compacted(cleaner_point);
    let (dir, partial, whole) = (home.join("d"), home.join("partial"), home.join("whole"));
    let folder = template.write(&dir, topic, &own, &history.bases, cleaner_point);
    template.write(&whole, topic, &history.entries, &[0], 0);
    let copy_point = if is_compacted && random.one_in(3) { history.any_base(random) } else { 0 };
    let copy_end = copy_point + 1 + random.below(2 * history.end() as usize) as i64;
    let mut copied = history.compacted(copy_point);
    copied.retain(|entry| entry.offsets.start < copy_end);
    let copy_folder = template.write(&partial, topic, &copied, &history.bases, copy_point);
    let mut effects: Vec<&str> = (0..=random.below(3)).filter_map(|_| harm(&folder, random)).collect();
    if random.one_in(2) {
        effects.extend(harm(&copy_folder, random).map(|_| "a damaged copy"));
    }
    let in_copy = logs::read(&copy_folder);
    let known_tombstones = history.shown_by(&in_copy);
    let case = Case { history, own, cleaner_point, known_tombstones, dir, folder };
    let mut entries = logs::read(&case.folder);
    eprintln!(
        "{effects:?}, segments at {:?}, compacted to {cleaner_point} and {copy_point}",
        case.history.bases
    );
    eprintln!("written: {}\nintact: {}", outline(&case.history.entries), outline(&entries));
    eprintln!("copied: {}", outline(&in_copy));
    let was_repaired = random.one_in(2);
    if was_repaired {
        repair(&case.dir, &[]);
        entries = case.assert_safe(&entries);
        effects.push("an earlier repair");
    }
    if !is_compacted && !was_repaired {
        entries.extend(in_copy.clone());
    }
    let exit = repair(&case.dir, &[partial]);
    entries = case.assert_safe(&entries);
    let returned: Vec<Record> =
        committed(&entries).into_iter().filter(|it| case.tombstones_of(it).next().is_some()).collect();
    if !returned.is_empty() {
        effects.push("a key whose tombstone neither log has");
    }
    if !was_repaired && copy_point <= cleaner_point {
        let plain = |all: &[Entry]| {
            committed(&Vec::from_iter(all.iter().filter(|it| it.producer.is_none()).cloned()))
        };
        let (copied, now) = (plain(&in_copy), plain(&entries));
        for record in plain(&case.own).iter().filter(|it| copied.contains(it)) {
            assert!(now.contains(record), "{record:?} stays in the copy");
        }
    }
    if exit == Exit::Damage {
        effects.push("a copy that lacks records");
    } else if !is_compacted && !was_repaired {
        assert_eq!(entries, case.own, "the repair has succeeded");
    }
    assert_eq!(repair(&case.dir, &[whole]), Exit::Done);
    entries = case.assert_safe(&entries);
    if !is_compacted {
        assert_eq!(entries, case.own);
    } else if copy_point <= cleaner_point {
        let mut values = last_values(&entries);
        values.retain(|_, value| !returned.iter().any(|it| it.value.as_ref() == Some(value)));
        assert_eq!(values, last_values(&case.own));
    } else {
        effects.push("a copy that is compacted further");
    }
    effects
}

#[test]
fn an_aborted_transaction_stays_aborted_if_its_segment_is_cut_inside_an_earlier_batch() {
    let home = tempfile::tempdir().unwrap();
    let effects = run(&Template::new(), home.path(), &mut Random::from_seed(86));
    assert!(effects.contains(&"a cut segment"));
}

#[test]
fn a_restored_segment_keeps_no_index_entry_for_a_marker_that_the_copy_has_compacted() {
    let home = tempfile::tempdir().unwrap();
    let effects = run(&Template::new(), home.path(), &mut Random::from_seed(125_528));
    assert!(effects.contains(&"a lost segment") && effects.contains(&"a copy that is compacted further"));
}

#[test]
fn a_batch_that_spans_an_intact_and_a_damaged_marker_of_a_repair_is_taken_in_a_second_run() {
    let (template, home) = (Template::new(), tempfile::tempdir().unwrap());
    let history = History::generate(&mut Random::from_seed(990_417));
    let (dir, copy) = (home.path().join("d"), home.path().join("copy"));
    let folder = template.write(&dir, "t", &history.entries, &history.bases, 0);
    template.write(&copy, "t", &history.entries, &history.bases, 0);
    let segment = folder.join("00000000000000000034.log");
    fs::remove_file(&segment).unwrap();
    repair(&dir, &[]);
    fs::write(&segment, &fs::read(&segment).unwrap()[..2 * MARKER_BYTES - 5]).unwrap();
    let first = support::run(klamm().args(["verify", "--repair"]).arg(&dir).arg("--from").arg(&copy));
    assert!(first.failed(3).contains("run this repair again"));
    assert_eq!(repair(&dir, &[copy]), Exit::Done);
    assert_eq!(logs::read(&folder), history.entries);
}

#[test]
fn a_repair_takes_what_the_copies_have_and_brings_back_nothing_aborted_or_deleted() {
    let template = Template::new();
    let first = Random::new().seed;
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for number in 0..sampled(10, 1_000) {
        let seed = first.wrapping_add(number);
        eprintln!("KLAMM_SEED={seed}");
        let home = tempfile::tempdir().unwrap();
        for effect in run(&template, home.path(), &mut Random::from_seed(seed)) {
            *counts.entry(effect).or_default() += 1;
        }
    }
    eprintln!("{counts:?}");
    assert!(counts.len() >= sampled(3, 9), "{counts:?}");
}
