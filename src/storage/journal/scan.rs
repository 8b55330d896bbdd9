//! Reads the entries of one journal file, and tells a torn end from damage.
//!
//! A commit is synced before the next is written. So a power failure can tear only the last, in any of its sectors, and invalid
//! bytes before that one are damage.

use std::io;
use std::ops::Range;

use super::entry::{BLOCK_BYTES, Entry, HEADER_BYTES, OVERHEAD_BYTES_MAX, SALT_BYTES, VERSION, claimed};
use crate::disk::ReadFile;
use crate::scan::{SCAN_WINDOW, Scanner};

const ENTRY_BYTES_MAX: u64 = OVERHEAD_BYTES_MAX + super::BATCHES_BYTES_MAX;

/// What a file has beside its entries.
#[derive(Debug, Default)]
pub struct ScannedJournal {
    /// Everything before this position was synced.
    pub whole_end: u64,
    pub damage: Vec<Range<u64>>,
}

/// Calls `visit` with each intact entry and its range in the file. Fails if a later klamm has written it.
pub fn scan_journal<E: From<io::Error>>(
    file: &dyn ReadFile,
    mut visit: impl FnMut(Range<u64>, Entry<'_>) -> Result<(), E>,
) -> Result<ScannedJournal, E> {
    let mut bytes = Scanner::reading(file, 0, file.len()?, SCAN_WINDOW);
    let Some(salt) = salt_of(file)? else { return Ok(without_entries(&mut bytes)?) };
    let mut gaps = Vec::new();
    let mut expected = 0;
    let mut last_commit = 0;
    let mut position = 0;
    while position < bytes.end() {
        let Some((range, entry, commit)) = entry_at(&mut bytes, position, Some(salt))? else {
            position = find_salt(&mut bytes, position + 1, salt)?;
            continue;
        };
        if let Entry::Start { version } = entry
            && version != VERSION
        {
            let why = format!("the journal has version {version}; use the klamm that has written it");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why).into());
        }
        if position > expected {
            gaps.push(expected..position);
        }
        last_commit = commit.start;
        position = if range.end == commit.end { range.end.next_multiple_of(BLOCK_BYTES) } else { range.end };
        expected = position;
        visit(range, entry)?;
    }
    let (damage, torn): (Vec<_>, Vec<_>) = gaps.into_iter().partition(|gap| gap.start < last_commit);
    let whole_end = torn.first().map_or(expected, |gap| gap.start);
    Ok(ScannedJournal { whole_end, damage: confirmed(file, damage)? })
}

/// Leaves out what a broker has written since it was read. A reader on another machine may not see that one is running.
fn confirmed(file: &dyn ReadFile, gaps: Vec<Range<u64>>) -> io::Result<Vec<Range<u64>>> {
    let salt = salt_of(file)?;
    let mut damage = Vec::new();
    for gap in gaps {
        let mut bytes = Scanner::reading(file, 0, file.len()?, HEADER_BYTES);
        if entry_at(&mut bytes, gap.start, salt)?.is_none() {
            damage.push(gap);
        }
    }
    Ok(damage)
}

/// A power failure can have torn the first block only if no other was written.
fn without_entries(bytes: &mut Scanner<'_>) -> io::Result<ScannedJournal> {
    let mut scanned = ScannedJournal::default();
    if !bytes.has_only_zeros_from(BLOCK_BYTES)? {
        scanned.damage.push(0..bytes.end());
    }
    Ok(scanned)
}

/// That of the first block that begins with an intact entry.
pub(super) fn salt_of(file: &dyn ReadFile) -> io::Result<Option<u64>> {
    let mut bytes = Scanner::reading(file, 0, file.len()?, HEADER_BYTES);
    for position in (0..bytes.end()).step_by(BLOCK_BYTES as usize) {
        if entry_at(&mut bytes, position, None)?.is_some() {
            return Ok(header_at(&mut bytes, position)?.map(|(salt, _)| salt));
        }
    }
    Ok(None)
}

fn header_at(bytes: &mut Scanner<'_>, position: u64) -> io::Result<Option<(u64, usize)>> {
    let end = position + HEADER_BYTES as u64;
    if end > bytes.end() {
        return Ok(None);
    }
    Ok(claimed(bytes.bytes_at(position..end)?))
}

/// An entry between its range and that of its commit.
type Located<'a> = (Range<u64>, Entry<'a>, Range<u64>);

fn entry_at<'a>(
    bytes: &'a mut Scanner<'_>,
    position: u64,
    salt: Option<u64>,
) -> io::Result<Option<Located<'a>>> {
    let Some((own_salt, size)) = header_at(bytes, position)? else { return Ok(None) };
    let range = position..position + size as u64;
    if salt.is_some_and(|salt| salt != own_salt) || size as u64 > ENTRY_BYTES_MAX || range.end > bytes.end() {
        return Ok(None);
    }
    let parsed = Entry::parse(bytes.bytes_at(range.clone())?);
    Ok(parsed.filter(|(_, commit)| commit.contains(&position)).map(|(entry, commit)| (range, entry, commit)))
}

/// The next position from `from` on at which an entry may begin, or else the end.
fn find_salt(bytes: &mut Scanner<'_>, mut from: u64, salt: u64) -> io::Result<u64> {
    while from + HEADER_BYTES as u64 <= bytes.end() {
        let end = bytes.end().min(from + ENTRY_BYTES_MAX);
        if let Some(at) = memchr::memmem::find(bytes.bytes_at(from..end)?, &salt.to_be_bytes()) {
            return Ok(from + at as u64);
        }
        from = end - (SALT_BYTES as u64 - 1);
    }
    Ok(bytes.end())
}
