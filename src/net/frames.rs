//! Frames off the wire: `size i32, payload`. Pure state; the connection does the reading.
//!
//! The buffer grows with the bytes received, not with the declared size: a declared size of 100 MB with four bytes behind
//! it costs 1 MiB of address space that is never touched. A frame larger than [`CHUNK_BYTES`] gets a buffer
//! of its own, so that its handler can take the bytes without copying.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

/// What is read at a time while no large frame is being received.
pub const CHUNK_BYTES: usize = 64 << 10;
/// How much room a large frame gets at first; it doubles when that is full.
const LARGE_FIRST_BYTES: usize = 1 << 20;
/// The size prefix.
const SIZE_BYTES: usize = 4;
/// The smallest request there is: a header.
pub const REQUEST_BYTES_MIN: usize = 8;
/// What a peer must at least deliver while it sends a frame, once the grace period is over.
pub const SLOWEST_BYTES_PER_SECOND: u64 = 64 << 10;

/// Bytes that are not a Kafka frame. The connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FrameError {
    /// A size below zero.
    #[error("the client announced a request of {0} bytes")]
    Negative(i32),
    /// No room for a request header.
    #[error("a frame of {0} bytes is too short for a request")]
    TooShort(usize),
    /// Beyond `socket.request.max.bytes`, or `sasl.server.max.receive.size` before a login.
    #[error(
        "the client announced a request of {size} bytes; {max} are allowed (socket.request.max.bytes, and before a \
        login sasl.server.max.receive.size)"
    )]
    TooLarge { size: usize, max: usize },
    /// 0x16 0x03: the client speaks TLS to a listener that does not.
    #[error(
        "the client began a TLS handshake, but this listener speaks plain text: connect the client to a listener \
        with TLS, or give this one SSL or SASL_SSL in listener.security.protocol.map"
    )]
    TlsHello,
    /// `GET `, `POST` and the like.
    #[error("the client speaks HTTP, not Kafka's protocol")]
    Http,
}

/// Collects bytes and cuts them into frames.
#[derive(Debug)]
pub struct FrameReader {
    /// Complete frames that [`FrameReader::frames`] has split off the front of `buffer`, so that they can be shared.
    complete: Bytes,
    buffer: BytesMut,
    /// The size of the frame at the front, its prefix included, once that has been checked.
    announced: Option<usize>,
    size_max: usize,
    /// Overrides `size_max` and the minimum while it is set.
    allowed: Option<RangeInclusive<usize>>,
}

/// The complete frames at the front of a buffer, without their prefixes.
#[derive(Debug)]
pub struct Frames {
    rest: Bytes,
    count_max: usize,
}

impl Iterator for Frames {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.count_max = self.count_max.checked_sub(1)?;
        let size = complete_frame_size(&self.rest, usize::MAX)?;
        self.rest.advance(SIZE_BYTES);
        Some(self.rest.split_to(size - SIZE_BYTES))
    }
}

/// The size of the first frame with its prefix, if it is valid and complete.
fn complete_frame_size(bytes: &[u8], size_max: usize) -> Option<usize> {
    let (size, rest) = bytes.split_first_chunk()?;
    let size = u32::from_be_bytes(*size) as usize;
    (REQUEST_BYTES_MIN..=size_max.min(rest.len())).contains(&size).then_some(SIZE_BYTES + size)
}

impl FrameReader {
    /// A reader of frames up to `size_max` bytes.
    pub fn new(size_max: usize) -> Self {
        Self { complete: Bytes::new(), buffer: BytesMut::new(), announced: None, size_max, allowed: None }
    }

    /// Restricts the size of the frames that follow; `None` lifts the restriction.
    pub fn allow(&mut self, sizes: Option<RangeInclusive<usize>>) {
        self.allowed = sizes;
    }

    /// The next whole frame, without its prefix; `None` until more bytes have come.
    ///
    /// # Errors
    /// [`FrameError`], as soon as the prefix shows it.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        if !self.complete.is_empty() {
            let size = SIZE_BYTES + self.read_size(&self.complete)?;
            return Ok(Some(self.take_complete(size).slice(SIZE_BYTES..)));
        }
        let size = match self.announced {
            Some(size) => size,
            None if self.buffer.len() < SIZE_BYTES => return Ok(None),
            None => {
                let size = SIZE_BYTES + self.read_size(&self.buffer)?;
                self.announced = Some(size);
                size
            }
        };
        if self.buffer.len() < size {
            return Ok(None);
        }
        self.announced = None;
        self.buffer.advance(SIZE_BYTES);
        let frame = self.buffer.split_to(size - SIZE_BYTES).freeze();
        if self.buffer.is_empty() {
            // Lets the frame be the only owner of its memory, and an idle connection own none.
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }

    /// Up to `count_max` frames, which stay in the reader. They end before a frame that [`FrameReader::next_frame`] would
    /// reject from an authenticated peer.
    pub fn frames(&mut self, count_max: usize) -> Frames {
        if self.complete.is_empty() {
            let mut end = 0;
            while let Some(size) = complete_frame_size(&self.buffer[end..], self.size_max) {
                end += size;
            }
            if end > 0 {
                self.complete = self.buffer.split_to(end).freeze();
                self.announced = None;
                self.release_room();
            }
        }
        Frames { rest: self.complete.clone(), count_max }
    }

    /// Removes the first `count` of [`FrameReader::frames`].
    pub fn skip(&mut self, count: usize) {
        let size = self.frames(count).map(|frame| SIZE_BYTES + frame.len()).sum();
        self.take_complete(size);
    }

    fn take_complete(&mut self, size: usize) -> Bytes {
        // An empty rest would keep the memory alive.
        if size == self.complete.len() {
            std::mem::take(&mut self.complete)
        } else {
            self.complete.split_to(size)
        }
    }

    /// Where to read to, and how many bytes at most.
    pub fn room(&mut self) -> (&mut BytesMut, usize) {
        match self.announced {
            Some(size) if size > CHUNK_BYTES => {
                let missing = size - self.buffer.len();
                self.make_large_room(size);
                let room = self.buffer.capacity() - self.buffer.len();
                (&mut self.buffer, missing.min(room))
            }
            _ => {
                if self.buffer.capacity() - self.buffer.len() < CHUNK_BYTES / 4 {
                    self.buffer.reserve(CHUNK_BYTES);
                }
                let room = self.buffer.capacity() - self.buffer.len();
                (&mut self.buffer, room)
            }
        }
    }

    /// Frees an empty buffer, so that an idle connection holds no memory.
    pub fn release_room(&mut self) {
        if self.buffer.is_empty() && self.announced.is_none() {
            self.buffer = BytesMut::new();
        }
    }

    /// Bytes held for a large frame that is not whole: what the budgets count.
    pub fn charged_bytes(&self) -> usize {
        let held = self.complete.len() + self.buffer.len();
        if held <= CHUNK_BYTES { 0 } else { held }
    }

    /// Whether a frame has begun and is not whole.
    pub fn is_partial(&self) -> bool {
        self.announced.is_some() || !self.buffer.is_empty() || !self.complete.is_empty()
    }

    /// How long the frame in progress may take in all, given the grace period.
    pub fn time_allowed(&self, grace: Duration) -> Duration {
        grace + Duration::from_secs(self.buffer.len() as u64 / SLOWEST_BYTES_PER_SECOND)
    }

    fn read_size(&self, bytes: &[u8]) -> Result<usize, FrameError> {
        let prefix = [bytes[0], bytes[1], bytes[2], bytes[3]];
        let announced = i32::from_be_bytes(prefix);
        let size = usize::try_from(announced).map_err(|_| FrameError::Negative(announced))?;
        let (min, max) = match &self.allowed {
            Some(sizes) => (*sizes.start(), self.size_max.min(*sizes.end())),
            None => (REQUEST_BYTES_MIN, self.size_max),
        };
        if size > max {
            return Err(match &prefix {
                [0x16, 0x03, ..] => FrameError::TlsHello,
                b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"DELE" => FrameError::Http,
                _ => FrameError::TooLarge { size, max },
            });
        }
        if size < min {
            return Err(FrameError::TooShort(size));
        }
        Ok(size)
    }

    /// Room for at least one more byte of a frame of `size` bytes, in a buffer of its own.
    fn make_large_room(&mut self, size: usize) {
        if self.buffer.len() < self.buffer.capacity() && self.buffer.capacity() > CHUNK_BYTES {
            return;
        }
        let capacity = size.min((self.buffer.len() * 2).max(LARGE_FIRST_BYTES));
        let mut larger = BytesMut::with_capacity(capacity);
        larger.extend_from_slice(&self.buffer);
        self.buffer = larger;
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut as _;

    use super::*;

    fn feed(reader: &mut FrameReader, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (buffer, room) = reader.room();
            let now = bytes.len().min(room);
            buffer.put_slice(&bytes[..now]);
            bytes = &bytes[now..];
        }
    }

    fn frame(payload: &[u8]) -> Vec<u8> {
        let mut bytes = i32::try_from(payload.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend_from_slice(payload);
        bytes
    }

    #[test]
    fn frames_come_out_as_they_went_in_however_they_are_split() {
        let payloads: Vec<Vec<u8>> =
            [8, 9, 100, CHUNK_BYTES, CHUNK_BYTES + 1, 3 << 20, 12].iter().map(|&n| vec![7; n]).collect();
        let wire: Vec<u8> = payloads.iter().flat_map(|p| frame(p)).collect();
        for step in [1_000, 4_096, 70_000, wire.len()] {
            let mut reader = FrameReader::new(100 << 20);
            let mut seen = Vec::new();
            let mut rest = &wire[..];
            while !rest.is_empty() {
                let (buffer, room) = reader.room();
                let now = rest.len().min(room).min(step);
                buffer.put_slice(&rest[..now]);
                rest = &rest[now..];
                while let Some(frame) = reader.next_frame().unwrap() {
                    seen.push(frame.to_vec());
                }
            }
            assert!(seen == payloads, "cut into pieces of {step}");
            assert!(!reader.is_partial());
        }
    }

    #[test]
    fn frames_in_place_end_before_one_that_is_partial_or_too_large() {
        let mut reader = FrameReader::new(20);
        let wire =
            [frame(&[1; 8]), frame(&[2; 20]), frame(&[3; 9]), frame(&[4; 21]), frame(&[5; 8])].concat();
        let firsts =
            |reader: &mut FrameReader, most| reader.frames(most).map(|frame| frame[0]).collect::<Vec<_>>();
        feed(&mut reader, &wire[..11]);
        assert_eq!((firsts(&mut reader, 9), reader.next_frame()), (vec![], Ok(None)));
        feed(&mut reader, &wire[11..]);
        assert_eq!((firsts(&mut reader, 9), firsts(&mut reader, 2)), (vec![1, 2, 3], vec![1, 2]));
        reader.skip(2);
        assert_eq!(reader.next_frame().unwrap().unwrap(), [3; 9][..]);
        assert_eq!(reader.next_frame(), Err(FrameError::TooLarge { size: 21, max: 20 }));
    }

    #[test]
    fn a_large_frame_owns_its_memory() {
        let mut reader = FrameReader::new(100 << 20);
        let wire = frame(&vec![1; 900_000]);
        let mut rest = &wire[..];
        let frame = loop {
            let (buffer, room) = reader.room();
            let now = rest.len().min(room).min(10_000);
            buffer.put_slice(&rest[..now]);
            rest = &rest[now..];
            if let Some(frame) = reader.next_frame().unwrap() {
                break frame;
            }
        };
        assert!(frame.try_into_mut().is_ok());
    }

    #[test]
    fn a_declared_size_alone_allocates_next_to_nothing() {
        let mut reader = FrameReader::new(100 << 20);
        feed(&mut reader, &(100_i32 << 20).to_be_bytes());
        assert_eq!(reader.next_frame().unwrap(), None);
        let (buffer, _) = reader.room();
        assert!(buffer.capacity() <= LARGE_FIRST_BYTES);
    }

    #[test]
    fn invalid_sizes_are_rejected_after_four_bytes() {
        let rejected = |prefix: [u8; 4]| {
            let mut reader = FrameReader::new(100 << 20);
            feed(&mut reader, &prefix);
            reader.next_frame().unwrap_err()
        };
        assert_eq!(rejected((-1_i32).to_be_bytes()), FrameError::Negative(-1));
        assert_eq!(rejected(i32::MIN.to_be_bytes()), FrameError::Negative(i32::MIN));
        assert_eq!(rejected(0_i32.to_be_bytes()), FrameError::TooShort(0));
        assert!(matches!(rejected(i32::MAX.to_be_bytes()), FrameError::TooLarge { .. }));
        assert_eq!(rejected([0x16, 0x03, 0x01, 0x02]), FrameError::TlsHello);
        assert_eq!(rejected(*b"GET "), FrameError::Http);
    }
}
