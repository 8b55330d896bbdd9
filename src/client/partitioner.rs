//! Partitioners that map keys to the same partitions as other clients do.

use std::str::FromStr;

/// How to choose the partition of a record that does not specify one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Partitioner {
    /// Java's default: keys by murmur2, records without a key stick to a partition per batch.
    #[default]
    Murmur2,
    /// librdkafka's `consistent`: keys by CRC-32, records without a key stick to a partition per batch.
    Crc32,
    /// A random partition for each record, ignoring the key.
    Random,
    /// The next partition for each record, ignoring the key.
    RoundRobin,
}

impl Partitioner {
    /// The names accepted on the command line.
    pub const NAMES: [&'static str; 4] = ["murmur2", "crc32", "random", "round-robin"];

    /// The partition of `key` among `count`, which must be positive; `None` if this partitioner ignores keys.
    pub fn partition_of(self, key: &[u8], count: usize) -> Option<usize> {
        match self {
            Self::Murmur2 => Some((murmur2(key) & 0x7fff_ffff) as usize % count),
            Self::Crc32 => Some(crc32(key) as usize % count),
            Self::Random | Self::RoundRobin => None,
        }
    }
}

impl FromStr for Partitioner {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "murmur2" | "murmur2_random" => Ok(Self::Murmur2),
            "crc32" | "consistent" | "consistent_random" => Ok(Self::Crc32),
            "random" => Ok(Self::Random),
            "round-robin" | "org.apache.kafka.clients.producer.RoundRobinPartitioner" => Ok(Self::RoundRobin),
            _ => Err(format!("unknown partitioner {text:?}: expected one of {}", Self::NAMES.join(", "))),
        }
    }
}

/// One producer's partitioning state for one topic.
#[derive(Debug)]
pub(crate) struct PartitionChooser {
    partitioner: Partitioner,
    random: fastrand::Rng,
    next: usize,
    sticky: Option<usize>,
}

impl PartitionChooser {
    /// `seed` initializes the sticky and random choices.
    pub(crate) fn new(partitioner: Partitioner, seed: u64) -> Self {
        Self { partitioner, random: fastrand::Rng::with_seed(seed), next: 0, sticky: None }
    }

    /// Chooses one of `count` partitions, which must be positive. `usable` says whether a partition has a leader. Keys
    /// hash over all partitions, usable or not, so that a key's partition does not depend on availability.
    pub(crate) fn partition(
        &mut self,
        key: Option<&[u8]>,
        count: usize,
        usable: impl Fn(usize) -> bool,
    ) -> usize {
        if let Some(partition) = key.and_then(|key| self.partitioner.partition_of(key, count)) {
            return partition;
        }
        match self.partitioner {
            Partitioner::Murmur2 | Partitioner::Crc32 => match self.sticky {
                Some(sticky) if sticky < count => sticky,
                _ => {
                    let chosen = self.random_usable(count, &usable);
                    *self.sticky.insert(chosen)
                }
            },
            Partitioner::Random => self.random_usable(count, &usable),
            Partitioner::RoundRobin => {
                let turn = (self.next..self.next + count).map(|n| n % count).find(|&n| usable(n));
                let turn = turn.unwrap_or(self.next % count);
                self.next = turn + 1;
                turn
            }
        }
    }

    /// Whether records with this key stay on one partition until its batch is full.
    pub(crate) fn is_sticky(&self, key: Option<&[u8]>) -> bool {
        key.is_none() && matches!(self.partitioner, Partitioner::Murmur2 | Partitioner::Crc32)
    }

    /// Switches the sticky partition.
    pub(crate) fn batch_is_full(&mut self, count: usize, usable: impl Fn(usize) -> bool) {
        let Some(old) = self.sticky else { return };
        let chosen = self.random_usable(count, &usable);
        let chosen = if chosen == old { (old + 1) % count } else { chosen };
        self.sticky = Some(if usable(chosen) { chosen } else { old });
    }

    fn random_usable(&mut self, count: usize, usable: &impl Fn(usize) -> bool) -> usize {
        let chosen = self.random.usize(..count);
        (chosen..chosen + count).map(|n| n % count).find(|&n| usable(n)).unwrap_or(chosen)
    }
}

/// Kafka's murmur2: 32 bits, seed 0x9747b28c.
pub fn murmur2(bytes: &[u8]) -> i32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        hash ^= rest.iter().rev().fold(0, |k, &byte| k << 8 | u32::from(byte));
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ hash >> 15) as i32
}

/// CRC-32 as in zlib.
fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_matches_the_java_client() {
        // The vectors of Kafka's own UtilsTest.
        let known = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, hash) in known {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn crc32_matches_zlib() {
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
    }

    #[test]
    fn keys_stay_and_unkeyed_records_stick_until_the_batch_is_full() {
        let mut chooser = PartitionChooser::new(Partitioner::Murmur2, 7);
        assert_eq!(
            chooser.partition(Some(b"21"), 10, |_| true),
            (-973_932_308i32 & 0x7fff_ffff) as usize % 10
        );
        let first = chooser.partition(None, 10, |_| true);
        assert!((0..100).all(|_| chooser.partition(None, 10, |_| true) == first));
        chooser.batch_is_full(10, |_| true);
        assert_ne!(chooser.partition(None, 10, |_| true), first);
    }

    #[test]
    fn round_robin_skips_partitions_without_a_leader() {
        let mut chooser = PartitionChooser::new(Partitioner::RoundRobin, 1);
        let turns: Vec<usize> = (0..6).map(|_| chooser.partition(Some(b"k"), 4, |n| n != 1)).collect();
        assert_eq!(turns, [0, 2, 3, 0, 2, 3]);
        let none: Vec<usize> = (0..3).map(|_| chooser.partition(None, 2, |_| false)).collect();
        assert_eq!(none, [0, 1, 0]);
    }

    #[test]
    fn random_draws_reach_every_partition() {
        let mut chooser = PartitionChooser::new(Partitioner::Random, 42);
        let mut seen = [0; 5];
        for _ in 0..1_000 {
            seen[chooser.partition(None, 5, |_| true)] += 1;
        }
        assert!(seen.iter().all(|&count| count > 100), "{seen:?}");
    }
}
