//! Maps a group id to its partition of `__consumer_offsets`.

/// Kafka accepts any non-empty group id.
pub fn is_group_id(group_id: &str) -> bool {
    !group_id.is_empty()
}

/// The absolute value of the id's Java `hashCode`, modulo the partition count.
pub fn group_partition(group_id: &str, partitions: i32) -> i32 {
    // As in Kafka's `abs`, `i32::MIN` maps to 0.
    java_hash(group_id).checked_abs().unwrap_or(0) % partitions.max(1)
}

/// Java's `String.hashCode`.
pub(crate) fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_hash_to_kafkas_partitions() {
        // String.hashCode: "a" is 97, "my-group" is -1379785441.
        assert_eq!(group_partition("a", 50), 47);
        assert_eq!(group_partition("polygenelubricants", 50), 0, "its hash is the least integer");
        assert!((0..50).contains(&group_partition("grün-🦀", 50)));
    }
}
