//! What disks and people do to a directory.

use std::collections::BTreeMap;
use std::path::Path;

use super::super::check::Violation;
use super::super::segments::segments;
use super::super::shell::Shell;
use super::original::{MOMENTS, PARTITIONS, contents, names_in};
use super::plan::{Setting, Wreck, one_of};
use super::tally::{Effect, Tally};
use crate::support::random::Random;

const LATER_EPOCHS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/kafka/clean/segments-0");
const PAGE_BYTES: usize = 512;
const INTERNAL: [&str; 3] = ["__cluster_metadata-0", "__consumer_offsets-0", "__transaction_state-0"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    ChangedByte,
    ZeroedPage,
    CutFile,
    MissingFile,
    /// All files of one kind in a folder.
    MissingKind,
    MissingFolder,
    /// A folder is put back from an earlier copy.
    EarlierFolder,
    /// One segment comes from another partition.
    ForeignSegment,
    ChangedTopicName,
    /// New topics get the segments of others, also with later leader epochs than their own.
    AdoptedSegments,
    /// The directory is copied over an earlier copy, as by `rsync` without `--delete`.
    RepeatedCopy,
    /// The last byte of a batch of the user's records.
    CorruptBatch,
    /// A segment of the user's records, with or without its indexes.
    MissingSegment,
    /// A power failure takes the last marker, and perhaps batches before it.
    LostMarker,
    /// The directory was copied while its node ran.
    LiveCopy,
    /// The node was killed between two renames of the cleaner.
    InterruptedSwap,
}

impl Harm {
    /// These need an intact directory.
    pub const FIRST: [Self; 5] =
        [Self::AdoptedSegments, Self::RepeatedCopy, Self::LostMarker, Self::LiveCopy, Self::InterruptedSwap];
    pub const LATER: [Self; 14] = [
        Self::ChangedByte,
        Self::ChangedByte,
        Self::ChangedByte,
        Self::ZeroedPage,
        Self::CutFile,
        Self::CutFile,
        Self::MissingFile,
        Self::MissingFile,
        Self::MissingKind,
        Self::MissingFolder,
        Self::EarlierFolder,
        Self::ForeignSegment,
        Self::CorruptBatch,
        Self::MissingSegment,
    ];
    pub const OF_REPLICAS: [Self; 6] = [
        Self::CorruptBatch,
        Self::CorruptBatch,
        Self::MissingSegment,
        Self::ZeroedPage,
        Self::CutFile,
        Self::MissingFolder,
    ];

    pub fn is_of_running_node(self) -> bool {
        matches!(self, Self::LostMarker | Self::LiveCopy | Self::InterruptedSwap)
    }

    /// The line of shell that does it to `dir`; `None` if that has no such file.
    pub fn line(self, shell: &Shell, dir: &str, wreck: &Wreck, random: &mut Random) -> Option<String> {
        let is_aimed =
            wreck.setting == Setting::Cluster || matches!(self, Self::CorruptBatch | Self::MissingSegment);
        let folders = [PARTITIONS.as_slice(), if is_aimed { &[] } else { &INTERNAL }].concat();
        let folder = one_of(random, &folders);
        Some(match self {
            Self::RepeatedCopy => {
                format!("rm -r {dir}; cp -a earlier {dir}; cp -a {}/. {dir}", wreck.state())
            }
            Self::AdoptedSegments => format!(
                "klamm topics create adopted later -d {dir}; cp whole/orders-0/*.log {dir}/adopted-0; \
                 cp {LATER_EPOCHS:?}/*.log {dir}/later-0"
            ),
            Self::ChangedTopicName => {
                format!("LC_ALL=C sed -i s/orders/orderz/ {dir}/__cluster_metadata-0/*.log")
            }
            Self::MissingFolder => format!("rm -rf {dir}/{folder}"),
            Self::EarlierFolder => format!("rm -rf {dir}/{folder}; cp -a earlier/{folder} {dir}"),
            Self::ForeignSegment => {
                format!(
                    "mkdir -p {dir}/orders-1; cp whole/orders-0/{:020}.log {dir}/orders-1",
                    60 * random.below(4)
                )
            }
            Self::CorruptBatch | Self::MissingSegment => {
                harm_records(self, shell, &format!("{dir}/{folder}"), random)?
            }
            Self::LostMarker => {
                let last = segments(&shell.path(dir).join("paid-0")).pop()?;
                let first_lost = last.batches.iter().rev().take(one_of(random, &[1, 1, 2, 3])).next_back()?;
                format!("truncate -s {} {dir}/paid-0/{}.log", first_lost.bytes.start, last.stem)
            }
            Self::LiveCopy => live_copy(shell, dir, random),
            Self::InterruptedSwap => interrupted_swap(shell, dir, random),
            Self::ChangedByte | Self::ZeroedPage | Self::CutFile | Self::MissingFile | Self::MissingKind => {
                let dir =
                    if !is_aimed && random.one_in(6) { dir.to_owned() } else { format!("{dir}/{folder}") };
                format!("(cd {dir}; {})", harm_a_file(self, &shell.path(&dir), random)?)
            }
        })
    }
}

pub fn cause(
    shell: &mut Shell,
    dir: &str,
    wreck: &Wreck,
    random: &mut Random,
    tally: &mut Tally,
) -> Result<(), Violation> {
    for harm in &wreck.harms {
        let Some(line) = harm.line(shell, dir, wreck, random) else { continue };
        let before = contents(&shell.path(dir));
        shell.must(&line)?;
        tally.count_if(Effect::Harm(*harm), contents(&shell.path(dir)) != before);
    }
    Ok(())
}

fn harm_records(harm: Harm, shell: &Shell, folder: &str, random: &mut Random) -> Option<String> {
    let mut all = segments(&shell.path(folder));
    all.retain(|segment| !segment.batches.is_empty());
    let segment = all.get(random.below(all.len().max(1)))?;
    let stem = format!("{folder}/{}", segment.stem);
    if harm == Harm::MissingSegment {
        return Some(format!("rm {stem}.{}", one_of(random, &["log", "*"])));
    }
    let at = segment.batches[random.below(segment.batches.len())].bytes.end - 1;
    Some(format!("printf X | dd of={stem}.log bs=1 seek={at} conv=notrunc status=none"))
}

/// Copies the entries of the node's directory in any order, while time passes. A folder in which it passes has the names of one
/// moment, and from some file on the contents of the next.
pub fn live_copy(shell: &Shell, dir: &str, random: &mut Random) -> String {
    let mut moment = random.below(MOMENTS.len() - 1);
    let mut lines = vec![format!("rm -rf {dir}; mkdir {dir}")];
    let mut names = names_in(&shell.path(MOMENTS[moment]));
    names.sort_by_cached_key(|_| random.next());
    for name in names {
        let from = format!("{}/{name}", MOMENTS[moment]);
        if !shell.path(&from).exists() {
            continue;
        }
        lines.push(format!("cp -a {from} {dir}"));
        if moment + 1 == MOMENTS.len() || !random.one_in(5) {
            continue;
        }
        moment += 1;
        for file in names_in(&shell.path(&from)).iter().filter(|_| random.one_in(2)) {
            let later = format!("{}/{name}/{file}", MOMENTS[moment]);
            let exists = shell.path(&later).exists();
            lines.push(if exists {
                format!("cp -a {later} {dir}/{name}")
            } else {
                format!("rm {dir}/{name}/{file}")
            });
        }
    }
    lines.join("; ")
}

/// Repeats some of the renames by which the cleaner has merged the sealed segments of `state`.
fn interrupted_swap(shell: &Shell, dir: &str, random: &mut Random) -> String {
    let files_of = |stem: &str| ["log", "index", "timeindex"].map(|suffix| format!("{stem}.{suffix}"));
    let mut old = segments(&shell.path("whole/state-0"));
    old.pop();
    assert_eq!(
        (old.len(), segments(&shell.path("killed/state-0")).len()),
        (3, 2),
        "the cleaner has merged three segments"
    );
    let new = files_of(&old[0].stem);
    let mut renames = Vec::from(new.clone().map(|name| format!("mv {name}{{.cleaned,.swap}}")));
    renames
        .extend(old.iter().flat_map(|it| files_of(&it.stem)).map(|name| format!("mv {name}{{,.deleted}}")));
    renames.extend(new.iter().map(|name| format!("mv {name}{{.swap,}}")));
    renames.truncate(1 + random.below(renames.len() - 1));
    format!(
        "rm -r {dir}/state-0; cp -a whole/state-0 {dir}; : > {dir}/cleaner-offset-checkpoint; (cd {dir}/state-0; \
         for f in {}; do cp ../../killed/state-0/$f $f.cleaned; done; {})",
        new.join(" "),
        renames.join(" && ")
    )
}

/// Chooses a segment half of the time, and otherwise each kind of file equally often.
fn harm_a_file(harm: Harm, dir: &Path, random: &mut Random) -> Option<String> {
    let mut kinds: BTreeMap<String, BTreeMap<String, usize>> = BTreeMap::new();
    for entry in dir.read_dir().ok()?.flatten() {
        let (name, metadata) = (entry.file_name().into_string().unwrap(), entry.metadata().unwrap());
        if metadata.is_file() && metadata.len() > 0 {
            let kind = name.trim_start_matches(|it: char| it.is_ascii_digit() || it == '-').to_owned();
            kinds.entry(kind).or_default().insert(name, metadata.len() as usize);
        }
    }
    let any = kinds.values().nth(random.below(kinds.len().max(1)))?;
    let files = kinds.get(".log").filter(|_| random.one_in(2)).unwrap_or(any);
    let (name, size) = files.iter().nth(random.below(files.len()))?;
    let at = random.below(*size);
    let overwrite = format!("dd of={name} bs=1 conv=notrunc status=none");
    Some(match harm {
        Harm::ChangedByte => format!(r"printf '\x{:02x}' | {overwrite} seek={at}", random.below(256)),
        Harm::ZeroedPage => {
            let start = at - at % PAGE_BYTES;
            format!("{overwrite} seek={start} count={} < /dev/zero", PAGE_BYTES.min(size - start))
        }
        Harm::CutFile => format!("truncate -s {} {name}", if random.one_in(4) { 0 } else { at }),
        Harm::MissingFile => format!("rm {name}"),
        _ => format!("rm {}", Vec::from_iter(files.keys().cloned()).join(" ")),
    })
}
