//! The memory limit of a node, and the sizes that follow from it. `docs/reference/limits.md` has them as a table.

pub const MEMORY_LIMIT: &str = "klamm.memory.limit.bytes";

const MIB: u64 = 1 << 20;
/// A node with this much has its caches at their full size.
const AMPLE_BYTES: u64 = 2_048 * MIB;
/// For the program itself, its threads and its allocator.
const BASE_BYTES: u64 = 8 * MIB;
/// The sizes do not shrink below those for this limit.
const LIMIT_BYTES_MIN: u64 = 32 * MIB;
/// More than any machine has.
const UNLIMITED_BYTES: u64 = 1 << 50;

/// Where a limit comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemorySource {
    Setting,
    Cgroup,
    Machine,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    bytes: u64,
    source: MemorySource,
}

/// No limit, as in the broker of a command.
impl Default for MemoryLimit {
    fn default() -> Self {
        Self::new(UNLIMITED_BYTES, MemorySource::Machine)
    }
}

impl MemoryLimit {
    pub fn new(bytes: u64, source: MemorySource) -> Self {
        Self { bytes: bytes.clamp(LIMIT_BYTES_MIN, UNLIMITED_BYTES), source }
    }

    pub fn bytes(self) -> u64 {
        self.bytes
    }

    pub fn source(self) -> MemorySource {
        self.source
    }

    pub fn is_ample(self) -> bool {
        self.bytes >= AMPLE_BYTES
    }

    /// The size of a cache that has `ample` bytes or entries on a node with ample memory. It is at least 1.
    pub fn scaled(self, ample: usize) -> usize {
        size((ample as u64 * (self.bytes.min(AMPLE_BYTES) / MIB)).div_ceil(AMPLE_BYTES / MIB))
    }

    /// The size of each of the pools for small batches, for brokers' requests and for responses.
    pub fn pool_bytes(self) -> usize {
        size((self.bytes / 16).min(64 * MIB))
    }

    /// For small requests without records, such as fetches that wait.
    pub fn other_request_bytes(self) -> usize {
        size(self.bytes / 16)
    }

    /// For what connections have read before they get a reservation.
    pub fn read_buffer_bytes(self) -> usize {
        size(self.bytes / 4)
    }

    /// For the kernel's socket buffers. `None` if the limit is the machine's, which the kernel observes itself.
    pub fn socket_buffer_bytes(self) -> Option<usize> {
        (self.source != MemorySource::Machine).then(|| size(self.bytes / 4))
    }

    /// For the fetch sessions of consumers.
    pub fn fetch_session_bytes(self) -> usize {
        size((self.bytes / 16).min(64 * MIB))
    }

    /// For partitions, producer IDs, groups and transactional IDs.
    pub fn state_bytes(self) -> usize {
        let others = (self.bytes / 8 * 3).min(self.bytes / 8 + 512 * MIB);
        size(self.bytes - others - BASE_BYTES)
    }

    /// The most that one request can take beside the pools and `state_bytes` of stored state. Recovery and the cleaner have a batch
    /// in memory twice. An eighth of the limit is the pool of large requests, and so always fits.
    pub fn request_bytes_max(self, state_bytes: usize) -> usize {
        let free = size(self.bytes / 8 * 7 - BASE_BYTES).saturating_sub(state_bytes) / 2;
        free.max(size(self.bytes / 8))
    }

    /// How many threads may wait for a stalled disk. Each takes about 64 KiB.
    pub fn threads_max(self) -> usize {
        size(self.bytes / (256 << 10))
    }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX / 4)
}

/// The keys whose default is at most a part of the limit, with the divisor.
pub(super) fn divisor_of(name: &str) -> Option<u64> {
    match name {
        "queued.max.request.bytes" => Some(8),
        "log.cleaner.dedupe.buffer.size" => Some(16),
        "replica.fetch.response.max.bytes" => Some(64),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerConfig, Layers};

    fn config(cgroup_mib: u64, flags: &[(&str, &str)]) -> BrokerConfig {
        let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let system_memory = MemoryLimit::new(cgroup_mib * MIB, MemorySource::Cgroup);
        BrokerConfig::load(Layers { flags, system_memory, ..Layers::default() }).unwrap().0
    }

    fn sizes_mib(config: &BrokerConfig) -> [u64; 3] {
        let cache = config.memory.scaled(48 << 20) as u64;
        [config.queued_max_request_bytes.unwrap(), config.cleaner.dedupe_buffer_bytes, cache]
            .map(|bytes| bytes / MIB)
    }

    #[test]
    fn sizes_follow_the_limit_up_to_their_defaults() {
        assert_eq!(sizes_mib(&config(256, &[])), [32, 16, 6]);
        assert_eq!(sizes_mib(&config(2_048, &[])), [64, 128, 48]);
        assert_eq!(sizes_mib(&BrokerConfig::default()), [64, 128, 48]);
    }

    #[test]
    fn the_largest_request_fits_twice() {
        let largest_mib = |limit_mib| config(limit_mib, &[]).memory.request_bytes_max(0) >> 20;
        assert_eq!([128, 256].map(largest_mib), [52, 108]);
    }

    #[test]
    fn explicit_settings_win() {
        assert_eq!(sizes_mib(&config(4_096, &[(MEMORY_LIMIT, "128MiB")])), [16, 8, 3]);
        assert_eq!(sizes_mib(&config(128, &[("queued.max.request.bytes", "100MiB")])), [100, 8, 3]);
        assert_eq!(sizes_mib(&config(128, &[("log.cleaner.threads", "20")])), [16, 20, 3]);
    }
}
