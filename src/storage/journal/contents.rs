//! What the journal of a stopped node has for each segment. The batches stay in its files.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::entry::{Entry, Placement, SegmentName};
use super::scan::{salt_of, scan_journal};
use crate::checkpoint::JOURNAL_FILES;
use crate::disk::{Access, Disk, DiskFile};

/// Acknowledged records may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalDamage {
    /// A journal file, or a segment that does not fit it.
    pub file: PathBuf,
    pub position: u64,
    pub why: String,
}

impl JournalDamage {
    pub fn of_bytes(file: &Path, range: &Range<u64>) -> Self {
        let why = format!(
            "{} bytes of the journal are damaged. After a power failure, the logs may lack acknowledged records that were there",
            range.end - range.start
        );
        Self { file: file.to_owned(), position: range.start, why }
    }
}

impl fmt::Display for JournalDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: position {}: {}", self.file.display(), self.position, self.why)
    }
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) salt: Option<u64>,
    pub(super) damage: Vec<Range<u64>>,
}

/// The batches of one entry.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) placement: Placement,
    /// An index of [`Contents::sources`].
    pub(super) source: u8,
    /// In that file.
    pub(super) at: u32,
    pub(super) len: u32,
}

impl Piece {
    /// In the segment.
    pub(super) fn end(&self) -> u64 {
        self.placement.position + u64::from(self.len)
    }
}

#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The older one first.
    pub(super) sources: Vec<Source>,
    /// In the order of their positions, without void ones.
    pub(super) segments: BTreeMap<SegmentName, Vec<Piece>>,
}

/// The journal files of a log directory, the older one first.
pub(super) fn open_sources(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<Source>> {
    let mut sources = Vec::new();
    for path in JOURNAL_FILES.map(|name| directory.join(name)) {
        if disk.stat(&path).map_err(in_file(&path))?.is_none() || disk.is_special(&path)? {
            continue;
        }
        let file = match disk.open(&path, Access::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.map_err(in_file(&path))?,
        };
        let salt = salt_of(&*file).map_err(in_file(&path))?;
        sources.push(Source { path, file, salt, damage: Vec::new() });
    }
    if let [one, other] = &sources[..]
        && follows(one, other)
    {
        sources.reverse();
    }
    Ok(sources)
}

fn follows(later: &Source, earlier: &Source) -> bool {
    earlier.salt.is_some_and(|salt| later.salt == Some(salt.wrapping_add(1)))
}

/// The caller may have asked for a segment.
fn in_file(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot read the journal {}: {error}", path.display()))
}

impl Contents {
    pub(super) fn read(sources: Vec<Source>) -> io::Result<Self> {
        let mut contents = Self::default();
        let mut whole_end = 0;
        for mut source in sources {
            let mut synced_end = 0;
            let scanned = scan_journal(&*source.file, |range, entry| {
                match entry {
                    Entry::Start { .. } => {}
                    Entry::Continues { previous_end } => synced_end = previous_end.into(),
                    Entry::Batches { segment, placement, bytes } => {
                        let len = bytes.len() as u32;
                        let source = contents.sources.len() as u8;
                        let piece = Piece { placement, source, at: range.end as u32 - len, len };
                        contents.segments.entry(segment).or_default().push(piece);
                    }
                    Entry::Void { segment } => drop(contents.segments.remove(&segment)),
                }
                Ok(())
            });
            let scanned = scanned.map_err(in_file(&source.path))?;
            if let Some(previous) = contents.sources.last_mut()
                && follows(&source, previous)
                && whole_end < synced_end
            {
                previous.damage.push(whole_end..synced_end);
            }
            whole_end = scanned.whole_end;
            source.damage = scanned.damage;
            contents.sources.push(source);
        }
        Ok(contents)
    }

    pub(super) fn damage(&self) -> Vec<JournalDamage> {
        let mut damage = Vec::new();
        for source in &self.sources {
            damage.extend(source.damage.iter().map(|range| JournalDamage::of_bytes(&source.path, range)));
        }
        damage
    }

    pub(super) fn bytes_of(&self, piece: &Piece) -> io::Result<Vec<u8>> {
        let source = &self.sources[usize::from(piece.source)];
        let mut bytes = vec![0; piece.len as usize];
        if source.file.read_at(&mut bytes, piece.at.into()).map_err(in_file(&source.path))? < bytes.len() {
            return Err(in_file(&source.path)(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(bytes)
    }
}
