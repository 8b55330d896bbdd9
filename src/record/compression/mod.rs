//! Compression levels, compression, and size-limited decompression.
//!
//! Decompression never trusts a declared size. Every codec streams into a window owned by the caller, and the total
//! output is checked against a limit. Codec state lives in [`Scratch`], so a connection initializes each codec only
//! once.

mod compressor;
mod gzip;
mod lz4;
mod snappy;
mod window;
mod zstandard;

use bytes::Bytes;
pub use compressor::{Compressor, compress};
pub(super) use lz4::fix_header_checksum as fix_lz4_header_checksum;
use thiserror::Error;
pub(super) use window::Window;

use super::codec::Codec;
use super::error::BatchError;

impl Codec {
    fn corrupt(self, why: impl Into<String>) -> BatchError {
        BatchError::Decompression { codec: self, why: why.into() }
    }
}

/// A compression level outside its codec's range.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{codec} has no compression level {level}; {least} to {most} are allowed")]
pub struct InvalidLevel {
    pub codec: Codec,
    pub level: i32,
    pub least: i32,
    pub most: i32,
}

/// A codec and its level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Compression {
    codec: Codec,
    level: i32,
}

impl Compression {
    pub const NONE: Self = Self { codec: Codec::None, level: 0 };

    /// `codec` at Kafka's default level: gzip -1 (zlib's own choice), lz4 9, zstd 3.
    pub fn new(codec: Codec) -> Self {
        let level = match codec {
            Codec::Gzip => -1,
            Codec::Lz4 => 9,
            Codec::Zstd => 3,
            Codec::None | Codec::Snappy => 0,
        };
        Self { codec, level }
    }

    /// `codec` at `level`, within Kafka's ranges: gzip 1 to 9 or -1, lz4 1 to 17, zstd -131072 to 22. Codecs without
    /// levels ignore it. lz4 always compresses at the same speed here.
    pub fn with_level(codec: Codec, level: i32) -> Result<Self, InvalidLevel> {
        let (least, most) = match codec {
            Codec::None | Codec::Snappy => return Ok(Self::new(codec)),
            Codec::Gzip => (1, 9),
            Codec::Lz4 => (1, 17),
            Codec::Zstd => (-131_072, 22),
        };
        if (least..=most).contains(&level) || (codec == Codec::Gzip && level == -1) {
            Ok(Self { codec, level })
        } else {
            Err(InvalidLevel { codec, level, least, most })
        }
    }

    pub fn codec(self) -> Codec {
        self.codec
    }

    /// The level; 0 for codecs that have none.
    pub fn level(self) -> i32 {
        self.level
    }
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self::new(codec)
    }
}

/// zstd's smallest window, and the largest that any compression level uses.
const ZSTD_WINDOW_LOG_LEAST: u32 = 10;
const ZSTD_WINDOW_LOG_MOST: u32 = 27;

/// The limit against decompression bombs: the larger of a fixed size and a ratio.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecompressionLimits {
    /// Always allowed, in bytes.
    pub floor_bytes: u64,
    /// Allowed per compressed byte.
    pub ratio: u64,
}

impl Default for DecompressionLimits {
    /// 64 MiB, or 100 times the compressed size if that is more.
    fn default() -> Self {
        Self { floor_bytes: 64 << 20, ratio: 100 }
    }
}

impl DecompressionLimits {
    /// The limit for `compressed` input bytes.
    pub fn cap_bytes(&self, compressed: usize) -> u64 {
        self.floor_bytes.max(self.ratio.saturating_mul(compressed as u64))
    }

    /// The largest window that a zstd frame may request, as a power of two: twice the floor, and at most the 128 MiB of
    /// zstd's highest level.
    fn zstd_window_log_max(&self) -> u32 {
        self.floor_bytes.saturating_mul(2).max(1).ilog2().clamp(ZSTD_WINDOW_LOG_LEAST, ZSTD_WINDOW_LOG_MOST)
    }
}

/// Codec contexts and the decompression window, reused across batches. Allocates nothing until the first compressed
/// batch. Use one per connection or thread.
#[derive(Default)]
pub struct Scratch {
    decoders: Decoders,
    window: Vec<u8>,
}

impl Scratch {
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether an unusual batch has made it too large to keep while it is not used.
    pub fn is_oversized(&self) -> bool {
        self.window.capacity() + self.decoders.snappy.spill.block.capacity() > 4 << 20
    }

    /// Starts decompressing `compressed` into the window.
    pub(super) fn window<'s>(
        &'s mut self,
        codec: Codec,
        compressed: &'s [u8],
        limits: &DecompressionLimits,
    ) -> Result<Window<'s>, BatchError> {
        let decompressor = Decompressor::new(codec, compressed, limits, &mut self.decoders)?;
        Ok(Window::new(decompressor, &mut self.window))
    }
}

impl std::fmt::Debug for Scratch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scratch").field("window_bytes", &self.window.capacity()).finish_non_exhaustive()
    }
}

/// The context of each codec, created on first use.
#[derive(Default)]
struct Decoders {
    gzip: gzip::Context,
    snappy: snappy::Context,
    lz4: lz4::Context,
    zstd: zstandard::Context,
}

/// A decompression stream with an output limit.
pub(super) struct Decompressor<'s> {
    codec: Codec,
    stream: Stream<'s>,
    produced: u64,
    cap: u64,
}

enum Stream<'s> {
    Gzip(gzip::Stream<'s>),
    Snappy(snappy::Stream<'s>),
    Lz4(lz4::Stream<'s>),
    Zstd(zstandard::Stream<'s>),
}

impl<'s> Decompressor<'s> {
    fn new(
        codec: Codec,
        compressed: &'s [u8],
        limits: &DecompressionLimits,
        decoders: &'s mut Decoders,
    ) -> Result<Self, BatchError> {
        let cap = limits.cap_bytes(compressed.len());
        let stream = match codec {
            Codec::None => return Err(codec.corrupt("the batch is not compressed")),
            Codec::Gzip => Stream::Gzip(gzip::Stream::new(compressed, &mut decoders.gzip)),
            Codec::Snappy => Stream::Snappy(snappy::Stream::new(compressed, cap, &mut decoders.snappy)?),
            Codec::Lz4 => Stream::Lz4(lz4::Stream::new(compressed, &mut decoders.lz4)?),
            Codec::Zstd => {
                let window_log_max = limits.zstd_window_log_max();
                Stream::Zstd(zstandard::Stream::new(compressed, window_log_max, &mut decoders.zstd)?)
            }
        };
        Ok(Self { codec, stream, produced: 0, cap })
    }

    /// Decompresses into `out`, which must not be empty, and returns the number of bytes. 0 means that the input has
    /// ended, with no trailing bytes.
    fn fill(&mut self, out: &mut [u8]) -> Result<usize, BatchError> {
        debug_assert!(!out.is_empty());
        let count = match &mut self.stream {
            Stream::Gzip(stream) => stream.fill(out),
            Stream::Snappy(stream) => stream.fill(out),
            Stream::Lz4(stream) => stream.fill(out),
            Stream::Zstd(stream) => stream.fill(out),
        }?;
        self.produced += count as u64;
        if self.produced > self.cap {
            return Err(BatchError::DecompressedTooLarge { codec: self.codec, limit: self.cap });
        }
        Ok(count)
    }
}

/// Holds a decompressed block that does not fit the caller's window.
#[derive(Default)]
struct SpillBuffer {
    block: Vec<u8>,
    start: usize,
    end: usize,
}

impl SpillBuffer {
    /// A buffer that grew beyond this is freed between batches.
    const KEPT_SIZE_MAX: usize = 1 << 20;

    fn clear(&mut self) {
        if self.block.len() > Self::KEPT_SIZE_MAX {
            self.block = Vec::new();
        }
        self.start = 0;
        self.end = 0;
    }

    /// Returns space for up to `len` bytes. Call [`SpillBuffer::hold`] with the number used.
    fn reserve(&mut self, len: usize) -> &mut [u8] {
        if self.block.len() < len {
            self.block.resize(len, 0);
        }
        &mut self.block[..len]
    }

    fn hold(&mut self, len: usize) {
        self.start = 0;
        self.end = len;
    }

    /// Moves as much as fits into `out`.
    fn drain(&mut self, out: &mut [u8]) -> usize {
        let count = out.len().min(self.end - self.start);
        out[..count].copy_from_slice(&self.block[self.start..self.start + count]);
        self.start += count;
        count
    }
}

/// Decompresses into one buffer, which grows with the actual output. Fails if the input is corrupt or exceeds `limits`.
pub fn decompress_to_vec(
    codec: Codec,
    compressed: &[u8],
    limits: &DecompressionLimits,
    scratch: &mut Scratch,
) -> Result<Vec<u8>, BatchError> {
    if codec == Codec::None {
        return Ok(compressed.to_vec());
    }
    let mut window = scratch.window(codec, compressed, limits)?;
    let mut out = Vec::with_capacity(compressed.len().saturating_mul(2).min(1 << 20));
    while window.refill()? {
        out.extend_from_slice(window.available());
        window.consume(window.available().len());
    }
    Ok(out)
}

/// Like [`decompress_to_vec`], with its own [`Scratch`].
pub(super) fn decompress_to_bytes(
    codec: Codec,
    compressed: &[u8],
    limits: &DecompressionLimits,
) -> Result<Bytes, BatchError> {
    decompress_to_vec(codec, compressed, limits, &mut Scratch::new()).map(Bytes::from)
}

#[cfg(test)]
mod tests;
