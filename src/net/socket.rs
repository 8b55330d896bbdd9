//! One connected socket of any kind, as the connection's poll loop sees it.

use std::fs::File;
use std::future::Future as _;
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::sendfile::sendfile64;
use nix::sys::socket::{getsockopt, sockopt};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _, Interest};
use tokio::net::{TcpStream, UnixStream};

use super::file_copy::copy_step;
use super::in_process::{BrokerEnd, Requests};
use super::tls::TlsStream;

#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<TlsStream>),
    /// The stream carries only responses.
    InProcess(UnixStream, Requests),
}

impl Socket {
    /// To be called on the broker's runtime.
    pub fn in_process(end: BrokerEnd) -> io::Result<Self> {
        Ok(Self::InProcess(UnixStream::from_std(end.responses)?, end.requests))
    }

    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Tls(stream) => Some(stream.tcp()),
            Self::Unix(_) | Self::InProcess(..) => None,
        }
    }

    /// The kernel's memory for bytes that the peer has not taken; 0 if it does not tell.
    pub(crate) fn queued_bytes(&self) -> u32 {
        let (info, field) = match self {
            Self::Tcp(stream) => (getsockopt(stream, MemoryInfo), libc::SK_MEMINFO_WMEM_QUEUED),
            Self::Tls(stream) => (getsockopt(stream.tcp(), MemoryInfo), libc::SK_MEMINFO_WMEM_QUEUED),
            Self::Unix(stream) | Self::InProcess(stream, _) => {
                (getsockopt(stream, MemoryInfo), libc::SK_MEMINFO_WMEM_ALLOC)
            }
        };
        info.map_or(0, |info| info[field as usize])
    }

    /// Makes closing a reset. Otherwise the kernel would keep the unsent bytes for minutes.
    pub(crate) fn discard_on_close(&self) {
        if let Some(stream) = self.tcp() {
            // It fails only if the connection has ended.
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
    }

    /// Frees the unused room for reading. Returns the memory that TLS still holds for a request.
    pub(crate) fn release_room(&mut self) -> usize {
        if let Self::Tls(stream) = self { stream.release_room() } else { 0 }
    }

    /// Resolves when TLS has buffered nothing, and the kernel is below its limit of unsent bytes.
    pub(crate) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(context))?;
        let Some(stream) = self.tcp() else { return Poll::Ready(Ok(())) };
        let check = |socket: &TcpStream| match poll(
            &mut [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)],
            PollTimeout::ZERO,
        )? {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            _ => Ok(0),
        };
        poll_writable(context, stream, check).map_ok(drop)
    }

    /// Reads into the spare room of `buffer`, at most `room` bytes. `Ok(0)` is the end.
    pub fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut BytesMut,
        room: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Tcp(stream) => pin!(stream.read_buf(&mut buffer.limit(room))).poll(context),
            Self::Unix(stream) => pin!(stream.read_buf(&mut buffer.limit(room))).poll(context),
            Self::Tls(stream) => stream.poll_read(context, buffer, room),
            Self::InProcess(_, requests) => requests.poll_read(context, buffer, room).map(Ok),
        }
    }

    /// Writes as much of `slices` as the socket takes.
    pub fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match (self, slices) {
            (Self::Tcp(stream), [one]) => Pin::new(stream).poll_write(context, one),
            (Self::Tcp(stream), many) => Pin::new(stream).poll_write_vectored(context, many),
            (Self::Unix(stream) | Self::InProcess(stream, _), [one]) => {
                Pin::new(stream).poll_write(context, one)
            }
            (Self::Unix(stream) | Self::InProcess(stream, _), many) => {
                Pin::new(stream).poll_write_vectored(context, many)
            }
            (Self::Tls(stream), slices) => stream.poll_write(context, slices),
        }
    }

    /// Writes `bytes` and tells the kernel that more follows at once: a header before a file range then
    /// shares a packet with it.
    pub fn poll_write_more(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Tcp(stream) => poll_writable(context, stream, |socket| {
                SockRef::from(socket).send_with_flags(bytes, MORE_FOLLOWS)
            }),
            Self::Unix(stream) | Self::InProcess(stream, _) => poll_writable(context, stream, |socket| {
                SockRef::from(socket).send_with_flags(bytes, MORE_FOLLOWS)
            }),
            // It is sent together with what follows.
            Self::Tls(stream) => stream.poll_write(context, &[IoSlice::new(bytes)]),
        }
    }

    /// Sends what TLS has buffered.
    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(_) | Self::Unix(_) | Self::InProcess(..) => Poll::Ready(Ok(())),
            Self::Tls(stream) => stream.poll_flush(context),
        }
    }

    /// Sends up to `len` bytes of `file` from `position`, without a copy unless TLS is used or the kernel refuses. `Ok(0)` is
    /// the end of the file.
    pub fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &File,
        position: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Tcp(stream) => {
                poll_writable(context, stream, |socket| send_file(socket, file, position, len))
            }
            Self::Unix(stream) | Self::InProcess(stream, _) => {
                poll_writable(context, stream, |socket| send_file(socket, file, position, len))
            }
            Self::Tls(stream) => stream.poll_send_file(context, file, position, len),
        }
    }
}

/// The first fields of the socket option `SO_MEMINFO`.
#[derive(Clone, Copy)]
struct MemoryInfo;

nix::getsockopt_impl!(MemoryInfo, libc::SOL_SOCKET, libc::SO_MEMINFO, [u32; 6], sockopt::GetStruct<[u32; 6]>);

/// An unencrypted socket.
trait Plain: AsFd {
    fn poll_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
    fn try_act(&self, act: impl FnOnce() -> io::Result<usize>) -> io::Result<usize>;
}

impl Plain for TcpStream {
    fn poll_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_write_ready(context)
    }

    fn try_act(&self, act: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        self.try_io(Interest::WRITABLE, act)
    }
}

impl Plain for UnixStream {
    fn poll_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_write_ready(context)
    }

    fn try_act(&self, act: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        self.try_io(Interest::WRITABLE, act)
    }
}

fn poll_writable<S: Plain>(
    context: &mut Context<'_>,
    socket: &S,
    act: impl Fn(&S) -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_ready(context))?;
        match socket.try_act(|| act(socket)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            done => return Poll::Ready(done),
        }
    }
}

fn send_file(socket: &impl AsFd, file: &File, position: u64, len: usize) -> io::Result<usize> {
    let mut offset = i64::try_from(position).map_err(io::Error::other)?;
    match sendfile64(socket.as_fd(), file, Some(&mut offset), len) {
        // The file system lacks that call, or a sandbox forbids it.
        Err(Errno::EINVAL | Errno::ENOSYS | Errno::EOPNOTSUPP | Errno::EPERM) => {
            let send = |bytes: &[u8]| SockRef::from(socket).send_with_flags(bytes, libc::MSG_NOSIGNAL);
            copy_step(file, position, len, send)?
        }
        sent => Ok(sent?),
    }
}

const MORE_FOLLOWS: i32 = libc::MSG_MORE | libc::MSG_NOSIGNAL;
