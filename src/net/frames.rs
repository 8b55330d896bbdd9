//! Frames off the wire: `size i32, payload`. Pure state; the connection does the reading.
//!
//! Small frames are read in chunks, and are charged to their pool once they are complete. A frame with a reservation gets a buffer
//! of exactly its size. Either way the memory stays counted until the last slice of it is dropped.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

use crate::memory::{Pool, Reservation, UNRESERVED_BYTES_MAX};

/// So much of a frame must have arrived before it gets a reservation.
pub const HEAD_BYTES: usize = 128;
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
pub(crate) struct FrameReader {
    /// Complete frames that are split off the front of `buffer`, so that they can be shared.
    complete: Bytes,
    buffer: BytesMut,
    /// For the frame at the front of `buffer`, which then has no other.
    reservation: Option<Reservation>,
    /// Where frames without a reservation are charged.
    pool: Arc<Pool>,
    size_max: usize,
    /// Overrides `size_max` and the minimum while it is set.
    allowed: Option<RangeInclusive<usize>>,
}

struct ReservedBuffer {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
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
    pub fn new(size_max: usize, pool: Arc<Pool>) -> Self {
        Self {
            complete: Bytes::new(),
            buffer: BytesMut::new(),
            reservation: None,
            pool,
            size_max,
            allowed: None,
        }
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
        if self.complete.is_empty() {
            if self.buffer.len() < SIZE_BYTES {
                return Ok(None);
            }
            let end = SIZE_BYTES + self.read_size(&self.buffer)?;
            if self.buffer.len() < end {
                return Ok(None);
            }
            self.split_off_complete(end);
        }
        let size = SIZE_BYTES + self.read_size(&self.complete)?;
        Ok(Some(self.take_complete(size).slice(SIZE_BYTES..)))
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
                self.split_off_complete(end);
            }
        }
        Frames { rest: self.complete.clone(), count_max }
    }

    /// Moves the bytes up to `end` to an allocation of that size, so that a waiting request keeps no more than it is charged.
    fn split_off_complete(&mut self, end: usize) {
        let rest = BytesMut::from(&self.buffer[end..]);
        let mut bytes = Vec::from(std::mem::replace(&mut self.buffer, rest));
        if end <= UNRESERVED_BYTES_MAX {
            self.complete = Bytes::copy_from_slice(&bytes[..end]);
            return;
        }
        bytes.truncate(end);
        bytes.shrink_to_fit();
        let reservation = self.reservation.take().unwrap_or_else(|| self.pool.charge(end));
        self.complete = Bytes::from_owner(ReservedBuffer { bytes, _reservation: reservation });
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

    /// The size and the head of the incomplete frame at the front, if it can get a reservation and has none.
    pub fn unreserved_frame(&self) -> Option<(usize, &[u8])> {
        if self.reservation.is_some() || self.buffer.len() < SIZE_BYTES + HEAD_BYTES {
            return None;
        }
        let size = self.read_size(&self.buffer).ok()?;
        let head = &self.buffer[SIZE_BYTES..];
        (size > UNRESERVED_BYTES_MAX && size > head.len()).then_some((size, head))
    }

    /// Allocates the buffer for [`Self::unreserved_frame`], which has `size` bytes.
    pub fn allocate(&mut self, size: usize, reservation: Reservation) {
        let mut whole = BytesMut::with_capacity(SIZE_BYTES + size);
        whole.extend_from_slice(&self.buffer);
        self.buffer = whole;
        self.reservation = Some(reservation);
    }

    pub fn reservation(&self) -> Option<&Reservation> {
        self.reservation.as_ref()
    }

    /// Where to read to, and how many bytes at most: the rest of a frame with a reservation, or else `chunk_bytes`.
    pub fn room(&mut self, chunk_bytes: usize) -> (&mut BytesMut, usize) {
        if self.reservation.is_some() {
            let missing = self.buffer.capacity() - self.buffer.len();
            return (&mut self.buffer, missing);
        }
        self.buffer.reserve(chunk_bytes);
        (&mut self.buffer, chunk_bytes)
    }

    /// Frees the unused part of a chunk, so that an idle connection holds no memory. Returns the size of the rest.
    pub fn release_room(&mut self) -> usize {
        if self.reservation.is_some() {
            return 0;
        }
        if self.buffer.capacity() > self.buffer.len() {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        self.buffer.len()
    }

    /// Whether a frame has begun and is not whole.
    pub fn is_partial(&self) -> bool {
        !self.buffer.is_empty() || !self.complete.is_empty()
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
}

#[cfg(test)]
mod tests {
    use bytes::BufMut as _;

    use super::*;
    use crate::memory::{Pools, SMALL_BYTES_MAX as CHUNK_BYTES};

    fn reader(size_max: usize) -> FrameReader {
        FrameReader::new(size_max, Arc::clone(&Pools::new(Default::default(), 0).small_requests))
    }

    fn feed(reader: &mut FrameReader, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (buffer, room) = reader.room(CHUNK_BYTES);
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
            let mut reader = reader(100 << 20);
            let mut seen = Vec::new();
            let mut rest = &wire[..];
            while !rest.is_empty() {
                if let Some((size, _)) = reader.unreserved_frame() {
                    reader.allocate(size, reader.pool.charge(size));
                }
                let (buffer, room) = reader.room(CHUNK_BYTES);
                let now = rest.len().min(room).min(step);
                buffer.put_slice(&rest[..now]);
                rest = &rest[now..];
                while let Some(frame) = reader.next_frame().unwrap() {
                    seen.push(frame.to_vec());
                }
            }
            assert!(seen == payloads, "cut into pieces of {step}");
            assert!(!reader.is_partial());
            assert_eq!(reader.pool.usage().used, 0);
        }
    }

    #[test]
    fn frames_in_place_end_before_one_that_is_partial_or_too_large() {
        let mut reader = reader(20);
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
    fn a_frame_is_charged_until_its_last_slice_is_dropped() {
        let mut reader = reader(100 << 20);
        feed(&mut reader, &frame(&[1; 9_000]));
        let slice = reader.next_frame().unwrap().unwrap().slice(..10);
        assert_eq!(reader.pool.usage().used, 9_004);
        drop(slice);
        assert_eq!(reader.pool.usage().used, 0);
    }

    #[test]
    fn a_declared_size_alone_allocates_next_to_nothing() {
        let mut reader = reader(100 << 20);
        feed(&mut reader, &(100_i32 << 20).to_be_bytes());
        assert_eq!(reader.next_frame().unwrap(), None);
        assert_eq!(reader.unreserved_frame(), None);
        assert_eq!(reader.release_room(), SIZE_BYTES);
    }

    #[test]
    fn invalid_sizes_are_rejected_after_four_bytes() {
        let rejected = |prefix: [u8; 4]| {
            let mut reader = reader(100 << 20);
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
