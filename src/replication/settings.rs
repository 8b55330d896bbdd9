//! `compression.type` in the terms of the walk over batches.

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

/// The level was checked when it was set; one that is out of range all the same gives way to the default.
fn with_level(codec: Codec, level: i32) -> Compression {
    Compression::with_level(codec, level).unwrap_or(Compression::new(codec))
}
