//! Turns a new log directory into one of a cluster from before 0.8.0, in which a node with a file has Kafka's defaults.

use std::fs;
use std::path::Path;

use klamm_record::Batch;

const MARK: &[u8] = b"klamm.keep.cluster";
const UNKNOWN_FEATURE: &[u8] = b"other.name.cluster";
/// A batch's checksum covers everything after it.
const CRC: std::ops::Range<usize> = 17..21;

/// Renames the mark of klamm's defaults in the metadata log and its snapshots. No process may have the directory.
pub fn make_older(dir: &Path) {
    let mut renamed = 0;
    for entry in fs::read_dir(dir.join("__cluster_metadata-0")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|it| it != "log" && it != "checkpoint") {
            continue;
        }
        let mut bytes = fs::read(&path).unwrap();
        let mut rest = &mut bytes[..];
        while let Ok(size) = Batch::first(&rest.to_vec().into()).map(|batch| batch.bytes.len()) {
            let (batch, later) = rest.split_at_mut(size);
            while let Some(at) = batch.windows(MARK.len()).position(|window| window == MARK) {
                batch[at..at + MARK.len()].copy_from_slice(UNKNOWN_FEATURE);
                renamed += 1;
            }
            let crc = crc32c::crc32c(&batch[CRC.end..]);
            batch[CRC].copy_from_slice(&crc.to_be_bytes());
            rest = later;
        }
        fs::write(path, bytes).unwrap();
    }
    assert!(renamed > 0, "{} has no mark", dir.display());
}
