//! Keeps the records of a table until its columns are known: in memory, and beyond a limit in a temporary file.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};

const MEMORY_BYTES_MAX: usize = 8 << 20;

/// Each entry is a number of columns, and then a margin and a text, each after its length.
#[derive(Default)]
pub(super) struct Spool {
    file: Option<File>,
    /// The length of the whole entries in the file.
    file_bytes: u64,
    /// The later entries.
    memory: Vec<u8>,
}

impl Spool {
    /// After an error, the entry is not added, and the earlier ones can still be read.
    pub(super) fn push(&mut self, columns: usize, margin: &str, text: &[u8]) -> io::Result<()> {
        if self.memory.len() >= MEMORY_BYTES_MAX {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(nameless_file()?),
            };
            file.write_all_at(&self.memory, self.file_bytes)?;
            self.file_bytes += self.memory.len() as u64;
            self.memory.clear();
        }
        self.memory.extend_from_slice(&columns.to_ne_bytes());
        for part in [margin.as_bytes(), text] {
            self.memory.extend_from_slice(&part.len().to_ne_bytes());
            self.memory.extend_from_slice(part);
        }
        Ok(())
    }

    /// Calls `each` with every entry, in order.
    pub(super) fn drain(self, mut each: impl FnMut(usize, &str, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut earlier: Box<dyn io::Read> = Box::new(io::empty());
        if let Some(file) = self.file {
            earlier = Box::new(file.take(self.file_bytes));
        }
        let mut entries = BufReader::new(earlier.chain(&self.memory[..]));
        let mut parts = [Vec::new(), Vec::new()];
        while !entries.fill_buf()?.is_empty() {
            let columns = read_number(&mut entries)?;
            for part in &mut parts {
                part.resize(read_number(&mut entries)?, 0);
                entries.read_exact(part)?;
            }
            each(columns, str::from_utf8(&parts[0]).unwrap_or_default(), &parts[1])?;
        }
        Ok(())
    }
}

fn read_number(entries: &mut impl io::Read) -> io::Result<usize> {
    let mut bytes = [0; size_of::<usize>()];
    entries.read_exact(&mut bytes)?;
    Ok(usize::from_ne_bytes(bytes))
}

fn nameless_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("klamm-{:016x}", klamm_types::random::seed()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_beyond_the_memory_come_back_in_order() {
        let entries = Vec::from_iter(
            (0..5)
                .map(|number| (usize::from(number), number.to_string(), vec![number; MEMORY_BYTES_MAX / 2])),
        );
        let mut spool = Spool::default();
        for (columns, margin, value) in &entries {
            spool.push(*columns, margin, value).unwrap();
        }
        assert!(spool.memory.len() < MEMORY_BYTES_MAX);
        let mut read = Vec::new();
        let keep = |columns, margin: &str, value: &[u8]| {
            read.push((columns, margin.to_owned(), value.to_vec()));
            Ok(())
        };
        spool.drain(keep).unwrap();
        assert!(read == entries);
    }
}
