//! The names by which brokers and commands recognize the work of `klamm produce --resume`.

/// The compacted topic that has the position in each shipped file.
pub const POSITIONS_TOPIC: &str = "_klamm_positions";

/// A shipper's transactional id begins with this.
pub const TRANSACTIONAL_ID_PREFIX: &str = "klamm-files-";

/// A broker syncs each step of such a transaction before the next. Otherwise a power failure could keep its lines and
/// lose their position, or the reverse.
pub fn is_shipper(transactional_id: &str) -> bool {
    transactional_id.starts_with(TRANSACTIONAL_ID_PREFIX)
}
