//! Reads and writes the frames (`size i32, payload`) of an outgoing connection.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::stream::{ReadHalf, WriteHalf};

/// A frame's buffer starts at this size and at most doubles, so a declared size alone allocates nothing.
pub(super) const READ_STEP_BYTES: usize = 256 << 10;
/// The memory of a larger frame is freed with it, and not kept for the next.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// The most slices one write hands to the system.
pub(super) const WRITE_SLICES_MAX: usize = 64;

#[derive(Debug)]
pub(super) enum FrameError {
    Size(i32),
    Io(io::Error),
}

/// The next frame without its size; `buffer` retains what was read beyond it. Space for `last_bytes`, the previous
/// frame's size, is reserved up front, so that a series of large responses is not copied repeatedly.
/// `on_progress` is called when a part of the frame has arrived.
pub(super) async fn read_frame(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    last_bytes: usize,
    limit: usize,
    on_progress: &(dyn Fn() + Sync),
) -> Result<Bytes, FrameError> {
    fill(socket, buffer, 4, 0, on_progress).await?;
    let announced = (&buffer[..4]).get_i32();
    let size = usize::try_from(announced).ok().filter(|&size| (4..=limit).contains(&size));
    let Some(size) = size else { return Err(FrameError::Size(announced)) };
    fill(socket, buffer, 4 + size, last_bytes, on_progress).await?;
    buffer.advance(4);
    let frame = buffer.split_to(size).freeze();
    if size > KEPT_BYTES_MAX {
        *buffer = BytesMut::from(&buffer[..]);
    }
    Ok(frame)
}

/// Reads until `buffer` holds `needed` bytes. Memory grows with the bytes received, not with the declared size.
async fn fill(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    needed: usize,
    last_bytes: usize,
    on_progress: &(dyn Fn() + Sync),
) -> Result<(), FrameError> {
    while buffer.len() < needed {
        let missing = needed - buffer.len();
        if buffer.capacity() == buffer.len() {
            buffer.reserve(missing.min(buffer.len().max(last_bytes)).max(READ_STEP_BYTES));
        }
        if socket.read_buf(buffer).await.map_err(FrameError::Io)? == 0 {
            let why = if buffer.is_empty() {
                "the broker closed it"
            } else {
                "the broker closed it in the middle of a response"
            };
            return Err(FrameError::Io(io::Error::new(io::ErrorKind::UnexpectedEof, why)));
        }
        if buffer.len() < needed {
            on_progress();
        }
    }
    Ok(())
}

pub(super) async fn write_all(half: &mut WriteHalf, pieces: &mut VecDeque<Bytes>) -> io::Result<()> {
    let socket = match half {
        WriteHalf::Stream(socket) => socket,
        WriteHalf::InProcess(broker) => {
            for piece in pieces.drain(..) {
                broker.send(piece).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
            return Ok(());
        }
    };
    while !pieces.is_empty() {
        let slices: Vec<IoSlice<'_>> =
            pieces.iter().take(WRITE_SLICES_MAX).map(|piece| IoSlice::new(piece)).collect();
        let mut written = socket.write_vectored(&slices).await?;
        if written == 0 && pieces.iter().any(|piece| !piece.is_empty()) {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while let Some(first) = pieces.front_mut() {
            if written < first.len() {
                first.advance(written);
                break;
            }
            written -= first.len();
            pieces.pop_front();
        }
    }
    // Under TLS it has only been encrypted so far.
    socket.flush().await
}
