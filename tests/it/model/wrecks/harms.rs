//! What disks and people do to a directory. The wreck is the directory `w`.

use std::collections::BTreeMap;
use std::path::Path;

use super::super::check::Violation;
use super::super::shell::Shell;
use super::original::PARTITIONS;
use crate::support::random::Random;

const LATER_EPOCHS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/kafka/clean/segments-0");
const PAGE_BYTES: usize = 512;
const INTERNAL: [&str; 3] = ["__cluster_metadata-0", "__consumer_offsets-0", "__transaction_state-0"];

#[derive(Clone, Copy, PartialEq)]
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
}

pub struct Wreck {
    pub seed: u64,
    was_killed: bool,
    pub harms: Vec<Harm>,
    /// Whether the user tries to write before running `verify`.
    pub writes_first: bool,
}

impl Wreck {
    pub fn of_seed(seed: u64) -> Self {
        use Harm::{
            AdoptedSegments, ChangedByte, CutFile, EarlierFolder, ForeignSegment, MissingFile, MissingFolder,
            MissingKind, RepeatedCopy, ZeroedPage,
        };
        const FIRST: [Harm; 2] = [AdoptedSegments, RepeatedCopy];
        const LATER: [Harm; 12] = [
            ChangedByte,
            ChangedByte,
            ChangedByte,
            ZeroedPage,
            CutFile,
            CutFile,
            MissingFile,
            MissingFile,
            MissingKind,
            MissingFolder,
            EarlierFolder,
            ForeignSegment,
        ];
        let mut random = Random::from_seed(seed);
        let mut harms = Vec::from_iter(FIRST.get(random.below(10)).copied());
        let count = 1 + random.below(4);
        harms.extend((harms.len()..count).map(|_| LATER[random.below(LATER.len())]));
        Self { seed, harms, was_killed: random.one_in(2), writes_first: random.one_in(4) }
    }

    /// Those from which the advice of 0.4.0 led nowhere.
    pub fn reported() -> [Self; 3] {
        [Harm::ChangedTopicName, Harm::AdoptedSegments, Harm::RepeatedCopy].map(|harm| Self {
            seed: 0,
            was_killed: false,
            harms: vec![harm],
            writes_first: false,
        })
    }

    pub fn cause(&self, shell: &mut Shell) -> Result<(), Violation> {
        let mut random = Random::from_seed(!self.seed);
        let state = if self.was_killed { "killed" } else { "clean" };
        shell.must(&format!("rm -rf w w-* safe; cp -a {state} w"))?;
        for harm in &self.harms {
            let folders = [PARTITIONS.as_slice(), &INTERNAL].concat();
            let folder = folders[random.below(folders.len())];
            let line = match harm {
                Harm::RepeatedCopy => format!("rm -r w; cp -a earlier w; cp -a {state}/. w"),
                Harm::AdoptedSegments => {
                    format!(
                        "klamm topics create adopted later -d w; cp clean/orders-0/*.log w/adopted-0; cp {LATER_EPOCHS:?}/*.log w/later-0"
                    )
                }
                Harm::ChangedTopicName => {
                    "LC_ALL=C sed -i s/orders/orderz/ w/__cluster_metadata-0/*.log".to_owned()
                }
                Harm::MissingFolder => format!("rm -rf w/{folder}"),
                Harm::EarlierFolder => format!("rm -rf w/{folder}; cp -a earlier/{folder} w"),
                Harm::ForeignSegment => format!(
                    "mkdir -p w/orders-1; cp clean/orders-0/{:020}.log w/orders-1",
                    60 * random.below(4)
                ),
                _ => {
                    let dir = if random.one_in(6) { "w".to_owned() } else { format!("w/{folder}") };
                    let Some(line) = harm_a_file(*harm, &shell.path(&dir), &mut random) else { continue };
                    format!("(cd {dir}; {line})")
                }
            };
            shell.must(&line)?;
        }
        Ok(())
    }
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
