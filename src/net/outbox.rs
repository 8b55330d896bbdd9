//! The send queue of one connection. Bytes are gathered into one write, and file ranges are sent by the kernel if that
//! is cheaper than reading them. Under TLS, or if the kernel refuses, they are read in small steps.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};

use super::Piece;
use super::backlog::{Backlog, read_of};
use super::socket::Socket;

/// How many pieces one gathered write takes.
const SLICES_MAX: usize = 256;
/// How much is read from files for one gathered write.
const GATHERED_BYTES_MAX: usize = 256 << 10;
/// In a response for several partitions, a shorter range is copied. Sending each takes three system calls and a packet.
const GATHERED_RANGE_BYTES_MAX: usize = 12 << 10;
/// A piece takes some hundred bytes of memory, however short it is.
const PIECES_MAX: usize = 16 << 10;
/// The memory of a piece in the queue, which has up to twice the room that it needs.
const PIECE_BYTES: usize = 2 * size_of::<Piece>();
/// An empty queue keeps room for so many pieces.
const IDLE_PIECES_MAX: usize = 64;
/// The kernel takes up to 64 KiB beyond its limit, and TLS buffers twice that. A smaller buffer than this is filled in steps.
const STEPPED_BUFFER_BYTES_MAX: usize = 128 << 10;
/// The most that one sendfile call sends. Before each call, klamm checks whether the end of the range is cached.
const SEND_FILE_BYTES_MAX: usize = 1 << 20;

/// How a range of a file reaches a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// `pread` into memory, and out with the pieces around it in one write.
    Copy,
    /// `sendfile`, without a copy.
    SendFile,
}

/// The cheaper way for a range of `len` bytes, as measured by `cargo bench --bench transfer`.
///
/// Below 4 KiB the second system call costs more than the copy that it spares; at 16 KiB sending takes little
/// more than half of the processor time, and beyond 64 KiB four fifths.
pub fn transfer(len: usize) -> Transfer {
    if len < 4 << 10 { Transfer::Copy } else { Transfer::SendFile }
}

#[derive(Debug, Default)]
pub struct Outbox {
    pieces: VecDeque<Piece>,
    memory_bytes: usize,
    backlog: Backlog,
    /// If set, a write has at most this size, and waits until the socket has room.
    write_bytes_max: Option<usize>,
}

impl Outbox {
    /// For a socket that may hold `bytes` that are not sent.
    pub(crate) fn for_buffer(bytes: usize) -> Self {
        Self { write_bytes_max: (bytes < STEPPED_BUFFER_BYTES_MAX).then_some(bytes), ..Self::default() }
    }

    pub(crate) fn lift_write_limit(&mut self) {
        self.write_bytes_max = None;
    }

    pub fn push(&mut self, pieces: Vec<Piece>) {
        for piece in pieces.into_iter().filter(|piece| !piece.is_empty()) {
            if let Piece::Bytes(bytes) = &piece {
                self.memory_bytes += bytes.len();
            }
            self.pieces.push_back(piece);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Whether so many pieces are queued that no further request should be read.
    pub fn is_crowded(&self) -> bool {
        self.pieces.len() > PIECES_MAX
    }

    /// The bytes of memory that wait to be sent.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes + self.pieces.len() * PIECE_BYTES
    }

    /// Writes until the queue is empty (`Ready`) or the socket is full; `moved` counts the bytes. Fails with
    /// `UnexpectedEof` if a file is shorter than its range, after which the connection must be closed.
    pub fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut Socket,
        moved: &mut u64,
    ) -> Poll<io::Result<()>> {
        let bytes_max = self.write_bytes_max.unwrap_or(usize::MAX);
        while !self.pieces.is_empty() {
            if self.write_bytes_max.is_some() {
                ready!(socket.poll_room(context))?;
            }
            self.read_short_ranges(bytes_max.min(GATHERED_BYTES_MAX))?;
            let sent = match (self.pieces.front(), self.pieces.get(1)) {
                (Some(Piece::File { file, position, len }), _) => {
                    let len = (*len).min(SEND_FILE_BYTES_MAX).min(bytes_max);
                    let send = || socket.poll_send_file(context, file, *position, len);
                    ready!(self.backlog.send(file, position + len as u64 - 1, send))?
                }
                (Some(Piece::Bytes(bytes)), Some(Piece::File { .. })) if bytes.len() <= bytes_max => {
                    ready!(socket.poll_write_more(context, bytes))?
                }
                _ => ready!(self.poll_gathered(context, socket, bytes_max))?,
            };
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            *moved += sent as u64;
            self.advance(sent);
        }
        self.pieces.shrink_to(IDLE_PIECES_MAX);
        socket.poll_flush(context)
    }

    /// Reads the ranges at the front that are cheaper to copy.
    fn read_short_ranges(&mut self, bytes_max: usize) -> io::Result<()> {
        let has_several = self
            .pieces
            .iter()
            .take(SLICES_MAX)
            .filter(|piece| matches!(piece, Piece::File { .. }))
            .nth(1)
            .is_some();
        let mut gathered = 0;
        for piece in self.pieces.iter_mut().take(SLICES_MAX) {
            if let Piece::File { file, position, len } = piece {
                let is_short =
                    transfer(*len) == Transfer::Copy || (has_several && *len < GATHERED_RANGE_BYTES_MAX);
                if !is_short || gathered >= bytes_max {
                    return Ok(());
                }
                let bytes = read_range(file, *position, *len)?;
                self.memory_bytes += bytes.len();
                *piece = Piece::Bytes(bytes);
            }
            gathered += piece.len();
        }
        Ok(())
    }

    fn poll_gathered(
        &self,
        context: &mut Context<'_>,
        socket: &mut Socket,
        mut room: usize,
    ) -> Poll<io::Result<usize>> {
        let mut slices = Vec::with_capacity(self.pieces.len().min(SLICES_MAX));
        for piece in self.pieces.iter().take(SLICES_MAX) {
            let Piece::Bytes(bytes) = piece else { break };
            let len = bytes.len().min(room);
            slices.push(IoSlice::new(&bytes[..len]));
            room -= len;
            if room == 0 {
                break;
            }
        }
        socket.poll_write(context, &slices)
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(piece) = self.pieces.front_mut() {
            let step = sent.min(piece.len());
            match piece {
                Piece::Bytes(bytes) => {
                    bytes.advance(step);
                    self.memory_bytes -= step;
                }
                Piece::File { position, len, .. } => {
                    *position += step as u64;
                    *len -= step;
                }
            }
            sent -= step;
            if !piece.is_empty() {
                break;
            }
            self.pieces.pop_front();
        }
        assert!(sent == 0, "no more was sent than was there");
    }
}

fn read_range(file: &File, position: u64, len: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; len];
    read_of(file, || file.read_exact_at(&mut bytes, position))?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::sync::Arc;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn bytes_and_file_ranges_arrive_in_order() {
        let mut file = tempfile::tempfile().unwrap();
        let content: Vec<u8> = (0..500_000_u32).flat_map(u32::to_le_bytes).collect();
        file.write_all(&content).unwrap();
        let file = Arc::new(file);
        let range = |position: usize, len: usize| Piece::File {
            file: Arc::clone(&file),
            position: position as u64,
            len,
        };
        let mut outbox = Outbox::default();
        outbox.push(vec![
            Piece::Bytes(Bytes::from_static(b"head")),
            range(1_000_000, 600_000),
            Piece::Bytes(Bytes::from_static(b"between")),
            range(8, 100),
            range(0, 0),
            Piece::Bytes(Bytes::from_static(b"tail")),
        ]);
        let expected =
            [b"head", &content[1_000_000..1_600_000], b"between", &content[8..108], b"tail"].concat();

        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let reader = tokio::spawn(async move {
            let mut received = Vec::new();
            theirs.read_to_end(&mut received).await.unwrap();
            received
        });
        let mut socket = Socket::Unix(ours);
        let mut moved = 0;
        std::future::poll_fn(|context| outbox.poll_send(context, &mut socket, &mut moved)).await.unwrap();
        assert_eq!((moved, outbox.memory_bytes()), (expected.len() as u64, 0));
        drop(socket);
        assert!(reader.await.unwrap() == expected);
    }

    #[tokio::test]
    async fn a_file_that_the_kernel_cannot_send_is_copied() {
        const PATH: &str = "/proc/self/cmdline";
        let expected = std::fs::read(PATH).unwrap().split_off(1);
        let file = File::open(PATH).unwrap();
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut socket = Socket::Unix(ours);
        for (position, len) in [(1, expected.len()), (1 + expected.len() as u64, 0)] {
            let sent =
                std::future::poll_fn(|context| socket.poll_send_file(context, &file, position, 1 << 20));
            assert_eq!(sent.await.unwrap(), len);
        }
        drop(socket);
        let mut received = Vec::new();
        theirs.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, expected);
    }

    #[tokio::test]
    async fn a_file_that_is_shorter_than_promised_ends_the_connection() {
        let file = Arc::new(tempfile::tempfile().unwrap());
        for len in [10, 100_000] {
            let mut outbox = Outbox::default();
            outbox.push(vec![Piece::File { file: Arc::clone(&file), position: 0, len }]);
            let mut socket = Socket::Unix(UnixStream::pair().unwrap().0);
            let sent = std::future::poll_fn(|context| outbox.poll_send(context, &mut socket, &mut 0)).await;
            assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
