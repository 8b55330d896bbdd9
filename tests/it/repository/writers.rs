//! Every place that writes to a file of a log directory either checks the space first, or says why it need not.
//!
//! A new copy of stored data uses `CopyFile`, which needs no row here. And whoever changes a segment does so under the journal's
//! rule, so that no entry brings removed records back.

use std::collections::BTreeMap;

use super::tidy::{report, sources};

/// The calls that put bytes into a file, or another log's batches into a log.
const WRITES: [&str; 6] = [
    "fs::copy(",
    "file.write_at(",
    ".write_at(&mut",
    "segment.append(",
    ".append_as_follower(",
    "append_to(log",
];

enum Space {
    /// The file has this call before its writes.
    CheckedBy(&'static str),
    NotNeeded(&'static str),
}

use Space::{CheckedBy, NotNeeded};

const SMALL: Space = NotNeeded("a small file of the node, for which the reserve is kept");
const IN_PLACE: Space = NotNeeded("it overwrites bytes");

/// Each file with the number of its writes.
const WRITERS: &[(&str, usize, Space)] = &[
    ("controller/member/log.rs", 2, CheckedBy("Demand::of(")),
    ("controller/quorum/follower.rs", 1, NotNeeded("the metadata log may use the reserve")),
    ("copier/directory_target/append.rs", 1, CheckedBy(".make_room(")),
    ("copier/mirror_target/saved.rs", 1, CheckedBy("Demand::of(")),
    ("replication/follower.rs", 4, CheckedBy(".has_space_to_follow(")),
    ("replication/refetch.rs", 1, CheckedBy(".make_room(")),
    ("storage/cleaner/cleaning/mod.rs", 2, CheckedBy(".make_room(")),
    ("storage/copy_file.rs", 1, CheckedBy(".check_growing(")),
    ("storage/directory/new_logs.rs", 1, CheckedBy("Demand::of(")),
    ("storage/disk/rewrite.rs", 2, IN_PLACE),
    ("storage/disk/sync_set.rs", 1, SMALL),
    ("storage/guard/mod.rs", 1, NotNeeded("it passes the writes of the others on")),
    ("storage/index_file.rs", 1, SMALL),
    (
        "storage/journal/file.rs",
        1,
        NotNeeded("`journal/writer.rs` checks a `Demand` before a file begins, and when it grows"),
    ),
    (
        "storage/journal/write_back.rs",
        1,
        NotNeeded("acknowledged records cannot be given up, and had their space before"),
    ),
    ("storage/last_command.rs", 1, SMALL),
    ("storage/log/lifecycle.rs", 1, SMALL),
    ("storage/log/mirror.rs", 2, CheckedBy(".has_space(")),
    ("storage/log/relocate.rs", 1, CheckedBy(".make_room(")),
    ("storage/producer_state/snapshots.rs", 1, SMALL),
    ("storage/recovery_snapshot.rs", 1, SMALL),
    (
        "storage/segment/mod.rs",
        1,
        NotNeeded("each caller of `Segment::append` has a row, or appends new records"),
    ),
    ("storage/segment/recover.rs", 2, IN_PLACE),
    ("storage/time_ranges/writer.rs", 1, CheckedBy(".has_space(")),
    ("storage/transaction_index.rs", 2, SMALL),
    ("verify/repair/edits.rs", 2, IN_PLACE),
];

#[test]
fn every_writer_checks_the_space_or_has_a_reason_not_to() {
    let mut rows: BTreeMap<_, _> =
        WRITERS.iter().map(|(path, count, space)| (*path, (*count, space))).collect();
    let mut findings = Vec::new();
    for source in sources().iter().filter(|source| !source.path.ends_with("tests.rs")) {
        let code = source.code();
        let writes = code.iter().filter(|(_, line)| WRITES.iter().any(|call| line.contains(call))).count();
        let path = &source.path;
        match rows.remove(path.as_str()) {
            None if writes == 0 => {}
            None => {
                findings.push(format!("src/{path} writes without a row: use CopyFile, or check a Demand"));
            }
            Some((count, _)) if count != writes => {
                findings.push(format!("src/{path} has {writes} writes, not {count}"));
            }
            Some((_, CheckedBy(call))) if !code.iter().any(|(_, line)| line.contains(call)) => {
                findings.push(format!("src/{path} no longer calls {call}"));
            }
            Some((_, CheckedBy(words) | NotNeeded(words))) => assert!(!words.is_empty()),
        }
    }
    findings.extend(rows.keys().map(|path| format!("src/{path} does not exist")));
    report(&findings);
}

/// The calls after which a path may lead to other bytes, or to none.
const CHANGES: [&str; 7] = [
    ".rename(",
    "fs::rename(",
    ".set_len(",
    ".remove_file(",
    ".remove_dir(",
    "Access::Replace",
    ".write_at(",
];

enum Journal {
    /// It gets the guarded disk of a log directory, which announces each change, and makes no disk of its own.
    Guarded,
    /// It runs after this file, which holds the lock, has written the journal back.
    WrittenBackBy(&'static str),
    Unaffected(&'static str),
}

use Journal::{Guarded, Unaffected, WrittenBackBy};

const REPAIR: Journal = WrittenBackBy("cli-inspect/verify/repair_session.rs");
const ERASURE: Journal = WrittenBackBy("directory/erase/node.rs");
const NO_SEGMENT: Journal = Unaffected("it changes no segment of a partition");
const A_DISK: Journal = Unaffected("it is a disk, and does what its caller asks");
const NO_BROKER: Journal = Unaffected("it changes a backup or a copy on which no broker has run");

/// The first row whose path begins that of a file counts.
const CHANGERS: &[(&str, Journal)] = &[
    ("bucket/", A_DISK),
    ("cli-base/", NO_SEGMENT),
    ("cli-copy/restore/", NO_BROKER),
    ("cli-inspect/verify/", REPAIR),
    ("cli-records/", NO_SEGMENT),
    ("controller/", Unaffected("the metadata log syncs by itself")),
    ("copier/", NO_BROKER),
    ("directory/contents/", NO_SEGMENT),
    ("directory/erase/", ERASURE),
    ("directory/reader/stream.rs", NO_SEGMENT),
    ("node/start/topic_defaults.rs", NO_SEGMENT),
    ("server/access/audit_log.rs", NO_SEGMENT),
    ("storage/directory/transfer.rs", WrittenBackBy("storage/directory/mod.rs")),
    ("storage/disk/", A_DISK),
    ("storage/erasure.rs", ERASURE),
    ("storage/", Guarded),
    ("test-support/", A_DISK),
    ("verify/regular.rs", A_DISK),
    ("verify/repair/", REPAIR),
];

#[test]
fn every_change_of_a_segment_is_announced_to_the_journal_or_follows_its_removal() {
    let sources = sources();
    let has = |path: &str, words: &[&str]| {
        let source = sources.iter().find(|source| source.path == path).unwrap();
        source.code().iter().any(|(_, line)| words.iter().any(|word| line.contains(word)))
    };
    let mut findings = Vec::new();
    for path in sources.iter().map(|source| &source.path).filter(|path| !path.ends_with("tests.rs")) {
        if !has(path, &CHANGES) {
            continue;
        }
        match CHANGERS.iter().find(|(start, _)| path.starts_with(start)) {
            None => findings.push(format!("src/{path} changes files without a row for the journal")),
            Some((_, Guarded)) if has(path, &["RealDisk", "std::fs"]) => {
                findings.push(format!("src/{path} can change a segment behind the guarded disk"));
            }
            Some((_, WrittenBackBy(holder))) if !has(holder, &["write_back("]) => {
                findings.push(format!("src/{path} needs src/{holder} to write the journal back"));
            }
            Some((_, Unaffected(why))) => assert!(!why.is_empty()),
            Some(_) => {}
        }
    }
    report(&findings);
}
