//! Decompresses Snappy, in xerial's framing as Java writes it, or as one raw block as other clients do.
//!
//! A raw block declares its decompressed length. Snappy expands 3 bytes to at most 64, so a block that declares more is
//! rejected before anything is allocated.

use super::super::error::BatchError;
use super::{Codec, SpillBuffer};

/// Xerial's magic, version and lowest compatible version.
pub(super) const XERIAL_HEADER: [u8; 16] =
    [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
/// The uncompressed block size for writing, as in Java.
pub(super) const BLOCK_SIZE: usize = 32 * 1024;

const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];

#[derive(Default)]
pub(super) struct Context {
    decoder: snap::raw::Decoder,
    pub(super) spill: SpillBuffer,
}

pub(super) struct Stream<'s> {
    input: &'s [u8],
    is_framed: bool,
    cap: u64,
    decoder: &'s mut snap::raw::Decoder,
    spill: &'s mut SpillBuffer,
}

impl<'s> Stream<'s> {
    pub(super) fn new(input: &'s [u8], cap: u64, context: &'s mut Context) -> Result<Self, BatchError> {
        context.spill.clear();
        if input.is_empty() {
            return Err(Codec::Snappy.corrupt("it is empty"));
        }
        let is_framed = input.starts_with(&XERIAL_MAGIC);
        let input = if is_framed { after_header(input)? } else { input };
        Ok(Self { input, is_framed, cap, decoder: &mut context.decoder, spill: &mut context.spill })
    }

    pub(super) fn fill(&mut self, out: &mut [u8]) -> Result<usize, BatchError> {
        loop {
            let held = self.spill.drain(out);
            if held > 0 {
                return Ok(held);
            }
            let Some(block) = self.next_block()? else { return Ok(0) };
            let len = self.inflated_len(block)?;
            let fits = len <= out.len();
            let target = if fits { &mut out[..len] } else { self.spill.reserve(len) };
            let count =
                self.decoder.decompress(block, target).map_err(|e| Codec::Snappy.corrupt(e.to_string()))?;
            if !fits {
                self.spill.hold(count);
            } else if count > 0 {
                return Ok(count);
            }
        }
    }

    /// The next raw block; `None` at the end.
    fn next_block(&mut self) -> Result<Option<&'s [u8]>, BatchError> {
        if self.input.is_empty() {
            return Ok(None);
        }
        if !self.is_framed {
            return Ok(Some(std::mem::take(&mut self.input)));
        }
        // Streams may be concatenated, so a header can appear in place of a length.
        while self.input.starts_with(&XERIAL_MAGIC) {
            self.input = after_header(self.input)?;
        }
        if self.input.is_empty() {
            return Ok(None);
        }
        let corrupt = || Codec::Snappy.corrupt("it ends inside a block");
        let (length, rest) = self.input.split_first_chunk::<4>().ok_or_else(corrupt)?;
        let size = usize::try_from(i32::from_be_bytes(*length))
            .map_err(|_| Codec::Snappy.corrupt("a block has a negative length"))?;
        let (block, rest) = rest.split_at_checked(size).ok_or_else(corrupt)?;
        self.input = rest;
        Ok(Some(block))
    }

    /// The length that `block` declares, if it is plausible and within the limit.
    fn inflated_len(&self, block: &[u8]) -> Result<usize, BatchError> {
        let len = snap::raw::decompress_len(block).map_err(|e| Codec::Snappy.corrupt(e.to_string()))?;
        if len as u64 > self.cap {
            return Err(BatchError::DecompressedTooLarge { codec: Codec::Snappy, limit: self.cap });
        }
        if len > block.len().saturating_mul(64).div_ceil(3) {
            return Err(Codec::Snappy.corrupt(format!("{} compressed bytes cannot hold {len}", block.len())));
        }
        Ok(len)
    }
}

fn after_header(input: &[u8]) -> Result<&[u8], BatchError> {
    input.get(XERIAL_HEADER.len()..).ok_or_else(|| Codec::Snappy.corrupt("the header ends early"))
}
