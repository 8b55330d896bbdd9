//! Converts a topic's `compression.type` for batch validation.

use klamm_config::CompressionSetting;
use klamm_record::{Codec, Compression};

pub(super) fn compression_of(setting: CompressionSetting) -> Option<Compression> {
    match setting {
        CompressionSetting::Producer => None,
        CompressionSetting::Uncompressed => Some(Compression::NONE),
        CompressionSetting::Snappy => Some(Compression::new(Codec::Snappy)),
        CompressionSetting::Gzip(level) => Some(with_level(Codec::Gzip, level)),
        CompressionSetting::Lz4(level) => Some(with_level(Codec::Lz4, level)),
        CompressionSetting::Zstd(level) => Some(with_level(Codec::Zstd, level)),
    }
}

/// The level was validated when it was set. If it is out of range anyway, the default applies.
fn with_level(codec: Codec, level: i32) -> Compression {
    Compression::with_level(codec, level).unwrap_or(Compression::new(codec))
}
