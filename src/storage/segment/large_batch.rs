//! Lets only one search or recovery at a time have a large batch in memory, however many threads run them.

use std::sync::LazyLock;

use klamm_record::Codec;
use klamm_workers::DiskMutex;
use parking_lot::MutexGuard;

use crate::scan::ScannedBatch;

/// Twice the default of `max.message.bytes`.
const LARGE_BYTES: u64 = 2 << 20;

static LOCK: LazyLock<DiskMutex<()>> = LazyLock::new(DiskMutex::default);

/// A small batch can have huge records, so only one search at a time decompresses. It reads nothing meanwhile.
pub(super) fn lock_for_decompression(batch: &ScannedBatch) -> Option<MutexGuard<'static, ()>> {
    static DECOMPRESSING: LazyLock<DiskMutex<()>> = LazyLock::new(DiskMutex::default);
    let is_plain = batch.header.is_some_and(|header| matches!(header.codec(), Ok(Codec::None)));
    (!is_plain).then(|| DECOMPRESSING.lock())
}

/// Must be declared before its scanner, which keeps the memory until it is dropped.
#[derive(Default)]
pub(super) struct LargeBatchPermit(Option<MutexGuard<'static, ()>>);

impl LargeBatchPermit {
    /// Waits until `batch` may be read.
    pub(super) fn acquire_for(&mut self, batch: &ScannedBatch) {
        if batch.size > LARGE_BYTES && self.0.is_none() {
            self.0 = Some(LOCK.lock());
        }
    }
}
