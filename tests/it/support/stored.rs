//! Searches files for records, also inside compressed batches.

use std::fs;
use std::path::{Path, PathBuf};

use klamm_record::{DecompressionLimits, Scratch, batches, decompress_to_vec};

/// Whether the text is in the bytes of a file, or in those of one of its batches after decompression.
pub fn has_text(file: &[u8], text: &str) -> bool {
    let is_in = |bytes: &[u8]| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    is_in(file)
        || batches(file).map_while(Result::ok).any(|batch| {
            let mut scratch = Scratch::new();
            let plain = |codec| {
                decompress_to_vec(codec, batch.payload(), &DecompressionLimits::default(), &mut scratch)
            };
            batch.header.codec().and_then(plain).is_ok_and(|plain| is_in(&plain))
        })
}

/// The values of the records in a file.
pub fn values_in(file: &[u8]) -> Vec<Vec<u8>> {
    let mut values = Vec::new();
    let mut scratch = Scratch::new();
    for batch in batches(file).map_while(Result::ok) {
        let Ok(mut records) = batch.records(&DecompressionLimits::default(), &mut scratch) else { continue };
        while let Some(Ok(record)) = records.next() {
            values.extend(record.value.map(<[u8]>::to_vec));
        }
    }
    values
}

/// The regular files in and below a directory, with their bytes.
pub fn files_in(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        } else if path.is_file() {
            files.push((path.clone(), fs::read(path).unwrap()));
        }
    }
    files.sort();
    files
}
