//! A TLS socket, for either end of a connection.
//!
//! Writes are buffered encrypted until they are flushed, up to [`PENDING_BYTES_MAX`]. Input is decrypted on demand. An
//! idle connection holds no buffers besides those of rustls.

use std::fs::File;
use std::io::{self, BufRead as _, IoSlice, Write as _};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use rustls::{Connection, Error};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::handshake_error::explain_to_client;
use crate::file_copy::{STEP_BYTES, copy_step};

/// How much is read from the socket at a time: four records of TLS.
const READ_BYTES: usize = 64 << 10;
/// What is read for a handshake, and for a caller that takes even less.
const READ_BYTES_MIN: usize = 4 << 10;
/// What rustls holds of a record that is not taken yet: its encrypted and its decrypted form.
const RECORD_MEMORY_BYTES: usize = 36 << 10;
/// Above this, buffered output is flushed before more is encrypted.
const PENDING_BYTES: usize = 64 << 10;
/// The most that is encrypted and not sent.
const PENDING_BYTES_MAX: usize = PENDING_BYTES + STEP_BYTES;
/// The first byte of a handshake.
const HANDSHAKE: u8 = 0x16;

/// A peer that has sent nothing more.
struct Silence;

impl io::Read for Silence {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
}

pub struct TlsStream {
    tcp: TcpStream,
    session: Connection,
    /// Read from the socket and not yet decrypted.
    received: BytesMut,
    /// How much was written since everything was flushed.
    pending_bytes: usize,
    is_ended: bool,
}

impl std::fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsStream").field("tcp", &self.tcp).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) enum Failure {
    Io(io::Error),
    /// The peer closed the connection.
    Closed {
        has_begun: bool,
    },
    /// What came first is not TLS.
    NotTls([u8; 4]),
    Tls(Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl TlsStream {
    pub(super) fn new(tcp: TcpStream, session: impl Into<Connection>) -> Self {
        let mut session = session.into();
        session.set_buffer_limit(Some(PENDING_BYTES_MAX));
        Self { tcp, session, received: BytesMut::new(), pending_bytes: 0, is_ended: false }
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// Frees the unused room for reading. Returns the approximate memory of what is received and not taken.
    pub(crate) fn release_room(&mut self) -> usize {
        self.received = BytesMut::from(&self.received[..]);
        self.received.len() + RECORD_MEMORY_BYTES
    }

    pub(super) fn session(&self) -> &Connection {
        &self.session
    }

    pub(super) async fn handshake(&mut self) -> Result<(), Failure> {
        let mut has_begun = false;
        std::future::poll_fn(|context| self.poll_handshake(context, &mut has_begun)).await
    }

    fn poll_handshake(
        &mut self,
        context: &mut Context<'_>,
        has_begun: &mut bool,
    ) -> Poll<Result<(), Failure>> {
        loop {
            ready!(self.poll_flush(context))?;
            if !self.session.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if self.received.is_empty() && ready!(self.poll_receive(context, READ_BYTES_MIN))? == 0 {
                return Poll::Ready(Err(Failure::Closed { has_begun: *has_begun }));
            }
            if !*has_begun && self.received[0] != HANDSHAKE && matches!(self.session, Connection::Server(_)) {
                let mut first = [0; 4];
                let count = self.received.len().min(first.len());
                first[..count].copy_from_slice(&self.received[..count]);
                return Poll::Ready(Err(Failure::NotTls(first)));
            }
            *has_begun = true;
            if let Err(error) = self.decrypt() {
                // Sends the alert.
                let _ = self.try_flush();
                return Poll::Ready(Err(Failure::Tls(error)));
            }
        }
    }

    /// Reads into the spare room of `buffer`, at most `room` bytes. `Ok(0)` is the end.
    pub fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut BytesMut,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        self.poll_take(context, room, |bytes| buffer.extend_from_slice(bytes))
    }

    /// Passes up to `room` decrypted bytes to `put`.
    fn poll_take(
        &mut self,
        context: &mut Context<'_>,
        room: usize,
        mut put: impl FnMut(&[u8]),
    ) -> Poll<io::Result<usize>> {
        let mut taken = 0;
        loop {
            taken += self.take(room - taken, &mut put);
            if taken == room || self.is_ended {
                return Poll::Ready(Ok(taken));
            }
            if self.received.is_empty() {
                if taken > 0 {
                    return Poll::Ready(Ok(taken));
                }
                let bytes = if room < READ_BYTES_MIN { READ_BYTES_MIN } else { READ_BYTES };
                self.is_ended = ready!(self.poll_receive(context, bytes))? == 0;
            }
            if !self.is_ended {
                self.decrypt().map_err(|error| self.broken(&error))?;
            }
            self.is_ended |= self.has_received_close_notify();
            // Responses to the peer, such as key updates, need not be waited for.
            self.try_flush()?;
        }
    }

    fn take(&mut self, room: usize, put: &mut impl FnMut(&[u8])) -> usize {
        let mut taken = 0;
        while taken < room {
            let mut reader = self.session.reader();
            let Ok(chunk) = reader.fill_buf() else { break };
            let count = chunk.len().min(room - taken);
            if count == 0 {
                break;
            }
            put(&chunk[..count]);
            reader.consume(count);
            taken += count;
        }
        taken
    }

    /// Whether the peer has sent close_notify, and all earlier data was read.
    fn has_received_close_notify(&mut self) -> bool {
        matches!(self.session.reader().fill_buf(), Ok([]))
    }

    fn broken(&self, error: &Error) -> io::Error {
        let why = match self.session {
            Connection::Client(_) => explain_to_client(error),
            Connection::Server(_) => format!("TLS: {error}"),
        };
        io::Error::new(io::ErrorKind::InvalidData, why)
    }

    /// Decrypts part of the received data; rustls limits how much it takes at a time.
    fn decrypt(&mut self) -> Result<(), Error> {
        let mut bytes = &self.received[..];
        let all = bytes.len();
        // Fails only if more decrypted data is unread than this stream ever leaves.
        let read = self.session.read_tls(&mut bytes).map_err(|error| Error::General(error.to_string()));
        self.received.advance(all - bytes.len());
        read?;
        self.session.process_new_packets().map(drop)
    }

    fn poll_receive(&mut self, context: &mut Context<'_>, bytes: usize) -> Poll<io::Result<usize>> {
        self.received.reserve(bytes);
        let read = pin!(self.tcp.read_buf(&mut self.received)).poll(context);
        if read.is_pending() {
            self.received = BytesMut::new();
            // rustls shrinks its buffer for a record only when it is about to read.
            let _ = self.session.read_tls(&mut Silence);
        }
        read
    }

    /// Buffers as much of `slices` as fits.
    pub fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            if self.pending_bytes >= PENDING_BYTES {
                ready!(self.poll_flush(context))?;
            }
            let taken = self.session.writer().write_vectored(slices)?;
            self.pending_bytes += taken;
            if taken > 0 || slices.iter().all(|slice| slice.is_empty()) {
                return Poll::Ready(Ok(taken));
            }
            ready!(self.poll_flush(context))?;
        }
    }

    /// Takes up to `len` bytes of `file` from `position`. `Ok(0)`: the file ends there.
    pub fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &File,
        position: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        if self.pending_bytes >= PENDING_BYTES {
            ready!(self.poll_flush(context))?;
        }
        copy_step(file, position, len, |bytes| self.poll_write(context, &[IoSlice::new(bytes)]))?
    }

    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.try_flush()? {
            ready!(self.tcp.poll_write_ready(context))?;
        }
        Poll::Ready(Ok(()))
    }

    /// Whether everything is sent; does not wait.
    fn try_flush(&mut self) -> io::Result<bool> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut Out(&self.tcp)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.pending_bytes = 0;
        Ok(true)
    }
}

/// Without close_notify, the peer cannot tell the end from a truncation.
impl Drop for TlsStream {
    fn drop(&mut self) {
        if !self.session.is_handshaking() {
            self.session.send_close_notify();
            let _ = self.try_flush();
        }
    }
}

/// The socket as the session writes to it.
struct Out<'a>(&'a TcpStream);

impl io::Write for Out<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        self.get_mut().poll_take(context, room, |bytes| buffer.put_slice(bytes)).map_ok(drop)
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll_write(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        stream.session.send_close_notify();
        ready!(stream.poll_flush(context))?;
        Pin::new(&mut stream.tcp).poll_shutdown(context)
    }
}
